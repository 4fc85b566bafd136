"""Decide on the revision bump after a forced start, and on its method. Changes nothing."""

from dataclasses import replace
from functools import partial

from requorum.common.problems import Problem
from requorum.etcd.bump import Bump, DatabaseBump, Reason, choose_amount, decide_bump
from requorum.etcd.restore import Restore, RestoredMember
from requorum.hosts.diagnosis.bump import can_bump_in_database, find_absent_quorum, has_bump_flags
from requorum.hosts.diagnosis.lineage import unfinished_join_rollback
from requorum.hosts.diagnosis.preflight.capacity import check_room_for_bump
from requorum.hosts.diagnosis.preflight.requirements import check_etcdutl, check_sandbox
from requorum.hosts.diagnosis.verdict.kept_data import describe_member_data
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.bump import (
    bump_of,
    has_v2_data,
    includes_bump,
    is_bumped,
    is_swapping,
    recorded_bumps,
    revision_of,
)
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.run import Run
from requorum.run.diagnosis import BumpPlan
from requorum.run.verdict import Verdict
lazy from requorum.run.raft_index import choose_index

_ENTRIES_OF_A_START = 2
"""Before etcd serves, it appends the new leader's empty entry, and publishes its member's attributes."""


def add_forced_bump(run: Run) -> HostDiagnosis:
    """Return the run's diagnosis with the bump, if the recovery forces its survivor. Raises RemoteError.

    Every run decides again until the bump is made, so the operator can still turn it off.
    """
    diagnosis = run.current_diagnosis
    if diagnosis.rollback or diagnosis.restore or diagnosis.verdict is Verdict.UNDELETE:
        return diagnosis
    decision, record = _decide(run)
    problems = decision.problems if decision else ()
    return diagnosis.with_plan(BumpPlan(decision, record)).refused(problems or _check_copy_can_be_forced(run))


def _check_copy_can_be_forced(run: Run) -> list[Problem]:
    """A survivor whose settings stay as they are is forced on a copy, with or without a bump."""
    diagnosis = run.current_diagnosis
    survivor = run.reached.get(diagnosis.survivor)
    if survivor is None or survivor.advisor.edits_settings or diagnosis.verdict is not Verdict.LOST:
        return []
    return [*check_sandbox(survivor, "forces the copy"), *check_room_for_bump(survivor, "a forced copy of the data")]


def _decide(run: Run) -> tuple[Bump | None, DatabaseBump | Restore | None]:
    """Return the decision, and the record that the marker keeps of a bump. Both are None unless a survivor is forced."""
    diagnosis = run.current_diagnosis
    reached = list(run.reached.values())
    survivor = run.reached.get(diagnosis.survivor)
    is_lost = diagnosis.verdict is Verdict.LOST
    if survivor is None or not diagnosis.acts or diagnosis.verdict is Verdict.RESTORE:
        return None, None
    if not is_lost and not survivor.forced_by_marker:
        return None, None
    wanted = run.inventory.etcd.bump_revision
    recorded = bump_of(survivor)
    is_new_force = is_lost and unfinished_join_rollback(reached) is None
    if recorded is not None and is_bumped(survivor):
        # Later voters may have acknowledged writes that the survivor lacks. That is a new outage, with its own bump.
        if not is_new_force or survivor.data is None or survivor.data.is_only_voter:
            return Bump(recorded.bump), recorded
        recorded = None
    is_lossless = recorded is None and _is_lossless(run, survivor, is_new_force=is_new_force)
    # A new bump records the cluster's ID, which is unknown while the data is being swapped for its forced copy.
    can_begin_bump = wanted is not False and not is_swapping(survivor)
    # A survivor that an earlier run has forced is bumped only before it is verified, and never during a join.
    if not is_new_force and not (survivor.needs_verification and (recorded or can_begin_bump)):
        if is_lossless:
            return decide_bump(None, 0, is_lossless=True), None
        explanation = "The earlier run that forced the cluster made no bump, and writes may have been lost."
        return Bump(0, Reason.EARLIER_RUN, explanation), None
    revision = revision_of(survivor)
    amount = (
        recorded.bump if recorded else choose_amount(revision, _highest_revision(survivor, reached), run.agreed_time)
    )
    no_room = check_room_for_bump(survivor)
    decide = partial(decide_bump, wanted, amount, is_lossless=is_lossless, is_approved=run.is_bump_approved)
    # With a sandbox, the cluster keeps its IDs. Otherwise the bump takes a restore, with its own obstacles.
    if can_bump_in_database(survivor) and not _needs_new_wal(survivor, keep_tail=run.inventory.etcd.keep_tail):
        decision = decide(obstacles=no_room)
        record = DatabaseBump(survivor.cluster_id or 0, revision, decision.amount, _find_reach(survivor))
        return decision, record if decision.amount else None
    away = find_absent_quorum(run.marker.members, run.inventory.host_names, run.reached)
    decision = decide(absent_quorum=away, obstacles=[*check_etcdutl(survivor), *no_room])
    if decision.amount and survivor.enables_v2 and has_v2_data(run.remotes[survivor.name], survivor):
        decision = decide(loses_v2=True)
    return decision, _restore(run, survivor, decision.amount) if decision.amount else None


