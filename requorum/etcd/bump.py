"""Decide whether a recovery bumps the revision, and by how much. No I/O.

A recovery can take the revision back. A client that has seen a higher one then misses events without an error. A bump
raises the revision above any that a client has seen and marks it compacted, which ends every watch.
Not every client then lists its keys again. See `watchers` for those.

Invariant: no revision is handed out twice. The data and the records of earlier bumps may be gone, so a bump goes to a
revision that follows the time, and that grows faster than any cluster can write.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import StrEnum

from requorum.common.problems import Problem
from requorum.common.wording import WithoutBump

MARGIN = 1_000_000_000
"""The least amount of a bump. No WAL entry records a bump, so it is recognized by this gap."""

REVISIONS_PER_SECOND = 100_000
"""This keeps revisions below 10**14 until 2057. Lua clients, such as APISIX, print no more digits."""
_EPOCH = datetime(2026, 1, 1, tzinfo=UTC)
_FIRST_ROUNDED_REVISION = 10**14

_CLIENTS = "every client that watches etcd, caches its keys by revision, or had logged in with a password"
_WITHOUT_BUMP = (
    "Clients that saw a higher revision miss events silently, and those with an old token may get no answer."
)
OLD_TOKENS = "After the restore, restart every client that had logged in with a password, or it may get no answer."
"""For a restore by etcd's own tools, which cannot raise the Raft index."""
_ENDS_WATCHES = "That ends every watch, so a client must list its keys again or be restarted."


class Reason(StrEnum):
    """Why the revision is not bumped."""

    NOTHING_LOST = "nothing-lost"
    DISABLED = "disabled"
    NOT_APPROVED = "not-approved"
    V2_DATA = "v2-data"
    DATA_DIRECTORY = "data-directory"
    SECOND_CLUSTER = "second-cluster"
    EARLIER_RUN = "earlier-run"


@dataclass(frozen=True, slots=True)
class Bump:
    """The decision: an amount, or the reason why there is none."""

    amount: int = 0
    """How far the revision is raised; 0 for no bump."""
    reason: Reason | None = None
    """None if the revision is bumped."""
    explanation: str = ""
    """The reason, as a sentence."""
    problems: tuple[Problem, ...] = ()
    """Why `bump_revision: true` cannot be honoured. The recovery must then be refused."""

    @property
    def clients_to_restart(self) -> str:
        """The clients that need a restart for lack of a bump, as a noun phrase; empty if there are none."""
        if self.amount or self.reason is Reason.NOTHING_LOST:
            return ""
        return _CLIENTS

    @property
    def announcement(self) -> str:
        if self.amount:
            return f"The revision will be bumped by {self.amount:,} and marked compacted. {_ENDS_WATCHES}"
        return f"The revision will not be bumped. {self.explanation}"

    @property
    def result(self) -> str:
        if self.amount:
            return f"The revision was bumped by {self.amount:,} and marked compacted. {_ENDS_WATCHES}"
        text = f"The revision was not bumped. {self.explanation}"
        if self.clients_to_restart:
            text += f"\n{_WITHOUT_BUMP} Restart {self.clients_to_restart}."
        return text

    @property
    def task(self) -> str:
        """What the operator has to do for lack of a bump; empty if there is nothing."""
        if not self.clients_to_restart:
            return ""
        return WithoutBump(
            f"Restart {self.clients_to_restart}. {_WITHOUT_BUMP}\nThe revision was not bumped. {self.explanation}"
        )


def restore_flags(amount: int) -> tuple[str, ...]:
    """Return the arguments with which `snapshot restore` bumps the revision; none if the amount is 0."""
    return ("--bump-revision", str(amount), "--mark-compacted") if amount else ()


def revision_by_clock(now: datetime) -> int:
    """Return the revision that no cluster can have passed by this time, unless it was bumped in the last hours.

    A time that would lead to a revision that clients round is taken for a wrong clock, and gives 0.
    """
    revision = max(0, int((now - _EPOCH).total_seconds())) * REVISIONS_PER_SECOND
    return revision if revision < _FIRST_ROUNDED_REVISION else 0


