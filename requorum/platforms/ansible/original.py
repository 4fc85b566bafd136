"""The record of which hosts a recovery removed from the Ansible group [etcd].

It is stored on the control node, next to the cluster's run directories, until all hosts are back in the group. A later
run can therefore restore them even after the recovery that removed them has ended.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass

NAME = "ansible-inventory.json"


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


def parse(text: str) -> Original:
    """Parse a record. Raises ValueError if the text is not one."""
    try:
        fields = json.loads(text)
        out, before = (tuple(str(name) for name in fields.pop(key)) for key in ("out", "before"))
        return Original(**{key: str(value) for key, value in fields.items()}, out=out, before=before)
    except (ValueError, TypeError, AttributeError, KeyError) as error:
        raise ValueError(
            f"expected Requorum's record of an Ansible inventory, found {text[:200]!r} ({error})"
        ) from None
