"""When the survey reads the disks of healthy members. The hosts are fakes that only list their WAL."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from requorum.etcd.storage.backend import Db
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.survey.histories import read_histories
from tests.unit.builders import data, emptied, healthy, members, name, stopped
from tests.unit.hosts.diagnosis.assessment.kubeadm_nodes import kubeadm

FIRST, LATER = f"{0:016x}-{0:016x}.wal", f"{7:016x}-{900:016x}.wal"


def read_hosts(segment: str, *hosts: HostFacts) -> list[str]:
    """Return the hosts whose data is read although they are healthy."""

    def run(command: str, seconds: float) -> SimpleNamespace:
        assert command.startswith("ls "), command
        return SimpleNamespace(stdout=f"{segment}\n0.tmp\n")

    def read(facts: HostFacts) -> DataDir:
        return data(int(facts.conf.name[1:]), samples={1: (1, 1)})

    remotes: Any = {facts.name: SimpleNamespace(run=run) for facts in hosts}
    found = read_histories(remotes, {facts.name: facts for facts in hosts}, read)
    return [facts.name for facts in found.values() if facts.live_data is not None]


@pytest.fixture(autouse=True)
def _one_history(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("requorum.hosts.survey.histories.have_common_record", lambda *_: True)
    monkeypatch.setattr("requorum.hosts.survey.forks.read_forks", lambda *_: {})
    monkeypatch.setattr("requorum.hosts.survey.histories.find_keyless", lambda *_: None)


def test_nothing_is_read_without_a_doubt() -> None:
    assert read_hosts(FIRST, healthy(0), healthy(1), healthy(2)) == []


def test_beside_a_failed_voter_a_short_wal_is_read() -> None:
    """Its member may have lost its data and rejoined."""
    assert read_hosts(FIRST, healthy(0), healthy(1), emptied(2)) == [name(0), name(1)]
    assert read_hosts(LATER, healthy(0), healthy(1), emptied(2)) == []


def test_beside_damaged_data_every_wal_is_read() -> None:
    assert read_hosts(LATER, healthy(0), healthy(1), stopped(2, data(2, error="torn"))) == [name(0), name(1)]


@pytest.mark.parametrize("segment", [FIRST, LATER])
def test_separate_histories_are_read_whatever_the_length_of_the_wal(segment: str) -> None:
    assert read_hosts(segment, healthy(0), healthy(1), healthy(2, members(2))) == [name(0), name(1), name(2)]


def test_within_one_history_only_a_short_wal_is_read() -> None:
    third = stopped(2, data(2, samples={1: (1, 1)}))
    assert read_hosts(FIRST, healthy(0), healthy(1), third)[:2] == [name(0), name(1)]
    assert read_hosts(LATER, healthy(0), healthy(1), third) == []


def test_a_kubeadm_member_is_read_without_its_changing_database(monkeypatch: pytest.MonkeyPatch) -> None:
    def read_wal(remote: object, wal: str, snap: str, db: Db, version: str) -> DataDir:
        return replace(data(0, samples={1: (1, 1)}), db=db)

    monkeypatch.setattr("requorum.hosts.survey.histories.read_data", read_wal)
    hosts = [kubeadm(facts) for facts in (healthy(0), emptied(1), healthy(2))]
    remotes: Any = {f.name: SimpleNamespace(run=lambda *_, **__: SimpleNamespace(stdout=FIRST)) for f in hosts}
    found = read_histories(remotes, {f.name: f for f in hosts}, lambda _: pytest.fail("its database was read"))[name(0)]
    assert found.live_data is not None
    assert found.api.status is not None
    assert found.live_data.revision == found.api.status.revision
    assert [member.id for member in found.live_data.members] == [member.id for member in found.members]
    # Emptied nodes may have rejoined by themselves. Only a WAL that still has its first segment can show that.
    assert len(read_hosts(FIRST, *(kubeadm(healthy(n)) for n in range(3)))) == 3
