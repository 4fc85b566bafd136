"""Simulate changes on the facts of hosts."""

from dataclasses import dataclass, field

from requorum.hosts.changes.base import ClientChange
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.facts.client_host import ClientHostFacts
from requorum.hosts.facts.host import HostFacts
from requorum.run.change import Change
from requorum.run.executor import Model


@dataclass
class HostModel(Model):
    """The simulated state of all hosts, to which `--plan` applies its changes."""

    facts: dict[str, HostFacts]
    """The etcd hosts."""
    written: dict[str, str | None] = field(default_factory=dict)
    """The files on the control node, by path; None for a removed file."""
    client_hosts: dict[str, ClientHostFacts] = field(default_factory=dict)
    """The client-only hosts."""

    def apply(self, change: Change) -> None:
        if change.host in self.facts:
            self.facts[change.host] = change.after(self.facts[change.host])
        elif change.host in self.client_hosts:
            if not isinstance(change, ClientChange):
                raise RuntimeError(f"{change.host} does not run etcd, but this change needs it: {change.describe()}")
            self.client_hosts[change.host] = change.after(self.client_hosts[change.host])
        elif isinstance(change, WriteFile):
            self.written[change.path] = change.content
        elif isinstance(change, RemoveFile):
            self.written[change.path] = None
