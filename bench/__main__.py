"""`python -m bench`: time Requorum's commands. See `--help`."""

import sys

from bench.main import main

sys.exit(main(sys.argv[1:]))
