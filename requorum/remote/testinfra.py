"""A testinfra backend that runs every command through `Remote`.

It does not derive from testinfra's paramiko backend. That one hangs when stderr fills up, reports a dropped connection
as exit code -1, only warns about unknown host keys, and ignores ProxyJump.
"""

from __future__ import annotations

from testinfra.backend.base import BaseBackend, CommandResult
from testinfra.host import Host

from requorum.remote.client import Remote
from requorum.remote.result import as_text

COMMAND_SECONDS = 30


class Backend(BaseBackend):
    """A testinfra backend over one `Remote`. Use it only for reads: a command is retried if its connection drops."""

    NAME = "requorum"

    def __init__(self, remote: Remote) -> None:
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
        """Encode as UTF-8."""
        return data.encode()

    def get_sudo_command(self, command: str, sudo_user: str | None) -> str:
        """Return the command for `host.sudo()`. It never prompts for a password, which would hang."""
        if sudo_user is None:
            return str(self.quote("sudo -n -- /bin/sh -c %s", command))
        return str(self.quote("sudo -n -u %s -- /bin/sh -c %s", sudo_user, command))

    def run(self, command: str, *args: str, **kwargs: object) -> CommandResult:
        """Run one command and return its result, whatever the exit code. Each `%s` is replaced by a quoted argument.

        Raises the errors of `Remote.run`.
        """
        full = str(self.get_command(command, *args))
        result = self.remote.run(full, seconds=COMMAND_SECONDS)
        return self.result(result.exit, full.encode(), result.stdout_bytes, result.stderr_bytes)


def testinfra_host(remote: Remote) -> Host:
    """Return a testinfra `Host` whose modules (`.file`, `.service`, `.run` and so on) use `remote`."""
    backend = Backend(remote)
    host = Host(backend)
    backend.set_host(host)
    return host
