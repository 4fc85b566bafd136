"""Record the result of each round of the kill matrix, and build reports/kill-matrix.md from the results.

REQUORUM_MATRIX is the path of the results file, which gets one line as soon as a round ends. A round that has passed with
the current code is not repeated. So an interrupted session resumes, and several processes, each with its own lab, can
share the work.
"""

import ast
import hashlib
import json
import os
import platform
import re
import statistics
import subprocess
import textwrap
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from lab import Lab
from lab.state import locked, write_atomically
from tests.rehearsal.helpers.runbook_runs import PROJECT, SEED
from tests.rehearsal.helpers.sabotage import FAULTS, FULL, KILLS, Point, points_in_matrix

FILE = os.environ.get("REQUORUM_MATRIX", "")
TABLE = PROJECT / "reports/kill-matrix.md"
COLUMNS = ("read", *KILLS, *FAULTS, *FULL)
_CODE = ("requorum/**/*.py", "runbook/*.py", "conftest.py", "lab/*.py", "tests/rehearsal/helpers/*sabot*.py")
Result = dict[str, Any]


@cache
def code() -> str:
    """Return a digest of the code that a round depends on. Results with another digest are out of date."""
    digest = hashlib.sha256()
    for path in sorted(one for pattern in _CODE for one in PROJECT.glob(pattern)):
        digest.update(f"{path.relative_to(PROJECT)}\n".encode() + path.read_bytes())
    return digest.hexdigest()[:12]


def results() -> dict[str, Result]:
    """Return the latest result of each round for the current code. An incomplete last line is ignored."""
    found: dict[str, Result] = {}
    if FILE and Path(FILE).exists():
        for line in Path(FILE).read_text(encoding="utf-8").splitlines(keepends=True):
            result = json.loads(line) if line.endswith("\n") else {}
            if result.get("code") == code():
                found[result["round"]] = result
    return found


def name_of(point: Point, how: str) -> str:
    """Return the name of a round."""
    return f"{how}{', with a bump' if point.bumps else ''}: {point}".replace(".example.com", "")


def _row_of(point: Point) -> str:
    return point.step.partition("[")[0] + (", with a bump" if point.bumps else "")


@contextmanager
def recorded(lab: Lab, point: Point, how: str) -> Iterator[list[str]]:
    """Record the result of the round that runs in the block, unless it is interrupted.

    The block appends the timing of its fault to the yielded list.
    """
    began, timing = time.monotonic(), list[str]()
    try:
        yield timing
    except Exception as error:
        _record(lab, point, how, time.monotonic() - began, str(error) or repr(error), "".join(timing))
        raise
    _record(lab, point, how, time.monotonic() - began, "", "".join(timing))


def _record(lab: Lab, point: Point, how: str, seconds: float, message: str, timing: str) -> None:
    if not FILE:
        return
    step, column = _row_of(point), "read" if point.kind == "read" else how
    why = message.partition("\n")[0]
    result = {"round": name_of(point, how), "step": step, "how": column, "why": why, "seconds": round(seconds, 1)}
    result["came"] = timing
    at = datetime.now(UTC).isoformat(timespec="seconds")
    line = json.dumps(
        {**result, "at": at, "code": code(), "commit": commit(), "versions": _versions(lab), "said": message}
    )
    Path(FILE).parent.mkdir(parents=True, exist_ok=True)
    with open(FILE, "ab") as stream:
        stream.write(f"{line}\n".encode())  # in one write, because several processes append
        stream.flush()
        os.fsync(stream.fileno())


@cache
def commit() -> str:
    """Return the commit that is checked out, or `none` if git is not available."""
    try:
        git = subprocess.run(["git", "rev-parse", "--short", "HEAD"], cwd=PROJECT, capture_output=True, check=True)
    except OSError, subprocess.CalledProcessError:
        return "none"
    return git.stdout.decode().strip()


_cached_versions: str = ""


def _versions(lab: Lab) -> str:
    global _cached_versions
    if not _cached_versions:
        etcd = lab.run("etcd-0", "etcd --version | head -n 1").stdout.rpartition(" ")[2].strip()
        systemd = lab.run("etcd-0", "systemctl --version | head -n 1").stdout.split()[1]
        python = platform.python_version()
        _cached_versions = f"etcd {etcd}, systemd {systemd}, Python {python}, pytest {pytest.__version__}"
    return _cached_versions


def write_table(planned: Iterable[tuple[Point, str]]) -> None:
    """Write reports/kill-matrix.md from the results so far."""
    if not FILE:
        return
    names = [name_of(point, how) for point, how in planned]
    with locked(Path(f"{FILE}.lock"), "the results"):  # so that no worker replaces a newer table with an older one
        found = results()
        if done := [found[name] for name in names if name in found]:
            write_atomically(TABLE, _table(names, done))


