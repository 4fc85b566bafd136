"""Decide on the revision bump after a forced start, and check that it loses nothing. Changes nothing."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from requorum.diagnosis.bump import may_lose_writes, restore_tool_version, uses_kubernetes
from requorum.diagnosis.capacity import check_capacity
from requorum.diagnosis.lineage import unfinished_join_rollback
from requorum.diagnosis.verdict import Diagnosis, Verdict
from requorum.etcd.bump import MARGIN, Bump, Reason, decide_bump
from requorum.facts.bump import bump_of, is_bumped, v2_data_command
from requorum.facts.host import HostFacts
from requorum.facts.marker import Restore, RestoredMember
from requorum.remote import Remote, harmless

if TYPE_CHECKING:
    from requorum.engine.run import Run


def add_forced_bump(run: Run) -> Diagnosis:
    """Return the run's diagnosis with the bump, if the recovery forces its survivor. Raises RemoteError.

    Every run decides again until the bump is made, so the operator can still turn it off.
    """
    decision, record = _decide(run)
    found = replace(run.current_diagnosis, bump=decision, bump_record=record)
    return found.refused(decision.problems if decision else ())


def _decide(run: Run) -> tuple[Bump | None, Restore | None]:
    diagnosis, reached = run.current_diagnosis, list(run.reached.values())
    survivor, is_lost = run.reached.get(diagnosis.survivor), diagnosis.verdict is Verdict.LOST
    if survivor is None or not diagnosis.acts or diagnosis.verdict is Verdict.RESTORE:
        return None, None
    if not is_lost and not survivor.forced_by_marker:
        return None, None
    wanted, recorded = run.inventory.etcd.bump_revision, bump_of(survivor)
    # The WAL of a cluster that was just restored has no writes to tell by.
    is_kubernetes = uses_kubernetes(run.inventory, reached) or any(one.bump for one in _restores([survivor]))
    is_new_force = is_lost and unfinished_join_rollback(reached) is None
    if recorded is not None and is_bumped(survivor):
        # Later voters may have acknowledged writes that the survivor lacks. That is a new outage, with its own bump.
        if not is_new_force or survivor.data is None or survivor.data.is_only_voter:
            return Bump(recorded.bump), recorded
        recorded = None
    if not is_new_force and not (survivor.needs_verification and (recorded or wanted)):
        explanation = "An earlier run went on without one. If it reported that no write is lost, restart no client."
        return Bump(0, Reason.EARLIER_RUN, explanation, is_kubernetes), None

    def decide(*, loses_v2: bool) -> Bump:
        return decide_bump(
            wanted,
            is_kubernetes=is_kubernetes,
            tools={survivor.name: restore_tool_version(survivor)},
            may_have_lost_writes=may_have_lost,
            loses_v2=loses_v2,
            behind=behind,
            obstacles=check_capacity(survivor, survivor),
        )

    may_have_lost = (
        not is_new_force
        or recorded is not None
        or bool(diagnosis.other_cluster or diagnosis.rejoined)
        or may_lose_writes(run.inventory, run.survey, survivor.name)
    )
    behind = recorded.bump - MARGIN if recorded else _lag(survivor, reached)
    decision = decide(loses_v2=False)
    if decision.amount and survivor.enables_v2 and has_v2_data(run.remotes[survivor.name], survivor):
        decision = decide(loses_v2=True)
    return decision, _record(run, survivor, decision.amount) if decision.amount else None


def has_v2_data(remote: Remote, facts: HostFacts) -> bool:
    """Return whether a member may have v2 keys or users. True if that cannot be determined. Raises RemoteError."""
    command = harmless(v2_data_command(facts.conf.snap_dir, facts.conf.wal_dir))
    return remote.run(command, seconds=300).stdout.strip() != "no"


def _lag(survivor: HostFacts, reached: list[HostFacts]) -> int:
    """Return how far the survivor may be behind a revision that is known to have existed."""
    if survivor.on_disk is None:
        return 0
    highest = max(facts.on_disk.revision or 0 for facts in reached if facts.on_disk)
    # Data from before an earlier bump is behind by that bump, even if no host has the bumped data any more.
    bumps = (one.bump for one in _restores(reached) if one.cluster_id != survivor.cluster_id)
    return max([highest - (survivor.on_disk.revision or 0), *bumps])


def _restores(hosts: list[HostFacts]) -> list[Restore]:
    markers = (marker for f in hosts for marker in (f.marker, f.forced_by, f.restored_by) if marker)
    return [one for marker in markers for one in (marker.bump, marker.restore) if one]


def _record(run: Run, survivor: HostFacts, amount: int) -> Restore:
    """Return the restore that makes the bump. If the data comes from a snapshot, the record still names that."""
    origins = (one for one in _restores([survivor]) if one.cluster_id == survivor.cluster_id)
    return replace(
        next(origins, Restore(snapshot="", source="", members=())),
        members=(RestoredMember(survivor.name, survivor.conf.name, survivor.conf.peer_urls),),
        # A recovery that meets a second outage bumps twice, and needs another token the second time.
        token=f"requorum-{run.recovery}-after-{survivor.cluster_id or 0:x}",
        bump=amount,
        absent=tuple(name for name in run.inventory.host_names if name != survivor.name),
    )
