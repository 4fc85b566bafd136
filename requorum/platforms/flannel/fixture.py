"""What a step may ask of Flannel on the hosts that have it. Reads only."""

from __future__ import annotations

import time
from dataclasses import replace
from datetime import datetime, timezone

from requorum.diagnosis.endpoints import (
    HostAddresses,
    describe_unknown_url,
    disagreements,
    host_of_url,
    unknown_urls,
    unserved_urls,
)
from requorum.engine.client_host import ClientHost
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.run import Run
from requorum.engine.survey import UnexpectedOutputError
from requorum.facts.client_host import AnyFacts, ClientHostFacts
from requorum.facts.host import MissingFactError
from requorum.platforms.flannel import config
from requorum.platforms.flannel import facts as flannel_facts
from requorum.platforms.flannel.facts import NO_API, NO_NETWORK, SERVED, UNKNOWN, Lease
from requorum.platforms.openshift.fixture import Masters

MEND = (
    "look at it on that host: systemctl status flanneld, journalctl -u flanneld; mend what is named, then run the same "
    "command again: everything else is done"
)

WAITS_FOR_ITSELF = (
    "docker waits for flanneld, flanneld for etcd, and etcd for docker. Type there: systemctl disable flanneld && "
    "systemctl start docker; then run the same command again. When the cluster is recovered, on one host after the other: "
    "systemctl start flanneld && systemctl enable flanneld && systemctl restart docker, which gives it Flannel's subnet, and "
    "restarts etcd: wait until that answers again before the next host"
)

UNNAMED = (
    "leases of Flannel at an address by which no host of the inventory is known: {number} ({shown}). /etc/sysconfig/flanneld of "
    "a node that the inventory does not name is not edited, which matters where a member goes for good: see docs/flannel.md"
)
SHOWN = 5
"""So many of them are named."""

_V2 = {
    NO_API: "etcd {where} serves no v2 API, which Flannel needs: ETCD_ENABLE_V2=true in etcd.conf (etcd from 3.4 on)",
    NO_NETWORK: "etcd {where} has no network of Flannel below {prefix} (v2 data)",
    UNKNOWN: "etcd {where} does not answer by the v2 API now: which leases Flannel has cannot be told",
}


