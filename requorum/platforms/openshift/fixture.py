"""What a step may ask of the OpenShift masters and of their APIs. Reads only, but for the proof that an API writes."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from pathlib import PurePosixPath
from typing import TypeVar

from requorum.diagnosis.endpoints import (
    HostAddresses,
    describe_unknown_url,
    disagreements,
    host_addresses,
    host_of_url,
    hosts_of,
    unknown_urls,
    unserved_urls,
)
from requorum.diagnosis.unreachable import describe_deferred_edit
from requorum.diagnosis.verdict import Verdict
from requorum.engine.client_host import ClientHost
from requorum.engine.cluster import Cluster
from requorum.engine.run import Run
from requorum.engine.survey import UnexpectedOutputError
from requorum.etcd.storage.expected_state import mod_revisions
from requorum.facts.certificates import RENEWAL
from requorum.facts.client_host import AnyFacts, ClientHostFacts
from requorum.facts.host import HostFacts, MissingFactError, UnreachableHost
from requorum.facts.shell import CTL
from requorum.parsing.urls import host_of
from requorum.platforms.openshift import addons as openshift_addons
from requorum.platforms.openshift import api as master_api
from requorum.platforms.openshift import config
from requorum.platforms.openshift import facts as openshift_facts
from requorum.platforms.openshift.facts import Component, Master
from requorum.platforms.openshift.snapshot import FALLBACK
from requorum.remote import RemoteError

Found = TypeVar("Found")

MEND = (
    "look at it on that master: systemctl status origin-master-api origin-master-controllers (or atomic-openshift-…), of "
    "static pods master-logs api api; mend what is named, then run the same command again"
)

STALE = (
    "it lists from its memory what etcd does not hold: restart that API (`master-restart api`; up to 3.9 systemctl restart of "
    "its unit), then run the same command again"
)

EDIT = (
    "look at that host (df -h; is a file system read-only?), mend it, then run the same command again; one that runs no etcd "
    "can also be left out of the inventory: edit the file there by hand afterwards, and restart what reads it"
)

ENDED = f"the API of this master is to be restarted, and would not serve again, or could not be proven. Renew it first: {RENEWAL}"

RENEW_LATER = (
    "that holds up no recovery of etcd, but the API of this master does not serve again, or cannot be proven, before it is "
    f"renewed: {RENEWAL}"
)

RENEW_SDN = (
    "for pod in $(oc -n openshift-sdn get pods -l app=sdn -o name); do oc -n openshift-sdn delete $pod; sleep 60; done"
)
"""The SDN, the service proxy and the DNS of a node are in one pod, which a restart of the node service leaves alone."""

MISSED = (
    "what only lost members held is unknown, so etcd's revision may have gone back, and kubelets, the SDN and routers may "
    "have missed events without a word, which no restart of an API cures: restart the node service on every node "
    "(systemctl restart origin-node, or atomic-openshift-node), then, from 3.10 on, the pods of the SDN, one node after the "
    f"other ({RENEW_SDN}), then the router pods"
)

MOVED = (
    "the API or the controllers of this master have no manifest where the node service runs it: that holds up no recovery of "
    "etcd, but they do not come back before it is moved back: {}"
)

UNNAMED = (
    "an OpenShift master, too, which `masters:` of the inventory does not name: {names}. Its master-config.yaml is not edited, "
    "and its API not restarted; after a loss that goes on listing from its memory what etcd may not have. Name it there, as "
    "inventories/static-pod.yaml does, or, once the cluster is recovered, do it by hand, one master after the other: "
    "`master-restart api`, then `master-restart controllers` (up to 3.9: systemctl restart of both units)"
)

NO_OC = "oc needs the API, and that a quorum: no snapshot by `oc exec`; the data of this static pod is copied on the host instead"

LOOK = "oc -n kube-service-catalog get daemonset apiserver -o yaml; oc -n kube-system get configmaps -o yaml"


class Masters:
    """The masters of the inventory, and the members that their configuration is to name."""

    def __init__(self, run: Run) -> None:
        self._run, self._cluster = run, Cluster(run)

    def __repr__(self) -> str:
        return f"the masters of {self._cluster}"

    @property
    def places(self) -> HostAddresses:
        """By which names and addresses each host is known."""
        return host_addresses(self._run.inventory, self._run.survey)

    @property
    def all_places(self) -> HostAddresses:
        """By which names and addresses each host is known, those beside the cluster, too."""
        reached = self._run.beside.values()
        found = {
            one: facts.name
            for facts in reached
            if isinstance(facts, ClientHostFacts)
            for one in facts.machine.addresses
        }
        return {**self.places, **found, **{host.address.lower(): host.name for host in self._run.inventory.beside}}

    @property
    def silence(self) -> list[str]:
        """What becomes of the masters that are silent, in words; of those beside the cluster the verdict tells."""
        silent = [n for n in self._run.inventory.master_names if isinstance(self._run.survey.get(n), UnreachableHost)]
        return [describe_deferred_edit(name, is_master=True) for name in silent]

    @property
    def unnamed(self) -> list[str]:
        """The masters on hosts of etcd that the inventory does not name, with what is left undone there."""
        named = self._run.inventory.master_names
        found = [facts.name for facts in self._cluster.reached if facts.machine.is_master and facts.name not in named]
        return [UNNAMED.format(names=", ".join(found))] if found else []

    @property
    def urls(self) -> dict[str, str]:
        """What to write for a host that a configuration has never named: where its member tells clients to go."""
        return {facts.name: facts.conf.client_urls[0] for facts in self._cluster.reached if facts.conf.client_urls}

    @property
    def remaining(self) -> tuple[str, ...]:
        """The hosts of the members that are left while others are away."""
        return self._cluster.diagnosis.members

    def listed(self) -> tuple[str, ...]:
        """The hosts of the members as the survivor lists them now; in a plan, as the changes so far leave them."""
        found = hosts_of(self._cluster.survivor.read_facts("members").members, self.places)
        return tuple(name for name in self._run.inventory.host_names if name in found)

    def surveyed(self, name: str) -> Master:
        """What the survey read on a master. Raises MissingFact for a host that was not read as one."""
        return _master(name, ClientHost(self._run, name).surveyed)

    def now(self, client: ClientHost) -> Master:
        """A master, now. Raises MissingFact for a host that is none."""
        return _master(client.name, client.read_facts("master"))

    def unverified_before(self, client: ClientHost, component: Component) -> list[str]:
        """The masters before this one, in the inventory's order, where this component is to be restarted and proven first."""
        names = self._run.hosts("masters")
        before = [ClientHost(self._run, name) for name in names[: names.index(client.name)]]
        return [one.name for one in before if component in self.now(one).pending_restarts]

    def problems(self, name: str) -> list[str]:
        """What keeps a master from being changed safely; empty where it may."""
        found = self.surveyed(name)
        lines = [f"{what} is not there: a master needs it" for what in found.missing]
        if self._serves(name):
            lines += [f"{one}: {ENDED}" for one in found.ended]
        lines += ClientHost(self._run, name).unfit
        facts = ClientHost(self._run, name).surveyed
        if not master_api.name_of(facts):
            lines.append(
                f"the certificate of its API (servingInfo.certFile) names {', '.join(sorted(found.serving))}, and none of "
                f"{', '.join(master_api.own_names(facts))}, by which it is asked there: no oc would trust it. Name the host "
                "in the inventory as the certificate does, or give the API a certificate with one of these"
            )
        lines += filter(None, [found.config.uneditable])
        return lines + [
            f"{config.PATH}, line {found.config.line_of(url)}: {describe_unknown_url(url)}"
            for url in unknown_urls(name, found, self.places)
        ]

    def _serves(self, name: str) -> bool:
        """Its API runs on with what it has, as far as is known: a quorum answers, and no force has come between.

        Else none serves, and etcd comes first: without a quorum, and in a recovery that has forced, also for a master that was
        silent then, and is back.
        """
        found = self._cluster.diagnosis
        if found.down or found.verdict not in (Verdict.DEGRADED, Verdict.UNFINISHED):
            return False
        forced = any(facts.own_marker and facts.forced_by_marker for facts in self._cluster.reached)
        return not (forced or self.surveyed(name).pending_restarts or ClientHost(self._run, name).was_unreachable)

    def notes(self, name: str) -> list[str]:
        """What names members on a master and is not edited, with what to do."""
        found, known = self.surveyed(name), self.places
        away = {n for n in self._run.inventory.host_names if n not in self.remaining}
        lines = [
            f"etcd-servers-overrides says {value}: it is not edited; take members that are gone out of it by hand, then "
            f"{found.restart_command('api')}"
            for value in found.config.overrides
        ]
        lines += [MOVED.format(" && ".join(found.moved))] * bool(found.moved)
        if not self._serves(name):
            lines += [f"{one}: {RENEW_LATER}" for one in found.ended]
        named = [one for one in found.no_proxy if known.get(one.lower()) in away]
        if named:
            lines.append(
                f"NO_PROXY ({' or '.join(openshift_facts.ENVIRONMENT)}) names {', '.join(named)}: harmless; it is not edited"
            )
        return lines + self.unserved(name)

    def unserved(self, name: str) -> list[str]:
        """The urls in a master's configuration whose port or scheme is not their member's, in words."""
        return unserved_urls(name, self.surveyed(name), self._cluster.reached, self.places)

    def named(self, client: ClientHost) -> set[str]:
        """The hosts that every list of a master's configuration names now, and the urls that mean none of them."""
        found = self.now(client).config
        return {host_of_url(url, client.name, self.places) or url for url in found.urls}

    def disagreements(self, client: ClientHost) -> list[str]:
        """How a master's configuration differs now from the member list; empty where it agrees."""
        return disagreements(client.name, self.now(client), frozenset(self.listed()), self.places)

    def writes(self, client: ClientHost) -> str:
        """Write, read, watch and delete a ConfigMap through this master's API; empty where it does, else what it said.

        Raises RuntimeError in a mode that changes nothing: this is a write that is no change.
        """
        if self._run.mode != "recovery":
            raise RuntimeError(f"a write in a run that changes nothing ({self._run.mode})")
        probe = master_api.probe(self.surveyed(client.name).restart_command("api"))
        script = f"{self._here(client)}probed() {{\n{probe}\n}}\nprobed"
        # Each of four requests may wait for API groups that are gone, 15 s for each group.
        answer = self._run.remotes[client.name].run(script, seconds=150)
        return "" if answer.exit == 0 else answer.stderr.strip() or f"exit {answer.exit}"

    def stale(self, client: ClientHost) -> list[str]:
        """What this master's API lists from its memory and etcd does not hold, or the other way round."""
        listed, held = self._from_memory(client), self._in_etcd(client)
        return sorted(
            f"{name}: the API lists revision {listed.get(name, 'none')}, etcd holds {held.get(name, 'none')}"
            for name in listed.keys() | held.keys()
            if listed.get(name) != held.get(name)
        )

    def saved_without_oc(self, facts: HostFacts, folder: PurePosixPath) -> str:
        """Why the snapshot in a folder was saved on the host, where oc was to do it; empty where oc did, or was not to."""
        if not facts.by_oc:
            return ""
        script = f"cat {shlex.quote(str(folder / FALLBACK))} 2>/dev/null || true"
        return self._run.remotes[facts.name].run(script, seconds=30).stdout.strip()

    def manual_tasks(self) -> list[str]:
        """What is left to an administrator, in words: who may have missed events, and what else names members."""
        if not self._run.hosts("masters"):
            return self.unnamed
        forced = any(facts.forced_by for facts in self._cluster.reached)
        lines = [*self.unnamed, *([MISSED] if forced or self._cluster.diagnosis.verdict is Verdict.LOST else [])]
        try:
            wanted, held = set(self.listed()), self._held()
        except RemoteError as error:  # it must not make a recovery that has ended a failed one
            return [
                *lines,
                f"whom the service catalog, Calico and Nuage name could not be read ({error.found}): {LOOK}",
            ]
        known, apis, here = self.places, self.all_places, self._run.hosts("masters")
        for holder, urls in held.urls.items():
            named = {known[host] for url in urls if (host := host_of(url)) in known}
            lines.append(holder.disagreement(named, wanted))
        lines += [
            f"an API server at {address}, where no reached master is known to be, has a lease in etcd: if it is gone, the "
            "service `kubernetes` sends clients there until that ends; oc -n default get endpoints kubernetes shows it"
            for address in held.leases
            if apis.get(address) not in here
        ]
        return [line for line in lines if line]

    def _held(self) -> openshift_addons.AddonEndpoints:
        """What the API keeps in etcd that names members and is not edited, or API servers, from the survivor."""
        survivor = self._cluster.survivor.name
        prefix = self.surveyed(self._run.hosts("masters")[0]).config.prefix
        return self._asked(survivor, openshift_addons.command(prefix), openshift_addons.parse, "objects in etcd", MEND)

    def _here(self, client: ClientHost) -> str:
        return master_api.here(master_api.server_of(client.surveyed))

    def _from_memory(self, client: ClientHost) -> dict[str, int]:
        script = self._here(client) + master_api.LIST
        return self._asked(client.name, script, master_api.parse_list, "a list by its API", MEND)

    def _in_etcd(self, client: ClientHost) -> dict[str, int]:
        """The ConfigMaps of the same namespace, from the survivor, with a quorum."""
        prefix = f"/{self.surveyed(client.name).config.prefix}/configmaps/{master_api.NAMESPACE}/"
        script = f"{CTL}ctl get {shlex.quote(prefix)} --prefix --keys-only -w json"
        found = self._asked(self._cluster.survivor.name, script, mod_revisions, "keys in JSON", "look at etcd")
        return {key.decode(errors="replace").removeprefix(prefix): revision for key, revision in found.items()}

    def _asked(self, name: str, script: str, parse: Callable[[str], Found], expected: str, advice: str) -> Found:
        """What a host answers to a script. Raises Unexpected where it fails, or says something else than `expected`."""
        answer = self._run.remotes[name].run(script, seconds=30)
        try:
            if answer.exit != 0:
                raise ValueError(answer.stderr.strip() or f"exit {answer.exit}")
            return parse(answer.stdout)
        except ValueError as error:
            raise UnexpectedOutputError(name, expected=expected, found=str(error), advice=advice) from None


def _master(name: str, facts: AnyFacts) -> Master:
    if facts.master is None:
        raise MissingFactError(name, "a master", "a host that was not read as one")
    return facts.master
