"""`python -m bench.publish FILE...`: write results of `python -m bench` into docs/performance.md. See `--help`."""

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from bench.results import OURS, PEER, Row
from bench.timed import PROJECT

BEGIN, END = "<!-- Written by `python -m bench.publish`. -->\n", "<!-- End of the written part. -->\n"
RECOVERIES = {
    "recover": "Emptied hosts",
    "recover-empty": "Emptied hosts, no bump",
    "recover-dead": "Dead hosts",
    "recover-compacted": "Compacted data",
    "recover-tail": "Uncommitted writes",
    "recover-power-loss": "Power loss",
    "recover-stopped": "Stopped members",
}
"""What the page calls each row of its first table. Its readers do not know the benchmark's options."""
_AS_TYPED = {
    "inspect-data": "inspect DIRECTORY",
    "restore-test": "verify -i",
    "undelete": "--undelete",
    "defragment": "--defragment",
    "restore": "--restore",
    "restore-bumped": "--restore, with a bump",
    "replay": "--to-revision",
    "rescue": "--rescue",
    "drill": "--drill",
    "move": "--retire",
}
"""The commands of the second table that have another name in the benchmark."""
_RECOVERY_FIGURES = {"without_writes": "Without writes", "full_membership": "Until whole", "seconds": "Whole run"}
_BESIDE = ("Bare", "Ratio")
"""The columns that follow each of Requorum's times."""


def main(words: Sequence[str]) -> int:
    """Write the tables. Return 0, or 1 if a file is unusable."""
    arguments = _parser().parse_args(words)
    try:
        tables = render([json.loads(path.read_text(encoding="utf-8")) for path in arguments.results])
        text = with_tables(arguments.page.read_text(encoding="utf-8"), tables)
        arguments.page.write_text(text, encoding="utf-8")
    except KeyError, TypeError:
        print("bench: every file must come from `python -m bench --out FILE`", file=sys.stderr)
    except (OSError, ValueError) as error:
        print(f"bench: {error}", file=sys.stderr)
    else:
        return 0
    return 1


def with_tables(page: str, tables: str) -> str:
    """Return the page with these tables between its markers."""
    before, _, rest = page.partition(BEGIN)
    _, marker, after = rest.partition(END)
    if not marker:
        raise ValueError(f"the page lacks the lines {BEGIN.strip()} and {END.strip()}")
    return f"{before}{BEGIN}\n{tables}\n{END}{after}"


def render(results: Sequence[Mapping[str, Any]]) -> str:
    """Return the legend and the tables. Raises ValueError if the results cannot be compared, or if Requorum failed."""
    setups = {result["setup"] for result in results}
    if len(setups) > 1:
        raise ValueError(f"the results have different setups: {'; '.join(sorted(setups))}")
    rows = _merge(results)
    parts = [f'Times are in seconds, with {setups.pop()}. "Bare" is the time of the bare commands in the same run.\n']
    if recoveries := [row for name in RECOVERIES for row in rows if row.command == name]:
        parts.append(_render_recoveries(recoveries))
    if others := [row for row in rows if row.command not in RECOVERIES]:
        parts.append(_render_others(others))
    return "\n".join(parts)


def _merge(results: Sequence[Mapping[str, Any]]) -> list[Row]:
    """Return the rows in the order of the results. A later measurement replaces an earlier one."""
    rows = {}
    for result in results:
        for fields in result["rows"]:
            row = Row(**fields)
            rows[row.command, row.store, row.link] = row
    for row in rows.values():
        if row.figure(OURS, "seconds") is None:
            raise ValueError(f"{row.command} has failed on {row.store}")
    return list(rows.values())


def _render_recoveries(rows: Sequence[Row]) -> str:
    heading = ["Recovery", "Data"]
    for title in _RECOVERY_FIGURES.values():
        heading += [title, *_BESIDE]
    lines = []
    for row in rows:
        line = [_with_link(RECOVERIES[row.command], row), row.store]
        for name in _RECOVERY_FIGURES:
            line += _cells(row, name)
        lines.append([*line, _memory(row)])
    return _table([*heading, "Peak MB"], lines, text_columns=2)


def _render_others(rows: Sequence[Row]) -> str:
    """Return a table in which the rows of one command stand together."""
    commands = list(dict.fromkeys(row.command for row in rows))
    lines = []
    for row in sorted(rows, key=lambda row: commands.index(row.command)):
        title = _with_link(f"`{_AS_TYPED.get(row.command, row.command)}`", row)
        lines.append([title, row.store, *_cells(row, "seconds"), _memory(row)])
    return _table(["Command", "Data", "Whole run", *_BESIDE, "Peak MB"], lines, text_columns=2)


def _with_link(title: str, row: Row) -> str:
    return f"{title}, {row.link}" if row.link else title


def _cells(row: Row, name: str) -> list[str]:
    """Return Requorum's time, that of the bare commands, and their ratio."""
    ours = row.figure(OURS, name)
    bare = row.figure(PEER, name)
    ratio = f"{ours / bare:.1f}" if ours and bare else ""
    return [_format_seconds(ours), _format_seconds(bare), ratio]


def _format_seconds(seconds: float | None) -> str:
    if seconds is None:
        return ""
    decimals = 0 if seconds >= 10 else 1 if seconds >= 0.1 else 2
    return f"{seconds:.{decimals}f}"


def _memory(row: Row) -> str:
    return f"{row.figure(OURS, 'memory') or 0:.0f}"


def _table(heading: list[str], lines: list[list[str]], text_columns: int) -> str:
    rule = ["---"] * text_columns + ["---:"] * (len(heading) - text_columns)
    body = "".join(f"| {' | '.join(line)} |\n" for line in lines)
    return f"| {' | '.join(heading)} |\n|{'|'.join(rule)}|\n{body}"


def _parser() -> argparse.ArgumentParser:
    text = "Replace the tables of the performance page with results of `python -m bench --out FILE`."
    parser = argparse.ArgumentParser(prog="python -m bench.publish", description=text)
    parser.add_argument("results", type=Path, nargs="+", metavar="FILE")
    parser.add_argument("--page", type=Path, default=PROJECT / "docs/performance.md", help="default: %(default)s")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
