"""Decide which members of a serving cluster are defragmented, and verify each of them.

Invariant: at most one member is away at a time, and only while all others are healthy. A defragmentation changes no key
and leaves no state behind, so an interrupted one needs neither a resume nor an abort.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.text import size
from requorum.common.wording import command, lines
from requorum.etcd.api.responses import Status
from requorum.etcd.storage.membership import quorum_of
from requorum.etcd.versions import capabilities
from requorum.run.performance.facts import Member

WORTHWHILE_SHARE = 0.05
"""Freeing less of the quota than this is not worth stalling a member, or dropping the history."""
_WORTHWHILE_BYTES = 100_000_000
"""Under a large or unknown quota, this much is worth freeing too, if it is half of the file."""


@dataclass(frozen=True, slots=True)
class Database:
    """The database of a serving member."""

    member: Member
    status: Status
    used_bytes: int | None
    """The size without the free pages; None if etcd does not report it."""
    quota: int | None

    @property
    def file_bytes(self) -> int:
        return self.status.db_bytes

    @property
    def defragmented_bytes(self) -> int:
        """The size after a defragmentation, or the most that it can be."""
        return min(self.file_bytes, self.used_bytes or self.file_bytes)

    @property
    def is_worth_defragmenting(self) -> bool:
        """If the free pages are unknown, only the size of the file can rule a gain out."""
        gain = self.file_bytes - self.defragmented_bytes if self.used_bytes else self.file_bytes
        if self.quota and gain >= WORTHWHILE_SHARE * self.quota:
            return True
        return gain >= max(_WORTHWHILE_BYTES, self.file_bytes // 2)


@dataclass(frozen=True, slots=True)
class Shrinking:
    """A member that is defragmented."""

    name: str
    file_bytes: int
    gain: int | None
    """None if etcd does not report its free pages."""


@dataclass(frozen=True)
class Defragmentation:
    """The plan for the members that gain enough."""

    members: tuple[Shrinking, ...] = ()
    pauses_writes: bool = False
    """The other members are too few for a quorum."""
    obstacles: tuple[Problem, ...] = ()

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(member.name for member in self.members)

    def check_result(self, name: str, status: Status | None) -> list[Problem]:
        """Return why the next member must not follow this one. A member that is not in this plan has no problem."""
        planned = next((member for member in self.members if member.name == name), None)
        if planned is None:
            return []
        if status is None:
            summary = "It does not report its status after the defragmentation."
        elif status.errors:
            summary = f"After the defragmentation, it reports: {' '.join(status.errors).strip()}."
        elif planned.gain and status.db_bytes >= planned.file_bytes:
            summary = f"Its database still has {size(status.db_bytes)} after the defragmentation."
        else:
            return []
        return [Problem("defragment-unverified", name, summary, _advise_plan())]


def plan_defragmentation(databases: Sequence[Database]) -> Defragmentation:
    """Return the plan for a cluster whose voters all serve. `databases` has each of them."""
    members = []
    obstacles: list[Problem] = []
    for database in databases:
        if not database.is_worth_defragmenting:
            continue
        gain = database.file_bytes - database.defragmented_bytes if database.used_bytes else None
        members.append(Shrinking(database.member.name, database.file_bytes, gain))
        # etcd writes the new file beside the old one.
        obstacles += database.member.check_room(database.defragmented_bytes)
    if members:
        obstacles = check_versions(database.status.version for database in databases) or obstacles
    voters = len(databases)
    return Defragmentation(tuple(members), voters - 1 < quorum_of(voters), tuple(obstacles))


def check_versions(versions: Iterable[str]) -> list[Problem]:
    """Return a problem if one of these versions must not be defragmented while clients can write."""
    for version in versions:
        if capabilities(version).defragments_unsafely:
            summary = f"If etcd {version} crashes during a defragmentation, the members' data can differ afterwards."
            return [Problem("defragment-unsafe-version", "", summary, "Upgrade etcd to 3.5.6 or later first.")]
    return []


def explain_unhealthy() -> Problem:
    """Return the refusal for a cluster that needs other work first."""
    summary = "A defragmentation takes one member away at a time, so the cluster has to be healthy first."
    return Problem("defragment-unhealthy", "", summary, _advise_plan())


def _advise_plan() -> str:
    return lines("To see what the cluster needs, run:", command(invocation.plain("plan")))


def take_turns(names: Iterable[str], is_leader: Callable[[str], bool]) -> Iterator[str]:
    """Yield each member once, and the leader last. Leadership can move, so it is asked for before each turn."""
    waiting = list(names)
    while waiting:
        name = next((name for name in waiting if not is_leader(name)), waiting[0])
        waiting.remove(name)
        yield name
