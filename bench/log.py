"""Measure the speed and memory use of reading a WAL. Run `python bench/log.py --help` for the options.

It needs no lab and no root, because it generates the WAL. It measures CPU time, so a busy machine matters little.
"""

from __future__ import annotations

import sys
from pathlib import Path

if __name__ == "__main__":
    sys.path[0] = str(Path(__file__).resolve().parents[1])  # a script's path would have only this directory
    from bench.log_reading import main

    sys.exit(main(sys.argv[1:]))
