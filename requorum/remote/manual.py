"""Write the command with which an operator runs something on a host from the control node."""

import re
import shlex

from requorum.inventory.model import Host
from requorum.remote.endpoint import resolve
from requorum.remote.sudo import uses_sudo


def as_root(host: Host, script: str) -> str:
    """Return the command that runs a shell script as root on a host, which it reaches as the inventory does."""
    if host.is_local:
        return shlex.join([*["sudo"] * uses_sudo(host), "sh", "-c", script])
    ssh = host.ssh
    known_hosts = ssh.known_hosts and f'UserKnownHostsFile="{ssh.known_hosts}"'
    options = {
        "-l": resolve(host).user,
        "-p": ssh.port,
        "-i": ssh.identity_file,
        "-J": ssh.jump_host,
        "-o": known_hosts,
    }
    words = [word for flag, value in options.items() if value for word in (flag, str(value))]
    if ssh.sudo:
        # Double quotes are easier to read within the single quotes that follow.
        escaped = re.sub(r'([$`"\\])', r"\\\1", script)
        script = f'sudo sh -c "{escaped}"'
    return shlex.join(["ssh", *words, host.address, script])
