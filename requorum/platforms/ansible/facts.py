"""The state of the operator's Ansible inventory on the control node. `reader` reads it."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from requorum.platforms.ansible.inventory import GROUP
from requorum.platforms.ansible.original import Original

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
