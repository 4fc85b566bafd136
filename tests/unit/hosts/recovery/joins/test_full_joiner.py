"""A new member that replays the whole WAL can fill its quota. Neither its join nor the rollback may leave the alarm."""

from collections.abc import Iterable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from requorum.etcd.api.responses import Status
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.plugin import failed_join
from requorum.hosts.recovery.joins.join import Learner
from requorum.internal import joins
from requorum.internal.joins import Join
from requorum.remote import UnexpectedOutputError
from requorum.run.change import Change
from tests.unit.builders import conf, healthy, members, name, node
from tests.unit.hosts.recovery.joins.fake_learner import Etcd, cluster, lacks
from tests.unit.local_shell import Said

QUOTA = 8 << 20
PROMOTE = (name(0), "PromoteMember")
DEFRAGMENT = (name(1), "Defragment")
DISARM = (name(0), "DisarmNoSpace")


def alarm(number: int, kind: str = "NOSPACE") -> str:
    return f"memberID:{node(number)} alarm:{kind} "


class RefusingEtcd(Etcd):
    """A member that refuses writes."""

    def run(self, script: str, *, seconds: float) -> Said:
        if "ctl put" in script:
            return Said(1, "", "Error: etcdserver: mvcc: database space exceeded")
        return super().run(script, seconds=seconds)


def check_learner(errors: list[str], joiner: Etcd) -> list[str]:
    joiner.errors = errors
    fixture = cluster(RefusingEtcd(0, errors=errors), joiner)
    return [problem.summary for problem in Learner(fixture, fixture.member(name(1))).check_ready()]


def test_a_learner_is_still_verified_under_its_own_alarm() -> None:
    assert check_learner([alarm(1)], Etcd(1)) == []
    assert check_learner([alarm(1)], Etcd(1, revision=6)) == ["The learner is at revision 6. The survivor is at 7."]
    [summary] = check_learner([alarm(1)], Etcd(1, keys=2))
    assert summary.startswith("The learner has 2 keys at revision 7. The survivor has 3.")


@pytest.mark.parametrize("errors", [[], [alarm(0)], [alarm(0), alarm(1)], [alarm(1, "CORRUPT")]])
def test_nothing_else_excuses_a_refused_write(errors: list[str]) -> None:
    with pytest.raises(UnexpectedOutputError):
        check_learner(errors, Etcd(1))


def test_a_full_learner_with_another_alarm_is_not_promoted() -> None:
    assert "CORRUPT" in lacks(Etcd(1, errors=[alarm(1), alarm(1, "CORRUPT")]))


class FakeMember:
    """A member whose file has the next of `sizes` after each defragmentation. It is also the executor."""

    def __init__(self, number: int, sizes: list[int], errors: tuple[str, ...] = ()) -> None:
        self.name = name(number)
        self.number = number
        self.sizes = sizes
        self.errors = errors
        self.quota = QUOTA
        self.version = "3.4.23"
        self.surveyed = self.read_facts()
        self.applied: list[tuple[str, str]] = []

    @property
    def status(self) -> Status:
        return Status(1, node(self.number), self.version, node(0), 7, 2, 9, self.sizes[0], False, self.errors)

    def read_facts(self, *names: str) -> HostFacts:
        facts = healthy(self.number, members(0, 2))
        settings = conf(self.number, ETCD_QUOTA_BACKEND_BYTES=str(self.quota))
        return replace(facts, conf=settings, api=replace(facts.api, status=self.status))

    def is_healthy(self) -> bool:
        return True

    def apply(self, changes: Iterable[Change]) -> None:
        for change in changes:
            self.applied.append((change.host, type(change).__name__))
            if self.applied[-1] == DEFRAGMENT and len(self.sizes) > 1:
                self.sizes.pop(0)

    attempt = apply


@pytest.fixture(autouse=True)
def without_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (joins, failed_join):
        monkeypatch.setattr(module, "becomes_true", lambda condition, timeout: condition())
        monkeypatch.setattr(module, "wait_until_writable", lambda etcd: None)
    monkeypatch.setattr(joins, "wait_until_healthy", lambda etcd: None)
    monkeypatch.setattr(joins, "prepare_for_rescue", lambda cluster, executor: None)
    monkeypatch.setattr(joins, "note", lambda text: None)
    monkeypatch.setattr(joins, "ClientHost", lambda run, host: SimpleNamespace(after_join=list))


def join_of(joiner: FakeMember, survivor: FakeMember) -> Join:
    fixture = SimpleNamespace(
        survivor=survivor,
        run=SimpleNamespace(mode="recovery", auth_enabled=False),
        diagnosis=SimpleNamespace(members=()),
        is_outage_assumed=False,
        is_member=lambda etcd: True,
    )
    return Join(cast("Any", joiner), cast("Any", fixture), cast("Any", None))


def promote(joiner: FakeMember) -> list[tuple[str, str]]:
    join_of(joiner, FakeMember(0, [1000])).promote(cast("Any", joiner))
    return joiner.applied


@pytest.mark.parametrize(
    ("sizes", "errors", "expected"),
    [
        ([QUOTA - 1], (), [PROMOTE]),
        ([QUOTA, 1000], (), [PROMOTE, DEFRAGMENT, DISARM]),
        ([QUOTA - 1, 1000], (alarm(1),), [PROMOTE, DEFRAGMENT, DISARM]),
        ([2 * QUOTA, QUOTA, 1000], (alarm(1),), [PROMOTE, DEFRAGMENT, DEFRAGMENT, DISARM]),
        ([1000], (alarm(0),), [PROMOTE]),
    ],
)
def test_a_full_joiner_is_defragmented_after_its_promotion(
    sizes: list[int], errors: tuple[str, ...], expected: list[tuple[str, str]]
) -> None:
    assert promote(FakeMember(1, sizes, errors)) == expected


@pytest.mark.parametrize(("version", "turns"), [("3.5.5", 1), ("3.5.6", 2)])
def test_an_unsafe_version_is_defragmented_only_while_it_refuses_writes(version: str, turns: int) -> None:
    joiner = FakeMember(1, [QUOTA, QUOTA - 1, 1000])
    joiner.version = version
    assert promote(joiner) == [PROMOTE, *[DEFRAGMENT] * turns, DISARM]


def test_a_quota_that_the_run_has_raised_counts() -> None:
    joiner = FakeMember(1, [QUOTA])
    joiner.quota = 8 * QUOTA
    assert promote(joiner) == [PROMOTE]


def test_the_alarm_stays_while_the_joiner_is_full() -> None:
    joiner = FakeMember(1, [QUOTA], (alarm(1),))
    with pytest.raises(AssertionError, match="would refuse writes"):
        promote(joiner)
    assert DISARM not in joiner.applied


@pytest.mark.parametrize(
    ("errors", "is_disarmed"), [((alarm(1),), True), ((), False), ((alarm(1), alarm(2)), False), ((alarm(0),), False)]
)
def test_a_rollback_disarms_only_the_alarm_of_a_removed_member(errors: tuple[str, ...], is_disarmed: bool) -> None:
    joiner = FakeMember(1, [QUOTA])
    join_of(joiner, FakeMember(0, [1000], errors)).roll_back(cast("Any", joiner))
    assert (DISARM in joiner.applied) == is_disarmed
