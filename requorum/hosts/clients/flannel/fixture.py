"""The object behind the `flannel` fixture. It only reads."""

import time
from collections.abc import Collection
from dataclasses import replace
from datetime import UTC, datetime
from typing import ClassVar

from requorum.common.problems import Problem
from requorum.hosts.clients.base import ClientFixture
from requorum.hosts.clients.flannel import operations
from requorum.hosts.clients.flannel.facts import (
    NO_API,
    NO_NETWORK,
    SERVED,
    Flannel,
    Lease,
    flannel_of,
    keys_command,
    parse_keys,
)
from requorum.hosts.diagnosis.endpoints import check_endpoints_known
from requorum.hosts.facts.client_host import AnyFacts, ClientHostFacts, with_clients
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.recovery.roles import Role
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError

_INSPECT = (
    "Check flanneld on that host:\n"
    "  systemctl status flanneld\n"
    "  journalctl -u flanneld\n"
    "Fix what is reported, then run the same command again. The rest of the recovery is complete."
)
"""What to do if flanneld does not restart, or a lease is missing."""

_BREAK_DEADLOCK = (
    "Run this on the host, then run the same command again:\n"
    "  systemctl disable flanneld && systemctl start docker\n"
    "After the recovery, run this on one host at a time, to give Docker its Flannel subnet:\n"
    "  systemctl start flanneld && systemctl enable flanneld && systemctl restart docker\n"
    "That restarts etcd too. Wait until it is healthy before you go on to the next host."
)

_MAX_ADDRESSES = 5
"""How many unknown lease addresses a note lists."""


