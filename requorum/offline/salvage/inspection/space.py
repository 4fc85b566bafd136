"""Say what fills a database. An inspection and the repairs of a full quota use the same words."""

from collections.abc import Sequence

from requorum.common.parsing.utf8 import escape
from requorum.common.text import align, plural, size
from requorum.etcd.storage.usage import Consumer, Usage


def list_keys(keys: Sequence[Consumer]) -> list[str]:
    """Return a line for each key, with its size and its number of revisions."""
    rows = []
    for key in keys:
        name = escape(key.text)
        if not key.live_keys:
            name += " (deleted)"
        rows.append((size(key.size), plural(key.revisions, "revision", grouped=True), name))
    return align(rows)


def list_prefixes(prefixes: Sequence[Consumer]) -> list[str]:
    """Return a line for each prefix, with its size and its numbers of revisions and live keys."""
    rows = []
    for prefix in prefixes:
        revisions = plural(prefix.revisions, "revision", grouped=True)
        keys = plural(prefix.live_keys, "key", grouped=True)
        rows.append((size(prefix.size), revisions, keys, escape(prefix.text)))
    return align(rows)


def advise_on_writers(usage: Usage | None) -> str:
    """Return the task that keeps a repaired quota from filling again; empty if the keys are unknown."""
    if usage is None or not usage.largest_keys:
        return ""
    lines = ["Check what writes these keys, or the quota may fill again. They took the most space, history included:"]
    lines += [f"  {line}" for line in list_keys(usage.largest_keys)]
    lines.append("The largest prefixes were:")
    lines += [f"  {line}" for line in list_prefixes(usage.largest_prefixes)]
    return "\n".join(lines)
