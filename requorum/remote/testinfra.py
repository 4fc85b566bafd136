"""testinfra over Requorum's connections. Every command of a host and of its modules passes through `Backend.run`.

The backend does not derive from testinfra's paramiko backend. That one hangs when stderr fills up, reports a dropped
connection as exit code -1, only warns about unknown host keys, and ignores ProxyJump.
"""

import platform
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import PurePath
from typing import TYPE_CHECKING, Any, Protocol

from testinfra.backend.base import BaseBackend, CommandResult
from testinfra.host import Host
from testinfra.modules.file import GNUFile
from testinfra.modules.service import SystemdService
from testinfra.modules.systeminfo import SystemInfo

from requorum.remote.client import Remote
from requorum.remote.local import LocalRunner
from requorum.remote.recording import harmless, name_command, recorded_errors, recorded_output
from requorum.remote.result import Result, as_text
from requorum.remote.step_local import StepLocal

COMMAND_SECONDS = 30

READ_TAG = "\n# testinfra"
"""The last line of every read, by which the journal shows that it came from `host`."""

CommandTaker = Callable[[str, str, float], Result]
"""Takes a host's name, a command and its timeout in seconds, and returns the result."""

_STATE = (
    r"(?:systemctl (?:is-active|is-enabled|is-failed)|stat|ls|df|du|id|uname|hostname|uptime|realpath|readlink|cd"
    r"|sha256sum|command -v|rpm -q|(?:/usr/s?bin/)?ss|timedatectl|getenforce)(?: [^\n;&|<>`$()]*)?"
)
_PRINTS_STATE = re.compile(rf"{_STATE}(?: && {_STATE})*(?: \| cut -d ' ' -f 1)?")
"""The commands whose output is recorded without being asked for: they print no content of a file and no environment."""

_taker: StepLocal[CommandTaker | None] = StepLocal(None)


class Runner(Protocol):
    """Runs shell commands in one place: on a host, on the control node or in a pod."""

    @property
    def name(self) -> str: ...

    def run(self, script: str, *, seconds: float, change: bool = False) -> Result: ...


@contextmanager
def commands_go_to(taker: CommandTaker | None) -> Iterator[None]:
    """Within the block, hand the commands of every testinfra host of this step to `taker`. With None they are reads.

    Example:
        with commands_go_to(executor.run_command):
            host.run("systemctl stop cron")
    """
    previous = _taker.get()
    _taker.set(taker)
    try:
        yield
    finally:
        _taker.set(previous)


def run_for_step(runner: Runner, command: str, seconds: float, *, change: bool) -> Result:
    """Run a command that a step gave to `host`. Its output is recorded only if it is declared, or known to be harmless."""
    return runner.run(_declare_if_known(command), seconds=seconds, change=change)


def _declare_if_known(command: str) -> str:
    return harmless(command) if _PRINTS_STATE.fullmatch(command.removesuffix(READ_TAG)) else command


class Backend(BaseBackend):
    NAME = "requorum"

    def __init__(self, remote: Runner) -> None:
        super().__init__(remote.name)
        self.remote = remote

    @property
    def encoding(self) -> str:
        """Always UTF-8. The base class would start Python on the host to find out."""
        return "utf-8"

    def decode(self, data: bytes) -> str:
        """Decode UTF-8 and escape invalid bytes, so that output in another encoding cannot end a run."""
        return as_text(data)

    def encode(self, data: str) -> bytes:
        return data.encode()

    def get_sudo_command(self, command: str, sudo_user: str | None) -> str:
        """Return the command for `host.sudo()`. It never prompts for a password, which would hang."""
        if sudo_user is None:
            return str(self.quote("sudo -n -- /bin/sh -c %s", command))
        return str(self.quote("sudo -n -u %s -- /bin/sh -c %s", sudo_user, command))

    def run(
        self, command: str, *args: str, timeout: float | None = None, record: bool = False, **kwargs: object
    ) -> CommandResult:
        """Run one command and return its result, whatever the exit code. Each `%s` is replaced by a quoted argument.

        Outside `commands_go_to` the command is a read, and is retried if its connection drops.
        Raises the errors of `Remote.run`.
        """
        full, seconds = str(self.get_command(command, *args)), COMMAND_SECONDS if timeout is None else timeout
        declare = harmless if record else str
        if (taker := _taker.get()) is not None:
            result = taker(self.hostname, declare(full), seconds)
        else:
            result = run_for_step(self.remote, declare(full + READ_TAG), seconds, change=False)
        stdout, stderr = result.stdout_bytes or result.stdout, result.stderr_bytes or result.stderr
        return self.result(result.exit, full.encode(), stdout, stderr)


