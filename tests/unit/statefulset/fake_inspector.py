"""Run the rules on volumes that a test describes."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Problem
from requorum.etcd.storage.key_loss import KeyLoss, KeySample
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.remote.probes.disk import Room
from requorum.run.diagnosis import Diagnosis
from requorum.run.patroni.elections import ElectionForecast, Elections
from requorum.statefulset.facts.login import Login
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.facts.volume import NearbyData, Volume
from requorum.statefulset.rules.diagnose import diagnose_statefulset
from requorum.statefulset.rules.work import Forecast, Work
from tests.unit.statefulset.builders import volume


@dataclass
class FakeInspector:
    """Like the real one, it knows only the volumes that the rules have asked it to read."""

    contents: dict[str, Volume]
    other_history: tuple[str, ...] = ()
    """The pods whose data contradicts that of the rest."""
    request: str = ""
    predicted: Forecast | None = None
    credentials: Login | None = None
    other_wal: tuple[str, ...] = ()
    """The pods whose WAL contradicts that of the rest, although their databases do not show it."""
    nameless: tuple[bool, ...] = ()
    """The values of readiness with which a pod has no DNS name."""
    blank_voters: tuple[str, ...] = ()
    version: str = "3.5.16"

    def __post_init__(self) -> None:
        self._read: dict[str, Volume] = {}

    def volumes(self, replicas: Sequence[Replica]) -> dict[str, Volume]:
        assert not any(replica.node_error for replica in replicas), "no pod can start on an unreachable node"
        volumes = {replica.name: self.contents[replica.name] for replica in replicas}
        self._read |= volumes
        return volumes

    def rooms(self, replicas: Sequence[Replica]) -> dict[str, Room]:
        listings = {replica.name: self.contents[replica.name].listing for replica in replicas}
        return {name: listing.room for name, listing in listings.items() if listing}

    def served(self, replica: Replica) -> Volume:
        assert replica.is_serving
        return self.contents[replica.name]

    def shares_history(self, name: str, other: str) -> bool | None:
        assert other in self._read
        return self._compare(name, other)

    def shares_served_history(self, name: str, serving: Replica) -> bool | None:
        assert serving.is_serving
        return self._compare(name, serving.name)

    def shares_wal(self, name: str, other: str) -> bool | None:
        assert other in self.contents
        return (name in self.other_wal) == (other in self.other_wal)

    def shares_served_wal(self, name: str, serving: Replica) -> bool | None:
        assert serving.is_serving
        return self.shares_wal(name, serving.name)

    def find_served_damage(self, serving: Replica) -> str:
        return " ".join(self.served(serving).damage)

    def may_have_voted_blank(self, replica: Replica) -> bool:
        return replica.name in self.blank_voters

    def is_ahead_of(self, name: str, other: str) -> bool:
        return self._read[name].revision > self.contents[other].highest_revision and bool(self._compare(name, other))

    def has_writes(self, name: str) -> bool:
        return self.contents[name].has_writes

    def nearby(self, replicas: Sequence[Replica]) -> dict[str, tuple[NearbyData, ...]]:
        return {replica.name: self.contents[replica.name].nearby for replica in replicas}

    def look_up(self, *, is_ready: bool) -> str:
        return "lookup etcd-0.peers: no such host" if is_ready in self.nameless else ""

    def compare_keys(self, kept: str, other: str) -> KeyLoss:
        """Each pod has one key of its own, which is named after it."""
        return KeyLoss(
            only_discarded=KeySample(1, [f"/{other}".encode()]), only_kept=KeySample(1, [f"/{kept}".encode()])
        )

    def ask_patroni(self, clusters: tuple[PatroniCluster, ...], name: str, decisions: Decisions) -> ElectionForecast:
        assert name in self._read
        return Elections(name, lambda urls: {}, decisions.accept_failover).check(clusters, may_choose_keys=True)

    def login(self, name: str, *, with_password: bool) -> Login:
        assert name in self._read
        login = self.credentials or Login()
        return login if with_password else replace(login, user="", password=b"")

    def identify_request(self) -> str:
        return self.request

    def forecast(self, sources: Sequence[str], decisions: Decisions) -> Forecast:
        if self.predicted:
            return self.predicted
        revision = max(self._read[name].highest_revision for name in sources)
        return Forecast("the volumes", revision, key_count=100, size=1 << 20, highest_revision=revision)

    def _compare(self, name: str, other: str) -> bool | None:
        if min(self._read[name].revision, self.contents[other].revision) <= 1:
            return None
        return (name in self.other_history) == (other in self.other_history)


def diagnose(
    survey: Survey, volumes: dict[int, Volume] | None = None, decisions: Decisions = UNDECIDED, **evidence: Any
) -> Diagnosis:
    """Return the diagnosis. A member has intact data, unless `volumes` has its number."""
    contents = {}
    for number, replica in enumerate(survey.replicas.values()):
        intact = volume(number, voters=len(survey.replicas))
        if replica.is_serving:
            intact = volume(number, voters=len(survey.replicas), revision=replica.revision)
        contents[replica.name] = (volumes or {}).get(number, intact)
    return diagnose_statefulset(survey, decisions, FakeInspector(contents, **evidence), "r2", "recovery")


def work_of(diagnosis: Diagnosis) -> Work:
    """Return the work, and assert that it may go ahead."""
    assert diagnosis.may_continue, diagnosis.problems
    return diagnosis.plan(Work)


def refusal(diagnosis: Diagnosis, code: str) -> Problem:
    """Return the first problem with a code, and assert that nothing would be changed."""
    assert not diagnosis.may_continue, diagnosis.plan(Work)
    assert diagnosis.plan(Work) == Work()
    assert code in [problem.code for problem in diagnosis.problems], diagnosis.problems
    return next(problem for problem in diagnosis.problems if problem.code == code)
