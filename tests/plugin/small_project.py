"""A small project with the real plugin: three hosts that are never contacted, a few steps, and fake changes.

The survey is faked and the verdict comes from the VERDICT variable. Everything after that is Requorum's own code.
The FAULTS variable (JSON) injects faults:

- in a step: {"20 b": "precondition"}
- for --abort: {"undo": "nothing"} or {"undo": "problem"}
- in the survey: {"survey": "wait"} blocks on host b until the file ``go`` exists; {"survey": "problem"} refuses.
  {"survey": "error"} and {"survey": "interrupt"} end it before it has a diagnosis.
- {"version": "3.8.0"} is the version of etcd that the check for untested versions sees on host b.
"""

import json
import os
import pty
import shutil
import signal
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TypeVar

from requorum.audit.journal.file import Journal
from tests.plugin import command_line
from tests.plugin.command_line import Result, Started

CONFTEST = """
import json
import os
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace as Fake

import pytest

from requorum.common.imports import quick_imports

with quick_imports():
    from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
    from requorum.run.verdict import Verdict
    from requorum.run.loss import Loss
    from requorum.hosts.changes.model import HostModel
    from requorum.hosts.recovery.fixtures.cluster import Cluster
    from requorum.hosts.recovery.host import Host
    from requorum.hosts.recovery.run import Run
    from requorum.hosts.survey.readers import PendingRead
    from requorum.plugin import options
    from requorum.hosts.cluster import HostCluster
    from requorum.common.problems import Problem
    from requorum.hosts.procedures import inspection
    from requorum.plugin.state import current_run
    from requorum.remote import RemoteError
    from requorum.hosts.diagnosis.rollback import HostRollbackPlan

HERE = Path(__file__).parent
options.PROJECT, options.RUNBOOK, options.CHECKS = HERE, HERE / "runbook", HERE / "checks"
pytest_plugins = ("requorum.plugin.hooks",)
PENDING = {}
REMEDY = "Mount the data volume on b:\\nmount -o ro,noatime /dev/mapper/a-volume-group-with-a-long-name-etcd--data /var/lib/etcd"


def fake_survey(run, **_):
    faults = json.loads(os.environ.get("FAULTS", "{}"))
    if faults.get("survey") == "error":
        raise RemoteError("b", expected="a login", found="permission denied", advice="Correct the login.")
    if faults.get("survey") == "interrupt":
        raise KeyboardInterrupt
    verdict = Verdict(os.environ.get("VERDICT", "lost"))
    run.model = HostModel(dict.fromkeys("abc")) if run.mode == "plan" else None
    run.survey, run.recovery = {}, run.name
    run.diagnosis = HostDiagnosis(
        verdict, ("The test sets this verdict.",), survivor="a", possible_loss=Loss("None.", extent="none"),
        members=("a",), others=("b", "c"),
        joiners=("b", "c"),
    )
    undo, end = faults.get("undo", ""), time.monotonic() + 20
    if faults.get("survey") == "problem":
        problem = Problem("too-few-hosts", "b", "Its data directory could not be read.", REMEDY)
        run.diagnosis = HostDiagnosis(
            Verdict.UNPROVEN, ("Only a was inspected in full.", problem.headline), (problem.remedy,), may_continue=False,
            problems=(problem,),
        )
    if faults.get("survey") == "shared remedy":
        problems = [Problem("host-unreachable", host, "It is unreachable.", "Bring the host up, then rerun.") for host in "bc"]
        run.diagnosis = HostDiagnosis(Verdict.UNPROVEN, ()).refused(problems)
    PENDING["b"] = PendingRead(what="facts", since=time.monotonic())
    while faults.get("survey") == "wait" and not (HERE / "go").exists() and time.monotonic() < end:
        time.sleep(0.01)
    PENDING.clear()
    if run.mode == "abort":
        plan = HostRollbackPlan(
            "r1", "a", "ada@desk", ("a", "b"), ("a: etcd is started", "b: the fence is lifted"),
            (Problem("abort-too-late", "", "The point of no return has passed.", "Finish the recovery instead."),)
            if undo == "problem" else (),
        )
        run.diagnosis = run.diagnosis.with_plan(HostRollbackPlan() if undo == "nothing" else plan)


if VERSION := json.loads(os.environ.get("FAULTS", "{}")).get("version"):
    hosts = HostCluster(Fake(reached={"b": Fake(api=Fake(status=None), machine=Fake(etcd_version=VERSION))}))
    HostCluster.versions = lambda cluster, versions=hosts.versions(): versions

Run.pending_hosts = lambda run: dict(PENDING)
inspection.examine = fake_survey
Cluster.diagnose_again = lambda cluster, afresh=(): replace(
    cluster.diagnosis, verdict=Verdict.HEALTHY, members=("a", "b", "c")
)


@pytest.fixture
def host(request: pytest.FixtureRequest, target: str) -> Host:
    return Host(current_run(request.config), target)
"""

