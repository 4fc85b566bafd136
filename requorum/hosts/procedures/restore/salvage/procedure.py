"""The restore whose snapshot Requorum makes itself, from a base and a WAL: a salvage, `--rescue` or `--to-revision`."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from requorum.common.rescued import UNCERTAIN_KEYS
from requorum.common.wording import Routine
from requorum.etcd.restore import Restore
from requorum.etcd.snapshot import RESCUE, Replayed, Snapshot
from requorum.hosts.diagnosis.restores import RestoredCluster, RestorePlan, find_restored_cluster, find_resumable
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.members import classify
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.restore import rules
from requorum.hosts.procedures.restore.procedure import RestoreProcedure, describe_contents
from requorum.hosts.procedures.restore.rules import refusal
from requorum.hosts.procedures.restore.salvage import rules as salvage
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.run.description import Item
from requorum.run.verdict import Verdict


class SalvageProcedure(RestoreProcedure):
    """Extends the restore with snapshots that come from a replay. A plain `--restore` only gains a notice."""

    @property
    def _is_replaying(self) -> bool:
        return bool(self.run.request.to_revision) or self.run.current_diagnosis.plan(RestorePlan).is_salvage

    def give_own_verdict(self, ordinary: Callable[[], HostDiagnosis]) -> HostDiagnosis:
        """Resume or begin a replay, if one is asked for or nothing else can help."""
        run = self.run
        reached = list(self.run.reached.values())
        given, problems = self._source.result() if self._source else (None, ())
        if problems or run.mode == "abort":
            return super().give_own_verdict(ordinary)
        revision = run.request.to_revision
        unfinished = find_resumable(reached)
        if given and not revision:  # --restore alone is an ordinary restore.
            diagnosis = super().give_own_verdict(ordinary)
            return diagnosis if unfinished else self._with_later_writes(diagnosis)
        asked = Replayed(revision, run.request.restore, given.sha256 if given else "")
        is_check = run.mode == "checks"
        if unfinished and not is_check and (revision or unfinished.restore.replayed):
            resumed = self._resume(unfinished, asked)
            if resumed is not None:
                return resumed
        if revision:
            return self._repeat(asked) or self._begin(ordinary, asked, given)

        # No option asks for a replay. The ordinary diagnosis shows whether a salvage is needed.
        diagnosis = ordinary()
        if not unfinished and not is_check and salvage.is_chosen(diagnosis, run.inventory):
            return self._begin(ordinary, asked, None)
        if unfinished or not salvage.needs_salvage(diagnosis, reached):
            return diagnosis
        is_automatic = not salvage.may_have_data_elsewhere(run.inventory, reached)
        if is_check or not is_automatic:
            diagnosis = salvage.with_offer(diagnosis, salvage.describe_offer(is_automatic=is_automatic))
            return diagnosis.with_plan(RestorePlan(has_salvage_command=True))
        return self._begin(ordinary, asked, None)

    def _begin(self, ordinary: Callable[[], HostDiagnosis], asked: Replayed, given: Snapshot | None) -> HostDiagnosis:
        run = self.run
        left_out = () if asked.to_revision else salvage.find_left_out(ordinary(), list(run.reached.values()))
        problems = rules.check_before_replay(classify(run.inventory, run.survey))
        if problems and not asked.to_revision and not salvage.is_chosen(ordinary(), run.inventory):
            named = {problem.host for problem in problems if problem.host}
            others = [problem for problem in ordinary().problems if problem.host not in named]
            # No data is elsewhere, and the salvage reads a database without a WAL, so nothing has to be discarded.
            others = [problem for problem in others if problem.code != "misplaced-data"]
            diagnosis = salvage.with_offer(refusal(*problems, *others), salvage.ONCE_RESOLVED)
            return diagnosis.with_plan(RestorePlan(has_salvage_command=True))
        try:
            chosen = None if problems else self._replayer.choose(asked, given, left_out, run.inventory)
            diagnosis = self._compare(chosen) if chosen else refusal(*problems)
        except SnapshotError as error:
            if not asked.to_revision:  # The damage is the cause, and a snapshot is the next step.
                has_advice = error.problem.code != "nothing-to-replay"
                problem = error.problem if has_advice else replace(error.problem, remedy="")
                return ordinary().refused([problem]).with_plan(RestorePlan(has_salvage_command=error.offers_command))
            diagnosis = refusal(error.problem)
        diagnosis = diagnosis.with_plan(replace(diagnosis.plan(RestorePlan), is_salvage=True))
        loss = diagnosis.possible_loss
        if loss and not asked.to_revision:
            overtaken = tuple(
                dict.fromkeys(excess.opposite_loss for excess in ordinary().excess if excess.opposite_loss)
            )
            # The loss already names the members that serve.
            serving = {name for name in left_out if run.reached[name].api.is_healthy} - set(ordinary().other_cluster)
            loss = replace(loss, left_out=tuple(name for name in left_out if name not in serving), given_up=overtaken)
        return replace(diagnosis, possible_loss=loss)

    def _resume(self, unfinished: RestoredCluster, asked: Replayed) -> HostDiagnosis | None:
        """Continue with the file that the hosts have. Return None if the steps of a recovery have to finish instead."""
        run = self.run
        restore = unfinished.restore
        if asked.to_revision and not asked.is_same_request(restore.replayed):
            return refusal(rules.other_request_problem(unfinished))
        if unfinished.needs_recovery:
            return self._as_done(unfinished) if asked.to_revision else None
        if snapshot := self._replayer.fetch(restore):
            return self._compare(snapshot)
        if unfinished.is_serving:
            return diagnose(run.inventory, run.survey)
        return refusal(rules.missing_result_problem(unfinished, run.inventory.backup.directory))

    def _repeat(self, asked: Replayed) -> HostDiagnosis | None:
        """Return the diagnosis if this request has made the present cluster. One that has failed may be salvaged again."""
        present = find_restored_cluster(list(self.run.reached.values()))
        if present is None or not asked.is_same_request(present.restore.replayed):
            return None
        if asked.to_revision == RESCUE and any(facts.marker and facts.marker.damage for facts in present.hosts):
            return None  # A later recovery has found new damage, and has printed this very command.
        return self._as_done(present) if present.is_serving or asked.restore or asked.target else None

    def _as_done(self, cluster: RestoredCluster) -> HostDiagnosis:
        """Give the verdict of a repeated restore, which needs only the hash of its snapshot."""
        restore = cluster.restore
        recorded = Snapshot(restore.source, 0, restore.snapshot, restore.revision, 0)
        return rules.diagnose_restore(self.run.inventory, self.run.survey, recorded)

    def _with_later_writes(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        plan = diagnosis.plan(RestorePlan)
        has_wal = any(map(salvage.has_member_files, self.run.reached.values()))
        if plan.snapshot and has_wal and not plan.is_already_restored:
            snapshot = replace(plan.snapshot, later_wal=self._replayer.find_later_writes(plan.snapshot))
            return diagnosis.with_plan(replace(plan, snapshot=snapshot))
        return diagnosis

    def replay_wal(self) -> bool:
        """Let etcd replay the WAL in a sandbox."""
        snapshot = self.run.current_diagnosis.snapshot
        return bool(snapshot and snapshot.replayed) and self._replayer.carry_out()

    def explain_verdict(self) -> str:
        verdict = self.run.current_diagnosis.verdict
        if self._is_replaying and verdict is Verdict.UNPROVEN:
            return "It could not be established that rebuilding the cluster is safe."
        if self._restore and (replayed := self._restore.replayed) and verdict is Verdict.RESTORE:
            if replayed.rescued:
                return "A new cluster is to start from the keys that can be rescued from the damaged data."
            if replayed.to_revision:
                return "A new cluster is to start at the requested revision."
            return "No member can start with the newest data. A new cluster is to start from the salvaged data."
        return super().explain_verdict()

    def explain_refusal(self) -> str:
        """Blame the snapshot only if it could not be read."""
        is_unusable = self._source is not None and self._source.result()[0] is None
        return "" if self._is_replaying and not is_unusable else super().explain_refusal()

    def inputs(self) -> Iterator[Item]:
        snapshot = self.run.current_diagnosis.snapshot
        if snapshot and snapshot.replayed:
            yield from _replay_items(snapshot, snapshot.replayed, *snapshot.notes)
            return
        yield from super().inputs()
        if snapshot and snapshot.later_wal and not self.run.acts:  # otherwise the confirmation says it
            yield "warning", Routine(salvage.describe_later_writes(snapshot.later_wal))

    def remarks(self) -> Iterator[str]:
        """Yield why the options have no effect, if the cluster already comes from them."""
        is_repeated = self.run.current_diagnosis.plan(RestorePlan).is_already_restored
        if not self._is_replaying:
            yield from super().remarks()
        elif is_repeated and self.run.request.to_revision == RESCUE:
            yield salvage.ALREADY_RESCUED
        elif is_repeated:
            present = find_restored_cluster(list(self.run.reached.values()))
            rebuilt_at = present.restore.revision + present.restore.bump if present else 0
            revisions = [facts.api.status.revision for facts in present.hosts if facts.api.status] if present else []
            yield salvage.describe_repeat(rebuilt_at, max(revisions, default=0))

    def _describe_origin(self, restore: Restore) -> Iterator[Item]:
        snapshot = self.run.current_diagnosis.snapshot
        replayed = restore.replayed
        if snapshot is None or replayed is None:
            yield from super()._describe_origin(restore)
            if snapshot and snapshot.later_wal:
                yield "Warning", salvage.describe_later_writes(snapshot.later_wal)
            return
        no_base = (
            "No database is readable." if replayed.rescued else "None is needed: the WAL begins with the first entry."
        )
        yield "Base", f"  {replayed.base}" if replayed.base else no_base
        yield "WAL", f"  {replayed.wal}" if replayed.wal else "There is nothing to replay."
        yield "Result", f"{describe_contents(snapshot)}."
        if replayed.rescued:
            yield "Rescue", "\n".join(replayed.rescued.describe())
        if snapshot.key_count == 0:
            yield "Warning", "The result contains no keys."
        if any(facts.has_data or facts.db_only_revision for facts in self.run.reached.values()):
            yield "Backup", f"The present data will first be saved in {self.run.inventory.backup.directory}."

    def _describe_restored(self) -> Iterator[Item]:
        snapshot = self.run.current_diagnosis.snapshot
        if snapshot and snapshot.replayed:
            yield from _replay_items(snapshot, snapshot.replayed)
        else:
            yield from super()._describe_restored()

    def heading(self) -> str:
        restore = self._restore
        cluster = self.run.inventory.cluster
        if not (restore and restore.replayed) or self.run.current_diagnosis.verdict is not Verdict.RESTORE:
            return super().heading()
        verb = "rescue" if restore.replayed.rescued else "rebuild" if restore.replayed.to_revision else "salvage"
        return f"This run will {verb} cluster {cluster} at revision {restore.revision}."

    @property
    def snapshot_hash(self) -> str:
        """For a replay, a hash of what it is made from. The file's own differs from run to run."""
        restore = self._restore
        if restore and restore.replayed:
            replayed = restore.replayed
            if replayed.wal or replayed.rescued or replayed.keys_hash:
                return replayed.digest(restore.revision)
        return super().snapshot_hash

    def placeholders(self) -> Iterator[tuple[str, str]]:
        """Yield also the file's hash, and the bump, which grows while clients write."""
        yield from super().placeholders()
        if (restore := self._restore) and restore.replayed:
            yield from ((text, "<SHA-256>") for text in (restore.snapshot, restore.snapshot[:16]))
            if restore.bump:
                yield str(restore.bump), "<bump>"


def _replay_items(snapshot: Snapshot, replayed: Replayed, *notes: str) -> Iterator[Item]:
    yield "replay", "\n".join((*replayed.sources, f"{describe_contents(snapshot)}.", *notes))
    if rescued := replayed.rescued:
        yield "rescue", "\n".join(rescued.describe())
        if snapshot.uncertain_file:
            yield "uncertain", f"  {snapshot.uncertain_file}"
        elif rescued.has_list:
            yield "uncertain", f"See {UNCERTAIN_KEYS} in the directory of the run that began this rescue."
