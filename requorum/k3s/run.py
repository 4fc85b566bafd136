"""A run on the servers of k3s or RKE2. It only reads them."""

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import partial
from pathlib import Path

from requorum.common.consent import LossKind
from requorum.common.problems import Problem, RefusalError
from requorum.common.request import Request
from requorum.etcd.config.agreement import MemberSettings
from requorum.inventory.decisions import with_decisions
from requorum.k3s.commands import Instructions, Stage, advise_on_arguments
from requorum.k3s.copies import Copies
from requorum.k3s.facts import Survey, probe_peers, survey_servers
from requorum.k3s.histories import describe_data
from requorum.k3s.performance import present_members
from requorum.k3s.restoring import Given, open_given
from requorum.k3s.rules import Judge
from requorum.k3s.work import Work
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.remote import Remote
from requorum.run.advice import Trial
from requorum.run.base_run import BaseRun
from requorum.run.diagnosis import Diagnosis
from requorum.run.executor import Executor
from requorum.run.performance.assessment import add_performance, measure_performance
from requorum.run.roles import CONTROL_NODE


class On(StrEnum):
    """The roles of the steps and checks."""

    CONTROL_NODE = CONTROL_NODE
    """The control node."""
    SERVERS = "servers"
    """Every server."""


@dataclass
class K3sRun(BaseRun):
    survey: Survey = field(default_factory=lambda: Survey({}, {}, {}))
    data: dict[str, dict[str, str]] = field(default_factory=dict)
    """What the members table shows of each server's data."""
    stage: Stage | None = None
    """What the operator has to do next."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.remotes = {host.name: Remote(host, on_command=self._record_command) for host in self.inventory.etcd.hosts}

    def close(self) -> None:
        for remote in self.remotes.values():
            remote.close()
        if self.lock:
            self.lock.close()

    def hosts(self, role: str) -> tuple[str, ...]:
        return self.inventory.host_names if role == On.SERVERS else (CONTROL_NODE,)

    def member_settings(self) -> list[MemberSettings]:
        members = []
        for name, server in self.survey.servers.items():
            if server.has_data:
                version = server.api.status.version if server.api.status else ""
                advise = partial(advise_on_arguments, server)
                members.append(MemberSettings(name, version, server.etcd_settings, server.is_serving, advise))
        return members

    def executor(self, step: str) -> Executor:
        raise RuntimeError("Requorum changes nothing on the servers of k3s or RKE2")

    @property
    def acts(self) -> bool:
        return False

    @property
    def work(self) -> Work:
        return self.diagnosis.plan(Work) if self.diagnosis else Work()

    def examine(self) -> None:
        """Survey the servers, and store the diagnosis and the next stage. Raises RemoteError."""
        self.survey = survey_servers(self.remotes, self.inventory)
        reached = {name: self.remotes[name] for name in self.survey.servers}
        with ExitStack() as cleanup:
            copies = Copies(self.remotes, self.survey, cleanup)
            judge = Judge(
                self.inventory, self.survey, copies, lambda urls: probe_peers(reached, urls), self.read_checkpoints
            )
            given = None
            try:
                if self.request.restore:
                    given = open_given(Path(self.request.restore), self.inventory.backup.identities, cleanup)
                self.diagnosis = judge.diagnose(given)
            except RefusalError as refusal:
                self.diagnosis = self._refuse(judge, refusal.problems)
            except SnapshotError as error:
                self.diagnosis = self._refuse(judge, [error.problem])
            trial = Trial(self.request, self.inventory, partial(_diagnose_again, judge, given))
            self.diagnosis = trial.review(self.diagnosis)
            self.diagnosis = self._add_stage(self._add_performance(copies))
            self.data = describe_data(self.survey, copies)

    def _add_performance(self, copies: Copies) -> Diagnosis:
        diagnosis = self.current_diagnosis
        running = present_members(self.remotes, self.survey, copies)
        given_up = [name for name in self.work.rejoins if self.inventory.host(name).replace]
        is_restore_chosen = self.work.salvage and not self.work.findings and not self.survey.unreachable
        if is_restore_chosen and self.inventory.consent.allows(LossKind.INTACT_MAJORITY):
            given_up = list(self.work.rejoins)
        performance = measure_performance(self, running, stops_running=bool(given_up))
        return add_performance(self, diagnosis, performance, given_up)

    def _refuse(self, judge: Judge, problems: Sequence[Problem]) -> Diagnosis:
        groups = self.survey.groups
        members = tuple(server.name for server in groups[0]) if groups else ()
        return Diagnosis(judge.verdict, (), members=members, down=not groups).refused(problems)

    def _add_stage(self, diagnosis: Diagnosis) -> Diagnosis:
        """A plan succeeds with the commands. Any other run is refused with them."""
        work = diagnosis.plan(Work)
        if not work or diagnosis.problems:
            return diagnosis
        self.stage = Instructions(self.inventory, self.survey, work).next_stage()
        if self.mode == "plan":
            return replace(diagnosis, proof=(*diagnosis.proof, *(problem.headline for problem in work.findings)))
        name = next(iter(self.survey.servers.values())).settings.distribution.name
        summary = f"{name} manages its own etcd, so you run the commands.\n{self.stage.purpose}"
        return diagnosis.refused([*work.findings, Problem("etcd-managed-elsewhere", "", summary, self.stage.text)])


def _diagnose_again(judge: Judge, given: Given | None, request: Request) -> Sequence[Problem]:
    other = replace(judge, inventory=with_decisions(judge.inventory, request.decisions))
    try:
        return other.diagnose(given if request.restore else None).problems
    except RefusalError as refusal:
        return refusal.problems
    except SnapshotError as error:
        return [error.problem]
