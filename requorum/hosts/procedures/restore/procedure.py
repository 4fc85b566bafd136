"""The restore: start a new cluster on every host from the snapshot that `--restore` names."""

import os
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any

from requorum.audit.journal.records import SnapshotGiven
from requorum.audit.report.terms import RECOVERY, RESTORE
from requorum.common.no_auth import describe_accepted
from requorum.common.parsing.backup_names import MANIFEST
from requorum.common.parsing.location import is_url
from requorum.common.problems import Evidence, Problem
from requorum.common.rescued import UNCERTAIN_KEYS
from requorum.common.text import plural, size
from requorum.common.times import age, date_and_clock, journal_time
from requorum.common.wording import Routine, lines
from requorum.etcd.bump import decide_bump
from requorum.etcd.restore import Restore, can_bump_on_restore
from requorum.etcd.snapshot import LATEST, Replayed, Snapshot
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.diagnosis.preflight.requirements import restore_tool_version
from requorum.hosts.diagnosis.restores import RestorePlan, without_markers
from requorum.hosts.diagnosis.unreachable import reached_hosts
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures import consequences
from requorum.hosts.procedures.base import Procedure
from requorum.hosts.procedures.restore.facts import compare_hosts, requires_login
from requorum.hosts.procedures.restore.preflight import amount_for_restore, check_versions, recall_bump
from requorum.hosts.procedures.restore.remedies import suggest_snapshots, with_remedy, without_call_for_snapshot
from requorum.hosts.procedures.restore.rules import diagnose_restore
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.describe import has_restore_started
from requorum.run import description
from requorum.run.description import Item
from requorum.run.diagnosis import BumpPlan
from requorum.run.patroni.plan import PatroniPlan
from requorum.run.snapshots.found import describe_found
from requorum.run.verdict import Verdict
lazy from requorum.hosts.procedures.restore.configuration import advise_unpacking
lazy from requorum.hosts.procedures.restore.salvage.replayer import Replayer
lazy from requorum.run.raft_index import choose_index
lazy from requorum.run.snapshots.alternatives import DAMAGE_CODES, offer_alternative
lazy from requorum.run.snapshots.search import search_backups, search_bucket
lazy from requorum.run.snapshots.source import SnapshotSource


