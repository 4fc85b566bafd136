"""Choose the tests that judge a mutant, and their order."""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from functools import cache

from tests.mutants.mutant import Mutant
from tests.mutants.reach import Trace
from tests.mutants.scope import read


def find_reaching(mutant: Mutant, traces: Sequence[Trace]) -> list[Trace]:
    return [trace for trace in traces if mutant.statement in trace.lines.get(mutant.file, ())]


def find_users(mutant: Mutant, traces: Sequence[Trace]) -> list[Trace]:
    """Return the tests that may depend on a table or a default, because they or the modules that they reach name it."""
    name = mutant.owner.partition(".")[0]
    return [trace for trace in traces if any(_has_word(file, name) for file in (trace.file, *trace.lines))]


@cache
def _has_word(file: str, word: str) -> bool:
    return re.search(rf"\b{word}\b", read(file)) is not None


def order_tests(file: str, traces: Sequence[Trace], killers: Collection[str]) -> list[Trace]:
    """Return the likeliest killers first: those of other mutants, and then quick tests that take different paths.

    A test ranks as if it were several times as slow if quicker ones reach the same statements of the file.
    """
    paths = Counter()
    ranks = {}
    for trace in sorted(traces, key=lambda trace: trace.seconds):
        path = (trace.file, trace.lines.get(file))
        paths[path] += 1
        ranks[trace.test] = trace.seconds * (0.1 if trace.test in killers else paths[path])
    return sorted(traces, key=lambda trace: ranks[trace.test])


def take_affordable(traces: Sequence[Trace], budget: float) -> list[str]:
    """Return the tests that begin within so many seconds."""
    tests = []
    seconds = 0.0
    for trace in traces:
        if seconds >= budget:
            break
        tests.append(trace.test)
        seconds += trace.seconds
    return tests
