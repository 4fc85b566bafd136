"""The object behind the `masters` fixture. It only reads, except for `writes`, which tests an API server."""

from collections.abc import Collection
from pathlib import PurePosixPath
from typing import ClassVar

from requorum.common import bundle
from requorum.common.parsing.urls import host_of
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.wording import WithoutBump
from requorum.etcd.storage.expected_state import parse_keys
from requorum.etcd.tls.certificates import RENEWAL
from requorum.hosts.clients.base import ClientFixture
from requorum.hosts.clients.openshift import addons, api, operations
from requorum.hosts.clients.openshift.facts import COMPONENTS, ENVIRONMENT, Component, Master, master_of, uses_oc
from requorum.hosts.clients.openshift.snapshot import FALLBACK
from requorum.hosts.diagnosis.endpoints import check_endpoints_known
from requorum.hosts.facts.bump import has_bumped_data
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.shell import CTL
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.remote import RemoteError
from requorum.run.change import Change
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict

_INSPECT = (
    "Check the API server and the controllers on that master. If they are static pods:\n"
    "  master-logs api api\n"
    "If they are systemd units:\n"
    "  systemctl status '*-master-api.service' '*-master-controllers.service'\n"
    "Fix what is reported, then run the same command again."
)
"""What to do if a component does not restart or respond."""


RENEW_SDN = (
    "for pod in $(oc -n openshift-sdn get pods -l app=sdn -o name); do oc -n openshift-sdn delete $pod; sleep 60; done"
)
"""Restarts the pod that runs each node's SDN, service proxy and DNS. Restarting the node service does not."""

_RESTART_WATCHERS = (
    "Kubelets, the SDN and routers may have missed events without reporting it. Restarting the API servers does not fix that.\n"
    "Restart the node service on every node (it may be named atomic-openshift-node):\n"
    "  systemctl restart origin-node\n"
    "From OpenShift 3.10 on, then restart the SDN pods, one node at a time:\n"
    f"{RENEW_SDN}\n"
    "Finally, restart the router pods."
)
MISSED = (
    f"etcd's revision may have gone back, because it is unknown what only the lost members had. {_RESTART_WATCHERS}"
)
MISSED_AFTER_RESTORE = f"etcd's revision has gone back to that of the snapshot. {_RESTART_WATCHERS}"

_UNLISTED = (
    "These hosts are OpenShift masters, but are not listed under `masters:` in the inventory: {names}. "
    "Their master-config.yaml is not edited, and their API servers are not restarted. "
    "After a loss of quorum, those may keep serving cached objects that etcd no longer has.\n"
    f"List the hosts as in {bundle.shown('inventories/static-pod.yaml')}. "
    "Or update them by hand after the recovery, one at a time:\n"
    "  master-restart api\n"
    "  master-restart controllers\n"
    "Up to OpenShift 3.9, restart both systemd units instead."
)

_INSPECT_ADDONS = (
    "  oc -n kube-service-catalog get daemonset apiserver -o yaml\n  oc -n kube-system get configmaps -o yaml"
)


