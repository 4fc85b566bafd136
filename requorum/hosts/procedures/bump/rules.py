"""Decide on the revision bump after a forced start, and on its method. Changes nothing."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from requorum.common.problems import Problem
from requorum.etcd.bump import MARGIN, Bump, DatabaseBump, Reason, decide_bump
from requorum.etcd.restore import Restore, RestoredMember
from requorum.hosts.diagnosis.bump import can_bump_in_database, find_absent_quorum
from requorum.hosts.diagnosis.hazards.misplaced_data import describe_uninspected
from requorum.hosts.diagnosis.lineage import unfinished_join_rollback
from requorum.hosts.diagnosis.preflight.capacity import check_room_for_bump
from requorum.hosts.diagnosis.preflight.requirements import check_sandbox, restore_tool_version
from requorum.hosts.diagnosis.unreachable import Survey
from requorum.hosts.diagnosis.verdict.members import classify, classify_outage
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.bump import bump_of, has_v2_data, includes_bump, is_bumped, recorded_bumps, revision_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.bump.facts import KeySearch
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory
from requorum.run.diagnosis import BumpPlan
from requorum.run.verdict import Verdict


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
    is_kubernetes = uses_kubernetes(run.inventory, reached) or recorded is not None
    is_new_force = is_lost and unfinished_join_rollback(reached) is None
    if recorded is not None and is_bumped(survivor):
        # Later voters may have acknowledged writes that the survivor lacks. That is a new outage, with its own bump.
        if not is_new_force or survivor.data is None or survivor.data.is_only_voter:
            return Bump(recorded.bump), recorded
        recorded = None
    # A survivor that an earlier run has forced is bumped only before it is verified, and if a bump is recorded or set.
    if not is_new_force and not (survivor.needs_verification and (recorded or wanted)):
        if survivor.marker is not None and survivor.marker.lossless:
            return decide_bump(None, is_kubernetes=is_kubernetes, tools={}, may_have_lost_writes=False), None
        explanation = "The earlier run that forced the cluster made no bump, and writes may have been lost."
        return Bump(0, Reason.EARLIER_RUN, explanation, is_kubernetes), None
    may_have_lost = (
        not is_new_force
        or recorded is not None
        or bool(diagnosis.other_cluster or diagnosis.rejoined)
        or may_lose_writes(run.inventory, run.survey, survivor.name)
    )
    if wanted is None and may_have_lost and not is_kubernetes:  # The search reads the whole database.
        is_kubernetes = run.resource(KeySearch, KeySearch).has_kubernetes_keys(survivor)
    decide = partial(
        decide_bump,
        wanted,
        is_kubernetes=is_kubernetes,
        may_have_lost_writes=may_have_lost,
        behind=recorded.bump - MARGIN if recorded else _lag(survivor, reached),
        obstacles=check_room_for_bump(survivor),
    )
    # The bump is written into the database if that is possible. Otherwise it takes a restore, with its own obstacles.
    if can_bump_in_database(survivor):
        decision = decide(tools={})
        record = DatabaseBump(survivor.cluster_id or 0, revision_of(survivor), decision.amount)
        return decision, record if decision.amount else None
    away = find_absent_quorum(run.marker.members, run.inventory.host_names, run.reached)
    decide = partial(decide, tools={survivor.name: restore_tool_version(survivor)}, absent_quorum=away)
    decision = decide()
    if decision.amount and survivor.enables_v2 and has_v2_data(run.remotes[survivor.name], survivor):
        decision = decide(loses_v2=True)
    return decision, _restore(run, survivor, decision.amount) if decision.amount else None


def _lag(survivor: HostFacts, reached: list[HostFacts]) -> int:
    """Return how far the survivor may be behind a revision that is known to have existed."""
    if survivor.on_disk is None:
        return 0
    highest = max(facts.on_disk.revision or 0 for facts in reached if facts.on_disk)
    # Data from before an earlier bump is behind by that bump, even if no host has the bumped data any more.
    bumps = (record.bump for record in recorded_bumps(reached) if not includes_bump(survivor, record))
    return max([highest - (survivor.on_disk.revision or 0), *bumps])


def _restore(run: Run, survivor: HostFacts, amount: int) -> Restore:
    """Return the restore that makes the bump. If the data comes from a snapshot, the record still names that."""
    origins = (
        record
        for record in recorded_bumps([survivor])
        if isinstance(record, Restore) and includes_bump(survivor, record)
    )
    return replace(
        next(origins, Restore(snapshot="", source="", members=())),
        members=(RestoredMember(survivor.name, survivor.conf.name, survivor.conf.peer_urls),),
        # A recovery that meets a second outage bumps twice, and needs another token the second time.
        token=f"requorum-{run.recovery}-after-{survivor.cluster_id or 0:x}",
        bump=amount,
        absent=tuple(name for name in run.inventory.host_names if name != survivor.name),
    )


def may_lose_writes(inventory: Inventory, survey: Survey, survivor: str) -> bool:
    """Return whether a client may have seen a revision that a forced start of `survivor` does not keep.

    That is ruled out only if every quorum includes a voter whose WAL was read, and the survivor keeps all of those WALs.
    """
    hosts = classify(inventory, survey)
    chosen = next((candidate for candidate in hosts.candidates if candidate.name == survivor), None)
    if chosen is None:
        return True
    # An interrupted forced start has hidden who the voters were. Removed members may have continued on their own.
    if chosen.half_forced or hosts.lost_survivors or hosts.removed_by:
        return True
    keeps_all = chosen.last_kept == chosen.last[1] and all(other.last <= chosen.last for other in hosts.candidates)
    has_unread_data = bool(describe_uninspected(hosts.reached, hosts.emptied, inventory, chosen.revision))
    return has_unread_data or not keeps_all or not classify_outage(hosts).has_every_commit


def uses_kubernetes(inventory: Inventory, reached: Sequence[HostFacts]) -> bool:
    """Return whether the inventory lists masters, kubeadm runs a member, or recent writes include Kubernetes objects."""
    has_objects = any(f.on_disk is not None and f.on_disk.is_kubernetes for f in reached)
    return bool(inventory.masters) or has_objects or any(f.advisor.implies_control_plane for f in reached)
