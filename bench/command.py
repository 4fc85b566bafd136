"""What the command lines of the benchmarks share."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.steps import Spent
from lab import Lab, LabError, requirements, state


def parser(program: str, description: str) -> argparse.ArgumentParser:
    """Return a parser with the options of every benchmark that compares Requorum with the bare commands."""
    found = argparse.ArgumentParser(prog=program, description=description)
    found.add_argument("--rounds", type=positive, default=4, help="number of rounds (default: 4)")
    found.add_argument("--name", default="bench", help="name of the lab; it is taken down unless it existed before")
    found.add_argument("--reports", type=Path, metavar="DIR", help="save Requorum's reports and backups in DIR")
    found.add_argument("--out", type=_writable, metavar="FILE", help="write every number to FILE, as JSON")
    return found


def positive(text: str) -> int:
    """Parse a number of at least 1, for argparse."""
    number = int(text) if text.isdecimal() else 0
    if number < 1:
        raise argparse.ArgumentTypeError(f"{text}: must be at least 1")
    return number


def _writable(text: str) -> Path:
    path = Path(text)
    if path.is_dir() or not path.parent.is_dir():
        raise argparse.ArgumentTypeError(f"{text}: must be a file in an existing directory")
    return path


def with_lab(name: str, measure: Callable[[Path], int]) -> int:
    """Call `measure` with a temporary directory, take the lab `name` down afterwards, and return the exit code."""
    try:
        requirements.require()
        # Keep a lab that existed before.
        ours = name not in state.all_names()
        try:
            with TemporaryDirectory(prefix="rq-bench-") as folder:
                return measure(Path(folder))
        finally:
            if ours and name in state.all_names():
                Lab.attach(name).down()
    except LabError as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("bench: interrupted", file=sys.stderr)
        return 130


def reports_directory(arguments: argparse.Namespace, folder: Path) -> Path:
    """Return the directory of `--reports`, or else one in the temporary `folder`."""
    chosen: Path = arguments.reports or folder / "reports"
    return chosen.absolute()


def write_result(arguments: argparse.Namespace, result: Mapping[str, object]) -> None:
    """Write the result to the file of `--out`, if there is one."""
    if arguments.out is not None:
        arguments.out.write_text(json.dumps(result, indent=1) + "\n", encoding="utf-8")


def print_table(title: str, parts: Sequence[Spent]) -> None:
    """Print the time and the peak memory per step."""
    say(f"\n{title}\n  start  seconds  on hosts  commands  control MB  etcd MB")
    for one in parts:
        control, etcd = (f"{size / 1e6:.0f}" if size else "" for size in (one.memory, one.etcd_memory))
        say(
            f"{one.start:7.2f}  {one.seconds:7.2f}  {one.remote:8.2f}  {one.commands:8}  {control:>10}  {etcd:>7}"
            f"  {one.step}"
        )


def say(text: str) -> None:
    """Print a line at once."""
    print(text, flush=True)
