"""The surveys of the outages that are usually refused."""

from dataclasses import replace

from requorum.hosts.facts.host import HostFacts
from tests.unit.builders import data, emptied, healthy, leaderless, members, stopped, unreachable

TYPED = "requorum recover -i inventory.yaml"


def changed(facts: HostFacts, **machine: object) -> HostFacts:
    return replace(facts, machine=replace(facts.machine, **machine))


def two_emptied() -> list[HostFacts]:
    return [leaderless(0), *(changed(emptied(n), ports=frozenset()) for n in (1, 2))]


def two_to_join() -> list[HostFacts]:
    return [healthy(0, members(0)), *two_emptied()[1:]]


def database_without_wal() -> list[HostFacts]:
    survivor, first, second = two_emptied()
    return [survivor, replace(first, db_only_revision=2), second]


def newer_data_damaged() -> list[HostFacts]:
    newer = data(1, last=(2, 150), commit=150, consistent=150, revision=90, error="the WAL has a wrong checksum")
    return [leaderless(0), stopped(1, newer), two_emptied()[2]]


def newer_data_elsewhere() -> list[HostFacts]:
    newer = data(1, members(1), last=(3, 150), commit=150, consistent=150, revision=90, cluster=7)
    return [stopped(0), stopped(1, newer), unreachable(2)]


OUTAGES = {
    "two hosts unreachable": lambda: [leaderless(0), unreachable(1), unreachable(2)],
    "blocked port": two_to_join,
    "no backup space": lambda: [changed(one, backup_free=1000) for one in two_emptied()],
    "outside cause": lambda: [stopped(n, masked=True) for n in range(3)],
    "damaged data": newer_data_damaged,
    "loss to accept": newer_data_elsewhere,
    "no obstacle": two_to_join,
    "two emptied": two_emptied,
    "two to join": two_to_join,
    "database without WAL": database_without_wal,
}