class RestoreProcedure(Procedure):
    """Once the restored cluster has started, the steps of a recovery finish the restore."""

    terms = RESTORE
    survivor = ""

    @property
    def _source(self) -> SnapshotSource | None:
        if not self.run.request.restore:
            return None
        return self.run.resources.get(SnapshotSource)

    @property
    def _restore(self) -> Restore | None:
        """The restore that this run plans, carries out or rolls back; None if it is about no restore."""
        run, diagnosis = self.run, self.run.diagnosis
        if diagnosis is None or run.mode == "checks":
            return None
        if diagnosis.verdict is Verdict.RESTORE and not diagnosis.rollback:
            return run.marker.restore or diagnosis.restore
        if diagnosis.verdict is Verdict.LOST and not diagnosis.rollback:
            return None
        return next((marker.restore for marker in run.own_markers if marker.restore), None)

    def prepare(self) -> None:
        """Start reading the snapshot. It is read only once."""
        run = self.run
        if run.request.restore and self._source is None:
            cluster, identities = run.inventory.cluster, run.inventory.backup.identities
            run.resources.put(SnapshotSource(run.request.restore, cluster, run.remotes, identities=identities))

    def advise_unconfigured(self, hosts: Collection[str]) -> str:
        """Return how to take the files from the given backup. If none is given and no member is left, list the backups."""
        run = self.run
        if source := self._source:
            if problems := source.result()[1]:
                return lines(*map(str, problems))
            return advise_unpacking(source.backup, run.inventory, hosts) if source.backup else ""
        if run.reached or run.mode in ("checks", "abort"):
            return ""
        stored, failure = search_bucket(run.inventory)
        backups = [
            backup for backup in (*search_backups(run.inventory, (), run.folder.parent), *stored) if backup.cluster_id
        ]
        if not (backups or failure):
            return ""
        return lines(
            "No reached host has etcd's configuration. Check the addresses, and `unit` in the inventory. "
            "If the hosts were reinstalled, a restore shows how to take their configuration from a backup.",
            failure,
            describe_found(backups, ()) if backups else "",
        )

    def give_own_verdict(self, ordinary: Callable[[], HostDiagnosis]) -> HostDiagnosis:
        """Give the verdict for the snapshot, if there is one."""
        snapshot, problems = self._source.result() if self._source else (None, ())
        if problems and problems[0].code == "snapshot-unreadable":
            snapshot = self._fetch_upload()
        return self._compare(snapshot) if snapshot else ordinary().refused(problems, first=True)

    @property
    def _replayer(self) -> Replayer:
        return self.run.resource(Replayer, Replayer)

    def _fetch_upload(self) -> Snapshot | None:
        """Return the hosts' copy if the unfinished restore is of the given URL, so that resuming does not need S3."""
        given = self.run.request.restore.rstrip("/")
        revision = self.run.request.to_revision
        if not is_url(given):
            return None
        for restore in filter(None, (marker.restore for marker in self.run.own_markers)):
            backup = restore.source.rpartition("/")[0]
            if replayed := restore.replayed:
                is_same = (given, revision) == (replayed.restore.rstrip("/"), replayed.to_revision)
            else:
                is_same = not revision and given in (restore.source, backup, f"{backup}/{MANIFEST}")
            if is_same:
                return self._replayer.fetch(restore)
        return None

    def _check_certificates_left(self) -> list[Problem]:
        """Return a problem if only the backup still has certificates. With a CA on a host, a step issues new ones."""
        hosts = self.run.reached
        files = [file for facts in hosts.values() for file in facts.certificates.files]
        if not files or any(file.there for file in files) or any(facts.ca.there for facts in hosts.values()):
            return []
        advice = self.advise_unconfigured(hosts)
        return [Problem("ca-unavailable", "", "No host has etcd's certificates or its CA.", advice)] if advice else []

    def _compare(self, snapshot: Snapshot) -> HostDiagnosis:
        inventory, survey = self.run.inventory, compare_hosts(self.run.surveyor, self.run.survey, snapshot)
        if not snapshot.auth_enabled and requires_login(self.run.surveyor, survey):
            snapshot = replace(snapshot, has_later_auth=True)
        diagnosis = diagnose_restore(inventory, survey, snapshot)
        plan = replace(diagnosis.plan(RestorePlan), snapshot=snapshot, survey=survey)
        if plan.restore is None or plan.restore.token:
            return diagnosis.with_plan(plan)
        survey = without_markers(survey)
        hosts = list(reached_hosts(survey))
        diagnosis = diagnosis.with_plan(replace(plan, survey=survey)).refused(self._check_certificates_left())
        return diagnosis.refused(
            check_versions(snapshot, [facts for facts in hosts if facts.name in diagnosis.members])
        )

    def conclude(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Fix the token and the bump of a new restore. If a snapshot is needed and none was given, look for some."""
        run, restore = self.run, diagnosis.restore
        if not run.request.restore and not diagnosis.rollback and restore is None:
            if not diagnosis.problems:
                return diagnosis
            remotes = [run.remotes[name] for name in run.reached]
            return suggest_snapshots(diagnosis, run.inventory, remotes, run.folder.parent)
        if restore is None or diagnosis.snapshot is None:
            return self._with_alternative(diagnosis)
        reached, snapshot = list(run.reached.values()), diagnosis.snapshot
        amount = amount_for_restore(reached, snapshot, run.agreed_time)
        if restore.token:
            bump = recall_bump(reached, restore, snapshot)
        else:
            bump = decide_bump(
                run.inventory.etcd.bump_revision,
                amount,
                is_lossless=diagnosis.is_lossless,
                is_approved=run.is_bump_approved,
            )
        if not run.own_markers:
            restore = replace(restore, token=f"requorum-{run.recovery}", bump=bump.amount)
            if snapshot.auth_enabled or snapshot.has_later_auth or run.auth_enabled or run.inventory.etcd.auth:
                first_index = choose_index(snapshot.revision + amount, snapshot.consistent_index)
                restore = replace(restore, first_index=first_index)
            tools = [restore_tool_version(facts) for facts in reached if facts.name in restore.hosts]
            if bump.amount and not can_bump_on_restore(snapshot, tools):
                restore = replace(restore, edits_database=True)
        return diagnosis.with_plan(BumpPlan(bump)).with_plan(replace(diagnosis.plan(RestorePlan), restore=restore))

    def _with_alternative(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Offer another snapshot for a damaged or missing one. An unfinished restore can continue only with its own."""
        run, problems = self.run, self._source.result()[1] if self._source else ()
        # The problem of a directory lists the snapshots in it already.
        is_missing = ":" not in run.request.restore and not os.path.exists(run.request.restore)
        codes = ("snapshot-not-found",) if is_missing else DAMAGE_CODES
        damage = next(
            (problem for problem in diagnosis.problems if problem in problems and problem.code in codes), None
        )
        if damage is None or any(marker.restore for marker in run.own_markers):
            return diagnosis
        ids = set(filter(None, map(own_id, run.reached.values())))
        remotes = {name: run.remotes[name] for name in run.reached}
        given, revision = run.request.restore, run.request.to_revision
        advice = offer_alternative(given, run.inventory, remotes, run.folder.parent, ids, revision)
        return with_remedy(
            without_call_for_snapshot(diagnosis), damage, damage.remedy, advice, evidence=Evidence.OPERATOR_REQUEST
        )

    def applies(self) -> bool:
        return self._restore is not None

    def records(self) -> Iterator[SnapshotGiven]:
        """Yield the snapshot. A run that lacks the file records what the marker says."""
        restore, snapshot = self._restore, self.run.current_diagnosis.snapshot
        if restore and (snapshot is None or snapshot.sha256 != restore.snapshot):
            yield SnapshotGiven(
                restore.source,
                restore.snapshot,
                restore.revision,
                True,
                restore.bump,
                notes=(*_rescue_notes(restore.replayed), *self._describe_losses().values()),
                **_replay_fields(restore.replayed),
            )
        elif snapshot is not None:
            yield SnapshotGiven(
                source=snapshot.label,
                sha256=snapshot.sha256,
                revision=snapshot.revision,
                is_restore=restore is not None,
                bump=restore.bump if restore else 0,
                size=snapshot.size,
                keys=snapshot.key_count,
                has_checksum=snapshot.has_checksum,
                taken_at=_as_text(snapshot.taken_at),
                modified_at=_as_text(snapshot.modified_at),
                etcd_version=snapshot.etcd_version,
                notes=(*_rescue_notes(snapshot.replayed), *snapshot.notes, *self._describe_losses().values()),
                **_replay_fields(snapshot.replayed),
            )

    def explain_verdict(self) -> str:
        is_refused = self.run.request.restore and self.run.current_diagnosis.verdict is Verdict.UNPROVEN
        return "The cluster is not yet known to be safe to restore." if is_refused else ""

    def explain_refusal(self) -> str:
        is_unusable = self.run.request.restore and self.run.current_diagnosis.snapshot is None
        return "The snapshot cannot be restored." if is_unusable else ""

    def inputs(self) -> Iterator[Item]:
        if snapshot := self.run.current_diagnosis.snapshot:
            version = f", written by etcd {snapshot.etcd_version}" if snapshot.etcd_version else ""
            checksum = " Its checksum is correct." if snapshot.has_checksum else ""
            contents = f"{describe_contents(snapshot)}. Taken {_when(snapshot)}"
            yield "snapshot", lines(f"  {snapshot.label}", contents, *snapshot.notes)
            yield "file", Routine(f"{size(snapshot.size)}{version}.{checksum}")

    def remarks(self) -> Iterator[str]:
        """Yield why --restore has no effect, if the cluster already comes from its snapshot."""
        if self.run.current_diagnosis.plan(RestorePlan).is_already_restored:
            yield "The cluster was already restored from this snapshot, so it is not restored again."

    def consequences(self) -> Iterator[Item]:
        run, restore = self.run, self._restore
        if restore and run.current_diagnosis.verdict is Verdict.RESTORE:
            yield from self._describe_origin(restore)
            yield "Data loss", run.current_diagnosis.loss
            yield from (("Warning", text) for text in self._describe_open_access())
            yield from _cluster_items(run, restore)
            yield from consequences.second_cluster(run)
            yield from consequences.unreachable_client_hosts(run)
            yield from consequences.host_changes(run)
        elif restore:
            yield "Restore", f"The cluster has started from {restore.source}. This run will finish that restore."
            yield from consequences.membership_changes(run)

    def _describe_origin(self, restore: Restore) -> Iterator[Item]:
        snapshot = self.run.current_diagnosis.snapshot
        if snapshot is None:
            yield "Snapshot", f"  {restore.source}\nRevision {restore.revision}. SHA-256 {restore.snapshot[:12]}."
            return
        yield "Snapshot", Routine(f"  {snapshot.label}\n{describe_contents(snapshot)}. SHA-256 {snapshot.sha256[:12]}.")
        yield description.TAKEN, Routine(_when(snapshot))
        if not snapshot.has_checksum:
            yield "Warning", "The file has no checksum, so damage to a value in it cannot be detected."
        if snapshot.key_count == 0:
            yield "Warning", "The snapshot contains no keys."

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        if has_restore_started(list(self.run.reached.values())):
            passed = "The point of no return has passed: the restored cluster was started."
            yield "", f"{passed} This restore cannot be rolled back."
        else:
            yield "", consequences.no_return_notice("starting the restored cluster", has_site_steps=has_site_steps)

    def plan_roles(self) -> Mapping[str, Collection[str]]:
        return {Role.RESTORED.value: self._restore.hosts if self._restore else ()}

    def _describe_open_access(self) -> tuple[str, ...]:
        snapshot = self.run.current_diagnosis.snapshot
        is_enabled = snapshot.auth_enabled if snapshot else self.run.auth_enabled
        return describe_accepted(self.run.inventory.consent, is_enabled=is_enabled)

    def _describe_losses(self) -> dict[str, str]:
        """Return what the restore loses besides v3 writes, by its label in the result."""
        if self._restore is None:
            return {}
        losses = {
            "v2 data": self.run.current_diagnosis.possible_loss.v2,
            "warning": lines(*self._describe_open_access()),
        }
        return {label: text for label, text in losses.items() if text}

    def results(self) -> Iterator[Item]:
        yield from self._describe_restored()
        yield from self._describe_losses().items()

    def _describe_restored(self) -> Iterator[Item]:
        if snapshot := self.run.current_diagnosis.snapshot:
            yield "snapshot", f"  {snapshot.label}\n{describe_contents(snapshot)}."
        elif restore := self._restore:
            yield "snapshot", f"  {restore.source}\nRevision {restore.revision}."

    def heading(self) -> str:
        if self.run.current_diagnosis.verdict is not Verdict.RESTORE:
            return super().heading()
        return f"This run will restore cluster {self.run.inventory.cluster} from a snapshot."

    @property
    def planned(self) -> str:
        return (RESTORE if self.run.current_diagnosis.verdict is Verdict.RESTORE else RECOVERY).noun

    @property
    def snapshot_hash(self) -> str:
        return self._restore.snapshot if self._restore else ""

    def placeholders(self) -> Iterator[tuple[str, str]]:
        """Yield the token, and the IDs that follow from it."""
        if (restore := self._restore) and restore.token:
            yield restore.token, "<token>"
            yield f"{restore.cluster_id:x}", "<cluster ID>"
            yield from ((f"{number:x}", f"<member ID of {host}>") for host, number in restore.member_ids.items())

    def describe_for_abort(self) -> tuple[str, str]:
        """Name the snapshot. The earlier state need not be a failure, because a healthy cluster can be restored too."""
        return f"It restores {self._restore.source}." if self._restore else "", "same state"


def _rescue_notes(replayed: Replayed | None) -> tuple[str, ...]:
    if replayed is None or replayed.rescued is None:
        return ()
    listed = f"The run that began this rescue has listed what is uncertain in its {UNCERTAIN_KEYS}."
    return (*replayed.rescued.describe(), *[listed] * replayed.rescued.has_list)


def _replay_fields(replayed: Replayed | None) -> dict[str, Any]:
    if replayed is None:
        return {}
    return {
        "to_revision": str(replayed.target or LATEST),
        "base": replayed.base,
        "wal": replayed.wal,
        "rescue": replayed.rescued,
    }


def describe_contents(snapshot: Snapshot) -> str:
    return f"Revision {snapshot.revision}, {plural(snapshot.key_count, 'key', grouped=True)}"


def _cluster_items(run: Run, restore: Restore) -> Iterator[tuple[str, str]]:
    hosts = ", ".join(run.current_diagnosis.members)
    if has_restore_started(list(run.reached.values())):
        yield "Restore", f"{hosts}. The restored data is in place. etcd will be started where it is not running."
    else:
        yield "Restore", Routine(f"{hosts}. etcd will be stopped there. Old data will be moved aside, never deleted.")
        yield (
            "Identity",
            Routine("The cluster will get a new token and new IDs. No old member can join it with its old data."),
        )
    if bump := run.bump:
        yield description.REVISION, consequences.bump_notice(bump)
    yield from run.current_diagnosis.plan(PatroniPlan).notices
    away = consequences.unreachable_hosts(run)
    for label, text in consequences.about(away, "No SSH", "A later run will add each host that is back."):
        yield label, Routine(text)
    yield from consequences.without_member(run)
    fenced = [name for name in run.current_diagnosis.others if name not in restore.hosts]
    yield from consequences.about(fenced, "Fence", consequences.FENCE_NOTICE)
    yield from consequences.describe_left_out(run.current_diagnosis)


def _as_text(moment: float | None) -> str:
    return "" if moment is None else journal_time(moment)


def _when(snapshot: Snapshot) -> str:
    if snapshot.taken_at is not None:
        return _with_age(snapshot.taken_at)
    if snapshot.modified_at is None:
        return "at an unknown time."
    return f"at an unknown time. The file is dated {date_and_clock(_as_text(snapshot.modified_at))}."


def _with_age(moment: float) -> str:
    seconds = time.time() - moment
    since = f"{age(max(seconds, 0))} ago" if seconds > -60 else "which is in the future by this machine's clock"
    return f"{date_and_clock(_as_text(moment))}, {since}."
