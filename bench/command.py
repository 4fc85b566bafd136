"""What the command lines of the benchmarks share."""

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
    options = argparse.ArgumentParser(prog=program, description=description)
    options.add_argument("--rounds", type=positive, default=4, help="number of rounds (default: 4)")
    options.add_argument("--name", default="bench", help="name of the lab; it is taken down unless it existed before")
    options.add_argument("--reports", type=Path, metavar="DIR", help="save Requorum's reports and backups in DIR")
    options.add_argument("--out", type=_writable, metavar="FILE", help="write every number to FILE, as JSON")
    return options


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
    for part in parts:
        control, etcd = (f"{size / 1e6:.0f}" if size else "" for size in (part.memory, part.etcd_memory))
        say(
            f"{part.start:7.2f}  {part.seconds:7.2f}  {part.remote:8.2f}  {part.commands:8}  {control:>10}  {etcd:>7}"
            f"  {part.step}"
        )


def say(text: str) -> None:
    """Print a line at once."""
    print(text, flush=True)