def _table(names: list[str], done: list[Result]) -> str:
    failed = [one for one in done if one["why"]]
    times = [one["seconds"] for one in done]
    lines = [
        "# The kill matrix",
        "",
        "Written by `tox -e matrix`. Each cell shows *passed/run*. The columns and the steps not covered are described below.",
        "",
        f"**{len(done) - len(failed)} of {len(names)} rounds passed**, {len(failed)} failed, "
        f"{len(names) - len(done)} not run. {min(one['at'] for one in done)} to {max(one['at'] for one in done)}; "
        f"{sum(times) / 60:.0f} minutes of lab time, {statistics.median(times):.0f} s per round (median).",
        "",
        f"{'; '.join(sorted({one['versions'] for one in done}))}. Commit "
        f"{', '.join(sorted({one['commit'] for one in done}))}, code {code()}, seed {SEED}.",
        "",
        f"| step | {' | '.join(COLUMNS)} | seconds |",
        f"|---|{'---|' * len(COLUMNS)}---|",
        *_rows(done),
        "",
        *_timings(done),
        *(f"- failed: `{one['round']}`: {one['why']}" for one in failed),
        *([""] if failed else []),
        *_LEGEND,
        "",
        *not_reached(),
    ]
    return "\n".join(lines) + "\n"


_LEGEND = """\
In each round, two of three hosts lose power and their data, and boot. The survivor loses power too. A run is sabotaged at
one command, which it must reach, and is then repeated. The round passes if the result is that of an undisturbed run: the
host with the data is the survivor, every member is healthy and has the same data, every acknowledged write is present,
and Requorum has left nothing behind on any host.

- **read**: `kill -9` of the run before the step's first read on a host. All other columns apply to changes.
- **before**: `kill -9` when the change is journaled but not yet sent.
- **after**: `kill -9` when the change is applied but its result is not yet journaled.
- **elsewhere**: like *after*, but the rerun is on another control node, which lacks the journal.
- **cut**, **reboot**, **etcd-killed**: as soon as the change's script is running on its host, the connection is cut before
  the result is read, or the host loses power and boots, or any etcd on it is killed (`kill -9`). A change may finish before
  the fault hits. The counts above show how often that happened.
- **disk-full**: the host's disk is full from right before the change until the run ends. If the run fails, it must report
  which disk is full, what it changed and what to do.
- **reports-full**: the same for the disk of the run's directory, at the first change of each step on a host and in the
  steps that fetch a file.

In the rows *with a bump*, the inventory sets `bump_revision: true`. They cover only the commands that differ for that reason.
Every member's revision must then contain exactly one bump, and the last revision before it must count as compacted.

Only one host has data here, so no other can become the survivor. `test_kill_matrix_of_five.py` has twelve
rounds in which two hosts have data, and the one that is behind is running.""".splitlines()


def not_reached() -> Iterator[str]:
    """Yield the report's lines on steps that apply changes but are not in the matrix, and on the tests that cover them."""
    reached = {point.step.partition("[")[0] for point in points_in_matrix() if point.kind == "change"}
    rehearsals = Path(__file__).parents[1]
    paths = sorted(rehearsals.rglob("test_*.py"))
    tests = {path.relative_to(rehearsals): path.read_text(encoding="utf-8") for path in paths}
    elsewhere, nowhere = list[str](), list[str]()
    for number, name in _acting_steps():
        if name in reached:
            continue
        at = re.compile(rf"""Point\("{name}"|{name}\[[^"]""")  # the two ways to specify a point
        files = [file for file, text in tests.items() if at.search(text)]
        step = f"{number} {name.removeprefix('test_').replace('_', ' ')}"
        (elsewhere if files else nowhere).append(f"- {step}: {', '.join(f'`{f}`' for f in files)}" if files else step)
    yield from _NOT_COVERED
    yield from ("", *elsewhere, "")
    yield from textwrap.wrap(f"No rehearsal selects these steps by name to interrupt them: {', '.join(nowhere)}.", 120)
    yield "Some are still interrupted: the restore, revision bump and kubeadm rehearsals kill a run after a given change."


def _acting_steps() -> list[tuple[int, str]]:
    """Return the number and name of each runbook step that has an action."""
    found = []
    for path in (PROJECT / "runbook").glob("test_*.py"):
        for one in ast.parse(path.read_text(encoding="utf-8")).body:
            source = ast.unparse(one)
            if (
                (number := re.match(r"@step\((\d+)", source))
                and "with action(" in source
                and isinstance(one, ast.FunctionDef)
            ):
                found.append((int(number[1]), one.name))
    return sorted(found)


_NOT_COVERED = """\
A round recovers only etcd, after a loss of quorum. **No round reaches** the steps for masters, Flannel, the Ansible
inventory, certificates, static pods, a cluster with quorum, or `--abort`, although they change hosts too. Other rehearsals
(`tests/rehearsal/`) interrupt some of them, at fewer points and in fewer ways:""".splitlines()


def _rows(done: list[Result]) -> Iterator[str]:
    steps: dict[str, list[Result]] = {_row_of(point): [] for point in points_in_matrix()}
    for one in done:
        steps[one["step"]].append(one)
    steps["**all**"] = done
    for step, rounds in ((step, rounds) for step, rounds in steps.items() if rounds):
        cells = [_cell([one for one in rounds if one["how"] == column]) for column in COLUMNS]
        seconds = f"{statistics.median(one['seconds'] for one in rounds):.0f}"
        yield f"| {' | '.join([step.removeprefix('test_').replace('_', ' '), *cells, seconds])} |"


def _timings(done: list[Result]) -> Iterator[str]:
    """Yield the report's lines on when the faults hit."""
    for how in FAULTS:
        counted = Counter(one["came"] for one in done if one["how"] == how and one["came"])
        if counted:
            yield f"- {how}: {', '.join(f'{count} {timing}' for timing, count in counted.most_common())}."
    yield ""


def _cell(rounds: list[Result]) -> str:
    return f"{sum(not one['why'] for one in rounds)}/{len(rounds)}" if rounds else ""
