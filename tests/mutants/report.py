"""Write the results of a run, as JSON for later runs and as Markdown for people."""

import json
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

KILLED = "killed"
SURVIVED = "survived"
TIMED_OUT = "timed out"
STATUSES = (KILLED, SURVIVED, TIMED_OUT)


@dataclass(frozen=True)
class Result:
    name: str
    file: str
    line: int
    kind: str
    diff: str
    status: str
    killer: str | None
    reaching_tests: int
    chosen_tests: int
    """How many of the reaching tests fit into the budget."""
    seconds: float


def load(path: str | Path) -> list[Result]:
    return [Result(**fields) for fields in json.loads(Path(path).read_text(encoding="utf-8"))["results"]]


def save(stem: Path, command: str, results: Sequence[Result]) -> None:
    results = sorted(results, key=lambda result: (result.file, result.line, result.name))
    stem.parent.mkdir(parents=True, exist_ok=True)
    data = {"command": command, "results": [asdict(result) for result in results]}
    Path(f"{stem}.json").write_text(json.dumps(data, indent=1), encoding="utf-8")
    parts = [f"# Mutants\n\n`{command}`", describe_counts(results)]
    parts += [_describe(result) for result in results if result.status != KILLED]
    Path(f"{stem}.md").write_text("\n\n".join(parts) + "\n", encoding="utf-8")


def describe_counts(results: Sequence[Result]) -> str:
    counts = {file: Counter() for file in [*sorted({result.file for result in results}), "Total"]}
    for result in results:
        counts[result.file][result.status] += 1
        counts["Total"][result.status] += 1
    rows = [("File", "Mutants", "Killed", "Survived", "Timed out"), ("---",) * 5]
    for file, count in counts.items():
        rows.append((file, count.total(), *(count[status] for status in STATUSES)))
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in rows)


def _describe(result: Result) -> str:
    tests = f"{result.chosen_tests} of the {result.reaching_tests} tests that reach it were chosen."
    if not result.reaching_tests:
        tests = "No test reaches it."
    return (
        f"## `{result.name}`\n\n"
        f"{result.file}:{result.line} ({result.kind}) has {result.status}. {tests}\n\n"
        f"```diff\n{result.diff}\n```"
    )
