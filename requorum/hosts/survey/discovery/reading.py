"""Ask a host the questions of discovery. Changes nothing."""

from collections.abc import Callable
from dataclasses import replace
from typing import TypeVar

from requorum.common.problems import Problem
from requorum.hosts.launchers.facts import (
    config_files,
    read_only,
)
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.discovery_errors import (
    DiscoveryError,
    UnreadFileError,
)
from requorum.remote import Output, Remote, RemoteError
from requorum.remote.answers import NOT_UNDERSTOOD, SLOW_DISK_SECONDS, TIMEOUT_EXITS, parse_answer
from requorum.remote.probes.files import Files, parse_files
from requorum.run.unknown import Needed, UnsurveyedError

Found = TypeVar("Found")

_CHECK_SYSTEMD = (
    f"{NOT_UNDERSTOOD}\nTo see whether systemd runs on the host and responds:\n  systemctl is-system-running"
)


def judge_with_files(name: str, remote: Remote, discovered: Discovered, judge: Callable[[Discovered], Found]) -> Found:
    """Return the result of `judge`, after reading from the host whatever it asks for."""
    while True:
        try:
            return judge(discovered)
        except UnreadFileError as error:
            questions = read_only.question_about(error.paths) if error.paths else ""
            files = read_answer(
                name, remote, config_files.command(error.paths, questions + error.questions), parse_files
            )
            files |= Files(missing=tuple(path for path in error.paths if path not in files))
            if discovered.files | files == discovered.files:  # Asking again would never end.
                expected = "an answer about how etcd is started"
                raise RemoteError(name, expected=expected, found="none", advice=NOT_UNDERSTOOD) from None
            discovered = replace(discovered, files=discovered.files | files)


def read_answer(name: str, remote: Remote, command: str, parse: Callable[[str], Found]) -> Found:
    """Run a command and parse its output. Raises RemoteError."""
    output = run_patiently(remote, command)
    advice = Needed.SERVICE.explain(_CHECK_SYSTEMD)
    return parse_answer(name, output, parse, "the units that run etcd", advice, UnsurveyedError)


def refuse(problem: Problem | None) -> None:
    if problem:
        raise DiscoveryError(problem)


def run_patiently(remote: Remote, command: str) -> Output:
    """Run a command, and once more with a longer deadline if it times out."""
    output = remote.batch({"discovery": command})["discovery"]
    if output.exit in TIMEOUT_EXITS:  # Even listing a directory waits for a slow disk, to record the access time.
        output = remote.batch({"discovery": command}, seconds=SLOW_DISK_SECONDS)["discovery"]
    return output
