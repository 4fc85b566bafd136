"""Word the output of `requorum history`."""

from collections.abc import Sequence
from itertools import takewhile

from requorum.common import invocation
from requorum.common.request import UndeleteRequest, quote_key
from requorum.common.text import abridge, and_more, plural, visible
from requorum.etcd.api.client import PROBE
from requorum.etcd.storage.deletions import DeletionGroup, common_prefix, find_suspects, group_deletions
from requorum.etcd.storage.kubernetes_objects import container_of
from requorum.etcd.storage.undelete_choice import Choice, choose, find_strangers
from requorum.offline.salvage.advice import RECOVERY, Advice, UndeleteAdvice
from requorum.plugin.output.layout import LABEL_WIDTH, labelled
lazy from requorum.offline.salvage.reach import Reach

_NO_PRESENT = (
    "Deletions in the present cluster are not listed, because no snapshot was found that its WAL continues. "
    "If you have one, name it {}."
)
_NEEDS_BACKUP = "To return to the same revision again, first run `requorum backup`. Then run the same command again."
_OLDER = "To look further back, name an older snapshot {}."


def describe_history(
    reaches: Sequence[Reach], prefix: bytes, limit: int, repeated: int | None = None, advice: Advice = RECOVERY
) -> str:
    """Return the ranges of revisions, and the `limit` largest deletions of keys with a prefix.

    The command for the revision `repeated` names its base, so that it differs from the one that made the present cluster.
    """
    reaches = sorted(reaches, key=lambda reach: not reach.is_current)
    deletions = _find_deletions(reaches, prefix)
    shown = _with_suspects(deletions[:limit])
    blocks = [*map(_range, reaches), *(_deletion(*deletion, repeated, advice) for deletion in shown)]
    if not any(reach.is_current for reach in reaches):
        blocks.append(labelled("warning", _NO_PRESENT.format(advice.naming)))
    if not deletions:
        which = f" with the prefix {quote_key(prefix)}" if prefix else ""
        blocks.append(labelled("deleted", f"No key{which} was deleted in these revisions."))
        if all(reach.timeline.first_revision > 1 for reach in reaches):
            blocks.append(labelled("next", _OLDER.format(advice.naming)))
    else:
        notes = [f"Returning to a revision undoes every later write, to any key. {advice.safeguard}"]
        if any(_undelete_command(*deletion, advice) for deletion in deletions[:limit]):
            notes.insert(0, "An undelete writes only the missing keys, while the cluster keeps serving.")
        if any(_get_command(*deletion, advice) for deletion in deletions[:limit]):
            notes.insert(0, "`get` needs no restore. It prints the old values, unless you give `--keys-only`.")
        if len(deletions) > limit:
            notes.append(
                f"This shows {limit} of {len(deletions)} deletions. Use `--prefix` or `--limit` to see others."
            )
        blocks.append(labelled("note", *notes))
    return "\n\n".join(blocks)


def history_fields(
    reaches: Sequence[Reach], prefix: bytes, limit: int, repeated: int | None, advice: Advice
) -> dict[str, object]:
    """Return what `describe_history` shows, as JSON fields."""
    reaches = sorted(reaches, key=lambda reach: not reach.is_current)
    all_deletions = _find_deletions(reaches, prefix)
    ranges = [
        {
            "first": reach.timeline.first_revision,
            "last": reach.timeline.last_revision,
            "current": reach.is_current,
            "base": reach.base.source,
            "wal": reach.entries.label,
        }
        for reach in reaches
    ]
    deletions = [
        {
            "first": group.first,
            "last": group.last,
            "current": reach.is_current,
            "keys": group.count,
            "prefix": group.common_prefix.decode(errors="backslashreplace"),
            "by_lease": group.by_lease,
            "undelete_command": _undelete_command(group, reach, restore, advice),
            "get_command": _get_command(group, reach, restore, advice),
            "command": _undo_command(group, reach, restore, repeated, advice),
            "possibly_related_keys": len(_keys_of(suspects)),
            "wider_undelete_command": _undelete_command(group, reach, restore, advice, suspects) if suspects else "",
        }
        for group, reach, restore, suspects in _with_suspects(all_deletions[:limit])
    ]
    return {"ranges": ranges, "deletions": deletions, "deletion_count": len(all_deletions)}


