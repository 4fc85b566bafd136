"""When the survey reads the disks of healthy members. The hosts are fakes that only list their WAL."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from requorum.engine.histories import read_histories
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts.host import HostFacts
from tests.unit.builders import data, emptied, healthy, members, name, stopped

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


def test_nothing_is_read_without_a_doubt() -> None:
    assert read_hosts(FIRST, healthy(0), healthy(1), emptied(2)) == []


@pytest.mark.parametrize("third", [stopped(2, data(2, samples={1: (1, 1)})), healthy(2, members(2))])
def test_only_a_short_wal_is_read(third: HostFacts) -> None:
    assert read_hosts(FIRST, healthy(0), healthy(1), third)[:2] == [name(0), name(1)]
    assert read_hosts(LATER, healthy(0), healthy(1), third) == []
