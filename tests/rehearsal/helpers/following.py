"""Do what a screen says, as an operator would, and see whether its problem is gone.

Example:
    @pytest.mark.follows("unit-masked")
    def test_masked_unit(past3):
        ...
        follow(past3, ask(past3, "recover"), "unit-masked")
"""

import re
import shlex
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from subprocess import CompletedProcess

from lab import Lab
from lab.drawn.advice import Shell, find_advice, list_printed
from lab.parallel import in_parallel
from requorum.plugin.output.layout import flatten
from tests.rehearsal.helpers import witnesses
from tests.rehearsal.helpers.runbook_runs import PROJECT, Done, environment, finish, reports_of

MOST_COMMANDS = 3
"""A check may lead to a plan, that plan to one with a decision, and that to the recovery."""

followed: set[str] = set()
"""The codes whose advice the current test has followed. conftest.py compares them with the marker `follows`."""


def ask(lab: Lab, verb: str, *arguments: str, inventory: Path | None = None) -> Done:
    """Run `requorum VERB` for its short screen."""
    return _run_requorum(lab, [verb, "-i", str(inventory or lab.inventory_path), *arguments])


def follow(
    lab: Lab,
    screen: Done,
    *codes: str,
    by_hand: Mapping[str, Callable[[], object]] | None = None,
    is_over: bool = True,
    placeholders: Mapping[str, str] | None = None,
    wait_for_host: Callable[[str], object] | None = None,
    rerun: str = "",
) -> Done:
    """Follow a screen under the witness, assert that the problems with these codes are gone, and return the last run.

    First comes the work in `by_hand`. Then every shell command that has a line of its own runs as printed, on all its
    hosts at once. The screen's last command of Requorum follows, and then the one that this prints, up to the recovery.

    Args:
        by_hand: what the operator does without a command, by the words on the screen that ask for it.
        is_over: the last run must succeed. Otherwise the advice only has to remove these problems.
        placeholders: the operator's value for each word in the commands that stands for one.
        wait_for_host: the screen must ask for one host at a time. This waits until a host is back, before the next.
        rerun: the verb to repeat if the screen says so in words, and prints no command.
    """
    for code in codes:
        assert _names(screen.output, code), f"expected [{code}] in:\n{screen.output}"
    for words in by_hand or {}:
        assert flatten(words) in screen.flat, f"expected {words!r} in:\n{screen.output}"
    assert not wait_for_host or "one host at a time" in screen.flat, screen.output
    commands = _list_commands(screen, placeholders or {})
    witnesses.watch(
        lab, ["by hand"], partial(_act, lab, screen, list((by_hand or {}).values()), commands, wait_for_host)
    )

    last = screen
    for _ in range(MOST_COMMANDS):
        printed = list_printed(last.output)
        if rerun and not printed:
            printed = [shlex.join(["requorum", rerun, "-i", str(lab.inventory_path)])]
        assert printed, f"the screen has no command of Requorum:\n{last.output}"
        words = shlex.split(printed[-1].partition("requorum ")[2])
        last = _run_requorum(lab, words)
        if words[0] != "plan" or last.exit != 0 or not list_printed(last.output):
            break
    assert last.exit == 0 or not is_over, last.output
    afterwards = last.output
    if screen.summary["mode"] == "checks" and words[0] != "check":  # A recovery does not look for everything.
        afterwards = _run_requorum(lab, ["check", "-i", words[words.index("-i") + 1]]).output
    for code in codes:
        assert not _names(afterwards, code), f"[{code}] remains:\n{afterwards}"
    followed.update(codes)
    return last


def _names(output: str, code: str) -> bool:
    """Return whether a screen has a problem. That of a failed survey has its code in parentheses."""
    return f"[{code}]" in output or f"({code})" in output


def _list_commands(screen: Done, placeholders: Mapping[str, str]) -> list[Shell]:
    """Return the commands that have lines of their own. A line that ends with `&&` is pasted with the next."""
    output = re.sub(r"&&\n +", "&& ", screen.output)
    output = re.sub(r"\n +\S+ \(revision \d+.*", "", output)  # The description of a snapshot is indented too.
    output = re.sub(r"\n {12}\w+: \{.*", "", output)  # So is a line for the inventory.
    for word, value in placeholders.items():
        output = output.replace(word, value)
    return [advice for advice in find_advice(output, ()) if isinstance(advice, Shell) and not advice.is_in_sentence]


def _act(
    lab: Lab,
    screen: Done,
    by_hand: Sequence[Callable[[], object]],
    commands: Sequence[Shell],
    wait_for_host: Callable[[str], object] | None,
) -> CompletedProcess[str]:
    def paste(line: str, host: str) -> None:
        print(f"on {host}: {line}")
        lab.run(host, line, timeout=180)

    for action in by_hand:
        action()
    every_host = [host.short for host in lab.hosts]
    if wait_for_host:
        for host in every_host:
            own_lines = [advice.line for advice in commands if host in (advice.hosts or every_host)]
            for line in own_lines:
                paste(line, host)
            if own_lines:
                wait_for_host(host)
    else:
        for advice in commands:
            in_parallel(partial(paste, advice.line), advice.hosts or every_host)
    # The witness allows the pause that the screen has announced. Nothing claims yet that the cluster works.
    return CompletedProcess([], 1, screen.output.replace("/report.html", ""))


def _run_requorum(lab: Lab, words: Sequence[str]) -> Done:
    """The lab answers the question, and keeps the reports of all runs in one place."""
    added = {"--reports": str(reports_of(lab))} if words[0] in ("check", "plan", "recover", "abort") else {}
    if words[0] in ("recover", "abort"):
        added["--confirm"] = lab.record.spec.name
    command = [sys.executable, "-m", "requorum", *words]
    for option, value in added.items():
        if option not in words:
            command += [option, value]
    done = finish(lab, command, lab.record.directory, environment() | {"PYTHONPATH": str(PROJECT)}, None)
    print(f"$ requorum {shlex.join(words)}\n{done.output}")
    assert "Traceback" not in done.output
    return done
