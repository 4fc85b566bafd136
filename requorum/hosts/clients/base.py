"""The part that the fixtures for clients of etcd have in common."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection
from typing import ClassVar, Generic, TypeVar

from requorum.common.problems import Problem
from requorum.hosts.clients.endpoint_list import remove_saved_original
from requorum.hosts.diagnosis.endpoints import (
    HostAddresses,
    advertised_urls,
    disagreements,
    host_addresses,
    host_of_url,
    hosts_of,
    unserved_urls,
)
from requorum.hosts.facts.client_host import AnyFacts, ClientHostFacts
from requorum.hosts.facts.clients import State
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.run import Run
from requorum.remote.answers import parse_answer
from requorum.run.change import Change

Parsed = TypeVar("Parsed")


class ClientFixture(ABC, Generic[State]):
    """One platform's clients on all hosts, and the members that they should list."""

    fact: ClassVar[str]
    """The name of the fact that reads the client."""

    def __init__(self, run: Run) -> None:
        self._run, self._cluster = run, Cluster(run)

    @staticmethod
    @abstractmethod
    def _state(facts: AnyFacts) -> State:
        """Return the client's state on a host. Raises MissingFactError if the host does not have it."""

    @abstractmethod
    def _set_endpoints(self, facts: AnyFacts, hosts: Collection[str], *, restart: bool) -> list[Change]:
        """Call the platform's `set_endpoints` operation."""

    def facts(self, client: ClientHost) -> AnyFacts:
        """Return a host's facts with this platform's client read again."""
        return client.read_facts(self.fact)

    def set_endpoints(self, client: ClientHost, hosts: Collection[str], *, restart: bool = False) -> list[Change]:
        """Return the changes that make a client list exactly these etcd hosts, and record that it needs a restart.

        With `restart`, the restart is recorded even if the endpoints are already correct.
        """
        return self._set_endpoints(self.facts(client), hosts, restart=restart)

    def set_all_endpoints(self, client: ClientHost) -> list[Change]:
        """Return the changes that make a client list every current member."""
        return self.set_endpoints(client, self.listed())

    @property
    def addresses(self) -> HostAddresses:
        """The names and addresses of the etcd hosts."""
        return host_addresses(self._run.inventory, self._run.survey)

    @property
    def all_addresses(self) -> HostAddresses:
        """The names and addresses of all hosts, including client-only hosts."""
        reached = [facts for facts in self._run.client_hosts.values() if isinstance(facts, ClientHostFacts)]
        reported = {address: facts.name for facts in reached for address in facts.machine.addresses}
        return {
            **self.addresses,
            **reported,
            **{host.address.lower(): host.name for host in self._run.inventory.client_hosts},
        }

    @property
    def urls(self) -> dict[str, str]:
        """The endpoint to write for each etcd host if a client has never listed it."""
        return advertised_urls(self._cluster.reached)

    @property
    def remaining(self) -> tuple[str, ...]:
        """The hosts that stay members while the others are removed."""
        diagnosis = self._cluster.diagnosis
        return tuple(dict.fromkeys((*diagnosis.members, *diagnosis.to_start)))

    def listed(self) -> tuple[str, ...]:
        """Return the hosts in the survivor's current member list, except those that retire. `--plan` simulates that list."""
        members = self._cluster.survivor.read_facts("members").members
        hosts = hosts_of(self._cluster.without_retiring(members), self.addresses)
        return tuple(name for name in self._run.inventory.host_names if name in hosts)

    def surveyed(self, name: str) -> State:
        """Return the client's state on a host, as surveyed. Raises MissingFactError."""
        return self._state(ClientHost(self._run, name).surveyed)

    def now(self, client: ClientHost) -> State:
        """Read the client's current state on a host. Raises MissingFactError."""
        return self._state(client.read_facts(self.fact))

    def endpoint_hosts(self, client: ClientHost) -> set[str]:
        """Return the etcd hosts that a client lists now. An endpoint of no known host is returned as its URL."""
        return {host_of_url(url, client.name, self.addresses) or url for url in self.now(client).config.urls}

    def disagreements(self, client: ClientHost) -> list[Problem]:
        """Return how a client's current endpoints differ from the member list."""
        return disagreements(client.name, self.now(client), frozenset(self.listed()), self.addresses)

    def unserved(self, client: ClientHost | str) -> list[Problem]:
        """Return the endpoints of a client whose scheme or port their member does not serve."""
        name = client if isinstance(client, str) else client.name
        return unserved_urls(name, self.surveyed(name), self._cluster.reached, self.addresses)

    def remove_original(self, client: ClientHost, *, complete: bool) -> list[Change]:
        """Return the change that removes the saved original, provided that the cluster is at full membership."""
        state = self.now(client)
        return remove_saved_original(client.name, state) if complete else []

    def _query(
        self, name: str, script: str, parse: Callable[[str], Parsed], expected: str, advice: str, seconds: float = 30
    ) -> Parsed:
        """Run a script on a host and parse its output. Raises UnexpectedOutputError if either fails."""
        return parse_answer(name, self._run.remotes[name].run(script, seconds=seconds), parse, expected, advice)
