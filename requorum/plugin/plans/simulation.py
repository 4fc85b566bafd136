"""Simulate a recovery before it starts: a child process runs the steps as `--plan` does, on the parent's survey.

The child has its own temporary journal, so the run's journal contains nothing simulated.
"""

import copy
import os
import pickle
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import Noted, Planned, Record, StepEnded
from requorum.audit.report.terms import display_name
from requorum.inventory import Inventory
from requorum.plugin import passwords
from requorum.plugin.output.pytest_output import uncaptured

if TYPE_CHECKING:
    from requorum.run.base_run import BaseRun

_VARIABLE = "_REQUORUM_SIMULATION"
"""In the child, the path of its journal. The run comes on standard input, because its survey contains secrets."""
_CHILD = "import sys; sys.path[:] = {path!r}; import pytest; sys.exit(pytest.main({arguments!r}))"


class SimulationError(Exception):
    """The simulation did not reach its end. The message says where it stopped."""

    failed: tuple[str, ...] = ()
    """The ids of the steps that failed."""


def simulate(config: pytest.Config, run: BaseRun) -> list[Record]:
    """Return the journal of a simulation of this run. Raises SimulationError."""
    simulated = copy.copy(run)
    simulated.mode = "plan"
    simulated.inventory = _without_group_hosts(run.inventory)
    code = _CHILD.format(path=sys.path, arguments=[str(word) for word in config.invocation_params.args])
    try:
        with tempfile.TemporaryDirectory(prefix="requorum-") as directory:
            journal = Journal(Path(directory) / "journal.jsonl")
            journal.path.touch()
            child = passwords.start_child(
                [sys.executable, "-c", code],
                {_VARIABLE: str(journal.path)},
                cwd=config.invocation_params.dir,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            )
            with child:
                try:
                    output, _ = child.communicate(pickle.dumps(simulated))
                finally:
                    child.kill()
            records = [entry.record for entry in journal.entries()]
    except OSError as error:
        raise SimulationError(f"It could not be run: {error}.") from None
    if child.returncode != pytest.ExitCode.OK:
        last_lines = output.decode(errors="replace").strip().splitlines()[-5:]
        stopped = SimulationError("\n".join(_failures(records) or [f"It exited with {child.returncode}.", *last_lines]))
        stopped.failed = tuple(end.step for end in records if isinstance(end, StepEnded) and end.outcome == "failed")
        raise stopped
    return records


def _without_group_hosts(inventory: Inventory) -> Inventory:
    """Leave out the hosts that are only in groups. A recovery must not wait for them, or depend on what they answer."""
    surveyed = set(inventory.all_names)
    groups = {group: tuple(name for name in names if name in surveyed) for group, names in inventory.groups.items()}
    return replace(inventory, groups=groups, group_hosts=())


def _failures(records: list[Record]) -> list[str]:
    steps = {step.step: step for record in records if isinstance(record, Planned) for step in record.steps}
    failed = (record for record in records if isinstance(record, StepEnded) and record.outcome == "failed")
    return [
        *(record.text for record in records if isinstance(record, Noted) and not record.step),
        *(
            f"Step {steps[end.step].number} ({steps[end.step].title}) on {display_name(end.host)}: "
            + end.reason.removeprefix("nothing changed: ")
            for end in failed
        ),
    ]


def is_child() -> bool:
    return _VARIABLE in os.environ


def override_options(config: pytest.Config) -> None:
    """Turn the child's copy of the command line into a plan in one process, which writes none of the parent's files."""
    vars(config.option).update(plan=True, plan_file=None, numprocesses=0, dist="no", tx=[], distload=False)
    vars(config.option).update(xmlpath=None, log_file=None, basetemp=None, allure_report_dir=None)


def receive(config: pytest.Config) -> BaseRun:
    """Return the run that the child is to simulate."""
    with uncaptured(config):
        # Safe to unpickle: our own parent process has just sent it through a private pipe.
        run: BaseRun = pickle.loads(sys.stdin.buffer.read())
    run.journal = Journal(Path(os.environ.pop(_VARIABLE)))
    return run
