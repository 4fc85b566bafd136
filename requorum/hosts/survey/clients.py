"""Survey the clients of etcd, both on its own hosts and on hosts that have only clients."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from requorum.hosts.facts import client_host
from requorum.hosts.facts.client_host import ClientHostFacts
from requorum.hosts.facts.clients import ClientState
from requorum.hosts.facts.host import QUICK_FACTS
from requorum.hosts.platform import Platform
from requorum.hosts.survey.answers import Answers, is_incomplete
from requorum.hosts.survey.readers import PendingRead, Readers, or_unreachable
from requorum.remote import (
    Remote,
    RemoteError,
)
from requorum.remote import lock as hostlock
from requorum.remote.answers import (
    NOT_UNDERSTOOD,
)
from requorum.run.unknown import Needed, UnreachableHost, UnsurveyedError


@dataclass(frozen=True)
class ClientHostSurveyor:
    remotes: Mapping[str, Remote]
    platforms: Sequence[Platform[Any]] = ()
    _readers: Readers = field(default_factory=Readers, init=False, repr=False, compare=False)

    def pending(self) -> dict[str, PendingRead]:
        """Return the reads that `all` is waiting for, by host. It is safe to call this from another thread."""
        return self._readers.pending()

    def all(self) -> dict[str, ClientHostFacts | UnreachableHost]:
        return self._readers.each(
            self.remotes, "facts", lambda name: or_unreachable(name, lambda: self.read_host(name))
        )

    def read_host(self, name: str) -> ClientHostFacts:
        """Return the facts of one host. Raises RemoteError.

        A host that times out or gives an unusable answer counts as unreachable, so that it does not hold up the recovery.
        """
        batch = {**client_host.COMMANDS, **client_commands(self.platforms, name, again=False)}
        outputs = self.remotes[name].batch(batch, together=quick_facts(self.platforms))
        if late := [fact for fact, output in outputs.items() if is_incomplete(output)]:
            reason, advice = f"no complete output in time ({', '.join(late)})", "Check whether the host is overloaded."
            raise RemoteError(name, expected="complete output from the survey commands", found=reason, advice=advice)
        answers = Answers(name, outputs, None)
        clients = parse_clients(answers, self.platforms, {})
        identity = answers.attempt("machine", client_host.parse, None)
        lock = answers.attempt("lock", hostlock.parse, hostlock.FREE)
        if identity is None or answers.unknown:
            reasons = "; ".join(f"{fact}: {reason}" for fact, reason in answers.unknown.items())
            raise UnsurveyedError(name, expected="valid answers to the survey", found=reasons, advice=NOT_UNDERSTOOD)
        return ClientHostFacts(name=name, machine=identity, lock=lock, clients=clients)

    def again(self, facts: ClientHostFacts, *names: str) -> ClientHostFacts:
        """Return a host's facts with the named clients read again. Raises RemoteError."""
        available = client_commands(self.platforms, facts.name, again=True)
        batch = {fact: available[fact] for fact in expand_clients(names, facts.clients)}
        if not batch:
            return facts
        outputs = self.remotes[facts.name].batch(batch, together=quick_facts(self.platforms))
        return replace(facts, clients=parse_clients(Answers(facts.name, outputs, ()), self.platforms, facts.clients))


def expand_clients(names: Iterable[str], clients: Collection[str]) -> list[str]:
    """Return the names of facts, with each client in place of `clients`."""
    return [fact for name in names for fact in (clients if name == "clients" else [name])]


def client_commands(platforms: Sequence[Platform[Any]], host: str, *, again: bool) -> dict[str, str]:
    return {platform.name: command for platform in platforms if (command := platform.command(host, again=again))}


def quick_facts(platforms: Sequence[Platform[Any]]) -> frozenset[str]:
    return frozenset({*QUICK_FACTS, *(platform.name for platform in platforms if platform.is_quick)})


def parse_clients(
    answers: Answers, platforms: Sequence[Platform[Any]], known: Mapping[str, ClientState]
) -> dict[str, ClientState]:
    """Return the clients on a host. Those that the batch did not include are taken from `known`."""
    clients = dict(known)
    for platform in platforms:
        output = answers.outputs.get(platform.name)
        if output is None:
            continue
        platform.check_output(answers.host, output)
        state = answers.attempt(platform.name, partial(platform.parse, known=known.get(platform.name)), None)
        if platform.may_have_api_server(output):
            answers.refuse_if_unknown(platform.name, Needed.API_SERVER)
        if state is None:
            clients.pop(platform.name, None)
        else:
            clients[platform.name] = state
    return clients
