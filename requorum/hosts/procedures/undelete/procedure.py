"""The undelete on hosts."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import PurePosixPath

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.etcd.alarms import CORRUPT
from requorum.etcd.api.client import EtcdClient
from requorum.hosts.changes.etcd_client import HostClient
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.clients.kubernetes.pause import (
    plan_pause,
    restore_manifests,
    start_managers,
    stop_managers,
    wait_for_leader,
)
from requorum.hosts.diagnosis.preflight.capacity import database_bytes, has_alarm, is_out_of_space
from requorum.hosts.diagnosis.preflight.hosts import check_can_back_up
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.base import Procedure
from requorum.hosts.procedures.quota import rules as space
from requorum.hosts.procedures.undelete.host_keys import HostKeys
from requorum.hosts.recovery.backups.fetch import check_fetch_space
from requorum.hosts.recovery.run import Run
from requorum.run.change import Change
from requorum.run.executor import Executor
from requorum.run.undelete.base import DATA_IN_DOUBT, NO_QUORUM, REFUSES_WRITES, BaseUndelete, Space
from requorum.run.undelete.pause import Pause
from requorum.run.verdict import Verdict


@dataclass(frozen=True)
class NeedlessWrite(WriteFile):
    """A write that an approved plan lists, but that a compaction has since made wrong. It leaves the file as it is."""

    planned_as = "WriteFile"

    def test(self) -> str:
        return "true"


class Undelete(BaseUndelete[Run], Procedure):
    @property
    def _old_keys(self) -> HostKeys:
        return self.run.resource(HostKeys, lambda run: HostKeys(run, self._request))

    def applies(self) -> bool:
        return self.run.request.undelete is not None

    def prepare(self) -> None:
        """Start reading the backup, if one is given."""
        _ = self._old_keys

    def give_own_verdict(self, ordinary: Callable[[], HostDiagnosis]) -> HostDiagnosis:
        """Find the member that takes the writes. Whatever else the cluster needs is left to another run."""
        diagnosis = ordinary()
        if reason := self._why_not_writable(diagnosis):
            denials = [problem for problem in diagnosis.problems if "auth" in problem.code.split("-")]
            return self._refuse(diagnosis, reason, denials)
        return self._accept(
            diagnosis, tuple(name for name in diagnosis.members if self.run.reached[name].api.is_healthy)
        )

    def _why_not_writable(self, diagnosis: HostDiagnosis) -> str:
        serving = {name: facts for name, facts in self.run.reached.items() if facts.api.is_healthy}
        if not serving:
            return NO_QUORUM
        if self.run.own_markers:
            return f"Recovery {self.run.recovery} is unfinished."
        if any(is_out_of_space(facts) or has_alarm(facts, CORRUPT) for facts in serving.values()):
            return REFUSES_WRITES
        is_split = serving.keys() & {*diagnosis.others, *diagnosis.other_cluster}
        if (
            is_split
            or serving.keys().isdisjoint(diagnosis.members)
            or diagnosis.verdict in (Verdict.UNPROVEN, Verdict.LOST)
        ):
            return DATA_IN_DOUBT
        return ""

    def replay_wal(self) -> bool:
        """Let etcd replay the WAL in a sandbox, if nothing else has the old keys."""
        return self._old_keys.replay()

    def _client(self, member: str) -> EtcdClient:
        return HostClient(self.run.remotes[member])

    def _list_member_ids(self, member: str) -> set[int]:
        return {listed.id for listed in self.run.reached[member].members}

    def _measure(self, member: str) -> Space:
        facts = self.run.reached[member]
        return Space(database_bytes(facts), space.effective_quota(facts))

    def _ask_for_quota(self, member: str, summary: str, quota: int) -> Problem:
        command = invocation.command("recovery", restore="", adding=Decisions(quota=quota))
        remedy = f"Choose fewer keys, or raise the quota first:\n  {command}"
        return Problem("undelete-no-space", member, summary, remedy)

    def _plan_pause(self, member: str, *, is_needed: bool) -> Pause:
        return plan_pause(self.run, member, is_needed=is_needed)

    def _wait_for_collector(self) -> list[Problem] | None:
        pause = self._work.pause
        return wait_for_leader(pause, self.run) if pause.hosts else []

    def _describe_backup(self) -> str:
        return f"A snapshot will first be saved in {self.run.inventory.backup.directory}."

    # For the steps

    def check_backup(self, facts: HostFacts) -> list[Problem]:
        """Return what prevents the snapshot on this host, or its fetch."""
        backup = self.run.inventory.backup
        problems = check_can_back_up(facts, backup.directory, fetches=bool(backup.fetch)) + check_fetch_space(self.run)
        if self._work.awaits_replay and self.run.changes:
            summary = "The WAL could not be replayed, because another run held the hosts' locks."
            problems.append(Problem("undelete-not-writable", "", summary, "Run the same command again."))
        return problems

    def remember_backup(self, host: str, snapshot: PurePosixPath) -> list[Change]:
        """Tell a resumed run where the old keys are, in case etcd compacts its history meanwhile."""
        work = self._work
        if not work.source:
            return [WriteFile(host, work.resume_file, f"{snapshot}\n", is_generated=True)]
        for approved in self.run.approved_changes:
            if approved.kind == NeedlessWrite.planned_as and approved.values.get("path") == work.resume_file:
                return [NeedlessWrite(host, work.resume_file, f"{snapshot}\n", is_generated=True)]
        return []

    def create_keys(self, host: str) -> list[Change]:
        """Write the missing keys, while the controller manager is stopped if it could delete them again."""
        pause = self._work.pause
        return [*stop_managers(pause), self._write(host, HostClient), *start_managers(pause, self.run)]

    def end_pause(self, executor: Executor) -> list[str]:
        """Let the controller manager start again after `create_keys` has failed. Return where it may still be stopped."""
        return [
            f"The controller manager may still be stopped on {change.host}. Rerun to start it, or run there:\n"
            f"  {change.describe()}"
            for change in restore_manifests(self._work.pause)
            if executor.attempt([change])
        ]

    def forget_backup(self, host: str) -> list[Change]:
        """Undo `remember_backup`. The backup stays."""
        return [] if self._request.backup else [RemoveFile(host, self._work.resume_file)]
