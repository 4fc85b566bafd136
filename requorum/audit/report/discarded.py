"""Show the discarded keys once for all the members that have the same list."""

from collections.abc import Iterable
from dataclasses import replace

from requorum.audit.journal.records import KeysDiscarded
from requorum.common.text import plural


def merge_alike(records: Iterable[KeysDiscarded]) -> list[KeysDiscarded]:
    """Return one record for each list and revision. It has the file and the command of its first member."""
    merged: dict[object, KeysDiscarded] = {}
    for record in records:
        content = (record.names_sha256, record.revision, record.key_count, record.doubt, record.users, record.roles)
        first = merged.get(content, record)
        merged[content] = replace(
            first,
            hosts=tuple(dict.fromkeys(first.hosts + record.hosts)),
            voters=tuple(dict.fromkeys(first.voters + record.voters)),
            is_altered=first.is_altered and record.is_altered,
            has_later_revisions=first.has_later_revisions or record.has_later_revisions,
        )
    return list(merged.values())


def describe_counts(subject: str, record: KeysDiscarded) -> str:
    """Return what one list shows, in sentences about `subject`."""
    phrases = []
    if record.only_count or record.changed_count:
        only = plural(record.only_count, "key", grouped=True)
        phrases.append(f"has {only} that the kept data lacks, and {record.changed_count:,} with another value.")
    if record.deleted_count:
        phrases.append(f"has deleted {plural(record.deleted_count, 'key', grouped=True)} that the kept data still has.")
    if record.users or record.roles:
        phrases.append(f"differs in {plural(len(record.users), 'user')} and {plural(len(record.roles), 'role')}.")
    return f"{subject} {' It '.join(phrases)}"