def choose_amount(revision: int, highest: int, now: datetime) -> int:
    """Return how far to raise the revision of some data. For the same data, a later time gives a higher result.

    The new revision is a multiple of `REVISIONS_PER_SECOND` above `highest`. See `find_unbumped`.

    Args:
        revision: The data's revision.
        highest: The highest revision that the cluster is known to have reached.
        now: The time, by most clocks if there are several.
    """
    highest = max(revision, highest)
    clock = revision_by_clock(now)
    # Data that was bumped recently needs more than the clock gives. The midpoint still grows with the time.
    target = max(clock, (clock + revision) // 2 + MARGIN)
    if clock < revision or target <= highest:
        target = highest + MARGIN  # The clock is behind, so only the known revisions count.
    target += (highest - target) % REVISIONS_PER_SECOND
    return target - revision


def find_unbumped(revision: int, last_record: int) -> int:
    """Return the `highest` from which `choose_amount` has led to this revision, or a lower revision.

    `last_record` is the revision of the data's newest record. It is too low if the last writes were deletions.
    """
    return last_record + (revision - last_record) % REVISIONS_PER_SECOND


def decide_bump(
    wanted: bool | None,
    amount: int,
    *,
    is_lossless: bool,
    is_approved: bool | None = None,
    loses_v2: bool = False,
    obstacles: Sequence[Problem] = (),
    absent_quorum: Sequence[str] = (),
) -> Bump:
    """Return whether to bump the revision.

    Args:
        wanted: The inventory's `etcd.bump_revision`; None for `auto`.
        amount: The result of `choose_amount`, or the amount that an earlier run of the recovery has recorded.
        is_lossless: The run's data loss is "None".
        is_approved: Whether the approved plan has a bump; None without a plan. `auto` does what was approved.
        loses_v2: The bump itself would lose v2 data. False for a restore, which loses it with or without a bump.
        obstacles: Why the host cannot make a bumped copy next to the present data.
        absent_quorum: The unreached hosts that could form the old quorum, if the bump itself would make new IDs.
    """

    def skipped(reason: Reason, explanation: str, problems: tuple[Problem, ...] = ()) -> Bump:
        return Bump(0, reason, explanation, problems if wanted else ())

    if not wanted and is_lossless and not is_approved:
        return skipped(Reason.NOTHING_LOST, "No acknowledged write is lost.")
    if wanted is False:
        return skipped(Reason.DISABLED, "The inventory sets `bump_revision: false`.")
    if not wanted and is_approved is False:
        return skipped(Reason.NOT_APPROVED, "The approved plan has no bump.")
    if loses_v2:
        explanation = "On this host a bump has to restore a snapshot, which would lose the v2 data."
        return skipped(Reason.V2_DATA, explanation, (_refusal("", explanation, ""),))
    if obstacles:
        problems = tuple(
            _refusal(obstacle.host, obstacle.summary, f"{obstacle.remedy}\nOtherwise: ") for obstacle in obstacles
        )
        return skipped(Reason.DATA_DIRECTORY, obstacles[0].headline, problems)
    if absent_quorum and not wanted:
        away = ", ".join(absent_quorum)
        explanation = f"On this host a bump makes new IDs, so {away} would form a second cluster if they returned."
        return skipped(Reason.SECOND_CLUSTER, explanation)
    return Bump(amount)


def _refusal(host: str, explanation: str, first_choice: str) -> Problem:
    return Problem(
        "bump-impossible",
        host,
        f"The inventory sets `bump_revision: true`, but the revision cannot be bumped. {explanation}",
        f"{first_choice}Set `bump_revision: auto` under `etcd:`, and restart the clients that the result lists.",
    )


@dataclass(frozen=True, slots=True)
class DatabaseBump:
    """A revision bump that edits the survivor's database, and so keeps the IDs. The field names are JSON keys."""

    cluster_id: int
    revision: int
    """The survivor's revision when the bump was decided."""
    bump: int
    """The amount by which the revision is raised."""
    forced_up_to: int | None = field(default=None, compare=False)
    """The highest revision that the survivor's WAL could reach. Releases up to 0.10.0 have not recorded it."""
