"""The `requorum` command: the arguments and the output of each subcommand, and all of `init` for hosts.

Its modules are imported inside `main`, so that Ctrl-C during an import prints no traceback.
"""

import sys
from collections.abc import Sequence


def main(arguments: Sequence[str] | None = None, *, is_module: bool = False) -> int:
    """Run the command and return its exit code.

    Args:
        is_module: the operator typed `python -m requorum`.
    """
    try:
        from requorum.cli.commands import dispatch
        from requorum.common.request import COMMAND, MODULE

        return dispatch(list(sys.argv[1:] if arguments is None else arguments), MODULE if is_module else COMMAND)
    except KeyboardInterrupt:
        from requorum.cli.parser import report_interruption

        return report_interruption()
