"""The hard state record, the only one that Requorum appends to a WAL, reads like one of etcd's own."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.wal.segment import state_record
from tests.unit.etcd.wal_writer import read_log
from tests.unit.hosts.facts.samples import VERSIONS, Sample


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("member", ["m0", "m1", "m2"])
def test_an_appended_record_raises_the_commit_and_nothing_else(version: str, member: str) -> None:
    *older, (name, content) = sorted(Sample(version).segments(member))
    log = read_log([*older, (name, content)])
    record = state_record(log.term, log.vote, log.last_index, log.end.crc)
    assert len(record) % 8 == 0
    behind = bytes(max(0, log.end.size - log.end.offset - len(record)))
    again = read_log([*older, (name, content[: log.end.offset] + record + behind)])
    assert replace(again, conf_changes=(), end=log.end) == replace(log, conf_changes=(), commit=log.last_index)
    assert again.end.offset == log.end.offset + len(record)
    assert not again.torn
