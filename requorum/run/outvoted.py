"""Decide whether a majority that keeps its data has every write of the members that were not read.

Invariant: an acknowledged write is on a majority, so any other majority has it too. That holds only within one cluster,
and only if no voter has forgotten its data.
"""

from collections.abc import Collection, Mapping, Sequence

from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.membership import has_quorum_without, voter_ids_of
from requorum.etcd.storage.wal.log import Log


def is_outvoted(
    unread: Mapping[str, DbMember | None],
    members: Sequence[DbMember],
    announced: Collection[int] = (),
) -> bool:
    """Return whether the other members have every acknowledged write of these. Rule out `has_voted_blank` first.

    Args:
        unread: The member of each host or pod whose data was not read; None if `members` has none for it.
        members: The member list of the majority that keeps its data.
        announced: The members whose start the kept WAL records. A database may lack their client URLs.
    """
    absent = set()
    for member in unread.values():
        if member is None:
            return False  # It may have the original cluster, which this one has replaced or was forced out of.
        if not member.client_urls and member.id not in announced:
            return False  # Emptied hosts that bootstrap a cluster list the others too, but never hear from them.
        absent.add(member.id)
    return has_quorum_without(voter_ids_of(members), absent)


def has_voted_blank(log: Log) -> bool:
    """Return whether a member has lost its data and then voted, and the membership has not changed since.

    Such a member has forgotten what it had acknowledged, so the leader that it elected may lack committed writes.
    """
    return bool(log.blank_vote_term) and not log.has_changed_members_since(log.blank_vote_term)


def describe_outvoted(names: Collection[str]) -> str:
    """Return why nothing is lost with the hosts or pods for which `is_outvoted` holds."""
    return f"A majority keeps its data, so it has every acknowledged write of {', '.join(names)}."
