"""Decide which members of a serving cluster are defragmented, and verify each of them.

Invariant: at most one member is away at a time, and only while all others are healthy. A defragmentation changes no key
and leaves no state behind, so an interrupted one needs neither a resume nor an abort.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.common import invocation
from requorum.common.consent import Consent, LossKind
from requorum.common.problems import Problem
from requorum.common.text import size
from requorum.common.wording import command, lines
from requorum.etcd.api.responses import Status
from requorum.etcd.storage.membership import quorum_of
from requorum.run.performance.facts import Member
from requorum.run.performance.turns import Limits, Turn, plan_turn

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
    """The other members are too few for a quorum, or none of them can take over from the leader."""
    obstacles: tuple[Problem, ...] = ()
    risks: tuple[Problem, ...] = ()
    """Why it needs the operator's consent."""
    turns: tuple[Turn, ...] = ()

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
    chosen = [database for database in databases if database.is_worth_defragmenting]
    if not chosen:
        return Defragmentation()
    statuses = {database.member.name: database.status for database in databases}
    # Reading the leases takes a request for each, which is needless if even the shortest possible one would last.
    longest = Limits(max(database.defragmented_bytes for database in chosen), lease_seconds=None)
    if longest.may_outlast_lease:
        longest = replace(longest, lease_seconds=chosen[0].member.read_shortest_lease())

    members = []
    turns = []
    lacking_room: list[Problem] = []
    for database in chosen:
        member = database.member
        gain = database.file_bytes - database.defragmented_bytes if database.used_bytes else None
        members.append(Shrinking(member.name, database.file_bytes, gain))
        limits = Limits(database.defragmented_bytes, longest.lease_seconds, member.probe_seconds)
        turns.append(plan_turn(member.name, statuses, limits))
        # etcd writes the new file beside the old one.
        lacking_room += member.check_room(database.defragmented_bytes)
    voters = len(databases)
    return Defragmentation(
        members=tuple(members),
        pauses_writes=voters - 1 < quorum_of(voters) or not all(turn.successor for turn in turns),
        # The members are alike, so one of them stands for all.
        obstacles=next((turn.obstacles for turn in turns if turn.obstacles), tuple(lacking_room)),
        risks=next((turn.risks for turn in turns if turn.risks), ()),
        turns=tuple(turns),
    )


def explain_unhealthy() -> Problem:
    """Return the refusal for a cluster that needs other work first."""
    summary = "A defragmentation takes one member away at a time, so the cluster has to be healthy first."
    return Problem("defragment-unhealthy", "", summary, _advise_plan())


def _advise_plan() -> str:
    return lines("To see what the cluster needs, run:", command(invocation.plain("plan")))


def take_turns(
    names: Iterable[str], read_statuses: Callable[[], Mapping[str, Status]], consent: Consent, *, is_outage: bool
) -> Iterator[Turn]:
    """Yield each member's turn. The leader comes last, so that one handover is enough.

    Args:
        read_statuses: Asks the serving members. Leadership can move, so it is called before each turn.
        is_outage: The cluster refuses writes until space is freed.
    """
    waiting = list(names)
    while waiting:
        serving = read_statuses()
        leaders = [name for name, status in serving.items() if status.is_leader]
        name = next((name for name in waiting if name not in leaders), waiting[0])
        waiting.remove(name)
        if name in serving:
            yield plan_turn(name, serving, is_outage=is_outage, accepts_pause=consent.allows(LossKind.LEASES))
        else:
            yield Turn(name)  # Only a plan gets here, for a member that has yet to start.
