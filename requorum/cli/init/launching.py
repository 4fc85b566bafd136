"""The options of `init` that say how etcd is stopped and started, for all hosts or for one."""

import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from requorum.cli.init.draft import Draft
from requorum.common.host_names import expand_host
from requorum.inventory.init_errors import InitError
from requorum.inventory.launching import flag_of
from requorum.inventory.model import Launching


@dataclass(frozen=True)
class LaunchOptions:
    shared: Launching = field(default_factory=Launching)
    by_host: Mapping[str, Launching] = field(default_factory=dict)
    """What follows each `--on`, by the name or address as it was typed."""

    def for_host(self, name: str) -> Launching:
        return self.shared | self.by_host.get(name, Launching())

    def apply(self, draft: Draft) -> Draft:
        """Return the draft with these options. Raises InitError if one names an unknown host."""
        hosts = {host.name: host for host in draft.etcd}
        for typed, launching in self.by_host.items():
            name = expand_host(typed, hosts)
            host = next((host for host in hosts.values() if name == host.name or typed == host.address), None)
            if host is None and typed == socket.gethostname():  # `--local` has no other name until it has the members.
                host = next((host for host in hosts.values() if host.is_local), None)
            if host is None:
                raise InitError(f"--on: {typed!r} is not an etcd host. Choose from {', '.join(hosts)}.")
            hosts[host.name] = replace(host, launching=host.launching | launching)
        return replace(draft, etcd=tuple(hosts.values()), launching=self.shared)


def parse_launch_options(options: Sequence[tuple[str, str]]) -> LaunchOptions:
    """Group pairs of option and value by the `--on` that precedes them. Raises InitError."""
    groups = {"": Launching()}
    host = ""
    for option, value in options:
        if not value.strip():
            raise InitError(f"{option}: expected a value, found empty text.")
        if option == "--on":
            host = value
            groups.setdefault(host, Launching())
        else:
            groups[host] |= _parse_option(option, value)
    parsed = LaunchOptions(groups.pop(""), groups)
    for host, launching in groups.items():
        if launching == Launching():
            raise InitError(f"No option follows `--on {host}`. Put it before the options that are for that host.")
    for launching in (parsed.shared, *map(parsed.for_host, groups)):
        if bool(launching.start_command) != bool(launching.stop_command):
            raise InitError("--start-command and --stop-command must be given together.")
    return parsed


def _parse_option(option: str, value: str) -> Launching:
    if option == "--start-command":
        return Launching(start_command=value)
    if option == "--stop-command":
        return Launching(stop_command=value)
    if option == "--log-file":
        return Launching(log_file=value)
    name, equals, text = value.partition("=")
    if not equals:
        raise InitError(f"--setting: expected NAME=VALUE, such as data-dir=/var/lib/etcd, found {value!r}.")
    return Launching(settings={flag_of(name): text})
