"""Show the discarded keys once for all the members that have the same list."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from requorum.audit.journal.records import KeysDiscarded


def merge_alike(records: Iterable[KeysDiscarded]) -> list[KeysDiscarded]:
    """Return one record for each list and revision. It has the file and the command of its first member."""
    merged: dict[object, KeysDiscarded] = {}
    for record in records:
        content = (record.names_sha256, record.revision, record.key_count, record.doubt)
        first = merged.get(content, record)
        merged[content] = replace(first, hosts=tuple(dict.fromkeys(first.hosts + record.hosts)))
    return list(merged.values())
