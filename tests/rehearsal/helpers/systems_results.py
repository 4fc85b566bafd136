"""Record the results of `tox -e systems`, and write reports/systems.md from them.

Each test marked `system("SCENARIO")` appends one line to the file named by REQUORUM_SYSTEMS. A test that has passed with
the current code is not repeated, so an interrupted session resumes. The table shows the latest result of each test.
"""

import hashlib
import json
import os
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path

from lab import binaries
from lab.spec import WITH_DEFINITION, Spec
from lab.state import locked, write_atomically
from tests.rehearsal.helpers.matrix_results import code, commit
from tests.rehearsal.helpers.runbook_runs import PROJECT, SEED

FILE = os.environ.get("REQUORUM_SYSTEMS", "")
TABLE = PROJECT / "reports/systems.md"
TOPOLOGIES = ("external", "colocated", "container", "static-pod")
RELEASES = {"bullseye": "3.3.25", "bookworm": "3.4.23", "trixie": "3.5.16"}
"""The etcd version of each Debian release."""


@dataclass(frozen=True, slots=True)
class Result:
    """The result of one run of a test marked `system`."""

    test: str
    """Its pytest ID."""
    inputs: str
    """Identifies the code and the settings with which it ran."""
    topology: str
    etcd: str
    scenario: str
    why: str
    """The failure; empty if the test passed."""
    at: str
    commit: str


def etcd_of(spec: Spec) -> str:
    """Return the etcd version on a lab's hosts: Debian's, unless the lab has its own binaries."""
    if not spec.etcd:
        return RELEASES[spec.release]
    return binaries.version_in(binaries.directory(spec.etcd))


def record(test: str, spec: Spec, scenario: str, why: str) -> None:
    """Append a result and rewrite the table. `why` is the failure, or empty if the test passed."""
    if not FILE:
        return
    at = datetime.now(UTC).isoformat(timespec="seconds")
    result = Result(test, _inputs(test), spec.topology, etcd_of(spec), scenario, why, at, commit())
    with locked(Path(f"{FILE}.lock"), "the results"):
        with open(FILE, "ab") as stream:
            stream.write(f"{json.dumps(asdict(result))}\n".encode())
        write_atomically(TABLE, _table(list(_latest().values())))


def has_passed(test: str) -> bool:
    """Return whether a test's latest run passed, with the current code and settings."""
    inputs, result = _inputs(test), _latest().get(test)
    return result is not None and not result.why and result.inputs == inputs


def _inputs(test: str) -> str:
    source = hashlib.sha256((PROJECT / test.partition("::")[0]).read_bytes()).hexdigest()[:12]
    return f"{code()} {source} {SEED} {os.environ.get('REQUORUM_ETCD', '')}"


def _latest() -> dict[str, Result]:
    """Return the latest result of each test. A line that is incomplete or names no test is ignored."""
    text = Path(FILE).read_text(encoding="utf-8") if FILE and Path(FILE).exists() else ""
    return {one["test"]: Result(**one) for one in map(json.loads, text.split("\n")[:-1]) if "test" in one}


def _table(runs: Sequence[Result]) -> str:
    failed = [f"- failed: `{one.test}`: {one.why.splitlines()[0]}" for one in runs if one.why]
    topologies = (*TOPOLOGIES, *WITH_DEFINITION)
    lines = [
        "# Results by topology and etcd version",
        "",
        "Written by `tox -e systems`. Each cell shows the etcd version and *passed/run*, by the latest run of each test.",
        "",
        f"**{len(runs) - len(failed)} of {len(runs)} passed**, {min(one.at for one in runs)} to {max(one.at for one in runs)}, "
        f"commit {', '.join(dict.fromkeys(one.commit for one in runs))}.",
        "",
        f"| scenario | {' | '.join(topologies)} |",
        f"|---|{'---|' * len(topologies)}",
    ]
    for scenario in sorted({one.scenario for one in runs}):
        cells = ([one for one in runs if (one.scenario, one.topology) == (scenario, name)] for name in topologies)
        lines.append(f"| {scenario} | {' | '.join(map(_cell, cells))} |")
    return "\n".join([*lines, *([""] if failed else []), *failed]) + "\n"


def _cell(runs: Sequence[Result]) -> str:
    passes = {etcd: [not one.why for one in runs if one.etcd == etcd] for etcd in sorted({one.etcd for one in runs})}
    return ", ".join(f"{etcd} {sum(found)}/{len(found)}" for etcd, found in passes.items()) or "–"