class Masters(ClientFixture[Master]):
    """The OpenShift masters of the inventory."""

    fact: ClassVar[str] = Master.name
    _state = staticmethod(master_of)

    def __repr__(self) -> str:
        return f"the masters of {self._cluster}"

    # Before the recovery

    @property
    def unreachable_notes(self) -> list[str]:
        """A note for each unreachable master that is also an etcd host. The verdict reports client-only hosts."""
        return [
            f"The master {name} is unreachable. Rerun this command when it is back, to update its API server."
            for name in self._run.inventory.master_names
            if isinstance(self._run.survey.get(name), UnreachableHost)
        ]

    @property
    def unlisted_notes(self) -> list[str]:
        """A note on the etcd hosts that are masters although the inventory does not list them as such."""
        names = [facts.name for facts in self._cluster.reached if self._is_unlisted(facts)]
        return [_UNLISTED.format(names=", ".join(names))] if names else []

    def unlisted_note(self, facts: HostFacts) -> str:
        """Return a note for the checks if a host is a master that the inventory does not list; otherwise empty."""
        if not self._is_unlisted(facts):
            return ""
        return (
            "This host is an OpenShift master, but is not listed under `masters:` in the inventory. "
            "Its master-config.yaml is not checked."
        )

    def _is_unlisted(self, facts: HostFacts) -> bool:
        return facts.machine.is_master and facts.name not in self._run.inventory.master_names

    def problems(self, name: str) -> list[Problem]:
        """Return what prevents a master from being edited and restarted safely."""
        client, master = ClientHost(self._run, name), self.surveyed(name)
        problems = [
            Problem("master-missing-file", name, f"The master lacks {what}.", "Install or restore it on that host.")
            for what in master.missing
        ]
        if self._is_serving(name):
            problems += [
                Problem(
                    "master-certificate-expired",
                    name,
                    f"{expired}. The API server has to be restarted, and would not come back or could not be verified.",
                    f"Renew the certificate first. See {RENEWAL}.",
                )
                for expired in master.expired
            ]
        problems += client.problems
        if not master.api_name(client.surveyed):
            problems.append(
                Problem(
                    "master-certificate-names",
                    name,
                    f"The API server's certificate (servingInfo.certFile) is for {', '.join(sorted(master.serving))}. "
                    f"It has none of this host's names ({', '.join(master.own_names(client.surveyed))}), so oc would "
                    "not trust it.",
                    "Give the host a name from the certificate in the inventory, or issue a certificate with one of its names.",
                )
            )
        if reason := master.config.uneditable:
            remedy = f"Rewrite the endpoint lists in {master.path} as plain YAML lists."
            problems.append(Problem("master-config-not-editable", name, reason, remedy))
        return problems + check_endpoints_known(name, master, self.addresses)

    def check_manifests(self, name: str) -> list[Problem]:
        """Return a problem if the manifest of the API server or of the controllers has been moved away."""
        commands = "\n  ".join(self.surveyed(name).moved)
        if not commands:
            return []
        summary = (
            "The static pod manifest of the API server or the controllers has been moved away, so the pod cannot start."
        )
        return [Problem("master-manifest-moved", name, summary, f"Move it back:\n  {commands}")]

    def _is_serving(self, name: str) -> bool:
        """Return whether a master's API server is probably still serving: etcd has quorum, and was not forced.

        Otherwise the API server is of no use anyway, and recovering etcd comes first. That includes a master that was
        unreachable at the forced start and is back.
        """
        diagnosis = self._cluster.diagnosis
        if self._run.assumed is not None:  # the cluster is healthy
            return True
        if diagnosis.down or diagnosis.verdict not in (Verdict.DEGRADED, Verdict.UNFINISHED):
            return False
        forced = any(facts.own_marker and facts.forced_by_marker for facts in self._cluster.reached)
        return not (forced or self.surveyed(name).pending_restarts or ClientHost(self._run, name).was_unreachable)

    def notes(self, name: str) -> list[str]:
        """Return what the operator should know about a master, although it does not block the recovery."""
        master, known = self.surveyed(name), self.addresses
        notes = [
            f"etcd-servers-overrides is set to {value}. Requorum does not edit it. "
            f"Remove former members from it by hand, then run:\n  {master.restart_command('api')}"
            for value in master.config.overrides
        ]
        notes += [
            f"{problem.summary} This does not block the recovery of etcd. {problem.remedy}"
            for problem in self.check_manifests(name)
        ]
        if not self._is_serving(name):
            notes += [
                f"{expired}. This does not block the recovery of etcd. Until the certificate is renewed, this API server "
                f"will not come back or cannot be verified. See {RENEWAL}."
                for expired in master.expired
            ]
        leaving = {host for host in self._run.inventory.host_names if host not in self.remaining}
        if listed := [name for name in master.no_proxy if known.get(name.lower()) in leaving]:
            notes.append(
                f"NO_PROXY in {' or '.join(ENVIRONMENT)} lists {', '.join(listed)}. This is harmless, and is not edited."
            )
        return notes + [f"{problem.summary}\n{problem.remedy}" for problem in self.unserved(name)]

    # Editing and restarting

    def _set_endpoints(self, facts: AnyFacts, hosts: Collection[str], *, restart: bool) -> list[Change]:
        return operations.set_endpoints(facts, hosts, self.urls, self.addresses, restart=restart)

    def restart(self, client: ClientHost, component: Component) -> list[Change]:
        """Return the change that restarts and verifies a component, if its restart is pending."""
        return operations.restart(client.read_facts(self.fact), component)

    def unverified_before(self, client: ClientHost, component: Component) -> list[str]:
        """Return the masters before this one, in inventory order, on which a component's restart is still pending."""
        names = self._run.hosts(Master.role)
        before = [ClientHost(self._run, name) for name in names[: names.index(client.name)]]
        return [master.name for master in before if component in self.now(master).pending_restarts]

    def check_restart_order(self, client: ClientHost, component: Component) -> list[Problem]:
        """Return a problem for each earlier master on which a component has not been restarted and verified yet."""
        return [self._not_restarted(name, component) for name in self.unverified_before(client, component)]

    def check_restarted(self, client: ClientHost, *components: Component) -> list[Problem]:
        """Return a problem for each of these components (by default, all) whose restart is pending on a master."""
        pending = self.now(client).pending_restarts
        return [
            self._not_restarted(client.name, component)
            for component in components or COMPONENTS
            if component in pending
        ]

    def _not_restarted(self, name: str, component: Component) -> Problem:
        summary = f"The restart of {self.surveyed(name).describe_process(component)} has not been verified."
        return Problem("master-not-restarted", name, summary, _INSPECT)

    # Verifying

    def check_writes(self, client: ClientHost) -> list[Problem]:
        """Create, read, watch and delete a Service through this master's API server; return a problem if that fails.

        This write bypasses the executor, so it raises RuntimeError in any mode other than a recovery.
        """
        if self._run.mode != "recovery":
            raise RuntimeError(f"a write was attempted in a run that must change nothing ({self._run.mode})")
        probe = api.probe(self.surveyed(client.name).restart_command("api"))
        script = f"{self._local_oc(client)}probed() {{\n{probe}\n}}\nprobed"
        # Each of the four requests may wait 15 s for every API group whose server is down.
        result = self._run.remotes[client.name].run(script, seconds=150)
        if result.exit == 0:
            return []
        summary = f"A test write through the API server failed: {result.stderr.strip() or f'exit {result.exit}'}"
        return [Problem("master-write-failed", client.name, summary, _INSPECT)]

    def check_watch_cache(self, client: ClientHost) -> list[Problem]:
        """Return a problem if the Services in this master's watch cache differ from those in etcd."""
        cached, stored = self._cached_revisions(client), self._stored_revisions(client)
        differences = sorted(
            f"{name}: revision {cached.get(name, 'none')} in the cache, {stored.get(name, 'none')} in etcd"
            for name in cached.keys() | stored.keys()
            if cached.get(name) != stored.get(name)
        )
        if not differences:
            return []
        restart = self.surveyed(client.name).restart_command("api")
        summary = "\n".join(["The API server's watch cache differs from etcd.", *differences])
        remedy = f"Restart the API server on that master, then run the same command again:\n  {restart}"
        return [Problem("master-cache-stale", client.name, summary, remedy)]

    def saved_without_oc(self, facts: AnyFacts, folder: PurePosixPath) -> str:
        """Return why oc failed to save the snapshot in a directory; empty if it succeeded or was not tried."""
        if not uses_oc(facts):
            return ""
        script = sh(t"cat {folder / FALLBACK} 2>/dev/null || true")
        return self._run.remotes[facts.name].run(script, seconds=30).stdout.strip()

    # After the recovery

    def manual_tasks(self) -> list[str]:
        """Return what is left to the operator: clients that may have missed events, and add-ons that list members."""
        masters = self._run.hosts(Master.role)
        if not masters:
            return self.unlisted_notes
        forced = any(
            f.forced_by and not f.forced_by.lossless and not has_bumped_data(f, f.forced_by)
            for f in self._cluster.reached
        )
        restore = self._cluster.marker.restore
        if bump := self._run.bump:
            may_have_missed = bool(bump.clients_to_restart)
        elif restore:
            may_have_missed = not restore.bump
        else:
            may_have_missed = forced or self._cluster.diagnosis.verdict is Verdict.LOST
        missed = WithoutBump(MISSED_AFTER_RESTORE if restore else MISSED)
        tasks = [*self.unlisted_notes, *([missed] if may_have_missed else [])]
        try:
            wanted, stored = set(self.listed()), self._addon_endpoints(masters[0])
        except RemoteError as error:  # this must not turn a finished recovery into a failed one
            return [
                *tasks,
                f"The etcd endpoints of the service catalog, Calico and Nuage could not be read ({error.found}). "
                f"Check them:\n{_INSPECT_ADDONS}",
            ]
        known, all_known = self.addresses, self.all_addresses
        for addon, urls in stored.urls.items():
            listed = {known[host] for url in urls if (host := host_of(url)) in known}
            tasks.append(addon.disagreement(listed, wanted))
        tasks += [
            f"An API server at {address} has a lease in etcd, but no reached master has that address. If it is gone, the "
            "service `kubernetes` sends clients there until the lease expires. To check:\n"
            "  oc -n default get endpoints kubernetes"
            for address in stored.leases
            if all_known.get(address) not in masters
        ]
        return [task for task in tasks if task]

    def _addon_endpoints(self, master: str) -> addons.AddonEndpoints:
        command = addons.command(self.surveyed(master).config.prefix)
        return self._query(self._cluster.survivor.name, command, addons.parse, "objects in etcd", _INSPECT)

    def _local_oc(self, client: ClientHost) -> str:
        return api.here(self.surveyed(client.name).server_url(client.surveyed))

    def _cached_revisions(self, client: ClientHost) -> dict[str, int]:
        script = self._local_oc(client) + api.LIST
        return self._query(client.name, script, api.parse_list, "a list of Services from the API server", _INSPECT)

    def _stored_revisions(self, client: ClientHost) -> dict[str, int]:
        """Read the revisions of the same Services from the survivor, with a linearizable read."""
        prefix = f"/{self.surveyed(client.name).config.prefix}/services/specs/{api.NAMESPACE}/"
        script = sh(t"{CTL:raw}ctl get {prefix} --prefix --keys-only -w json")
        _, keys = self._query(self._cluster.survivor.name, script, parse_keys, "keys in JSON", "Check etcd's health.")
        return {name.decode(errors="replace").removeprefix(prefix): key.changed for name, key in keys.items()}
