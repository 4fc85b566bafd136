"""The facts of a client-only host: one that runs a client of etcd, but no member."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import TypeVar, final

from requorum.hosts.facts.clients import ClientState
from requorum.hosts.facts.host import HostFacts
from requorum.remote import lock as hostlock
from requorum.remote.lock import FREE, HostLock
from requorum.remote.recording import harmless

COMMAND = r"""#: identify the machine
printf '%s\n' "uid=$EUID" "hostname=$(uname -n)" "machine=$(cat /etc/machine-id)"
printf '%s\n' "boot=$(cat /proc/sys/kernel/random/boot_id)" "addresses=$(hostname -I 2>/dev/null)"
unwritable=
for place in /etc/origin/master /etc/sysconfig /etc/kubernetes /etc/kubernetes/manifests /var/lib /run/lock; do
  [[ ! -e $place && ! -L $place ]] || [[ -d $place && -w $place ]] || unwritable="$unwritable $place"
done
echo "unwritable=$unwritable"
"""

COMMANDS: Mapping[str, str] = {"machine": harmless(COMMAND), "lock": harmless(hostlock.COMMAND)}
"""The commands that survey a client-only host, by fact name. The platforms add their own."""


@dataclass(frozen=True, slots=True)
class ClientMachine:
    """The identity of a client-only host, and the user that commands run as."""

    uid: int
    hostname: str
    machine_id: str
    boot_id: str
    addresses: tuple[str, ...] = ()
    unwritable: tuple[str, ...] = ()
    """The directories that a recovery needs to write to and cannot."""

    @property
    def identity(self) -> tuple[str, str]:
        """What distinguishes this machine from any other; comparable with `Machine.identity`."""
        return self.machine_id, self.boot_id


def parse(output: str) -> ClientMachine:
    """Parse the output of COMMAND. Raises ValueError if a value is missing or malformed."""
    values = dict(line.partition("=")[::2] for line in output.splitlines())
    try:
        uid, addresses = int(values["uid"]), tuple(values["addresses"].split())
        unwritable = tuple(values["unwritable"].split())
        return ClientMachine(uid, values["hostname"], values["machine"], values["boot"], addresses, unwritable)
    except (KeyError, ValueError) as error:
        raise ValueError(f"expected the facts of a machine, found {output[:300]!r} ({error!r})") from None


@final
@dataclass(frozen=True, slots=True)
class ClientHostFacts:
    """What a survey read on a client-only host. It has no influence on the choice of the survivor."""

    name: str
    machine: ClientMachine
    lock: HostLock = FREE
    clients: Mapping[str, ClientState] = field(default_factory=dict)


AnyFacts = HostFacts | ClientHostFacts
"""The facts of an etcd host or a client-only host. Both have `name`, `machine`, `lock` and `clients`."""

Facts = TypeVar("Facts", HostFacts, ClientHostFacts)
"""Either kind of facts, for a function that returns the kind that it was given."""


def with_clients(facts: Facts, *states: ClientState) -> Facts:
    """Return the facts with these client states added, each replacing any state of the same name."""
    return replace(facts, clients={**facts.clients, **{state.name: state for state in states}})
