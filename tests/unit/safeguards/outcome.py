"""Run Requorum's own survey, diagnosis, preconditions and checks on a fake cluster, and say what came of them."""

import importlib.util
import inspect
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any, NoReturn, get_type_hints

import pytest
import yaml

from requorum import inventory as inventories
from requorum.audit.journal.legacy import derive_fields
from requorum.audit.journal.records import VerdictGiven
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Problem
from requorum.common.request import Request
from requorum.etcd.storage.usage import estimate_usage
from requorum.inventory.decisions import with_decisions
from requorum.offline.backups.landmarks import read_landmarks
from requorum.offline.backups.snapshot_file import read_file
from requorum.offline.salvage.sources import Replay, Sources
from requorum.plugin.cluster import Console, ManagedCluster, implementation_for
from requorum.plugin.scheduling.concurrent import bind
from requorum.plugin.scheduling.ordering import list_step_files
from requorum.plugin.steps.definition import ATTRIBUTE, Step
from requorum.plugin.steps.failure import Failure, StepFailedError
from requorum.plugin.steps.step import StepContext, StepSkippedError, set_current_step
from requorum.remote import RemoteError
from requorum.run.base_run import BaseRun
from requorum.run.performance.defragmentation import Defragmentation
from requorum.run.verdict import Verdict
from tests.unit.offline.backups.stored_backups import saved
from tests.unit.run.performance.fakes import FakeClock, print_metrics, syncs_until
from tests.unit.safeguards.situation import WRONG_VALUE, Data, Situation, State

PROJECT = Path(__file__).parents[3]
_CHOOSE = Sources.choose
_RESCUE = Sources.rescue


@dataclass(frozen=True)
class Plan:
    """What a recovery would do once it is confirmed."""

    revision: int = 0
    """The revision of the data that the cluster has afterwards."""
    rebuilds: bool = False
    """It stops every member, and forces or restores a new cluster."""
    starts: tuple[str, ...] = ()
    """The members that are started with their own data."""
    replaces: tuple[str, ...] = ()
    """The members that join without their data."""
    members: frozenset[str] = field(default=frozenset(), compare=False)
    """The members that run at the end. The fake of a StatefulSet does not list them."""
    keeps: frozenset[str] = field(default=frozenset(), compare=False)
    """The members that continue with their own data. After a restore or a salvage, there are none."""
    defragments: tuple[str, ...] = ()
    """The members of a healthy cluster that are defragmented."""
    keeps_v2: bool = True
    saves_open_files: bool = False
    """It only copies files that etcd has open back to the disk, and then surveys again."""
    removes_force_flag: bool = False
    index: int = field(default=0, compare=False)
    """The last entry of the recorded cluster that the data includes."""


@dataclass
class Result:
    """What the operator sees of one command."""

    errors: list[str] = field(default_factory=list)
    """Why it refuses or fails, with the code of each problem."""
    advised: Decisions = UNDECIDED
    """The flags that the printed command adds."""
    plan: Plan | None = None
    """None if it changes nothing."""
    problems: list[Problem] = field(default_factory=list)
    failures: list[Failure] = field(default_factory=list)

    def add(self, problems: tuple[Problem, ...]) -> None:
        self.problems += problems
        for problem in problems:
            self.errors.append(f"{problem} ({problem.code})")
            self.advised |= problem.decisions


