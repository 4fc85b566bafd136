"""What Requorum knows about a client of etcd, whichever platform it belongs to.

A client has one configuration file that lists etcd endpoints, and one or more processes that read it at startup. While a
recovery is under way, the host also has a saved copy of the original file and one file for each pending restart. Those files
let an interrupted recovery resume or roll back.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import ClassVar, Protocol, TypeVar

State = TypeVar("State", bound="ClientState")


class UrlList(Protocol):
    """One setting that lists etcd endpoints."""

    @property
    def field(self) -> str:
        """The name of the setting."""

    @property
    def urls(self) -> tuple[str, ...]:
        """The endpoints, in the order written."""


class EndpointConfig(Protocol):
    """A client's configuration file."""

    @property
    def text(self) -> str:
        """The content of the file."""

    @property
    def urls(self) -> tuple[str, ...]:
        """Every endpoint in the file, without duplicates."""

    @property
    def lists(self) -> Sequence[UrlList]:
        """The settings that list endpoints."""

    def line_of(self, url: str) -> int:
        """Return the line on which an endpoint is written."""

    def edited(self, keep: Callable[[str], bool], added: Callable[[Collection[str]], Sequence[str]]) -> str:
        """Return the content with only the endpoints that `keep` accepts, plus those that `added` returns for them."""


class HasClients(Protocol):
    """The facts of an etcd host or of a client-only host."""

    @property
    def clients(self) -> Mapping[str, ClientState]:
        """The clients on the host, by name."""


@dataclass(frozen=True)
class ClientState(ABC):
    """The state of one client of etcd on one host. Each platform has a subclass."""

    name: ClassVar[str]
    """The key in `facts.clients`, and the name of the fact that reads this state."""
    role: ClassVar[str]
    """The role of the hosts on which this client is in use."""
    path: ClassVar[str]
    original_path: ClassVar[str]
    """Where a recovery saves the original file until it lists every member again."""
    restart_files: ClassVar[Mapping[str, str]]
    """For each process, in restart order, the file that records a pending restart. It is executable once that has begun."""
    needs_names_in_certificate: ClassVar[bool] = False
    """A new member's certificate must contain the names by which this client addresses its host."""
    may_have_one_endpoint: ClassVar[bool] = False
    """The client may use only its own host's member, or a proxy. Such an endpoint does not follow the member list."""
    has_own_rollback: ClassVar[bool] = False
    """The platform has its own step for an abort, so the generic steps neither restore nor verify this client."""

    config: EndpointConfig
    original: EndpointConfig | None = None
    """The configuration before a recovery edited it; None if no copy is saved."""
    pending_restarts: tuple[str, ...] = ()
    """The processes that still run with an earlier configuration."""
    began: tuple[str, ...] = ()
    """The processes whose restart was interrupted or failed. They may already run with the present configuration."""

    @classmethod
    def of(cls: type[State], facts: HasClients) -> State | None:
        """Return this client's state on a host; None if the host does not have it."""
        state = facts.clients.get(cls.name)
        return state if isinstance(state, cls) else None

    @staticmethod
    @abstractmethod
    def parse_config(text: str) -> EndpointConfig | None:
        """Return the configuration in a text; None if it lists no endpoints. Raises ValueError."""

    @property
    @abstractmethod
    def summary(self) -> tuple[str, str]:
        """A label and a description for the survey's record."""

    @property
    @abstractmethod
    def restart_advice(self) -> str:
        """How to restart the client by hand, with each command on its own line."""

    def describe_process(self, process: str) -> str:
        """Return the name of one of the client's processes for use in a sentence."""
        return process

    @property
    def in_use(self) -> bool:
        """The client is meant to run on this host. One that is merely installed is left alone."""
        return True

    @property
    def should_run(self) -> bool:
        """The client's processes are running or trying to start, so a recovery restarts them."""
        return True

    @property
    def saved_files(self) -> tuple[str, ...]:
        """The files that a recovery has saved and must remove, other than the original and the restart files."""
        return ()

    @property
    def is_edited(self) -> bool:
        """The configuration differs from the saved original, which a rollback has to restore."""
        return not self.has_own_rollback and self.original is not None and self.original.text != self.config.text

    def may_have_restarted(self, process: str) -> bool:
        """Return whether a process may have been restarted since an edit that a rollback undoes."""
        return not self.has_own_rollback and (process in self.began or process not in self.pending_restarts)

    def with_pending_restart(self: State, process: str) -> State:
        pending = {*self.pending_restarts, process}
        return replace(self, pending_restarts=tuple(name for name in self.restart_files if name in pending))

    def without_pending_restart(self: State, process: str) -> State:
        return replace(self, pending_restarts=tuple(name for name in self.pending_restarts if name != process))

    def with_file(self: State, path: str, text: str | None) -> State:
        """Return the state after a file is written, or removed if `text` is None. Other files make no difference."""
        if path == self.path and text is not None:
            return replace(self, config=self.parse_config(text) or self.config)
        if path == self.original_path:
            return replace(self, original=None if text is None else self.parse_config(text))
        for process, restart_file in self.restart_files.items():
            if path == restart_file:
                return self.without_pending_restart(process) if text is None else self.with_pending_restart(process)
        return self


def client_roles(facts: HasClients) -> set[str]:
    return {client.role for client in facts.clients.values() if client.in_use}
