"""What the cells of the systems came to, and what a recovery took in each: reports/systems.md is made of it.

A cell is a topology, an etcd, and a way to lose quorum; besides them there are tests marked `system("…")`, each a row that
is made on the topologies where it makes sense. REQUORUM_SYSTEMS names the file; one line each, at once.

The seconds of a cell are those of the runbook's runs without the platform's own restarts: those in which systemd, docker or
the node service ends a process, or starts one until it is ready (an etcd by itself elects within 2.5 to 5 s, as chance has
it). They are held against the external cell of the same etcd and loss. A ratio counts only where both were made alone:
cells that run side by side wait for each other's processors.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from datetime import datetime, timezone
from pathlib import Path

from lab import Lab
from lab.spec import Spec
from lab.state import write_atomically
from requorum.audit.journal import Journal
from requorum.audit.records import ChangeEnded, ChangeIntended, StepBegan, StepEnded
from tests.rehearsal.matrix_results import commit
from tests.rehearsal.runbook_runs import PROJECT, Done

FILE = os.environ.get("REQUORUM_SYSTEMS", "")
TABLE = PROJECT / "reports/systems.md"
TWIN = "external"
TOPOLOGIES = (TWIN, "colocated", "container", "static-pod")
RELEASES = {"bullseye": "3.3.25", "bookworm": "3.4.23", "trixie": "3.5.16"}
"""Each with its etcd."""
RATIO = 1.3
LOSSES = {"empty": "back empty", "later": "silent, later back"}
RESTARTING = ("test_restart_api", "test_restart_controllers", "test_restore_probe")
"""The beginnings of the steps that restart, prove, and do nothing else."""
RESTART = re.compile(r"systemctl (start|stop|restart) |mv \S*/etcd\.yaml ")
"""How the changes of other steps begin that have etcd ended or started."""


@dataclass(frozen=True, slots=True)
class Made:
    """What was made once: a cell (`row` is a key of LOSSES), or one test of a row besides; `why` is empty where it passed.

    `seconds` of the runbook's runs, `platform` those of the restarts: of a cell alone. `alone`: no other process of these tests
    was there.
    """

    topology: str
    etcd: str
    row: str
    why: str
    at: str
    commit: str
    alone: bool
    seconds: float = 0.0
    platform: float = 0.0


@dataclass(slots=True)
class _Clock:
    seconds: float = 0.0
    platform: float = 0.0

    def count(self, done: Done) -> Done:
        """A run of the runbook belongs to the cell."""
        self.seconds += done.seconds
        self.platform += restarts(Journal(done.journal))
        return done


def restarts(journal: Journal) -> float:
    """The seconds of the platform's own restarts in a run."""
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
    """Write down what becomes of a cell; gives a function that counts a run of the runbook."""
    clock = _Clock()
    try:
        yield clock.count
    except Exception as error:
        record(lab.record.spec, loss, str(error) or repr(error), clock.seconds, clock.platform)
        raise
    record(lab.record.spec, loss, "", clock.seconds, clock.platform)


def etcd_of(spec: Spec) -> str:
    """The version of etcd on the hosts of a lab: Debian's, or that of its own."""
    if not spec.etcd:
        return RELEASES[spec.release]
    said = subprocess.run([f"{spec.etcd}/etcd", "--version"], capture_output=True, text=True, check=True).stdout
    return said.split()[2]


def record(spec: Spec, row: str, why: str, seconds: float = 0.0, platform: float = 0.0) -> None:
    """Write down what was made on a lab of this shape, and the table anew; of `why`, what failed, the first line."""
    if not FILE:
        return
    at = datetime.now(timezone.utc).isoformat(timespec="seconds")
    made = Made(
        spec.topology, etcd_of(spec), row, why.partition("\n")[0], at, commit(), not side_by_side(),
        round(seconds, 1), round(platform, 1),
    )  # fmt: skip
    Path(FILE).parent.mkdir(parents=True, exist_ok=True)
    with open(FILE, "ab") as stream:
        stream.write(f"{json.dumps(asdict(made))}\n".encode())  # at once: several processes append
    write_table()


def side_by_side() -> bool:
    """This process is one of several (pytest-xdist)."""
    return "PYTEST_XDIST_WORKER" in os.environ


