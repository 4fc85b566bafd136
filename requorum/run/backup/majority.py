"""Save a snapshot of the data on which a majority of the voters agrees. The rule is the same for every deployment.

Invariant: a snapshot is free of doubt only if no CORRUPT alarm is raised, and its member had the same hash as a majority
both before and after it was saved. One comparison is not enough. The first cannot see the writes that follow it, and the
second cannot see what was overwritten and compacted in the meantime.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.threads import read_each
from requorum.common.wording import command, lines
from requorum.etcd.alarms import CORRUPT
from requorum.etcd.api.responses import Hash, MemberList, Status
from requorum.etcd.levels import split_by_revision
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.membership import quorum_of
from requorum.offline.backups.snapshot_file import read_local
from requorum.remote import RemoteError

_ATTEMPTS = 5
"""A compaction can spoil a comparison."""

Hasher = Callable[[str, int], Hash]
"""Returns a member's hash at a revision, or at its present one if that is compacted. Raises RemoteError."""


class Voters(ABC):
    """What a deployment supplies for the comparison."""

    count: int
    """The number of voters in the member list."""
    revisions: Mapping[str, int]
    """The revision that each serving voter has reported in the survey."""
    has_corrupt_alarm: bool
    hashers: Sequence[Hasher]
    """The first is the fastest. The last one is tried once, if that has failed."""

    @abstractmethod
    def read_revision(self, name: str) -> int:
        """Return the revision of a linearizable read. Raises RemoteError."""


@dataclass(frozen=True)
class SavedSnapshot:
    """A snapshot on the control node, and the member that wrote it."""

    source: str
    snapshot: Snapshot


@dataclass(frozen=True)
class JudgedSnapshot:
    saved: SavedSnapshot
    doubt: str
    """See `Manifest.doubt`."""
    warnings: list[str]


@dataclass(frozen=True)
class _Vote:
    majority: tuple[str, ...] = ()
    """Empty if no majority was found."""
    hash: int | None = None
    """That of the majority."""
    differing: tuple[str, ...] = ()
    """The members that have other data than the largest group."""
    errors: Mapping[str, str] = field(default_factory=dict)
    """Why members could not be asked. These texts may quote keys."""


@dataclass(frozen=True)
class ServingMember:
    name: str
    status: Status
    members: MemberList


def check_same_cluster(serving: Sequence[ServingMember], remedy: str) -> list[Problem]:
    """Return a problem if the members belong to different clusters, between which no vote can decide."""
    others = [member.name for member in serving if not _is_same_cluster(serving[0], member)]
    if not others:
        return []
    summary = (
        f"{serving[0].name} is not in the same cluster as {', '.join(others)}, so it is unknown which has your data."
    )
    return [Problem("backup-two-clusters", "", summary, remedy)]


def _is_same_cluster(first: ServingMember, other: ServingMember) -> bool:
    if first.status.cluster_id != other.status.cluster_id:
        return False
    # A forced start keeps the cluster ID.
    return _is_listed(first, other.members) and _is_listed(other, first.members)


def _is_listed(serving: ServingMember, members: MemberList) -> bool:
    return any(member.id == serving.status.member_id for member in members.members)


def save_agreed_snapshot(
    voters: Voters, sources: Sequence[str], save: Callable[[Sequence[str]], SavedSnapshot]
) -> JudgedSnapshot:
    """Save a snapshot, from a member of the majority if that is possible, and say what is in doubt.

    Args:
        sources: The members that can write a snapshot, in order of preference.
        save: Saves the snapshot of the first of these members that succeeds, in place of any earlier one.
    """
    before = _find_majority(voters, voters.revisions)
    for may_repeat in (True, False):
        saved = save(sorted(sources, key=lambda name: name not in before.majority))
        after = before
        if saved.snapshot.records_hash != before.hash:  # Otherwise the file has exactly what was compared.
            after = _find_majority(voters, dict.fromkeys(voters.revisions, saved.snapshot.revision))
        doubt = _find_doubt(voters, saved.source, after) or _find_doubt(voters, saved.source, before)
        has_new_choice = set(sources) & set(after.majority) and after.majority != before.majority
        if not (doubt and has_new_choice and may_repeat):
            break
        before = after

    warnings = _describe_minority(after) or _describe_minority(before)
    if doubt:
        for name, reason in sorted({**before.errors, **after.errors}.items()):
            warnings.append(f"The data of {name} could not be compared: {reason}")
    if voters.has_corrupt_alarm or _has_corrupt_alarm(saved.snapshot):
        doubt = f"The CORRUPT alarm was raised. {doubt}".strip()
    return JudgedSnapshot(saved, doubt, warnings)