STEPS = """
import json
import os
import time
from dataclasses import dataclass
from pathlib import Path

from requorum.run.change import Change, ChangeFailedError
from requorum.remote import ConnectionLostError
from requorum.api import ABORT, ALWAYS, LOST, action, postcondition, precondition, require, step
from requorum.internal import role

HERE = Path(__file__).parent.parent
FAULTS = json.loads(os.environ.get("FAULTS", "{}"))


@dataclass(frozen=True)
class Touch(Change):
    number: int
    fault: str

    def describe(self):
        if self.fault == "diff":
            return "--- /etc/a.conf\\n+++ /etc/a.conf\\n@@ -1 +1 @@\\n-old line\\n+new line"
        return f"touch /{self.number}" + " " * (20000 if self.fault == "full" else 0)

    def after(self, facts):
        return facts

    def do(self, shell):
        if self.fault == "failed":
            raise ChangeFailedError("exit 1: touch: read-only file system")
        if self.fault == "unknown":
            raise ConnectionLostError(self.host, expected="a reply", found="none", advice="look")
        if self.fault == "interrupt":
            raise KeyboardInterrupt
        (HERE / "made" / f"{self.number} {self.host}").touch()
        end = time.monotonic() + 20
        while self.fault == "wait" and not (HERE / "go").exists():
            if time.monotonic() > end:
                raise TimeoutError("waited 20 s for the test")
            time.sleep(0.01)
        return True


def fill_the_disk():
    with (Path(os.environ["DISK"]) / "filler").open("wb", buffering=0) as file:
        try:
            while True:
                file.write(bytes(65536))
        except OSError:
            pass


def run_phases(number, host):
    fault = FAULTS.get(f"{number} {host}", "")
    with precondition("the host is ready", after=10, otherwise="make it ready, and run again"):
        assert fault != "precondition", f"{host} is not ready"
        if fault == "cut before":
            raise KeyboardInterrupt
    if fault == "full":
        fill_the_disk()
    with action("touch it") as executor:
        executor.apply([Touch(host, number, fault)])
    with postcondition("it is touched"):
        assert fault != "postcondition", "it is gone again"
        if fault == "cut after":
            raise KeyboardInterrupt


@step(10, "Look", on="bastion", when=ALWAYS)
def test_look(cluster):
    with precondition("the verdict allows a recovery", otherwise="bring up more hosts"):
        assert FAULTS.get("10 bastion") != "precondition", "too few hosts"
        require(cluster.diagnosis.problems)


@step(20, "Touch the others", on="others", when=LOST, parallel=True)
def test_others(host):
    run_phases(20, host.name)


@step(30, "Touch the survivor", on="survivor", when=LOST, destructive=True)
def test_survivor(host):
    run_phases(30, host.name)


@step(40, "Touch one by one", on="joiners", when=LOST)
def test_joiners(host):
    run_phases(40, host.name)


@step(90, "Check that it can be undone", on="bastion", when=ABORT)
def test_can_be_undone(cluster):
    plan = cluster.run.rollback_plan
    with precondition("it can be undone"):
        require(plan.problems)


@step(91, "Undo the survivor", on="survivor", when=ABORT)
def test_undo_survivor(host):
    run_phases(91, host.name)


@role
def marked_others(roles):
    return set(roles.rollback_plan.hosts) - {roles.rollback_plan.survivor}


@step(92, "Undo the others", on=marked_others, when=ABORT, parallel=True)
def test_undo_others(host):
    run_phases(92, host.name)
"""

Kind = TypeVar("Kind")
ORDER = ["20 b", "20 c", "30 a", "40 b", "40 c"]


