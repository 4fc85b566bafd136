"""Commands with which the operator reaches a host in the way that the inventory does. Nothing here runs them."""

import shlex
from collections.abc import Iterator, Sequence

from requorum.common.shell import sh
from requorum.inventory.model import Host
from requorum.remote.endpoint import resolve
from requorum.remote.sudo import uses_sudo


def ssh_options(host: Host) -> Iterator[str]:
    """Yield the options that lead ssh and scp to a host, given its name."""
    options = {
        "HostName": host.address if host.address != host.name else None,
        "User": resolve(host).user,
        "Port": host.ssh.port,
        "IdentityFile": host.ssh.identity_file,
        "UserKnownHostsFile": host.ssh.known_hosts,
        "ProxyJump": host.ssh.jump_host,
    }
    for option, value in options.items():
        if value:
            yield f'-o{option}="{value}"' if " " in str(value) else f"-o{option}={value}"


def archive_commands(host: Host, operands: Sequence[str], archive: str) -> list[str]:
    """Return the commands that pack a host's files into a private archive in the operator's directory.

    `operands` are those of `tar`, and `archive` is a file name.
    """
    send = shlex.join(["tar", "-chzf", "-", *operands])
    commands = []
    if uses_sudo(host):
        # sudo may need a terminal for its password, and may record its output. So the data takes a file instead.
        pack = sh(t"umask 077 && touch {archive} && sudo tar -chzf {archive} {operands:words}")
        if host.is_local:
            return [f"({pack})"]
        commands.append(shlex.join(["ssh", "-t", *ssh_options(host), host.name, pack]))
        send = sh(t"cat {archive} && rm {archive}")
    if not host.is_local:
        send = shlex.join(["ssh", *ssh_options(host), host.name, send])
    return [*commands, sh(t"(umask 077 && {send:raw} > {archive})")]
