"""``python -m requorum``: the same as the `requorum` command."""

import sys

from requorum.cli import main
from requorum.request import MODULE

if __name__ == "__main__":
    sys.exit(main(program=MODULE))
