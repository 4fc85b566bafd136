"""The parts of the mutation tests that do not need mutmut."""

import importlib
import sys
from dataclasses import replace

import pytest

from tests.mutants import report
from tests.mutants.judge import Judge
from tests.mutants.mutant import Mutant, replace_function
from tests.mutants.order import find_reaching, order_tests, take_affordable
from tests.mutants.reach import Trace
from tests.mutants.scope import draw

FILE = "mutated_example.py"
SOURCE = """\
from dataclasses import dataclass

@dataclass
class Votes:
    count: int

    @property
    def has_quorum(self):
        return self.count >= 2
"""
MUTANT = Mutant(f"{FILE}::Votes.has_quorum::0", "operator", 9, 9, SOURCE.replace(">=", ">"))

# The judge forks, and a worker of pytest-xdist has threads.
pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")


@pytest.fixture
def votes(tmp_path, monkeypatch):
    (tmp_path / FILE).write_text(SOURCE)
    monkeypatch.setattr("tests.mutants.scope.ROOT", tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    yield importlib.import_module("mutated_example").Votes
    del sys.modules["mutated_example"]


def trace(test, seconds=0.01, lines=(9,)):
    return Trace(f"test_example.py::{test}", True, seconds, {FILE: frozenset(lines)})


class FakeSuite:
    def __init__(self, **tests):
        self.tests = tests

    def passes(self, name):
        return self.tests[name.partition("::")[2]]()


def judge(**tests):
    traces = [trace(name, seconds=number) for number, name in enumerate(tests)]
    return Judge(FakeSuite(**tests), traces, budget=60).judge(MUTANT)


def test_a_property_of_a_dataclass_is_mutated_in_place(votes):
    two = votes(2)
    assert two.has_quorum
    assert replace_function(FILE, MUTANT.compile(), MUTANT.owner)
    assert not two.has_quorum


def test_a_test_that_notices_the_mutant_kills_it(votes):
    result = judge(three=lambda: votes(3).has_quorum, two=lambda: votes(2).has_quorum)
    assert (result.status, result.killer) == (report.KILLED, "test_example.py::two")
    assert votes(2).has_quorum, "The mutant has left its process."


def test_a_test_that_also_fails_without_the_mutant_kills_nothing(votes):
    assert judge(broken=lambda: False).status == report.SURVIVED


def test_a_test_that_fails_only_after_another_kills_nothing(votes):
    state = []
    assert judge(first=lambda: state.append(1) is None, second=lambda: not state).status == report.SURVIVED


def test_a_time_out_is_not_a_kill(votes, monkeypatch):
    def time_out(work, patience):
        raise TimeoutError

    monkeypatch.setattr("tests.mutants.judge.run_in_child", time_out)
    assert judge(endless=None).status == report.TIMED_OUT


def test_only_tests_that_reach_the_statement_are_chosen():
    assert find_reaching(MUTANT, [trace("near", lines=[8]), trace("there")]) == [trace("there")]


def test_earlier_killers_and_other_paths_come_first():
    quick, same, other, killer = trace("a", 1), trace("b", 1.1), trace("c", 1.5, [8, 9]), trace("d", 4)
    ordered = order_tests(FILE, [same, quick, killer, other], {killer.test})
    assert ordered == [killer, quick, other, same]
    assert take_affordable(ordered, budget=4.5) == [killer.test, quick.test]


def test_a_sample_depends_on_the_seed_and_hardly_on_other_mutants():
    names = [str(number) for number in range(1000)]
    sample = draw(names, 20, seed=1)
    assert len(sample) == 20
    assert sample != draw(names, 20, seed=2)
    assert len(sample & draw(["new", *reversed(names)], 20, seed=1)) >= 19


def test_the_report_counts_all_mutants_and_shows_those_that_are_not_killed(votes, tmp_path):
    survivor = judge(three=lambda: votes(3).has_quorum)
    results = [survivor, replace(survivor, name="other", status=report.KILLED)]
    report.save(tmp_path / "run", "command", results)
    assert report.load(tmp_path / "run.json") == results
    text = (tmp_path / "run.md").read_text()
    assert f"| {FILE} | 2 | 1 | 1 | 0 |" in text
    assert "+        return self.count > 2" in text
    assert "other" not in text
