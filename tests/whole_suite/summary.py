"""Say whether every test has passed, and whether every shipped step was entered."""

from collections import Counter
from dataclasses import dataclass

from tests.unit.docs.shipped_steps import DIRECTORIES, names_of
from tests.whole_suite.coverage import label_step
from tests.whole_suite.ledger import Result


@dataclass(frozen=True)
class Summary:
    lines: list[str]
    is_complete: bool


def read_shipped_steps() -> dict[str, list[str]]:
    """Return the labels of the steps in each directory of the runbook and the checks."""
    steps = {}
    for directory in DIRECTORIES:
        steps[directory] = [label_step(number, name) for number, name in sorted(names_of(directory).items())]
    return steps


def summarize(tests: list[str], results: dict[str, Result], shipped: dict[str, list[str]]) -> Summary:
    """Compare the results with all the tests of the repository, and with the shipped steps."""
    outcomes = Counter(result.outcome for result in results.values())
    pending = [test for test in tests if test not in results]
    unentered = _find_unentered_steps(results, shipped)

    lines = []
    for outcome in ("failed", "skipped"):
        named = [f"{result.test}: {result.reason}" for result in results.values() if result.outcome == outcome]
        lines += _list_under(f"{outcome.capitalize()}:", named)
    pending_of_file = Counter(test.partition("::")[0] for test in pending)
    lines += _list_under("Not run:", [f"{count} in {file}" for file, count in pending_of_file.items()])
    lines += _list_under("No passed test has entered these steps:", unentered) or ["Every shipped step was entered."]
    lines.append(
        f"Of {len(tests)} tests, {outcomes['passed']} passed, {outcomes['failed']} failed, "
        f"{outcomes['skipped']} were skipped, and {len(pending)} have not run."
    )
    if results:
        lines.append(_describe_time_and_commits(list(results.values())))
    return Summary(lines, is_complete=not (pending or outcomes["failed"] or unentered))


def _find_unentered_steps(results: dict[str, Result], shipped: dict[str, list[str]]) -> list[str]:
    unentered = {directory: list(steps) for directory, steps in shipped.items()}
    runs = [set(run) for result in results.values() if result.outcome == "passed" for run in result.entered]
    for entered in runs:
        directory = _find_directory(entered, shipped)
        unentered[directory] = [step for step in unentered[directory] if step not in entered]
    return [f"{directory}: {step}" for directory, steps in unentered.items() for step in steps]


def _find_directory(entered: set[str], shipped: dict[str, list[str]]) -> str:
    """Return the directory that has most of a run's steps. Some steps have the same label in several deployments."""
    return max(shipped, key=lambda directory: len(entered.intersection(shipped[directory])))


def _describe_time_and_commits(results: list[Result]) -> str:
    minutes = sum(result.seconds for result in results) / 60
    commits = {result.commit for result in results}
    where = f"commit {min(commits)}" if len(commits) == 1 else f"{len(commits)} different commits"
    first = min(result.at for result in results)
    return f"Their durations add up to {minutes:.0f} minutes. They ran on {where}, beginning at {first}."


def _list_under(heading: str, items: list[str]) -> list[str]:
    return [heading, *(f"    {item}" for item in items)] if items else []
