"""A fake host whose answers a test gives beforehand."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.last_start import LastStart
from requorum.hosts.survey.addresses import foreign_urls
from requorum.hosts.survey.surveyor import Surveyor
from requorum.offline.logs.contact import Event
from requorum.remote import RemoteError
from requorum.run.unknown import UnreachableHost


@dataclass(frozen=True)
class Scripted(Surveyor):
    """A surveyor that returns the given facts."""

    first: dict[str, HostFacts | UnreachableHost] = field(default_factory=dict)
    later: dict[str, HostFacts] = field(default_factory=dict)
    on_disk: DataDir | None = None
    logged: tuple[Event, ...] = ()

    def read_or_unreachable(
        self, name: str, known: HostFacts | UnreachableHost | None = None
    ) -> HostFacts | UnreachableHost:
        return self.first[name]

    def again(self, facts: HostFacts, *names: str) -> HostFacts:
        if facts.name not in self.later:
            raise RemoteError(facts.name, expected="an answer", found="none", advice="")
        return self.later[facts.name]

    def data(self, facts: HostFacts) -> DataDir:
        assert self.on_disk is not None
        return self.on_disk

    def crash(self, facts: HostFacts) -> None:
        return None

    def _read_ending(self, facts: HostFacts) -> str:
        return ""

    def last_start(self, facts: HostFacts) -> LastStart:
        return LastStart()

    def contact(self, facts: HostFacts) -> tuple[Event, ...]:
        return self.logged

    def _with_listening_peers(self, reached: Mapping[str, HostFacts], seconds: float) -> dict[str, HostFacts]:
        foreign_urls(list(reached.values()))
        return {}

    def _activity(self, facts: HostFacts) -> None:
        return None

    def _with_links(self, reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
        return {}

    def _with_histories(self, reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
        return {}
