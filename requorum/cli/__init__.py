"""The `requorum` command: the arguments and the output of each subcommand, and all of `init` for hosts.

Its modules are imported lazily, within `main`, so that Ctrl-C during an import prints no traceback.
"""

import sys
from collections.abc import Sequence

lazy from requorum.cli.commands import dispatch
lazy from requorum.cli.parser import report_interruption
lazy from requorum.common.request import COMMAND, MODULE


def main(arguments: Sequence[str] | None = None, *, is_module: bool = False) -> int:
    """Run the command and return its exit code.

    Args:
        is_module: the operator typed `python -m requorum`.
    """
    try:
        return dispatch(list(sys.argv[1:] if arguments is None else arguments), MODULE if is_module else COMMAND)
    except KeyboardInterrupt:
        return report_interruption()
