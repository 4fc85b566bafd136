"""Stop a host that cannot be fenced, because Requorum cannot identify its member."""

from requorum.hosts.changes.guard import EndGuard, RunStopCommand, StartGuard
from requorum.hosts.facts.without_member import EmptiedHost, HostWithoutMember
from requorum.run.change import Change


def stop(host: HostWithoutMember) -> list[Change]:
    """Run the host's stop command, if one is known. An emptied host is guarded first."""
    if isinstance(host, EmptiedHost):
        return [StartGuard(host.name), RunStopCommand(host.name, host.stop_command)]
    return [RunStopCommand(host.name, host.stop_command)] if host.stop_command else []


def end_guard(host: HostWithoutMember) -> list[Change]:
    return [EndGuard(host.name)]
