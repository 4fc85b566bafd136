"""Record the results and timings of `tox -e systems`, and write reports/systems.md from them.

A cell is one combination of topology, etcd version and kind of loss. Each test marked `system("...")` adds a row to a
second table. Results are appended to the file named by REQUORUM_SYSTEMS, one line each.

A cell's time is the duration of its runbook runs, minus the time that systemd, Docker or the node service takes to stop
a process or to start one until it is ready. (A lone etcd needs a random 2.5 to 5 s to elect itself.) It is compared
with the external topology for the same etcd and loss, but only if both ran alone: parallel tests compete for the CPU.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from datetime import datetime, timezone
from pathlib import Path

from lab import Lab, binaries
from lab.spec import WITH_ENGINE, Spec
from lab.state import write_atomically
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import ChangeEnded, ChangeIntended, StepBegan, StepEnded
from tests.rehearsal.matrix_results import commit
from tests.rehearsal.runbook_runs import PROJECT, Done

FILE = os.environ.get("REQUORUM_SYSTEMS", "")
TABLE = PROJECT / "reports/systems.md"
BASELINE = "external"
TOPOLOGIES = (BASELINE, "colocated", "container", "static-pod")
RELEASES = {"bullseye": "3.3.25", "bookworm": "3.4.23", "trixie": "3.5.16"}
"""The etcd version of each Debian release."""
RATIO = 1.3
LOSSES = {"empty": "back empty", "later": "unreachable, back later"}
RESTARTING = ("test_restart_api", "test_restart_controllers", "test_restore_probe")
"""Name prefixes of the steps that only restart something and verify it."""
RESTART = re.compile(r"systemctl (start|stop|restart) |mv \S*/etcd\.yaml ")
"""Matches the description of a change that stops or starts etcd, in any other step."""


@dataclass(frozen=True, slots=True)
class Result:
    """The result of one run of a cell or of a test marked `system`."""

    topology: str
    etcd: str
    row: str
    """A key of LOSSES for a cell, otherwise the name in the test's `system` marker."""
    why: str
    """The first line of the failure; empty if the test passed."""
    at: str
    commit: str
    alone: bool
    """No other test process was running."""
    seconds: float = 0.0
    """The duration of the runbook's runs. Measured only for cells."""
    platform: float = 0.0
    """The part of `seconds` that was spent in restarts."""


@dataclass(slots=True)
class _Clock:
    seconds: float = 0.0
    platform: float = 0.0

    def count(self, done: Done) -> Done:
        """Add a run of the runbook to the cell's time, and return it."""
        self.seconds += done.seconds
        self.platform += restart_seconds(Journal(done.journal))
        return done


def restart_seconds(journal: Journal) -> float:
    """Return how many seconds a run spent in restarts."""
    began: dict[str, datetime] = {}
    found = 0.0
    for entry in journal.entries():
        at, record = datetime.fromisoformat(entry.at.replace("Z", "+00:00")), entry.record
        if isinstance(record, StepBegan):
            began[record.step] = at
        elif isinstance(record, ChangeIntended):
            began[record.change] = at
        elif isinstance(record, StepEnded) and record.step.startswith(RESTARTING):
            found += (at - began.get(record.step, at)).total_seconds()
        elif isinstance(record, ChangeEnded) and not record.step.startswith(RESTARTING) and RESTART.match(record.shown):
            found += (at - began[record.change]).total_seconds()
    return found


@contextmanager
def cell(lab: Lab, loss: str) -> Iterator[Callable[[Done], Done]]:
    """Record the result of a cell. Yields a function that adds a run of the runbook to the cell's time."""
    clock = _Clock()
    try:
        yield clock.count
    except Exception as error:
        record(lab.record.spec, loss, str(error) or repr(error), clock.seconds, clock.platform)
        raise
    record(lab.record.spec, loss, "", clock.seconds, clock.platform)


def etcd_of(spec: Spec) -> str:
    """Return the etcd version on a lab's hosts: Debian's, unless the lab has its own binaries."""
    if not spec.etcd:
        return RELEASES[spec.release]
    return binaries.version_in(binaries.directory(spec.etcd))


def record(spec: Spec, row: str, why: str, seconds: float = 0.0, platform: float = 0.0) -> None:
    """Append a result and rewrite the table. `why` is the failure, or empty if the test passed."""
    if not FILE:
        return
    at = datetime.now(timezone.utc).isoformat(timespec="seconds")
    result = Result(
        spec.topology, etcd_of(spec), row, why.partition("\n")[0], at, commit(), not is_parallel(),
        round(seconds, 1), round(platform, 1),
    )  # fmt: skip
    Path(FILE).parent.mkdir(parents=True, exist_ok=True)
    with open(FILE, "ab") as stream:
        stream.write(f"{json.dumps(asdict(result))}\n".encode())  # one write, because several processes append
    write_table()


