"""Verify a control plane through its API servers. Mirror pods are never read: those of dead hosts still say Running."""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import TypeVar

from requorum.common import progress
from requorum.common.problems import Problem
from requorum.common.shell import call
from requorum.common.threads import read_each
from requorum.common.waiting import wait_out
from requorum.hosts.clients.kubernetes import api, objects
from requorum.hosts.clients.kubernetes.api import Lease
from requorum.hosts.clients.kubernetes.facts import (
    API,
    COMPONENTS,
    CONTROLLERS,
    PIDS,
    ControlPlaneHost,
    log_command,
)
from requorum.hosts.clients.kubernetes.objects import RESOURCES, Listing, Resource
from requorum.hosts.diagnosis.control_plane import restart_command
from requorum.hosts.recovery.run import Run
from requorum.plugin.steps.assertions import ProblemsFoundError
from requorum.remote import harmless

Parsed = TypeVar("Parsed")

_INSPECT = f"Read the API server's log on that host, and correct the fault:\n  {log_command(API)}"
_RESTART = f"Restart the control plane, on one host at a time:\n  {restart_command(*COMPONENTS)}"
_LIST_SECONDS = 600
_EXITING_SECONDS = 50
"""The kubelet starts a pod again after 10, 20 and 40 seconds."""


class _QueryError(Exception):
    """A query has failed. The message is the host's."""