class FlannelHosts(ClientFixture[Flannel]):
    """Flannel on the hosts of the inventory."""

    fact: ClassVar[str] = Flannel.name
    _state = staticmethod(flannel_of)

    def __repr__(self) -> str:
        return f"Flannel on the hosts of {self._cluster}"

    def facts(self, client: ClientHost) -> AnyFacts:
        """Return a host's facts with Flannel read again. For a client-only host, the leases come from the survivor."""
        facts = client.read_facts(self.fact)
        flannel = Flannel.of(facts)
        if self._run.model is not None or not isinstance(facts, ClientHostFacts) or flannel is None:
            return facts
        keys, leases = self._query_survivor(flannel.config.prefix)
        return with_clients(facts, replace(flannel, keys=keys, leases=leases))

    # Before the recovery

    def problems(self, client: ClientHost) -> list[Problem]:
        """Return what prevents Flannel on a host from being edited and restarted safely."""
        flannel = flannel_of(client.surveyed)
        missing = [
            Problem(
                "flannel-missing-tool",
                client.name,
                f"{tool} is not installed. It is needed to verify flanneld after its restart.",
                f"Install {tool} on that host.",
            )
            for tool in flannel.missing
        ]
        unknown = check_endpoints_known(client.name, flannel, self.addresses)
        return [*client.problems, *missing, *self._check_no_deadlock(client), *unknown]

    def _check_no_deadlock(self, client: ClientHost) -> list[Problem]:
        """Return a problem if etcd's container cannot start on the survivor, as happens after a reboot."""
        facts = client.surveyed
        started_first = (self._cluster.diagnosis.survivor, *self._run.hosts(Role.RESTORED))
        if isinstance(facts, ClientHostFacts) or client.name not in started_first:
            return []
        flannel = flannel_of(facts)
        if not (flannel.holds_docker and flannel.active != "active" and facts.advisor.needs_container_engine):
            return []
        summary = (
            f"flanneld is {flannel.active}, and needs etcd. But etcd needs Docker, which starts only after flanneld."
        )
        return [Problem("flannel-docker-deadlock", client.name, summary, _BREAK_DEADLOCK)]

    def notes(self, client: ClientHost) -> list[str]:
        """Return what the operator should know about Flannel on a host, although it does not block the recovery."""
        flannel, survivor = flannel_of(client.surveyed), self._cluster.diagnosis.survivor
        notes = [] if flannel.should_run else [f"flanneld is {flannel.active} on this host, and will not be started."]
        notes += [f"{problem.summary}\n{problem.remedy}" for problem in self.unserved(client)]
        if self._cluster.marker.restore:  # the present keys do not matter
            return notes
        keys, leases = flannel.keys, flannel.leases
        if isinstance(client.surveyed, ClientHostFacts):
            keys, leases = self._query_survivor(flannel.config.prefix)
        elif client.name != survivor:  # only the survivor's data matters; the other members may have none
            return notes
        if keys != SERVED and flannel.saved_leases is None:
            notes.append(self._describe_missing_keys(keys, flannel.config.prefix))
        unknown = [lease.address for lease in leases if lease.address not in self.all_addresses]
        first = next(
            name for name in self._run.hosts(Flannel.role) if name == survivor or name in self._run.client_hosts
        )
        if unknown and client.name == first:  # report this only once
            notes.append(
                f"Flannel leases that belong to no host of the inventory: {len(unknown)} "
                f"({', '.join(unknown[:_MAX_ADDRESSES])}). {flannel.path} is not edited on those nodes. "
                "If a member is removed permanently, edit the endpoints there yourself."
            )
        return notes

    def _describe_missing_keys(self, keys: str, prefix: str) -> str:
        survivor = self._cluster.survivor.surveyed
        if keys == NO_API:
            return (
                f"etcd on {survivor.name} does not serve the v2 API, which Flannel needs. etcd 3.4 and 3.5 serve it only "
                f"if they are started with {survivor.conf.spell('enable-v2')} set to true. Later versions do not have it."
            )
        if keys == NO_NETWORK:
            return f"etcd on {survivor.name} has no Flannel network under {prefix} in its v2 store."
        return f"etcd on {survivor.name} is not responding to v2 requests, so Flannel's leases are unknown."

    # Editing and restarting

    def _set_endpoints(self, facts: AnyFacts, hosts: Collection[str], *, restart: bool) -> list[Change]:
        return operations.set_endpoints(facts, hosts, self.urls, self.addresses, restart=restart)

    def restart(self, client: ClientHost) -> list[Change]:
        """Return the change that restarts and verifies flanneld, if its restart is pending.

        A restore loses Flannel's network, without which flanneld cannot start. The restart is then left to the operator.
        """
        if self.is_network_lost(client):
            return operations.cancel_restart(client.read_facts(self.fact))
        return operations.restart(client.read_facts(self.fact))

    def is_network_lost(self, client: ClientHost) -> bool:
        """Return whether this is a restore, and the operator has not written Flannel's network to etcd again."""
        if self._cluster.marker.restore is None:
            return False
        prefix = flannel_of(client.surveyed).config.prefix
        return self._run.model is not None or self._query_survivor(prefix)[0] != SERVED

    def remove_saved_leases(self, client: ClientHost) -> list[Change]:
        """Return the change that removes the saved leases, if there are any."""
        return operations.remove_saved_leases(client.read_facts(self.fact))

    # Verifying

    def nearest_member(self, client: ClientHost) -> EtcdMember:
        """Return the member on this host, which may restart along with Docker; the survivor if the host has none."""
        is_member = client.name in self._run.hosts(Role.FINAL_MEMBERS)
        return self._cluster.member(client.name if is_member else self._cluster.survivor.name)

    def lost_leases(self, client: ClientHost) -> list[Problem]:
        """Return the leases saved on this host that are missing from etcd, although they have not expired."""
        return [
            Problem(
                "flannel-lease-lost",
                client.name,
                f"The lease {lease.subnet} of {lease.address} is missing from etcd. "
                + (f"It was valid until {lease.ends}." if lease.ends else "It had no expiry."),
                _INSPECT,
            )
            for lease in self._missing_leases(client)
            if not _has_expired(lease)
        ]

    def expired_leases(self, client: ClientHost) -> list[str]:
        """Return a note for each lease that has expired since it was saved on this host."""
        return [
            f"The lease {lease.subnet} of {lease.address} expired at {lease.ends}."
            for lease in self._missing_leases(client)
            if _has_expired(lease)
        ]

    def _missing_leases(self, client: ClientHost) -> list[Lease]:
        if self._cluster.marker.restore:  # a snapshot has no leases, which the manual tasks report
            return []
        saved = self.now(client).saved_leases or ()
        present = {(lease.subnet, lease.address) for lease in self._leases(client)} if saved else set()
        return [lease for lease in saved if (lease.subnet, lease.address) not in present]

    def _leases(self, client: ClientHost) -> tuple[Lease, ...]:
        """Read the leases from this host's member or, failing that, from the survivor. Raises MissingFactError."""
        flannel = flannel_of(self.facts(client))
        keys, leases = flannel.keys, flannel.leases
        if keys != SERVED and client.name != self._cluster.diagnosis.survivor:
            keys, leases = self._query_survivor(flannel.config.prefix)
        if keys != SERVED:
            raise MissingFactError(client.name, "Flannel's leases in etcd (v2 API)", keys)
        return leases

    def _query_survivor(self, prefix: str) -> tuple[str, tuple[Lease, ...]]:
        advice = f"Check the keys under {prefix} in etcd's v2 store."
        return self._query(self._cluster.survivor.name, keys_command(prefix), parse_keys, "Flannel's keys", advice, 15)


def _has_expired(lease: Lease) -> bool:
    """Return whether a lease has expired according to the control node's clock."""
    if not lease.ends:
        return False
    expiry = datetime.strptime(lease.ends[:19], "%Y-%m-%dT%H:%M:%S").replace(tzinfo=UTC)
    return expiry.timestamp() <= time.time()