class FlannelHosts:
    """Flannel on the hosts of the inventory, and the members that its configuration is to name."""

    def __init__(self, run: Run) -> None:
        self._run, self._cluster, self._masters = run, Cluster(run), Masters(run)

    def __repr__(self) -> str:
        return f"Flannel on the hosts of {self._cluster}"

    @property
    def places(self) -> HostAddresses:
        """By which names and addresses each host is known."""
        return self._masters.places

    @property
    def urls(self) -> dict[str, str]:
        """What to write for a host that a configuration has never named."""
        return self._masters.urls

    @property
    def remaining(self) -> tuple[str, ...]:
        """The hosts of the members that are left while others are away."""
        return self._masters.remaining

    def listed(self) -> tuple[str, ...]:
        """The hosts of the members as the survivor lists them now; in a plan, as the changes so far leave them."""
        return self._masters.listed()

    def now(self, client: ClientHost) -> flannel_facts.Flannel:
        """Flannel on a host, now. Raises MissingFact for a host without it."""
        return _of(client.name, client.read_facts("flannel").flannel)

    def facts(self, client: ClientHost) -> AnyFacts:
        """A host with Flannel read now; of one beside the cluster, which has no member, the survivor tells the leases."""
        found = client.read_facts("flannel")
        if self._run.model is not None or not isinstance(found, ClientHostFacts) or found.flannel is None:
            return found
        keys, leases = self._told_by_survivor(found.flannel.config.prefix)
        return replace(found, flannel=replace(found.flannel, keys=keys, leases=leases))

    def problems(self, client: ClientHost) -> list[str]:
        """What keeps Flannel on a host from being changed safely; empty where it may."""
        found = _of(client.name, client.surveyed.flannel)
        lines = client.unfit
        lines += [f"{what} is not there: the proof of a restarted flanneld needs it" for what in found.missing]
        lines += self._waits_for_itself(client)
        return lines + [
            f"{config.PATH}, line {found.config.line}: {describe_unknown_url(url)}"
            for url in unknown_urls(client.name, found, self.places)
        ]

    def _waits_for_itself(self, client: ClientHost) -> list[str]:
        """The survivor's host has rebooted: docker requires flanneld, that needs etcd, and etcd docker. No start gets through."""
        facts = client.surveyed
        if isinstance(facts, ClientHostFacts) or client.name != self._cluster.diagnosis.survivor:
            return []
        found = facts.flannel
        held = found is not None and found.holds_docker and found.active != "active"
        return [WAITS_FOR_ITSELF] if held and facts.unit.runtime.kind != "service" else []

    def notes(self, client: ClientHost) -> list[str]:
        """What of Flannel on a host should be known before anything is changed."""
        found = _of(client.name, client.surveyed.flannel)
        said = [] if found.is_to_run else [f"flanneld does not run here ({found.active}): it is not started"]
        said += self.unserved(client)
        survivor, keys, leases, where = self._cluster.diagnosis.survivor, found.keys, found.leases, "here"
        if isinstance(client.surveyed, ClientHostFacts):
            (keys, leases), where = self._told_by_survivor(found.config.prefix), f"on {survivor}"
        elif client.name != survivor:  # of an emptied host nothing else was to be expected; the survivor's data counts
            return said
        if keys != SERVED and found.kept is None:
            said.append(_V2[keys].format(where=where, prefix=found.config.prefix))
        unnamed = [lease.address for lease in leases if lease.address not in self._masters.all_places]
        told_by = next(name for name in self._run.hosts("flannel") if name == survivor or name in self._run.beside)
        if unnamed and client.name == told_by:  # once is enough
            said.append(UNNAMED.format(number=len(unnamed), shown=", ".join(unnamed[:SHOWN])))
        return said

    def unserved(self, client: ClientHost) -> list[str]:
        """The urls in a host's configuration whose port or scheme is not their member's, in words."""
        return unserved_urls(client.name, _of(client.name, client.surveyed.flannel), self._cluster.reached, self.places)

    def named(self, client: ClientHost) -> set[str]:
        """The hosts that a host's configuration names now, and the urls that mean none of them."""
        return {host_of_url(url, client.name, self.places) or url for url in self.now(client).config.urls}

    def member_beside(self, client: ClientHost) -> EtcdMember:
        """The member on this host, which may restart with docker; where none is to run here, the survivor."""
        return self._cluster.member(
            client.name if client.name in self._run.hosts("whole") else self._cluster.survivor.name
        )

    def disagreements(self, client: ClientHost) -> list[str]:
        """How a host's configuration differs now from the member list; empty where it agrees."""
        return disagreements(client.name, self.now(client), frozenset(self.listed()), self.places)

    def lost_leases(self, client: ClientHost) -> list[str]:
        """The leases that this host noted down, that etcd does not have now, and that have not ended by themselves."""
        return [f"{one.subnet} of {one.address}, until {one.ends}" for one in self._gone(client) if not _has_ended(one)]

    def ended_leases(self, client: ClientHost) -> list[str]:
        """The leases that have ended by themselves since this host noted them down, in words."""
        return [
            f"the lease {one.subnet} of {one.address} ended at {one.ends}"
            for one in self._gone(client)
            if _has_ended(one)
        ]

    def _gone(self, client: ClientHost) -> list[Lease]:
        kept = self.now(client).kept or ()
        there = {(one.subnet, one.address) for one in self._leases(client)} if kept else set()
        return [one for one in kept if (one.subnet, one.address) not in there]

    def _leases(self, client: ClientHost) -> tuple[Lease, ...]:
        """As the member on this host has them, or, where it is no member, the survivor. Raises MissingFact."""
        here = _of(client.name, self.facts(client).flannel)
        keys, leases = here.keys, here.leases
        if keys != SERVED and client.name != self._cluster.diagnosis.survivor:
            keys, leases = self._told_by_survivor(here.config.prefix)
        if keys != SERVED:
            raise MissingFactError(client.name, "Flannel's leases in etcd (v2 API)", keys)
        return leases

    def _told_by_survivor(self, prefix: str) -> tuple[str, tuple[Lease, ...]]:
        survivor = self._cluster.survivor.name
        answer = self._run.remotes[survivor].run(flannel_facts.keys_command(prefix), seconds=15)
        try:
            return flannel_facts.parse_keys(answer.stdout)
        except ValueError as error:
            advice = "look at Flannel's keys in etcd (v2 API)"
            raise UnexpectedOutputError(survivor, expected="Flannel's keys", found=str(error), advice=advice) from None


def _has_ended(lease: Lease) -> bool:
    """By its own end, and the clock here; one without an end never does."""
    if not lease.ends:
        return False
    ends = datetime.strptime(lease.ends[:19], "%Y-%m-%dT%H:%M:%S").replace(tzinfo=timezone.utc)
    return ends.timestamp() <= time.time()


def _of(name: str, found: flannel_facts.Flannel | None) -> flannel_facts.Flannel:
    if found is None:
        raise MissingFactError(name, "Flannel", "a host without /etc/sysconfig/flanneld")
    return found
