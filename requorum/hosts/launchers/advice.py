"""The commands with which an operator makes a launcher use an edited definition. No I/O."""

from __future__ import annotations

from shlex import quote

from requorum.etcd.storage.data_dir import FENCE_NAME
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.observed import Launcher


def stop_and_reload_command(facts: HostFacts, launcher: Launcher) -> str:
    """Return the command that stops etcd, and makes the launcher read its definition again."""
    if launcher.kind != "supervisord":
        return chain("systemctl daemon-reload" if launcher.unit else "", launcher.stop)
    control, _, program = launcher.stop.rpartition(" stop ")
    group = program.strip("'").partition(":")[0]
    reload = chain(f"{control} update {quote(group)}", launcher.stop)
    if facts.unit.fenced:
        return reload
    # supervisord starts a program whose definition has changed.
    directory = quote(facts.conf.data_dir)
    fence = f"{directory}/{FENCE_NAME}"
    owner = quote(facts.advisor.owner(facts) or "root")
    create = "" if facts.machine.data_exists else f"install -d -m 700 -o {owner} {directory}"
    return chain(create, f"touch {fence}", reload, f"rm {fence}")


def chain(*commands: str) -> str:
    return " && ".join(filter(None, commands))