def is_parallel() -> bool:
    """Return whether this process is a pytest-xdist worker."""
    return "PYTEST_XDIST_WORKER" in os.environ


def too_slow() -> list[str]:
    """Describe the cells that ran alone and took more than RATIO times as long as the external topology."""
    runs, found = results(), []
    for topology in TOPOLOGIES:
        for etcd, loss in sorted({(one.etcd, one.row) for one in runs if one.row in LOSSES}):
            ratio = _ratio(*(_select(runs, one, etcd, loss) for one in (topology, BASELINE)))
            if ratio is not None and ratio > RATIO:
                found.append(f"{topology}, {etcd}, {LOSSES[loss]}: {ratio:.2f} × {BASELINE}, limit {RATIO}")
    return found


def results() -> list[Result]:
    """Return all recorded results."""
    if not FILE or not Path(FILE).exists():
        return []
    return [Result(**json.loads(line)) for line in Path(FILE).read_text(encoding="utf-8").splitlines()]


def _select(runs: Iterable[Result], topology: str, etcd: str, row: str) -> list[Result]:
    return [one for one in runs if (one.topology, one.etcd, one.row) == (topology, etcd, row)]


def _versions(runs: Iterable[Result]) -> list[str]:
    return sorted({*RELEASES.values(), *(one.etcd for one in runs)})


def write_table() -> None:
    """Write reports/systems.md from the results so far."""
    runs = results()
    failed = [f"- failed: {one.topology}, {one.etcd}, {_name(one)}: {one.why}" for one in runs if one.why]
    lines = [
        "# Results by topology and etcd version",
        "",
        "Written by `tox -e systems`. In each cell, two of three hosts are lost and the runbook recovers the cluster. A cell",
        "passes if no acknowledged write is missing and the cluster survives a restart of each member and a reboot of all",
        "hosts. Counts are *passed/run*. Cells that ran alone also show the runbook's median duration and its ratio to the",
        f"external topology. A ratio above {RATIO} fails. Durations exclude the time that systemd, Docker or the node service",
        "takes to stop or start a process.",
        "",
        f"**{len(runs) - len(failed)} of {len(runs)} passed**, {min(one.at for one in runs)} to {max(one.at for one in runs)}, "
        f"commit {', '.join(dict.fromkeys(one.commit for one in runs))}.",
        "",
        f"| topology | etcd | {' | '.join(LOSSES.values())} |",
        f"|---|---|{'---|' * len(LOSSES)}",
    ]
    for topology in TOPOLOGIES:
        for etcd in _versions(runs):
            pairs = [[_select(runs, one, etcd, loss) for one in (topology, BASELINE)] for loss in LOSSES]
            lines.append(f"| {topology} | {etcd} | {' | '.join(_format_cell(*pair) for pair in pairs)} |")
    lines += _scenario_table(runs)
    write_atomically(TABLE, "\n".join([*lines, *([""] if failed else []), *failed]) + "\n")


def _scenario_table(runs: Sequence[Result]) -> list[str]:
    rows = sorted({one.row for one in runs} - set(LOSSES))
    if not rows:
        return []
    topologies = (*TOPOLOGIES, *WITH_ENGINE)
    lines = [
        "",
        "Other scenarios, on the topologies to which they apply. Each is a verified recovery: *etcd version, passed/run*.",
        "",
        f"| scenario | {' | '.join(topologies)} |",
        f"|---|{'---|' * len(topologies)}",
    ]
    for row in rows:
        columns = [
            ", ".join(
                f"{etcd} {_passed(found)}" for etcd in _versions(runs) if (found := _select(runs, one, etcd, row))
            )
            for one in topologies
        ]
        lines.append(f"| {row} | {' | '.join(text or '–' for text in columns)} |")
    return lines


def _name(one: Result) -> str:
    return LOSSES.get(one.row, one.row)


def _passed(runs: Sequence[Result]) -> str:
    return f"{sum(not one.why for one in runs)}/{len(runs)}"


def _format_cell(runs: Sequence[Result], baseline: Sequence[Result]) -> str:
    if not runs:
        return "not run"
    text = _passed(runs)
    if (ratio := _ratio(runs, baseline)) is not None:
        text += f", {_median(runs):.0f} s, {ratio:.2f}" + (f" (limit {RATIO})" if ratio > RATIO else "")
    return text


def _ratio(runs: Sequence[Result], baseline: Sequence[Result]) -> float | None:
    """Return the ratio of the median times; None if either side has no timed run that passed."""
    own, others = _median(runs), _median(baseline)
    return own / others if own and others else None


def _median(cells: Sequence[Result]) -> float:
    """Return the median time of the cells that ran alone and passed; 0 if there are none."""
    own = sorted(one.seconds - one.platform for one in cells if one.alone and not one.why)
    return own[len(own) // 2] if own else 0.0
