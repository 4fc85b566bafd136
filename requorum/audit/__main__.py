"""``python -m requorum.audit DIRECTORY``: verify a run's journal and rebuild its reports."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from requorum.audit.render import JOURNAL, read_report, write_all


def main(arguments: list[str] | None = None) -> int:
    """Rebuild the reports of one run. Return 0, or 1 if the journal fails verification, or 2 if it cannot be read."""
    parser = argparse.ArgumentParser(
        prog="python -m requorum.audit", description="Verify a run's journal and rebuild its reports."
    )
    parser.add_argument("directory", type=Path, help=f"the run directory, which contains {JOURNAL}")
    directory: Path = parser.parse_args(arguments).directory
    try:
        report = write_all(directory)
        chain = read_report(directory).chain
    except OSError as error:
        sys.stderr.write(
            f"Cannot rebuild the reports: {error.filename or directory}: {error.strerror or error}.\n"
            f"Give a run directory, reports/<cluster>/<run>, that contains a readable {JOURNAL}.\n"
        )
        return 2
    if chain.fault:
        sys.stdout.write(f"The journal FAILS verification at line {chain.line}: {chain.fault}.\n")
    else:
        sys.stdout.write(f"The journal is intact: {chain.records} records.\nHash of the last record: {chain.head}\n")
    sys.stdout.write(f"{report}\n")
    return 1 if chain.fault else 0


if __name__ == "__main__":
    sys.exit(main())