def _find_deletions(reaches: Sequence[Reach], prefix: bytes) -> list[tuple[DeletionGroup, Reach, str | None]]:
    deletions: list[tuple[DeletionGroup, Reach, str | None]] = []
    for at, reach in enumerate(reaches):
        # Without a bump, two histories use the same numbers, and `--to-revision` chooses the earlier in this list.
        earlier = [prior.timeline for prior in reaches[:at]]
        deletions += [
            (group, reach, reach.restore_for(group.before, reaches[:at]))
            for group in group_deletions(reach.timeline, prefix)
            if not reach.is_current
            or not any(group.before in timeline and group.last in timeline for timeline in earlier)
        ]
    deletions = [deletion for deletion in deletions if not deletion[0].common_prefix.startswith(PROBE.encode())]
    # Leases end all the time, so they must not push a mistake off the list.
    deletions.sort(key=lambda deletion: (deletion[0].by_lease, -deletion[0].count, -deletion[0].last))
    return deletions


def _with_suspects(
    deletions: Sequence[tuple[DeletionGroup, Reach, str | None]],
) -> list[tuple[DeletionGroup, Reach, str | None, list[DeletionGroup]]]:
    """Add the deletions that may belong to each, whatever their prefix."""
    timelines = {id(reach): reach.timeline for group, reach, _ in deletions if any(root.links for root in group.roots)}
    groups = {name: group_deletions(timeline) for name, timeline in timelines.items()}
    return [
        (group, reach, restore, find_suspects(group, groups.get(id(reach), ()))) for group, reach, restore in deletions
    ]


def _keys_of(groups: Sequence[DeletionGroup]) -> list[bytes]:
    return [key for group in groups for event in (*group.roots, *group.dependents) for key in event.keys]


def _listed(keys: Sequence[bytes]) -> list[str]:
    names = [quote_key(key) for key in keys[:3]]
    return [f"  {line}" for line in abridge(names, total=len(keys), grouped=True)]


def _undo_command(group: DeletionGroup, reach: Reach, restore: str | None, repeated: int | None, advice: Advice) -> str:
    if restore is None or group.before not in reach.timeline:
        return ""
    if group.before == repeated:
        if reach.base.is_in_use:
            return ""
        restore = restore or reach.base.source
    return advice.command(group.before, restore or None, accept_loss=True)


def _get_command(group: DeletionGroup, reach: Reach, restore: str | None, advice: Advice) -> str:
    """Return the command that reads the keys from local files, if the revision alone selects their history."""
    if restore != "" or group.before not in reach.timeline:
        return ""
    files = [reach.base.source] if reach.base.source else []
    if group.before > reach.timeline.base_revision:
        files += [label for label, _ in reach.entries.parts]
    if group.dependents or group.recreated:
        # An object and its dependents have little more than `/registry/` in common, so read the object itself.
        owners = {key for event in group.roots for key in event.keys}
        shared = common_prefix(list(owners))
        if shared.startswith(group.common_prefix):
            return advice.reading(files, shared, group.before, is_prefix=len(owners) > 1)
    return advice.reading(files, group.common_prefix, group.before, is_prefix=group.count > 1)


def _undelete_command(
    group: DeletionGroup, reach: Reach, restore: str | None, advice: Advice, others: Sequence[DeletionGroup] = ()
) -> str:
    """Return the command that brings the keys of these groups back into the running cluster, if there is one."""
    if advice is not RECOVERY or restore is None or not reach.is_current or group.by_lease:
        return ""
    choice = choose(group, reach.timeline, others)
    # What cannot be typed is cut off. The shorter prefix may then match the keys of another deletion.
    untypable = [name for name in (*choice.prefixes, *choice.keys) if _printable_start(name) != name]
    shortened = Choice(choice.revision, tuple(map(_printable_start, untypable)))
    if untypable and (b"" in shortened.prefixes or find_strangers(shortened, (group, *others), reach.timeline)):
        return ""
    request = UndeleteRequest(
        prefixes=tuple(dict.fromkeys(_printable_start(name).decode() for name in (*choice.prefixes, *untypable))),
        keys=tuple(key.decode() for key in choice.keys if key not in untypable),
        namespaces=tuple(_printable_start(name).decode() for name in sorted(choice.namespaces)),
    )
    if not request.arguments or choice.revision not in reach.timeline:
        return ""
    return UndeleteAdvice(request).command(choice.revision, restore or invocation.current().restore)