class FakeCluster(ABC):
    """A situation in one deployment. A subclass answers what Requorum asks, and reads the plan from the run."""

    def __init__(self, situation: Situation, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.situation = situation
        self.directory = directory
        self.monkeypatch = monkeypatch
        self._unknown: list[str] = []
        monkeypatch.setattr("requorum.audit.journal.file.Journal.add", lambda journal, record: None)  # for speed
        self._salvaged_index = 0
        self.clock = FakeClock(monkeypatch)
        if situation.sizes:  # The current keys of the recorded data take next to no space.
            usage = estimate_usage([(b"/key", 100)])
            monkeypatch.setattr("requorum.hosts.procedures.quota.facts._list_usage", lambda remote, facts: usage)
            monkeypatch.setattr("requorum.hosts.survey.comparisons.hashes.page_bounds", lambda remote, facts: [])
        for method in (_CHOOSE, _RESCUE):
            monkeypatch.setattr(Sources, method.__name__, self._watch(method))

    def _watch(self, choose: Callable[..., Replay]) -> Callable[..., Replay]:
        def watched(*arguments: Any) -> Replay:
            chosen = choose(*arguments)
            assert not chosen.base or WRONG_VALUE not in Path(chosen.base.local_path).read_bytes(), chosen.base.label
            self._salvaged_index = chosen.last_index
            return chosen

        return watched

    def read_metrics(self, name: str) -> str:
        """Return what a member serves at /metrics. Its disk has always been as fast as it is now."""
        member = self.situation.member(name)
        if not member.is_running:
            return ""
        gauges = {"etcd_server_quota_backend_bytes": self.situation.sizes.quota} if self.situation.sizes else {}
        return print_metrics(syncs_until(self.clock.seconds + 30, member.sync_seconds), **gauges)

    def time_commit(self, name: str) -> str:
        """Return the output of `time_commits`."""
        return f"commit={self.situation.member(name).sync_seconds * 1000:.0f}\n"

    def find_index(self, kept: Iterable[str] = ()) -> int:
        """Return `Plan.index` if these members keep their data. Without any, it is that of the restore or the salvage."""
        if kept:
            assert not [name for name in kept if self.situation.member(name).data.damaged == "value"]
            return max(self.situation.member(name).data.index() for name in kept)
        if self.situation.restore and not self.situation.to_revision:
            return self.situation.restore.index()
        return self._salvaged_index

    @abstractmethod
    def connect(self) -> dict[str, Any]:
        """Put the fake in the place of SSH or kubectl, and return the inventory's keys that lead to it."""

    @abstractmethod
    def read_plan(self, run: Any) -> Plan | None:
        """Return what a recovery would do that has not been refused."""

    def read_early_plan(self, run: Any) -> Plan | None:
        """Return what a recovery would do before it acts on its verdict."""
        return None

    def reject(self, request: object) -> NoReturn:
        """Fail the test, even if Requorum catches the error or gets it in another thread."""
        self._unknown.append(f"The fake does not know this request: {request}")
        pytest.fail(self._unknown[-1])

    def check(self) -> Result:
        result = Result()
        with self._examine("checks", UNDECIDED, result) as cluster:
            for function, host in _list_steps(cluster, "checks") if cluster else ():
                _run_step(cluster.run, function, host, result)
        return result

    def recover(self, flags: Decisions = UNDECIDED) -> Result:
        """Run `recover` as far as its confirmation, with these flags besides the situation's."""
        result = Result()
        with self._examine("recovery", self.situation.flags | flags, result) as cluster:
            if cluster:
                self.conclude(cluster, result)
        return result

    def conclude(self, cluster: ManagedCluster, result: Result) -> None:
        """Run the steps that precede the confirmation, and put the refusal or the plan into the result."""
        result.plan = self.read_early_plan(cluster.run)
        if result.plan:
            return
        for function, host in _list_steps(cluster, "runbook"):
            if result.errors or not _step_of(function).read_only:
                break
            _run_step(cluster.run, function, host, result)
        diagnosis = cluster.run.current_diagnosis
        if not result.errors:
            result.add(diagnosis.problems)
        if not result.errors and cluster.run.acts and diagnosis.verdict is Verdict.HEALTHY:
            result.plan = Plan(defragments=diagnosis.plan(Defragmentation).names)
        elif not result.errors and cluster.run.acts:
            result.plan = self.read_plan(cluster.run)
            self.verify_stated_loss(cluster.run, result.plan)
        assert result.errors or result.plan or diagnosis.verdict is Verdict.HEALTHY

    def verify_stated_loss(self, run: BaseRun, plan: Plan | None) -> None:
        """Fail if a plan says "None" without a majority that keeps its data, or although it gives up a write."""
        names = self.situation.names
        diagnosis = run.current_diagnosis
        loss = diagnosis.possible_loss.assess(names)
        if plan is None:
            return
        assert loss, "Every plan states its loss."
        # The confirmation shows the text, and the reports show the value.
        worded = derive_fields(VerdictGiven("", (), (), "", diagnosis.loss, names), ())["assessed_loss"]
        assert (loss.extent == "none") == (worded.extent == "none"), diagnosis.loss
        for name in self.situation.unreachable:
            assert name in loss.unread, loss
            if loss.extent == "none":
                self._verify_outvoted(self.situation.member(name).data, plan, loss)
        for member in self.situation.members:
            if member.data and loss.extent == "none":
                assert plan.revision >= member.data.revision(), loss

    def _verify_outvoted(self, unread: Data, plan: Plan, loss: object) -> None:
        """Fail unless every quorum that has written this data includes a voter whose writes are kept."""
        voters = unread.list_voters()
        # A rebuild also learns from the WAL beside a damaged database where its member's writes end.
        harmless = ("", "db") if plan.rebuilds else ("",)
        unknown = []
        for name in voters:
            member = self.situation.member(name)
            if member.state is State.UNREACHABLE or member.data is None or member.data.damaged not in harmless:
                unknown.append(name)
        assert len(unknown) <= len(voters) / 2, loss

    @contextmanager
    def _examine(self, mode: str, flags: Decisions, result: Result) -> Iterator[ManagedCluster | None]:
        """Survey with the request that the situation describes."""
        directory = Path(tempfile.mkdtemp(dir=self.directory))
        inventory = with_decisions(inventories.load(self.write_inventory(directory)), flags)
        request = Request(decisions=flags, to_revision=self.situation.to_revision)
        if self.situation.restore and mode == "recovery":
            (directory / "snapshot.db").write_bytes(self.situation.restore.snapshot())
            request = replace(request, restore=str(directory / "snapshot.db"))
        if self.situation.defragment and mode == "recovery":
            request = replace(request, defragment=True)
        with self.survey(mode, request, inventory, result) as cluster:
            yield cluster

    @contextmanager
    def survey(
        self, mode: str, request: Request, inventory: inventories.Inventory, result: Result
    ) -> Iterator[ManagedCluster | None]:
        """Yield the surveyed cluster, or None if the survey itself refuses."""
        kind = implementation_for(inventory)
        reports = Path(tempfile.mkdtemp(dir=self.directory))
        with closing(kind.create_run(mode, request, inventory, reports)) as run:
            run.request = request
            cluster = kind(run)
            try:
                cluster.examine(Console(None, lambda *words: None, lambda text: None), may_change=False)
            except RemoteError as error:
                result.errors.append(f"{error.found}\n{error.advice}")
                cluster = None
            yield cluster
        assert not self._unknown, self._unknown[0]

    def write_inventory(self, directory: Path) -> Path:
        document = {"cluster": "prod", **self.connect()}
        if self.situation.keys:
            document["etcd"] = {**document.get("etcd", {}), **self.situation.keys}
        if self.situation.backup:
            document["backup"] = {"to": str(self._save_backup(directory))}
        path = directory / "inventory.yaml"
        path.write_text(yaml.safe_dump(document))
        return path

    def _save_backup(self, directory: Path) -> Path:
        data = self.situation.backup
        (directory / "backup.db").write_bytes(data.snapshot())
        landmarks = read_landmarks(directory / "backup.db")
        manifest = {"cluster_id": f"{data.header()['cluster_id']:x}", "revision": data.revision()}
        manifest |= {"keys": data.revision() - 1, "landmarks": landmarks}
        snapshot = read_file(directory / "backup.db", "backup")
        manifest["consistent_index"] = snapshot.consistent_index
        manifest["member_ids"] = tuple(f"{member_id:x}" for member_id in snapshot.member_ids)
        saved(directory / "backups", 1, snapshot=data.snapshot(), **manifest)
        return directory / "backups"


def _step_of(function: Callable) -> Step:
    return getattr(function, ATTRIBUTE)


@cache
def _import_steps(folder: Path) -> list[Callable]:
    functions = []
    for path in list_step_files(folder):
        spec = importlib.util.spec_from_file_location(path.stem, path)
        module = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
        functions += [function for function in vars(module).values() if hasattr(function, ATTRIBUTE)]
    assert functions, f"{folder} has no steps"
    return sorted(functions, key=lambda function: _step_of(function).number)


def _list_steps(cluster: ManagedCluster, folder: str) -> Iterator[tuple[Callable, str]]:
    for function in _import_steps(PROJECT / folder / cluster.steps_folder):
        if "pytestconfig" in inspect.signature(function).parameters:
            continue  # It needs a session of pytest, which the plugin tests have.
        for target in cluster.targets(_step_of(function)):
            if isinstance(target, str):  # Any other is marked as skipped.
                yield function, target


def _run_step(run: BaseRun, function: Callable, host: str, result: Result) -> None:
    set_current_step(StepContext(run, f"{function.__name__}[{host}]", host, is_read_only=True))
    try:
        bind(function, get_type_hints(function), run, host)()
    except StepFailedError as error:
        result.failures.append(error.failure)
        result.add(error.failure.problems)
        if not error.failure.problems:
            result.errors.append(f"{error.failure.expected}: {error.failure.found}")
    except StepSkippedError, pytest.skip.Exception:
        pass
    finally:
        set_current_step(None)
