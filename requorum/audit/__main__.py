"""``python -m requorum.audit DIRECTORY``: the same as ``requorum report DIRECTORY``."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from requorum.audit.report.command import report


def main(arguments: list[str] | None = None) -> int:
    """Render the missing reports of one run. Return 0, or 1 on a mismatch, or 2 if it cannot be read."""
    parser = argparse.ArgumentParser(
        prog="python -m requorum.audit", description="Check a run directory and render its missing reports."
    )
    parser.add_argument("directory", type=Path, help="the run directory, which contains journal.jsonl")
    return report(parser.parse_args(arguments).directory)


if __name__ == "__main__":
    sys.exit(main())
