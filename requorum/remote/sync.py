"""Make `sync FILE...` flush only those files and report a write error, also on a host that has uutils."""

import re

from requorum.common.shell import shell_script

SYNC_PROGRAM = """bash --norc -c 'sync "$@"' sync"""
"""Use this in place of `sync` after `xargs` or `find -exec`, which cannot call a shell function."""

SET_SYNC_PROGRAM = f"sync_program=({SYNC_PROGRAM})\n"
"""Hands `SYNC_PROGRAM` to a `.sh` file, as the array `sync_program`."""

_CALL = re.compile(r"sync (?<![\w-]sync )")  # A pattern that begins with plain text is found many times faster.


def with_sync(script: str) -> str:
    """Return the script with `sync.sh` in front, if it calls `sync`."""
    if not _CALL.search(script):
        return script
    return shell_script("remote/sync.sh") + script