def _printable_start(key: bytes) -> bytes:
    return "".join(takewhile(str.isprintable, key.decode(errors="surrogateescape"))).encode()


def _range(reach: Reach) -> str:
    first = reach.timeline.first_revision
    last = reach.timeline.last_revision
    revisions = f"Revision {first}" if first == last else f"Revisions {first} to {last}"
    origin = "" if reach.is_current else ", from data that the cluster no longer uses"
    lines = [
        labelled("HISTORY", f"{revisions} can be restored{origin}."),
        labelled("base", f"  {reach.base.source or 'None is needed, because the WAL begins with the first entry.'}"),
    ]
    if reach.entries.label:
        lines.append(labelled("WAL", f"  {reach.entries.label}"))
    return visible("\n".join(lines))


def _subject(group: DeletionGroup) -> str:
    count = plural(group.count, "key")
    if container := container_of(group.container):
        return f"The {container[0]} {quote_key(container[1])}, with {count},"
    if group.dependents or group.recreated:
        first, *more = (key for event in group.roots for key in event.keys)
        owners = quote_key(first)
        owners += f" {and_more(len(more), grouped=True)}, with their" if more else ", with its"
        return f"The object {owners} dependents ({count}),"
    if group.count == 1:
        return f"The key {quote_key(group.common_prefix)}"
    return f"{count} with the prefix {quote_key(group.common_prefix)}" if group.common_prefix else count


def _undelete_notes(group: DeletionGroup, reach: Reach) -> list[str]:
    notes = []
    if group.recreated:
        notes.append("Pods are left to their controllers, which create them again.")
    if group.dependents and (keys := find_strangers(choose(group, reach.timeline), [group], reach.timeline)):
        notes += ["The namespace includes keys that were deleted again later:", *_listed(keys)]
    return notes


def _warning(suspects: Sequence[DeletionGroup], command: str) -> str:
    keys = _keys_of(suspects)
    first = suspects[0].first
    last = max(group.last for group in suspects)
    text = (
        "Some values are encrypted, so Requorum cannot tell whether this deletion includes "
        f"{plural(len(keys), 'other key')}, deleted {_when(first, last)}:"
    )
    wider = ["To bring everything back together, use this command instead:", f"  {command}"] if command else []
    return labelled("warning", text, *_listed(keys), *wider)


def _when(first: int, last: int) -> str:
    return f"at revision {last}" if first == last else f"in revisions {first} to {last}"


def _deletion(
    group: DeletionGroup,
    reach: Reach,
    restore: str | None,
    suspects: Sequence[DeletionGroup],
    repeated: int | None,
    advice: Advice,
) -> str:
    when = _when(group.first, group.last)
    if not reach.is_current:
        when += " of the old data"
    if group.by_lease:  # Only a WAL records why keys were deleted.
        when += ", when a lease ended" if group.last > reach.timeline.base_revision else ", probably when a lease ended"
    # This line is not wrapped, which would change the spaces in a key.
    line = f"{'deleted':{LABEL_WIDTH}}{_subject(group)} {when}."
    if group.before not in reach.timeline:
        text = "This deletion had already begun before these revisions."
        return f"{line}\n{labelled('undo', text, _OLDER.format(advice.naming))}"
    if restore is None:
        text = (
            f"A newer history has revision {group.before} too, so the number alone would restore other data. "
            f"Run this command again, and name a snapshot {advice.selecting}. It must be from revision {group.before} "
            "or earlier, and belong only to the old data."
        )
        return f"{line}\n{labelled('undo', text)}"
    if get := _get_command(group, reach, restore, advice):
        line += f"\n{labelled('read', f'  {get}')}"
    if undelete := _undelete_command(group, reach, restore, advice):
        line += f"\n{labelled('undelete', f'  {undelete}', *_undelete_notes(group, reach))}"
    if suspects:
        line += f"\n{_warning(suspects, _undelete_command(group, reach, restore, advice, suspects))}"
    command = _undo_command(group, reach, restore, repeated, advice)
    return f"{line}\n{labelled('undo', f'  {command}' if command else _NEEDS_BACKUP)}"
