"""Run the mutation tests, and write the results to reports/mutants/. Paths are relative to the checkout."""

import argparse
import os
import shlex
import sys
import time
from collections.abc import Sequence
from functools import partial

import pytest

from tests.mutants import report
from tests.mutants.generate import list_mutants
from tests.mutants.judge import Judge
from tests.mutants.mutant import Mutant
from tests.mutants.processes import map_in_workers
from tests.mutants.reach import trace_tests
from tests.mutants.scope import COMPLETE, JUDGES, REPORTS, ROOT, SAMPLED, draw, list_files
from tests.mutants.suite import Suite, collect


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    add = parser.add_argument
    add_list = partial(parser.add_argument, nargs="+", action="extend", default=[])
    add("--seed", type=int, default=1, help="the seed of the sample (default: 1)")
    add("--size", type=int, help="the size of the sample (default: 200)")
    add("--sample-only", action="store_true", help="leave out the modules of which every mutant is run")
    add_list("--files", metavar="PATH", help="mutate only these files or directories; with --size, run a sample")
    add_list("--exclude", metavar="JSON", help="leave out the mutants of these earlier runs")
    add_list("--survivors", metavar="JSON", help="run only the mutants that these runs have not killed")
    add_list("--names", metavar="NAME", help="run only these mutants")
    add_list("--tests", metavar="PATH", help="judge by the quick tests in these files or directories only")
    add("--budget", type=float, default=5, help="seconds of tests for each mutant, or inf (default: 5)")
    add("--hypothesis", action="store_true", help="also use the tests that draw states, which are slow")
    add("--processes", type=int, default=2, help="how many mutants run at once (default: 2)")
    add("--output", default=time.strftime("%Y%m%d-%H%M%S"), help="the name of the results (default: the time)")
    add("--count", action="store_true", help="only print how many mutants of each file would run")
    arguments = parser.parse_args()
    for path in (*arguments.files, *arguments.tests, *arguments.exclude, *arguments.survivors):
        if not os.path.exists(path):
            parser.error(f"{path} does not exist.")
    if arguments.budget <= 0:
        parser.error("The budget must be greater than 0.")
    return arguments


def choose_names(arguments: argparse.Namespace) -> set[str]:
    excluded = {result.name for path in arguments.exclude for result in report.load(path)}
    given_files = list_files(arguments.files)

    def names_in(files: Sequence[str]) -> set[str]:
        lists = map_in_workers(lambda file: list(list_mutants(file)), files, arguments.processes)
        return set().union(*lists) - excluded

    if arguments.survivors or arguments.names:
        names = set(arguments.names)
        for path in arguments.survivors:
            names.update(result.name for result in report.load(path) if result.status != report.KILLED)
        return {name for name in names - excluded if not given_files or _file_of(name) in given_files}
    if given_files:
        names = names_in(given_files)
        return names if arguments.size is None else draw(names, arguments.size, arguments.seed)

    rest = [file for file in list_files(SAMPLED) if file not in COMPLETE]
    size = 200 if arguments.size is None else arguments.size
    names = draw(names_in(rest), size, arguments.seed) if size else set()
    if not arguments.sample_only:
        for file in sorted(set(COMPLETE) - set(list_files(COMPLETE))):
            print(f"Warning: {file} does not exist. Correct COMPLETE in tests/mutants/scope.py.")
        names |= names_in(list_files(COMPLETE))
    return names


def build_mutants(names: set[str], processes: int) -> list[Mutant]:
    def build(file: str) -> list[Mutant]:
        return [make() for name, make in list_mutants(file).items() if name in names]

    files = list_files({_file_of(name) for name in names})
    mutants = [mutant for built in map_in_workers(build, files, processes) for mutant in built]
    for name in sorted(names - {mutant.name for mutant in mutants}):
        print(f"{name} no longer exists, because its statement was changed or removed.")
    return sorted(mutants, key=lambda mutant: (mutant.file, mutant.line))


def _file_of(name: str) -> str:
    return name.partition("::")[0]


def run(mutants: Sequence[Mutant], arguments: argparse.Namespace, start: float, suite: Suite) -> None:
    print(f"Running {len(suite.tests)} tests on the unmutated code, unless that was done before.", flush=True)
    sources = list_files([*COMPLETE, *SAMPLED, *(mutant.file for mutant in mutants)])
    traces = trace_tests(suite, sources, arguments.processes)
    if failed := [trace.test for trace in traces if not trace.has_passed]:
        pytest.exit("\n".join(["These tests fail on the unmutated code:", *failed]))
    if not traces:
        pytest.exit("There is no quick test in these files.")
    print(f"The preparation took {time.monotonic() - start:.0f} s.", flush=True)

    results = []
    stem = REPORTS / arguments.output
    try:
        for result in map_in_workers(Judge(suite, traces, arguments.budget).judge, mutants, arguments.processes):
            results.append(result)
            print(f"{len(results)}/{len(mutants)} {result.status} in {result.seconds} s: {result.name}", flush=True)
    finally:  # An interrupted run keeps what it has found.
        report.save(stem, shlex.join(["python", "-m", "tests.mutants", *sys.argv[1:]]), results)
        print(f"\n{report.describe_counts(results)}\n\nThe results are in {stem}.md and {stem}.json.")


def main() -> None:
    start = time.monotonic()
    os.chdir(ROOT)
    # Each mutant of a table imports everything again.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.dont_write_bytecode = False

    arguments = parse_arguments()
    names = choose_names(arguments)
    if arguments.count:
        files = [_file_of(name) for name in names]
        for file in sorted(set(files)):
            print(f"{files.count(file):5} {file}")
        return
    mutants = build_mutants(names, arguments.processes)
    if not mutants:
        sys.exit("There is no mutant to run.")
    files = list_files(arguments.tests or JUDGES, "test_*.py")
    if not files:
        sys.exit("There is no test file in these directories.")
    if errors := collect(files, partial(run, mutants, arguments, start), with_hypothesis=arguments.hypothesis):
        sys.exit("\n".join(errors))


if __name__ == "__main__":
    main()
