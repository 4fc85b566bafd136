"""`python -m bench.publish FILE...`: write results of the recovery benchmark into docs/performance.md. See `--help`."""

from __future__ import annotations

import argparse
import json
import statistics
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from bench.recovery_rounds import CASES
from bench.targets import Figure
from bench.timed import PROJECT

BEGIN, END = "<!-- Written by `python -m bench.publish`. -->\n", "<!-- End of the written part. -->\n"
HEADING = ("Case", "Data", "Link", "First write", "Bare first write", "Whole run", "Bare run", "Received", "Memory")
"""The benchmark prints more figures."""
CASE_NAMES = {
    "empty": "Emptied hosts",
    "dead": "Dead hosts",
    "bump": "Emptied hosts, bumped",
    "compacted": "Emptied hosts, compacted Kubernetes data",
    "tail": "Emptied hosts, uncommitted writes",
    "power-loss": "Power loss under load",
    "stopped": "Stopped members",
}
"""What the page calls each case. Its readers do not know the benchmark's options."""

Series = dict[tuple[str, str, str], dict[str, Any]]
"""The results of one setup, by their case, size and link."""


def main(words: Sequence[str]) -> int:
    """Write the tables. Return 0, or 1 if a file is unusable."""
    arguments = _parser().parse_args(words)
    try:
        setups = merge([json.loads(path.read_text(encoding="utf-8")) for path in arguments.results])
        text = with_results(arguments.page.read_text(encoding="utf-8"), setups)
        arguments.page.write_text(text, encoding="utf-8")
    except (KeyError, TypeError):
        print("bench: every file must come from `python bench/recovery.py --out FILE`", file=sys.stderr)
    except (OSError, ValueError) as error:
        print(f"bench: {error}", file=sys.stderr)
    else:
        return 0
    return 1


def merge(results: Sequence[Mapping[str, Any]]) -> dict[str, Series]:
    """Group results by their setup, ordered by case and size. A later result replaces an earlier one of its row."""
    setups: dict[str, Series] = {}
    for result in results:
        machine = f"{result['machine']['cores']} cores and {result['machine']['memory'] / 2**30:.0f} GiB"
        setup = f"etcd {result['etcd']}, {result['members']} members, on {machine}"
        for measurement in result["sizes"]:
            if not measurement["figures"]:
                raise ValueError("a result of --no-baseline has nothing to compare")
            setups.setdefault(setup, {})[measurement["case"], measurement["name"], measurement["link"]] = measurement
    return {
        setup: dict(sorted(series.items(), key=lambda row: (list(CASES).index(row[1]["case"]), row[1]["keys"])))
        for setup, series in setups.items()
    }


def with_results(page: str, setups: Mapping[str, Series]) -> str:
    """Return the page with one table per setup between its markers."""
    before, _, rest = page.partition(BEGIN)
    _, marker, after = rest.partition(END)
    if not marker:
        raise ValueError(f"the page lacks the lines {BEGIN.strip()} and {END.strip()}")
    parts = [_table(setup, series) for setup, series in setups.items()]
    return before + BEGIN + "\n" + "\n".join(parts) + "\n" + END + after


def _table(setup: str, series: Series) -> str:
    rows: list[tuple[str, ...]] = [HEADING, ("---",) * 3 + ("---:",) * (len(HEADING) - 3)]
    for (case, size, link), result in series.items():
        figures = {figure["name"]: Figure(**figure) for figure in result["figures"]}
        times = []
        for figure in (figures["first_write"], figures["seconds"]):
            times += [f"**{figure.runbook:.0f} s**", f"{figure.floor:.0f} s"]
        memory = f"{figures['memory'].runbook:.0f} MB"
        rows.append((CASE_NAMES[case], size, link, *times, _describe_received(result), memory))
    return f"With {setup}:\n\n" + "".join(f"| {' | '.join(row)} |\n" for row in rows)


def _describe_received(result: Mapping[str, Any]) -> str:
    traffic = [round_["runbook"]["traffic"] for round_ in result["rounds"]]
    if not all(traffic):
        return "-"
    return f"{statistics.median(counters['received'] for counters in traffic) / 1e6:.0f} MB"


def _parser() -> argparse.ArgumentParser:
    text = (
        "Write results of `python bench/recovery.py --out FILE` into the performance page. Results with the same etcd, "
        "members and machine share a table."
    )
    parser = argparse.ArgumentParser(prog="python -m bench.publish", description=text)
    parser.add_argument("results", type=Path, nargs="+", metavar="FILE")
    parser.add_argument("--page", type=Path, default=PROJECT / "docs/performance.md", help="default: %(default)s")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
