"""Read the state of the operator's Ansible inventory on the control node.

A record of the hosts that a recovery removed from [etcd] is stored next to the cluster's run directories, until all are
back in the group. A later run can therefore restore them even after that recovery has ended.
"""

import hashlib
import json
import os
import stat
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from requorum.hosts.clients.ansible.groups import MalformedError, NotEditableError
from requorum.hosts.clients.ansible.inventory import GROUP, VAULT, Inventory

RECORD_NAME = "ansible-inventory.json"
MAX_BYTES = 4 << 20
BY_HAND = f"Edit the group [{GROUP}] by hand."


@dataclass(frozen=True, slots=True)
class Original:
    """The saved original of an inventory, and the hosts removed from it. The field names are a stored format."""

    path: str
    """The path of the Ansible inventory."""
    recovery: str
    """The last recovery that removed hosts."""
    copy: str
    """The copy of the original. Up to release 0.9.0, the path was relative to the directory of the cluster's runs."""
    sha256: str
    """The checksum of the original."""
    mode: str
    owner: str
    out: tuple[str, ...]
    """The entries that are currently removed."""
    before: tuple[str, ...] = ()
    """The entries that were already removed when this recovery began."""
    first: str = ""
    """The entry moved to the top because it has the CA and the first host was removed."""
    first_before: str = ""
    """The entry that an earlier recovery had moved to the top."""

    def text(self) -> str:
        return json.dumps(asdict(self), indent=2) + "\n"


def parse_record(text: str) -> Original:
    """Parse a record. Raises ValueError if the text is not one."""
    try:
        fields = json.loads(text)
        out, before = (tuple(str(name) for name in fields.pop(key)) for key in ("out", "before"))
        return Original(**{key: str(value) for key, value in fields.items()}, out=out, before=before)
    except (ValueError, TypeError, AttributeError, KeyError) as error:
        raise ValueError(
            f"expected Requorum's record of an Ansible inventory, found {text[:200]!r} ({error})"
        ) from None


@dataclass(frozen=True)
class AnsibleFile:
    path: Path
    text: str = field(default="", repr=False)
    mode: str = ""
    owner: str = ""
    error: str = ""
    """An error in the file that prevents a recovery from starting."""
    advice: str = ""
    """What to do about that error."""
    manual_reason: str = ""
    """Why Requorum leaves editing the file to the operator."""
    record: Original | None = None
    """The record of the hosts that recoveries have removed from the group."""
    original: str = field(default="", repr=False)
    """The content before any host was removed, if there is such a record."""
    known: Mapping[str, str] = field(default_factory=dict)
    """Maps the hosts' own names and member names to their names in Requorum's inventory."""

    @property
    def sha256(self) -> str:
        return hashlib.sha256(self.text.encode("utf-8", "surrogateescape")).hexdigest()

    @property
    def editable(self) -> bool:
        return not self.error and not self.manual_reason


def read(path: Path, runs: Path) -> AnsibleFile:
    """Read the inventory at `path` and its record in the directory `runs`. Errors are returned in the result."""
    try:
        kept, original = _read_original(path, runs)
    except ValueError as error:
        advice = "Inspect that file. If it is no longer needed, move it away."
        return AnsibleFile(path, error=str(error), advice=advice)
    return replace(_inspect(path), record=kept, original=original)


def _inspect(path: Path) -> AnsibleFile:
    remedy = "Correct the file, or remove the field `ansible_inventory`. Then rerun."
    try:
        status = path.stat()
        if not stat.S_ISREG(status.st_mode) or status.st_size > MAX_BYTES:
            return AnsibleFile(path, error=f"{path} is not a regular file, or is too large", advice=remedy)
        data = path.read_bytes()
    except OSError as error:
        return AnsibleFile(path, error=f"{path} cannot be read: {error.strerror or error}", advice=remedy)
    text = data.decode("utf-8", "surrogateescape")
    if text.startswith(VAULT):
        return AnsibleFile(path, manual_reason="it is encrypted (ansible-vault)")
    if status.st_mode & 0o111 or data.startswith(b"#!"):
        return AnsibleFile(path, manual_reason="it is executable, so Ansible runs it as a dynamic inventory")
    try:
        Inventory(path, text)
    except MalformedError as error:
        return AnsibleFile(path, error=f"{path}:{error.line}: {error}", advice=remedy)
    except NotEditableError as error:
        return AnsibleFile(path, manual_reason=str(error))
    mode, owner = f"{stat.S_IMODE(status.st_mode):o}", f"{status.st_uid}:{status.st_gid}"
    wrong = _write_obstacle(path, status)
    advice = "Run as a user who can write the file, or remove the field `ansible_inventory` and edit it manually later."
    return AnsibleFile(path, text, mode, owner, wrong, advice if wrong else "")


def _read_original(path: Path, runs: Path) -> tuple[Original | None, str]:
    try:
        kept = parse_record((runs / RECORD_NAME).read_text(encoding="utf-8"))
    except FileNotFoundError:
        return None, ""
    except ValueError as error:
        raise ValueError(f"{runs / RECORD_NAME}: {error}") from None
    if kept.path != str(path):
        return None, ""
    copy = runs / kept.copy
    try:
        data = copy.read_bytes()
    except OSError as error:
        raise ValueError(f"the saved original cannot be read: {copy}: {error.strerror or error}") from None
    if hashlib.sha256(data).hexdigest() != kept.sha256:
        raise ValueError(f"the saved original has changed: the SHA-256 of {copy} is not {kept.sha256}")
    return kept, data.decode("utf-8", "surrogateescape")


def _write_obstacle(path: Path, status: os.stat_result) -> str:
    """Return why the file cannot be replaced with its owner preserved; empty if it can."""
    directory = path.resolve().parent
    if not os.access(directory, os.W_OK | os.X_OK):
        return f"{directory} is not writable"
    groups = {os.getegid(), *os.getgroups()}
    if os.geteuid() != 0 and (status.st_uid != os.geteuid() or status.st_gid not in groups):
        return f"{path} belongs to {status.st_uid}:{status.st_gid}, and user {os.geteuid()} cannot preserve that owner"
    return ""