def too_slow() -> list[str]:
    """The cells made alone that took more than RATIO times as long as their external twins, in words."""
    made, found = results(), []
    for topology in TOPOLOGIES:
        for etcd, loss in sorted({(one.etcd, one.row) for one in made if one.row in LOSSES}):
            ratio = _ratio(*(_of(made, one, etcd, loss) for one in (topology, TWIN)))
            if ratio is not None and ratio > RATIO:
                found.append(f"{topology}, {etcd}, {LOSSES[loss]}: {ratio:.2f} × {TWIN}, limit {RATIO}")
    return found


def results() -> list[Made]:
    """All that was made."""
    if not FILE or not Path(FILE).exists():
        return []
    return [Made(**json.loads(line)) for line in Path(FILE).read_text(encoding="utf-8").splitlines()]


def _of(made: Iterable[Made], topology: str, etcd: str, row: str) -> list[Made]:
    return [one for one in made if (one.topology, one.etcd, one.row) == (topology, etcd, row)]


def _generations(made: Iterable[Made]) -> list[str]:
    return sorted({*RELEASES.values(), *(one.etcd for one in made)})


def write_table() -> None:
    """Write reports/systems.md from what was made so far."""
    made = results()
    failed = [f"- failed: {one.topology}, {one.etcd}, {_name(one)}: {one.why}" for one in made if one.why]
    lines = [
        "# The systems",
        "",
        "Written by `tox -e systems`. Quorum is lost on real hosts (two of three), the runbook takes it back, every",
        "acknowledged write is there, every member survives a restart and all hosts a reboot: *passed/made*. Of cells that were",
        "made one after the other (side by side they wait for each other) also the seconds of the runbook without the platform's",
        "own restarts (those in which systemd, docker or the node service ends or starts a process), median, and their ratio to",
        f"the external cell; above {RATIO} it fails.",
        "",
        f"**{len(made) - len(failed)} of {len(made)} passed**, {min(one.at for one in made)} to {max(one.at for one in made)}, "
        f"commit {', '.join(dict.fromkeys(one.commit for one in made))}.",
        "",
        f"| topology | etcd | {' | '.join(LOSSES.values())} |",
        f"|---|---|{'---|' * len(LOSSES)}",
    ]
    for topology in TOPOLOGIES:
        for etcd in _generations(made):
            pairs = [[_of(made, one, etcd, loss) for one in (topology, TWIN)] for loss in LOSSES]
            lines.append(f"| {topology} | {etcd} | {' | '.join(_told(*pair) for pair in pairs)} |")
    lines += _besides(made)
    write_atomically(TABLE, "\n".join([*lines, *([""] if failed else []), *failed]) + "\n")


def _besides(made: Sequence[Made]) -> list[str]:
    rows = sorted({one.row for one in made} - set(LOSSES))
    if not rows:
        return []
    lines = [
        "",
        "Besides, on the topologies where it makes sense: each is a recovery with its proof, *etcd passed/made*.",
        "",
        f"| besides | {' | '.join(TOPOLOGIES)} |",
        f"|---|{'---|' * len(TOPOLOGIES)}",
    ]
    for row in rows:
        there = [
            ", ".join(f"{etcd} {_passed(found)}" for etcd in _generations(made) if (found := _of(made, one, etcd, row)))
            for one in TOPOLOGIES
        ]
        lines.append(f"| {row} | {' | '.join(words or '–' for words in there)} |")
    return lines


def _name(one: Made) -> str:
    return LOSSES.get(one.row, one.row)


def _passed(made: Sequence[Made]) -> str:
    return f"{sum(not one.why for one in made)}/{len(made)}"


def _told(made: Sequence[Made], twins: Sequence[Made]) -> str:
    if not made:
        return "not made"
    words = _passed(made)
    if (ratio := _ratio(made, twins)) is not None:
        words += f", {_median(made):.0f} s, {ratio:.2f}" + (f" (limit {RATIO})" if ratio > RATIO else "")
    return words


def _ratio(made: Sequence[Made], twins: Sequence[Made]) -> float | None:
    """How much longer cells took than their twins; None where none of either passed."""
    own, others = _median(made), _median(twins)
    return own / others if own and others else None


def _median(cells: Sequence[Made]) -> float:
    """Of those that were made alone, and passed; 0 where there is none."""
    own = sorted(one.seconds - one.platform for one in cells if one.alone and not one.why)
    return own[len(own) // 2] if own else 0.0
