"""What the README quotes from the runbook and from the benchmark is up to date."""

import re
from pathlib import Path

from requorum.plugin.scheduling.ordering import list_step_files

PROJECT = Path(__file__).parents[3]
README = (PROJECT / "README.md").read_text(encoding="utf-8")
PERFORMANCE = (PROJECT / "docs/performance.md").read_text(encoding="utf-8")


def test_the_step_is_a_whole_step_of_the_runbook() -> None:
    [step] = re.findall(r"```python\n(@step.*?)\n```", README, re.DOTALL)
    definitions = []
    for path in list_step_files(PROJECT / "runbook"):
        definitions += path.read_text(encoding="utf-8").rstrip().split("\n\n\n")
    assert step in definitions


def test_each_pair_of_times_is_one_that_the_benchmark_has_published() -> None:
    """The README may quote Requorum's time and that of the bare commands, in the form `35.0 / 20.0 s`."""
    pair = re.compile(r"[\d.,]+ / [\d.,]+ s\b")
    assert set(pair.findall(README)) <= set(pair.findall(PERFORMANCE))


def test_ci_finds_exactly_one_test_command() -> None:
    commands = "".join(re.findall(r"^```sh\n(.*?)^```$", README, re.DOTALL | re.MULTILINE))
    assert len(re.findall(r"^apt-get .*&& tox$", commands, re.MULTILINE)) == 1
