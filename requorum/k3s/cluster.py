"""The cluster of a run whose inventory lists the servers of k3s or RKE2."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

from requorum.audit.journal.records import DataState, HostSurveyed, MemberState, Mode
from requorum.audit.report import terms
from requorum.common import invocation
from requorum.common.request import Request
from requorum.etcd.alarms import describe_alarms
from requorum.etcd.upgrade import is_join_voluntary, warn_of_join
from requorum.inventory import Inventory
from requorum.k3s.internal import ServerHost
from requorum.k3s.missing_writes import take_servers_checkpoint
from requorum.k3s.run import K3sRun
from requorum.plugin.cluster import Console, ManagedCluster
from requorum.plugin.options import usage_error
from requorum.plugin.outcome import UNCHANGED
from requorum.plugin.output.survey import reporting_progress
from requorum.plugin.steps.definition import Step
from requorum.plugin.steps.failure import Failure
from requorum.plugin.steps.step import INSPECT_HOST
from requorum.run.cluster_status import ClusterStatus
from requorum.run.description import Description, Descriptions, Item
from requorum.run.diagnosis import Diagnosis
from requorum.run.verdict import Verdict

_RECORDED_STATES: dict[str, MemberState] = {
    "not serving": "not-serving",
    "stopped": "stopped",
    "unreachable": "unreachable",
}
_RECORDED_DATA: dict[str, DataState] = {"intact": "intact", "none": "gone", "damaged": "damaged"}


class Advice(Description[K3sRun]):
    @property
    def terms(self) -> terms.Terms:
        return terms.RECOVERY

    def consequences(self) -> Iterator[Item]:
        yield from ()

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        yield from ()

    def inputs(self) -> Iterator[Item]:
        diagnosis = self.run.current_diagnosis
        # After a lost quorum, the last block of the output already states the loss.
        if diagnosis.loss and diagnosis.verdict is not Verdict.LOST:
            yield "data loss", diagnosis.loss
        if warning := self._warn_of_join():
            yield "warning", warning

    def _warn_of_join(self) -> str:
        answers = [server.api for server in self.run.survey.servers.values() if server.is_serving]
        listed = answers[0].members if answers else None
        if listed is None or not self.run.work.rejoins:
            return ""
        statuses = [api.status for api in answers if api.status]
        if not is_join_voluntary(listed.members, {status.member_id for status in statuses}):
            return ""
        return warn_of_join(status.version for status in statuses)

    def explain_verdict(self) -> str:
        if any(problem.code == "alarm-nospace" for problem in self.run.work.findings):
            return "The database has reached its quota."
        return ""

    def explain_refusal(self) -> str:
        return "Requorum does not change these servers." if self.run.stage else ""

    def ending(self) -> tuple[str, list[str]] | None:
        if self.run.mode == "plan" and self.run.stage:
            return "plan", [self.run.stage.purpose, UNCHANGED]
        return None


class K3sCluster(ManagedCluster[K3sRun]):
    steps_folder = "k3s"
    host_type = ServerHost

    @classmethod
    def create_run(cls, mode: Mode, request: Request, inventory: Inventory, reports: Path) -> K3sRun:
        inapplicable = {
            "An abort": mode == "abort",
            "--undelete": request.undelete,
            "--to-revision or --rescue": request.to_revision,
            "--fence": request.decisions.fence,
            "--retire": request.decisions.retire,
            "The inventory's `steps`": inventory.steps,
        }
        for what, is_given in inapplicable.items():
            if is_given:
                raise usage_error(f"{what} does not apply to k3s or RKE2, where Requorum changes nothing.")
        return K3sRun.create(mode, inventory, reports, invocation.typed())

    def examine(self, console: Console, *, may_change: bool) -> None:
        run = self.run
        with reporting_progress(run, console.write, console.status):
            run.examine()
        for name in run.inventory.host_names:
            cells = self._describe(name)
            server = run.survey.servers.get(name)
            state = "serving" if server and server.is_serving else _RECORDED_STATES.get(cells["etcd"], "unknown")
            data = _RECORDED_DATA.get(cells["data"], "")
            run.journal.add(HostSurveyed(name, name in run.survey.servers, tuple(cells.items()), state, data=data))
        checkpoint = take_servers_checkpoint(run.began_at, run.survey, run.remotes) if run.mode == "checks" else None
        has_alarm = any(problem.code.startswith("alarm-") for problem in run.work.findings)
        run.journal.add(run.make_verdict_record(checkpoint, has_alarm=has_alarm))

    def _describe(self, name: str) -> dict[str, str]:
        """Return a server's cells in the members table. A dash stands for a value that was not read."""
        server = self.run.survey.servers.get(name)
        cells = dict.fromkeys(("version", "unit", "etcd", "data", "revision", "history"), "-")
        if server is None:
            return cells | {"etcd": "unreachable" if name in self.run.survey.unreachable else "-"}
        if server.api.error:
            etcd = "cannot ask"
        elif server.is_serving:
            etcd = describe_alarms(server.api.status.errors if server.api.status else ()) or "serving"
        elif server.is_running:
            etcd = "not serving"
        else:
            etcd = "stopped"
        cells.update(version=server.version or "-", unit=server.unit_state, etcd=etcd)
        cells.update(self.run.data.get(name, {}))
        if not server.has_data:
            cells["data"] = "none"
        if server.is_serving:
            cells["revision"] = str(server.revision)
        return cells

    def has_serving_member(self) -> bool:
        return any(server.api.is_healthy for server in self.run.survey.servers.values())

    def list_members(self) -> Sequence[Sequence[str]]:
        rows = [{"server": name, **self._describe(name)} for name in self.run.inventory.host_names]
        return [list(rows[0]), *(list(row.values()) for row in rows)]

    def status(self) -> ClusterStatus:
        diagnosis = self.run.current_diagnosis
        status = ClusterStatus(diagnosis.verdict.value)
        serving = [self.run.survey.servers[name] for name in diagnosis.members]
        members = serving[0].api.members if serving else None
        if members is None:
            return status
        return replace(
            status,
            tolerated_failures=max(0, len(serving) - members.quorum),
            database_bytes=max(server.api.status.db_bytes for server in serving if server.api.status),
            quota_bytes=min(server.running_quota for server in serving),
        )

    @property
    def procedures(self) -> Descriptions:
        advice = Advice(self.run)
        return Descriptions([advice], [advice], advice)

    def targets(self, step: Step) -> Sequence[object]:
        return self.run.hosts(step.on)

    def lock_holders(self) -> dict[str, list[str]]:
        return {}

    def require_unlocked(self, console: Console) -> None:
        """No run locks these servers."""

    def versions(self) -> dict[str, list[str]]:
        return {}  # The limit on etcd's versions is for runs that change hosts.

    def plan_in_force(self) -> str:
        return ""

    def describe_awaited(self, final: Diagnosis, missing: Sequence[str]) -> list[str]:
        return []

    def is_later(self, step: Step, host: str) -> bool:
        return False

    def explain(self, failure: Failure, *, with_log: bool) -> Failure:
        """Leave out the general advice, because the refusal has the commands."""
        return replace(failure, next_steps=tuple(text for text in failure.next_steps if text != INSPECT_HOST))

    def _refuse_to_act(self, *arguments: object, **options: object) -> NoReturn:
        raise RuntimeError("only a run that acts needs this, and a run on k3s or RKE2 never does")

    examine_again = diagnose_at_end = measure = lock = plan_basis = _refuse_to_act
