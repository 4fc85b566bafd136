"""An inventory that has not been written yet."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from requorum.common.parsing.urls import in_url
from requorum.etcd.api.responses import Api
from requorum.inventory import PlainHost, Ssh
from requorum.inventory.model import Launching


@dataclass(frozen=True, slots=True)
class DraftHost(PlainHost):
    remarks: tuple[str, ...] = ()
    """Comments that are written above the host."""
    is_guess: bool = False
    """The source does not determine the address, so the host is not contacted."""
    launching: Launching = field(default_factory=Launching)

    @property
    def login(self) -> str:
        """The host as `[USER@]HOST[:PORT]`."""
        if self.is_local:
            return "this machine"
        user, port = self.ssh.user, self.ssh.port
        return f"{f'{user}@' if user else ''}{in_url(self.address)}{f':{port}' if port else ''}"


@dataclass(frozen=True, slots=True)
class Draft:
    """The content of the new inventory."""

    origin: str
    """Where the hosts come from, as it continues the words "Written by requorum init"."""
    etcd: tuple[DraftHost, ...]
    masters: tuple[str, ...] = ()
    """The names of the control plane's hosts, each of which is in `etcd` or in `clients`."""
    clients: tuple[DraftHost, ...] = ()
    """The client-only hosts. Those that are not masters are nodes."""
    ansible_inventory: Path | None = None
    """The file to suggest for `ansible_inventory`, which is written as a comment."""
    notes: tuple[str, ...] = ()
    """What the operator should review. Notes are printed, and written at the top of the file."""
    unit: str = ""
    """The value of `etcd.unit`; empty to leave it to discovery."""
    launching: Launching = field(default_factory=Launching)
    """What applies to every host."""
    runtime: str = ""
    """The value of `etcd.runtime`; empty to leave it to discovery."""
    comments: tuple[str, ...] = ()
    """Advice for rare setups. It is written at the top of the file, but not printed."""
    has_known_fault: bool = False
    """The host that was read has shown that the cluster may not be healthy."""
    responses: Mapping[str, Api | None] = field(default_factory=dict, compare=False)
    """What `health.find_responses` has returned for the hosts that were already read, by address."""

    @property
    def hosts(self) -> tuple[DraftHost, ...]:
        return (*self.etcd, *self.clients)


def template(ssh: Ssh) -> Draft:
    hosts = tuple(DraftHost(f"etcd-{n}.example.com", f"192.0.2.{10 + n}", ssh, is_guess=True) for n in range(3))
    return Draft("as a template", hosts, notes=("The hosts are placeholders. Replace their names and addresses.",))


def is_unprivileged(user: str | None) -> bool:
    """Return whether a login user is expected to need sudo. Without a user, Requorum logs in as root."""
    return user not in (None, "root")