def _find_majority(voters: Voters, reported: Mapping[str, int]) -> _Vote:
    """Compare the members at the highest of the `reported` revisions, or at a later one."""
    if voters.count == 1:
        return _Vote(majority=tuple(reported))
    if len(reported) < quorum_of(voters.count):
        return _Vote()

    best = previous = _Vote()
    for attempt in range(1, _ATTEMPTS + 1):
        hasher = voters.hashers[-1 if attempt == _ATTEMPTS else 0]
        errors: dict[str, str] = {}
        if attempt > 1:  # The earlier revision may have been compacted.
            reported = _ask_each(voters.revisions, voters.read_revision, errors)
        vote = _take_vote(voters, hasher, reported, errors)
        if vote.majority and not vote.differing:
            return vote
        # A difference counts only if it is found twice.
        is_confirmed = bool(vote.differing) and vote.differing == previous.differing
        if is_confirmed and (vote.majority or not vote.errors):
            return vote
        if vote.majority:
            best = _Vote(vote.majority, vote.hash)
        elif not best.majority:
            best = _Vote(differing=vote.differing if is_confirmed else (), errors=vote.errors)
        previous = vote
    return best


def _take_vote(voters: Voters, hasher: Hasher, reported: Mapping[str, int], errors: dict[str, str]) -> _Vote:
    revisions = _ask_each(reported, voters.read_revision, errors)
    if not revisions:
        return _Vote(errors=errors)
    level = max(split_by_revision(reported, revisions), key=lambda level: len(level.names))
    hashes = _ask_each(level.names, lambda name: hasher(name, level.revision), errors)
    if not hashes:
        return _Vote(errors=errors)

    usual = max(hashes.values(), key=list(hashes.values()).count)
    agreeing = []
    differing = [name for name in revisions if name not in level.names]
    for name, digest in hashes.items():
        if digest == usual:
            agreeing.append(name)
        elif digest.compact_revision == usual.compact_revision <= level.revision:
            differing.append(name)
        else:  # etcd's own hash depends on the last compaction.
            errors[name] = f"Its compaction at revision {digest.compact_revision} has prevented that."
    if len(agreeing) < quorum_of(voters.count):
        return _Vote(differing=tuple(sorted(differing)), errors=errors)
    return _Vote(tuple(sorted(agreeing)), usual.value, tuple(sorted(differing)), errors)


def _ask_each[Answer](names: Iterable[str], ask: Callable[[str], Answer], errors: dict[str, str]) -> dict[str, Answer]:
    """Return the answers of the members that give one. The reasons of the others are added to `errors`."""

    def attempt(name: str) -> Answer | None:
        try:
            return ask(name)
        except RemoteError as error:
            errors[name] = error.found
            return None

    return {name: answer for name, answer in read_each(names, attempt).items() if answer is not None}


def _find_doubt(voters: Voters, source: str, vote: _Vote) -> str:
    """Return why a vote does not confirm a member's data; empty if it does."""
    if source in vote.majority:
        return ""
    if vote.majority and source in vote.differing:
        return f"{source} had other data than the majority ({', '.join(vote.majority)})."
    if vote.majority:
        return f"{source} could not be compared with the majority ({', '.join(vote.majority)})."
    if vote.differing:
        compared = ", ".join(name for name in sorted(voters.revisions) if name not in vote.errors)
        return f"The members had different data ({compared}), and no majority of the {voters.count} voters agreed."
    return f"Fewer than {quorum_of(voters.count)} of the {voters.count} voters could be compared."


def _describe_minority(vote: _Vote) -> list[str]:
    warnings = []
    for name in vote.differing if vote.majority else ():
        summary = f"{name} has other data than the majority ({', '.join(vote.majority)}). To see the difference, run:"
        warnings.append(lines(summary, command(invocation.command("checks"))))
    return warnings


def _has_corrupt_alarm(snapshot: Snapshot) -> bool:
    """etcd 3.3 lists no alarms in its status, and an alarm may be later than the survey."""
    return any(alarm.kind == CORRUPT for alarm in read_local(snapshot.local_path, read_db()).alarms)
