"""`python bench/recovery.py`: compare Requorum's time and memory with those of the bare commands. See `--help`."""

from __future__ import annotations

import sys
from pathlib import Path

if __name__ == "__main__":
    sys.path[0] = str(Path(__file__).resolve().parents[1])  # a script has only its own directory on the path
    from bench.recovery_command import main

    sys.exit(main(sys.argv[1:]))
