"""Run a command unless no lab can run on this machine. With CI=true it always runs, so that a missing lab is a failure."""

import argparse
import os

from lab import requirements
from tests.needs import is_ci


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--explain", action="store_true", help="without a lab, say why the recovery was not rehearsed")
    parser.add_argument("command", nargs=argparse.PARSER)
    arguments = parser.parse_args()
    obstacle = None if is_ci() else requirements.find_obstacle()
    if obstacle is None:
        os.execvp(arguments.command[0], arguments.command)
    elif arguments.explain:
        print(f"\nThe recovery was NOT rehearsed.\n{obstacle}\n{requirements.SEE_EXAMPLE}\n")


if __name__ == "__main__":
    main()
