"""The state of the operator's Ansible inventory on the control node. `reader` reads it.

A record of the hosts that a recovery removed from [etcd] is stored next to the cluster's run directories, until all are
back in the group. A later run can therefore restore them even after that recovery has ended.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from pathlib import Path

from requorum.platforms.ansible.inventory import GROUP

RECORD_NAME = "ansible-inventory.json"


@dataclass(frozen=True, slots=True)
class Original:
    """The saved original of an inventory, and the hosts removed from it. The field names are a stored format."""

    path: str
    """The path of the Ansible inventory."""
    recovery: str
    """The last recovery that removed hosts."""
    copy: str
    """The copy of the original, relative to the directory of the cluster's runs."""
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
        """Return the record as JSON."""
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


BY_HAND = f"Edit the group [{GROUP}] by hand."


@dataclass(frozen=True)
class AnsibleFile:
    """An Ansible inventory file."""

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
        """The checksum of the content."""
        return hashlib.sha256(self.text.encode("utf-8", "surrogateescape")).hexdigest()

    @property
    def editable(self) -> bool:
        """Requorum can edit the file."""
        return not self.error and not self.manual_reason
