"""One measured run of one command: by a checkout of Requorum, or by its peer, the bare commands."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from bench import cpu, floor, runbook, steps
from bench.access import Access
from bench.filled import Filled
from bench.rounds import Leg, settle
from bench.steps import Spent
from bench.timed import Timed, timed
from lab import Lab, LabError, machine

_ON_HOSTS = Path(__file__).with_name("hosts_floor.sh")
_ON_FILES = Path(__file__).with_name("files_floor.sh")


class MissingCommandError(LabError):
    """A checkout does not have the command that was to be measured."""


@dataclass(frozen=True)
class CommandLeg(Leg):
    hosts_cpu: float
    """CPU seconds on all hosts together while the command ran, including those of etcd."""


@dataclass(frozen=True, slots=True)
class Measured:
    """A command that has ended with the expected exit code, but whose result has not been verified yet."""

    leg: CommandLeg
    output: str


@dataclass(frozen=True, slots=True)
class Trial:
    """Everything that a run needs. Each method raises LabError if its command ends with an unexpected exit code."""

    filled: Filled
    access: Access
    checkout: Path | None
    """None for the peer."""
    folder: Path
    """An empty working directory, so that no run finds the reports or backups of another."""
    quiet_within: float
    """The longest wait for a quiet machine, in seconds."""

    @property
    def lab(self) -> Lab:
        return self.filled.lab

    @property
    def is_peer(self) -> bool:
        return self.checkout is None

    @property
    def reports(self) -> Path:
        return self.folder / "reports"

    def run(self, *words: str | Path, exits: int = 0) -> Timed:
        """Run `requorum` with these arguments."""
        assert self.checkout is not None
        command = [*runbook.python_of(self.checkout), "-m", "requorum", *map(str, words)]
        return timed(command, exits=exits, folder=self.folder)

    def run_on_cluster(self, *words: str | Path, exits: int = 0) -> Timed:
        """Run `requorum` with these arguments and the lab's inventory."""
        return self.run(*words, "-i", self.access.inventory, exits=exits)

    def run_recover(self, *options: str | Path, exits: int = 0) -> Timed:
        """Run `requorum recover` without a prompt."""
        return self.run_on_cluster("recover", "--confirm", self.lab.record.spec.name, *options, exits=exits)

    def run_peer_on_hosts(self, task: str, *arguments: str | Path) -> Timed:
        """Run a task of `hosts_floor.sh`."""
        names = " ".join(host.name for host in self.lab.hosts)
        return floor.run_script(self.lab, _ON_HOSTS, names, task, *map(str, arguments), access=self.access)

    def run_peer_on_files(self, task: str, *arguments: str | Path) -> Timed:
        """Run a task of `files_floor.sh`."""
        command = ["bash", str(_ON_FILES), str(self.filled.programs), task, *map(str, arguments)]
        return timed(command, folder=self.folder)

    def break_down(self, done: Timed) -> tuple[Spent, ...]:
        """Return the steps of a recovery, or the phases of a script that prints them."""
        return steps.of_script(done) if self.is_peer else steps.of_runbook(self.reports, done)

    def measure(
        self, ours: Callable[[], Timed], peer: Callable[[], Timed] | None, *, by_step: bool = False
    ) -> Measured:
        """Wait for a quiet machine, and measure `ours` or `peer`. With `by_step`, also break the time down."""
        run = peer if self.is_peer else ours
        assert run is not None
        groups = [machine.group(self.lab.record, host) for host in self.lab.hosts if self.lab.is_on(host)]
        load = settle(self.quiet_within)
        before = cpu.read_total(groups)
        done = run()
        hosts_cpu = (cpu.read_total(groups) - before) / 1e6
        spent = self.break_down(done) if by_step else ()
        return Measured(CommandLeg(done.seconds, done.cpu, done.memory.peak(), load, spent, hosts_cpu), done.output)


def require(is_right: bool, expected: str, found: object) -> None:
    """Raise LabError unless a command's result is right. A wrong result must never become a figure."""
    if not is_right:
        raise LabError(f"expected {expected}, found {str(found)[-2000:]}")
