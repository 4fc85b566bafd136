"""The change of an undelete that only hosts have."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.hosts.changes.files import WriteFile


@dataclass(frozen=True)
class NeedlessWrite(WriteFile):
    """A write that an approved plan lists, but that a compaction has since made wrong. It leaves the file as it is."""

    def test(self) -> str:
        return "true"