def _needs_new_wal(survivor: HostFacts, *, keep_tail: bool) -> bool:
    """Return whether the WAL has discarded entries that a bump in the database could bring back.

    They stay in the file. Once a Raft snapshot covers all entries that replaced them, etcd takes the rest for valid.
    """
    data = survivor.data
    if data is None or data.log is None:
        return False
    last_kept = data.last_keepable_index if keep_tail else data.last_committed
    return max(data.log.last_index, data.log.last_overwritten) > last_kept + _ENTRIES_OF_A_START


def _is_lossless(run: Run, survivor: HostFacts, *, is_new_force: bool) -> bool:
    """Return whether the forced start keeps every revision that a client may have seen."""
    diagnosis = run.current_diagnosis
    if run.is_drill and is_new_force:
        return False  # A drill loses nothing, but shows which clients a real recovery's bump affects.
    if not is_new_force or diagnosis.possible_loss.is_forced_again:
        # The forced start has removed the evidence, so the answer of the run that began it stands.
        return survivor.marker is not None and survivor.marker.lossless
    for name in diagnosis.other_cluster:
        if name in run.reached and revision_of(run.reached[name]) > 1:
            return False  # No user has written to that cluster, but Kubernetes has, and caches its revisions.
    return diagnosis.is_lossless


def _find_reach(survivor: HostFacts) -> int | None:
    data = describe_member_data(survivor)
    return data.highest_revision if data else None


def _highest_revision(survivor: HostFacts, reached: list[HostFacts]) -> int:
    """Return the highest revision that is known to have existed."""
    revisions = [revision_of(facts) for facts in reached]
    # An earlier bump counts even if no host has the bumped data any more. One by a restore has recorded only its amount.
    for record in recorded_bumps(reached):
        if not includes_bump(survivor, record):
            revisions.append((record.revision or revision_of(survivor)) + record.bump)
    return max(revisions)


def _restore(run: Run, survivor: HostFacts, amount: int) -> Restore:
    """Return the restore that makes the bump. If the data comes from a snapshot, the record still names that."""
    origins = (
        record
        for record in recorded_bumps([survivor])
        if isinstance(record, Restore) and includes_bump(survivor, record)
    )
    first_index = None
    if run.auth_enabled:
        last_index = survivor.data.last_committed if survivor.data else 0
        first_index = choose_index(revision_of(survivor) + amount, last_index)
    return replace(
        next(origins, Restore(snapshot="", source="", members=())),
        members=(RestoredMember(survivor.name, survivor.conf.name, survivor.conf.peer_urls),),
        # A recovery that meets a second outage bumps twice, and needs another token the second time.
        token=f"requorum-{run.recovery}-after-{survivor.cluster_id or 0:x}",
        bump=amount,
        edits_database=not has_bump_flags(survivor),
        first_index=first_index,
        forced_up_to=_find_reach(survivor),
        absent=tuple(name for name in run.inventory.host_names if name != survivor.name),
    )
