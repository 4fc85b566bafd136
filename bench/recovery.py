"""`python bench/recovery.py`: compare the runbook's time with that of the plain commands. See `--help`."""

from __future__ import annotations

import sys
from pathlib import Path

if __name__ == "__main__":
    sys.path[0] = str(Path(__file__).resolve().parents[1])  # a script has only its own directory on the path
    from bench.command import main

    sys.exit(main(sys.argv[1:]))
