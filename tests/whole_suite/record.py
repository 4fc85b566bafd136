"""The record of the last whole run, which is kept in the repository. Each run replaces it."""

import json
from collections import Counter
from dataclasses import asdict, dataclass
from datetime import datetime, timedelta
from pathlib import Path

from tests.whole_suite.ledger import Result

FILE = Path(__file__).with_name("last_run.json")


@dataclass(frozen=True)
class Record:
    """A run in which every test has had its turn."""

    commits: list[str]
    """There are several if the run was continued after a commit."""
    result: str
    """`complete`, or `incomplete` if a test has failed or a shipped step was not entered."""
    began: str
    minutes: int
    """From the start of the first test to the end of the last, including any interruption."""
    outcomes: dict[str, int]
    not_passed: dict[str, str]
    """The reason of each test that has failed or was skipped."""
    seconds_of_file: dict[str, float]


def describe_run(results: list[Result], *, is_complete: bool) -> Record:
    began = min(datetime.fromisoformat(result.at) for result in results)
    ended = max(datetime.fromisoformat(result.at) + timedelta(seconds=result.seconds) for result in results)
    seconds_of_file: Counter[str] = Counter()
    not_passed = {}
    for result in sorted(results, key=lambda result: result.test):
        seconds_of_file[result.test.partition("::")[0]] += result.seconds
        if result.outcome != "passed":
            not_passed[result.test] = f"{result.outcome}: {result.reason}"
    return Record(
        commits=sorted({result.commit for result in results}),
        result="complete" if is_complete else "incomplete",
        began=began.isoformat(),
        minutes=round((ended - began) / timedelta(minutes=1)),
        outcomes=dict(Counter(result.outcome for result in results).most_common()),
        not_passed=not_passed,
        seconds_of_file={file: round(seconds, 1) for file, seconds in seconds_of_file.items()},
    )


def write(record: Record, path: Path) -> None:
    path.write_text(json.dumps(asdict(record), indent=1) + "\n", encoding="utf-8")


def read(path: Path = FILE) -> Record:
    return Record(**json.loads(path.read_bytes()))
