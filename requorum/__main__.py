"""``python -m requorum``: the same as the `requorum` command."""

import sys

from requorum.cli import main

if __name__ == "__main__":
    sys.exit(main(is_module=True))