class File(GNUFile):
    """testinfra's file, which also takes a `Path`. If it cannot be read, the phase fails with the host's message."""

    def __init__(self, path: str | PurePath) -> None:
        self.path = str(path)

    def _get_content(self, decode: bool) -> str | bytes:
        result = self._host.run_expect([0], "cat -- %s", self.path)
        return result.stdout if decode else result.stdout_bytes

    def listdir(self) -> list[str]:
        """Return the names in the directory, except those that start with a dot."""
        return self._host.run_expect([0], "ls -1 -q -- %s", self.path).stdout.splitlines()


class Service(SystemdService):
    """testinfra's systemd service. If systemd gives no answer, the phase fails: there is no fallback to SysV scripts."""

    @property
    def is_running(self) -> bool:
        """The unit is active. It is not while it is `activating`, although it may have a process."""
        return self._host.run_expect([0, 3, 4], "systemctl is-active %s", self.name).rc == 0

    @property
    def is_enabled(self) -> bool:
        """`systemctl is-enabled` succeeds, as it also does for a `static` unit. False for a masked or missing one."""
        result = self._host.run_expect([0, 1, 4], "systemctl is-enabled %s", self.name)
        if result.failed and not result.stdout and not re.search("unit file state.*No such file", result.stderr):
            raise AssertionError(f"systemd did not report the state of {self.name}: {result.stderr.strip()}")
        return result.succeeded


class _SystemInfo(SystemInfo):
    """Knows the kind of system, which most modules ask for, without a round trip."""

    @property
    def type(self) -> str:
        is_local = isinstance(getattr(self._host.backend, "remote", None), LocalRunner)
        return platform.system().lower() if is_local else "linux"

    @cached_property
    def sysinfo(self) -> Any:
        with commands_go_to(None):
            return super().sysinfo


class TestinfraHost(Host):
    """A testinfra host with timeouts and plain failure messages.

    Hosts run Linux with systemd, so the common modules need no round trip to choose their implementation.
    """

    __test__ = False
    has_command_v = True  # commands run in bash

    if TYPE_CHECKING:
        file: Callable[[str | PurePath], File]
        service: Callable[[str], Service]

    def __init__(self, runner: Runner) -> None:
        super().__init__(Backend(runner))
        self.backend.set_host(self)
        self._known_modules: dict[str, type] = {"system_info": _SystemInfo}
        if isinstance(runner, Remote):
            self._known_modules |= {"file": File, "service": Service}
        elif platform.system() == "Linux" or not isinstance(runner, LocalRunner):
            self._known_modules |= {"file": File}

    def __getattr__(self, name: str) -> Any:
        """Load a testinfra module. Choosing its implementation is always a read, even during an action."""
        known = vars(self).get("_known_modules", {}).get(name)
        if known is None:
            with commands_go_to(None):
                return super().__getattr__(name)
        module = type(known.__name__, (known,), {"_host": self})
        setattr(self, name, module() if known is _SystemInfo else module)
        return vars(self)[name]

    def run(self, command: str, *args: object, timeout: float | None = None, **kwargs: Any) -> CommandResult:
        """Run a command in bash and return its result. Each `%s` is replaced by a quoted argument.

        The command is killed after `timeout` seconds (30 by default), which fails the phase. With `record=True`, its
        output goes into the journal and the report; otherwise only that of a few commands such as `stat` does.
        """
        return self.backend.run(command, *map(str, args), timeout=timeout, **kwargs)

    def run_expect(self, expected: list[int], command: str, *args: object, **kwargs: Any) -> CommandResult:
        """Like `run`, but raise AssertionError unless the exit code is one of `expected`."""
        result = self.run(command, *args, **kwargs)
        if result.rc not in expected:
            shown = as_text(result.command)
            declared = harmless(shown) if kwargs.get("record") else _declare_if_known(shown)
            output = recorded_errors(result.stderr) or recorded_output(declared, result.stdout)
            raise AssertionError(
                f"{name_command(shown)} exited with code {result.rc}: {output.strip()[-2000:] or 'no output'}"
            )
        return result

    def check_output(self, command: str, *args: object, **kwargs: Any) -> str:
        """Return a command's output without the final newline. Raises AssertionError if the command fails."""
        return self.run_expect([0], command, *args, **kwargs).stdout.rstrip("\r\n")
