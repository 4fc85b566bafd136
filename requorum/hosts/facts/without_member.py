"""A host that responds over SSH, but on which Requorum cannot identify a member."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from requorum.hosts.facts.machine.nearby_data import NearbyData
from requorum.run.unknown import UnreachableHost

NO_MEMBER = "responds over SSH, but Requorum cannot identify an etcd member on it"
"""What to say of such a host, as a predicate. It is never called unreachable."""
GUARD = "/run/requorum-guard"
"""The directory of the process that keeps the member from running on an emptied host."""
EMPTIED = "has no etcd data, and its settings are unknown"
KUBEADM_JOIN = (
    "To add a reset node again, delete its Node object. Then run this as root on a working control plane node:\n"
    "  key=$(kubeadm init phase upload-certs --upload-certs | tail -n 1)\n"
    '  kubeadm token create --print-join-command --certificate-key "$key"\n'
    "Within two hours, run the `kubeadm join` command that it prints on the reset node."
)


@dataclass(frozen=True, slots=True)
class HostWithoutMember(UnreachableHost):
    """The diagnosis counts it as lost. It cannot be fenced, because its data directory and its unit are unknown."""

    stop_command: str = ""
    """The command that stops its launcher; empty if none is known."""
    companions: tuple[str, ...] = ()
    """See `HostFacts.companions`."""
    neighbours: tuple[str, ...] = ()
    """The units that run another application's etcd."""
    folders: tuple[str, ...] = ()
    """The `member` directories that are left on it."""
    left_behind: tuple[NearbyData, ...] = ()
    """Those of them that have writes which no member has, or that could not be read."""
    is_reset_node: bool = False
    """It is a kubeadm node without its files, which only `kubeadm join` can bring back."""


@dataclass(frozen=True, slots=True)
class EmptiedHost(HostWithoutMember):
    """It has a launcher and no etcd data, so it need not be declared lost. A trial start can show its settings."""

    start_command: str = ""
    directory: str = ""
    """Where that command runs, if the host has this directory."""
    may_be_restarting: bool = False
    """etcd has been started without data, and each such start opens its ports for a moment."""
    suggestions: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The likely value of each unknown setting, or a placeholder."""


def emptied_hosts(survey: Mapping[str, object]) -> list[str]:
    return [name for name, facts in survey.items() if isinstance(facts, EmptiedHost)]


def hosts_without_member(survey: Mapping[str, object]) -> list[str]:
    return [name for name, facts in survey.items() if isinstance(facts, HostWithoutMember)]


def describe_absence(facts: UnreachableHost) -> str:
    """Return why a host has no facts, as a predicate."""
    if isinstance(facts, EmptiedHost):
        return EMPTIED
    return NO_MEMBER if isinstance(facts, HostWithoutMember) else "is unreachable"


def describe_lost(facts: UnreachableHost) -> str:
    """Return why a host without facts counts as lost, in full sentences."""
    if isinstance(facts, EmptiedHost):
        return f"The host {EMPTIED}."
    if isinstance(facts, HostWithoutMember):
        return f"The host is declared lost. It {NO_MEMBER}."
    return "The host is unreachable and declared lost."