class Verifier:
    """Checks of some API servers. Each queries all hosts at once, and can be repeated until it finds no problem.

    Example:
        wait_for(verifier.check_ready, [], timeout=120)
    """

    def __init__(
        self, run: Run, hosts: Mapping[str, ControlPlaneHost], member: str, bounds: Callable[[], list[bytes]] = list
    ) -> None:
        """`member` is the etcd host with which the caches are compared. `bounds` reads where its pages begin."""
        self._bounds = cache(bounds)
        self._run, self._hosts, self._member = run, hosts, member
        self._passed: set[tuple[str, str]] = set()
        self._first_leases: dict[str, Lease] = {}
        self._pids: dict[str, str] = {}
        self._last_running: dict[str, float] = {}
        """When each API server last had the same process as at the poll before."""

    @property
    def hosts(self) -> list[str]:
        """The hosts that are checked."""
        return list(self._hosts)

    def check_ready(self) -> list[Problem]:
        """Return a problem for each API server that is not ready."""
        # Polling on the host takes less of the CPU time that a starting API server needs.
        command = api.ready_command(5 if self._run.mode == "recovery" else 0)
        failure = Problem("kubernetes-not-ready", "", "The API server is not ready:", _INSPECT)
        return self._check_script(command, failure)

    def check_starting(self) -> list[Problem]:
        """As `check_ready`, but raise ProblemsFoundError if the API servers keep exiting, because no wait will help."""
        problems = self.check_ready()
        now = time.monotonic()
        for problem in problems:
            pids = self._run.remotes[problem.host].run(harmless(PIDS + call("pids_of", API)), seconds=30).stdout
            if problem.host not in self._pids or (pids.strip() and pids == self._pids[problem.host]):
                self._last_running[problem.host] = now
            self._pids[problem.host] = pids
        if problems and all(now - self._last_running[problem.host] > _EXITING_SECONDS for problem in problems):
            summary = "The API server does not stay running."
            raise ProblemsFoundError(replace(problem, summary=summary) for problem in problems)
        return problems

    def check_writes(self) -> list[Problem]:
        """Create a ConfigMap through each API server, find it in that server's watch cache, and delete it.

        These writes bypass the executor, so this raises RuntimeError in any mode other than a recovery.
        """
        if self._run.mode != "recovery":
            raise RuntimeError(f"a write was attempted in a run that must change nothing ({self._run.mode})")
        return self._check_script(api.WRITE, Problem("kubernetes-write-failed", "", "The API server", _INSPECT))

    def check_objects(self) -> list[Problem]:
        """Return a problem for each API server whose watch cache differs from etcd."""
        stored: dict[str, dict[str, Listing]] = {}
        try:
            for prefix in {self._hosts[name].config.prefix for name in self._pending("objects")}:
                stored[prefix] = self._stored(prefix, [(resource, 0) for resource in RESOURCES])
        except _QueryError as error:
            summary = f"The keys in etcd cannot be listed: {error}"
            return [Problem("kubernetes-cache-differs", self._member, summary, "Check etcd's health, then rerun.")]
        return self._check_each("objects", lambda name: self._compare(name, stored[self._hosts[name].config.prefix]))

    def check_leaders(self, wanted: Sequence[str] = CONTROLLERS) -> list[Problem]:
        """Return a problem for each component whose lease has not been renewed since the first call.

        Only a running leader renews a lease, which it does every two seconds. No clocks are compared.
        """
        problems = []
        for name, components in self._electing(wanted).items():
            try:
                leases = self._ask(name, api.leases_command(components), api.parse_leases)
            except _QueryError as error:
                return [Problem("kubernetes-no-leader", name, f"The leases cannot be read: {error}", _INSPECT)]
            for component, lease in leases.items():
                first = self._first_leases.setdefault(component, lease) if lease.renewed else lease
                if not lease.holder or lease.renewed == first.renewed:
                    problems.append(_no_leader(component, lease))
        return problems

    def repeat(self, check: Callable[[], list[Problem]], seconds: float) -> list[Problem]:
        """Repeat a check until it finds no problem or time is up. In a read-only run, `wait_for` tries only once."""
        return wait_out(check, seconds, interval=0.5)

    def _electing(self, wanted: Sequence[str]) -> dict[str, list[str]]:
        """Return, by host, the components whose lease is read there: on the first host that has the component."""
        components_by_host: dict[str, list[str]] = {}
        for component in wanted:
            if name := next((name for name, state in self._hosts.items() if component in state.components), ""):
                components_by_host.setdefault(name, []).append(component)
        return components_by_host

    def _compare(self, name: str, stored: Mapping[str, Listing]) -> list[Problem]:
        """Compare one cache with etcd. `stored` was read first, so a cache that is not newer must have the same objects."""
        config = self._hosts[name].config
        elsewhere = {entry.partition("#")[0].rpartition("/")[2] for entry in config.overrides}
        resources = [resource for resource in RESOURCES if resource.name not in elsewhere]
        try:
            cached = self._ask(name, objects.cached_command(resources), objects.parse, _LIST_SECONDS)
            differing = [
                resource for resource in resources if not cached[resource.name].has_same_objects(stored[resource.name])
            ]
            newer = [
                (resource, at)
                for resource in differing
                if (at := cached[resource.name].revision) > stored[resource.name].revision
            ]
            stored = {**stored, **(self._stored(config.prefix, newer) if newer else {})}
        except _QueryError as error:
            summary = f"The API server's watch cache cannot be compared with etcd: {error}"
            if "future revision" in str(error):
                summary = "The API server's watch cache is ahead of etcd. It contains writes that etcd has lost."
            return [Problem("kubernetes-cache-differs", name, summary, _RESTART)]
        differences = [
            f"{resource.name}: {held.count} in the cache at revision {held.revision}, {etcd.count} in etcd at "
            f"{etcd.revision}{', with other names or versions' if held.count == etcd.count else ''}"
            for resource in differing
            if not (held := cached[resource.name]).has_same_objects(etcd := stored[resource.name])
        ]
        summary = "\n".join(["The API server's watch cache differs from etcd.", *differences])
        return [Problem("kubernetes-cache-differs", name, summary, _RESTART)] if differences else []

    def _stored(self, prefix: str, wanted: list[tuple[Resource, int]]) -> dict[str, Listing]:
        bounds = objects.bounds_input(self._bounds())
        script = objects.stored_command(prefix, wanted, reads_bounds=bool(bounds))
        seconds = _LIST_SECONDS + 2 * len(self._bounds())
        with progress.task("List the objects in etcd", self._member):
            return self._query(self._member, script, objects.parse, seconds, bounds)

    def _check_script(self, script: str, failure: Problem) -> list[Problem]:
        """Run a script on each host. Where it fails, its error continues the summary of `failure`."""

        def check(name: str) -> list[Problem]:
            try:
                self._ask(name, script, str)
            except _QueryError as error:
                return [replace(failure, host=name, summary=f"{failure.summary} {error}")]
            return []

        return self._check_each(failure.code, check)

    def _pending(self, kind: str) -> list[str]:
        return [name for name in self._hosts if (kind, name) not in self._passed]

    def _check_each(self, kind: str, check: Callable[[str], list[Problem]]) -> list[Problem]:
        """Run a check on the hosts that have not passed it yet."""
        problems_by_host = read_each(self._pending(kind), check)
        self._passed |= {(kind, name) for name, problems in problems_by_host.items() if not problems}
        return [problem for problems in problems_by_host.values() for problem in problems]

    def _ask(self, name: str, script: str, parse: Callable[[str], Parsed], seconds: float = 60) -> Parsed:
        config = self._hosts[name].config
        return self._query(name, api.client(config.address, config.port) + script, parse, seconds)

    def _query(
        self, name: str, script: str, parse: Callable[[str], Parsed], seconds: float, stdin: bytes = b""
    ) -> Parsed:
        run = partial(self._run.remotes[name].run, harmless(script), seconds=seconds)
        result = run(stdin=stdin) if stdin else run()
        try:
            if result.exit != 0:
                raise ValueError(result.stderr.strip().rpartition("\nError: ")[2] or f"exit {result.exit}")
            return parse(result.stdout)
        except ValueError as error:
            raise _QueryError(str(error)) from None


def _no_leader(component: str, lease: Lease) -> Problem:
    holder = lease.holder.rpartition("_")[0] or lease.holder
    state = f"Its lease belongs to {holder}, which last renewed it at {lease.renewed}."
    summary = f"{component} has no leader. {state if holder else 'Its lease is free, or cannot be read.'}"
    remedy = f"Read its log on the control plane hosts, and correct the fault:\n  {log_command(component)}"
    return Problem("kubernetes-no-leader", "", summary, remedy)