@dataclass
class Project:
    """The project's directory, and the directory for its reports."""

    folder: Path
    reports: Path
    started: list[Started] = field(default_factory=list)
    part: str = "runbook/"
    """The path that is given to pytest."""
    inventory: str = "inventory.yaml"
    is_verbose: bool = False
    """Every run gets `-v`."""

    def _arguments(self, *args: str) -> tuple[str, ...]:
        reports = () if "--reports" in args else ("--reports", str(self.reports))
        return (self.part, f"--inventory={self.inventory}", *reports, *["-v"] * self.is_verbose, *args)

    def _variables(self, verdict: str, faults: Mapping[str, str]) -> dict[str, str]:
        """Return the environment variables of a run. The project's directory is on the import path."""
        given = {key.removeprefix("at_").replace("_", " "): fault for key, fault in faults.items()}
        path = f"{command_line.ROOT}:{self.folder}"
        return {"FAULTS": json.dumps(given), "VERDICT": verdict, "DISK": str(self.reports), "PYTHONPATH": path}

    def start(self, *args: str, stdin: str = "/dev/null", verdict: str = "lost", **faults: str) -> Started:
        """Start `pytest runbook/ ARGS`. A fault is given as, for example, ``at_20_b="failed"``."""
        variables = self._variables(verdict, faults)
        self.started.append(command_line.start(*self._arguments(*args), folder=self.folder, stdin=stdin, **variables))
        return self.started[-1]

    @contextmanager
    def at_prompt(self, *args: str) -> Iterator[tuple[Started, Callable[[bytes], int]]]:
        """Start a run on a terminal and wait for its prompt. Yield the run and a function that types."""
        controller, terminal = pty.openpty()
        try:
            started = self.start(*args, stdin=os.ttyname(terminal))
            started.until(lambda: "Type the cluster's name to continue (small):" in started.output, "the prompt")
            yield started, partial(os.write, controller)
        finally:
            os.close(controller)
            os.close(terminal)

    def on_a_terminal(self, *args: str, **faults: str) -> tuple[int, int]:
        """Start a run on its own controlling terminal. Return its process id and the other end of the terminal."""
        arguments = [sys.executable, "-m", "pytest", *self._arguments(*args)]
        variables = os.environ | self._variables("lost", faults)
        pid, terminal = pty.fork()
        if pid == 0:
            os.chdir(self.folder)
            signal.signal(signal.SIGHUP, signal.SIG_DFL)  # even if the tests run under nohup
            os.execve(arguments[0], arguments, variables)
        return pid, terminal

    def real(self, *args: str, log: Path | None = None, **faults: str) -> Result:
        """Run with --confirm in a new interpreter, with output to a pipe or to the file `log`."""
        arguments = self._arguments("--confirm=small", *args)
        return command_line.real(*arguments, folder=self.folder, log=log, **self._variables("lost", faults))

    def run(self, *args: str, verdict: str = "lost", **faults: str) -> Result:
        """Run with --confirm to the end."""
        return self.start("--confirm=small", *args, verdict=verdict, **faults).finish()

    def end(self) -> None:
        """Kill the runs that this project started and that are still running."""
        for started in self.started:
            if started.process.is_alive():
                started.process.kill()
                started.process.join()

    @property
    def applied(self) -> list[str]:
        """The changes that were applied, as step number and host."""
        return sorted(path.name for path in (self.folder / "made").iterdir())

    def records(self, kind: type[Kind]) -> list[Kind]:
        """Return the newest run's journal records of one kind. The hash chain is verified."""
        newest = max(self.reports.glob("small/*/journal.jsonl"), key=lambda path: path.stat().st_mtime_ns)
        return [entry.record for entry in Journal(newest).entries() if isinstance(entry.record, kind)]


def approve(project: Project, *args: str, **faults: str) -> Path:
    """Make a plan, and return a copy of its file outside the reports."""
    project.run("--plan", *args, **faults).assert_output(0)
    return Path(shutil.copy(max(project.reports.glob("small/*/plan.json")), project.folder / "approved.json"))


def make(folder: Path, reports: Path) -> Project:
    """Write the project to `folder`."""
    for name in ("runbook", "made"):
        (folder / name).mkdir()
    (folder / "pytest.ini").write_text("[pytest]\naddopts = -p no:cacheprovider\n")
    (folder / "conftest.py").write_text(CONFTEST)
    (folder / "runbook" / "test_1_all.py").write_text(STEPS)
    (folder / "inventory.yaml").write_text(
        "cluster: small\netcd: {hosts: {a: {address: 127.0.0.1}, b: {address: 127.0.0.2}, c: {address: 127.0.0.3}}}\n"
    )
    return Project(folder, reports)
