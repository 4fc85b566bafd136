"""`python -m bench.publish FILE...`: write results of `python -m bench` into docs/performance.md. See `--help`."""

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from bench.results import OTHER, OURS, PEER, Row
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
    "restore": "Restore, no bump",
    "restore-bumped": "Restore",
    "replay": "Replay",
    "rescue": "Rescue",
}
"""What the page calls each row of its first table. Its readers do not know the benchmark's options."""
_AS_TYPED = {
    "inspect-data": "inspect DIRECTORY",
    "restore-test": "verify -i",
    "undelete": "--undelete",
    "defragment": "--defragment",
}
"""The commands of the second table that have another name in the benchmark."""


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
    releases = {result["other"] for result in results} - {""}
    if len(setups) > 1 or len(releases) > 1:
        raise ValueError(f"the results have different setups: {'; '.join(sorted(setups | releases))}")
    rows = _merge(results)
    sides = (OURS, OTHER, PEER) if releases else (OURS, PEER)
    compared = "".join(f"{release}/" for release in releases)
    parts = [f"Times are in seconds, as **this release**/{compared}bare commands, with {setups.pop()}:\n"]
    if recoveries := [row for name in RECOVERIES for row in rows if row.command == name]:
        parts.append(_render_recoveries(recoveries, sides))
    if others := [row for row in rows if row.command not in RECOVERIES]:
        parts.append(_render_others(others, sides))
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


def _render_recoveries(rows: Sequence[Row], sides: Sequence[str]) -> str:
    lines = []
    for row in rows:
        case = ", ".join(filter(None, (RECOVERIES[row.command], row.link)))
        times = [_cell(row, name, sides) for name in ("first_write", "seconds")]
        lines.append([case, row.store, *times, _highest_memory([row])])
    return _table(["Recovery", "Data", "First write", "Whole run", "Peak MB"], lines, text_columns=2)


def _render_others(rows: Sequence[Row], sides: Sequence[str]) -> str:
    """Return a table with a line for each command, and a column for each store."""
    stores = list(dict.fromkeys(row.store for row in rows))
    by_title: dict[str, dict[str, Row]] = {}
    for row in rows:
        title = ", ".join(filter(None, (f"`{_AS_TYPED.get(row.command, row.command)}`", row.link)))
        by_title.setdefault(title, {})[row.store] = row

    lines = []
    for title, by_store in by_title.items():
        times = [_cell(by_store.get(store), "seconds", sides) for store in stores]
        lines.append([title, *times, _highest_memory(list(by_store.values()))])
        if title == "`plan`":  # On a healthy cluster, it does little more than the survey.
            lines.append(["`plan`, CPU", *(_cell(by_store.get(store), "total_cpu", sides) for store in stores), ""])
    return _table(["Command", *stores, "Peak MB"], lines, text_columns=1)


def _cell(row: Row | None, name: str, sides: Sequence[str]) -> str:
    if row is None or row.figure(OURS, name) is None:
        return ""
    ours, *others = (_format_seconds(row.figure(side, name)) for side in sides)
    return "/".join([f"**{ours}**", *others])


def _format_seconds(seconds: float | None) -> str:
    if seconds is None:
        return "-"
    decimals = 0 if seconds >= 10 else 1 if seconds >= 0.1 else 2
    return f"{seconds:.{decimals}f}"


def _highest_memory(rows: Sequence[Row]) -> str:
    highest = max(row.figure(OURS, "memory") or 0 for row in rows)
    return f"{highest:.0f}"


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
