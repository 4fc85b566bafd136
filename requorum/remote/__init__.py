"""Run commands over SSH or locally, with deadlines, strict host key checks and a journal record for each command."""

from requorum.remote.answers import UnexpectedOutputError
from requorum.remote.errors import (
    ChangedHostKeyError,
    ConnectionLostError,
    DeadlineError,
    LoginRefusedError,
    RemoteError,
    SudoRefusedError,
    UnknownHostKeyError,
    UnreachableError,
)
from requorum.remote.local import LocalRunner
from requorum.remote.recording import filtered, harmless
from requorum.remote.redact import redact
from requorum.remote.result import CommandEnded, Output, Result
from requorum.remote.temp_dir import CONTROL_NODE_LABEL, LocalDiskFullError, temp_directory
lazy from requorum.remote.client import Remote  # paramiko is slow to import, and reading local files does not need it.
