"""The login check reads the WAL entries that the database lacks. tests/real_etcd/test_bump.py does this with real etcd."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.survey.authentication import LoginCheck
from requorum.run.verdict import Verdict
from tests.fuzz import seeds
from tests.real_etcd import tail_host
from tests.unit.builders import conf, stopped
from tests.unit.etcd.request_writer import put, request
from tests.unit.etcd.wal_writer import FIRST, Writer
from tests.unit.local_shell import LocalShell

AUTH_ENABLE = request(1000, b"")


def write_member(directory: Path, unapplied: bytes) -> None:
    """Write a database in which authentication is disabled, and a WAL with one more committed request."""
    wal = Writer()
    wal.snapshot(0, 0)
    wal.entry(1, 1, seeds.ADDITION, kind=1)
    for index, data in enumerate([*seeds.APPLIED, unapplied], 2):
        wal.entry(index, 2, data)
    wal.state(2, seeds.INDEX + 1)
    (directory / "member/wal").mkdir(parents=True)
    (directory / "member/wal" / FIRST).write_bytes(wal.content + bytes(4096))
    (directory / "member/snap").mkdir()
    (directory / "member/snap/db").write_bytes(seeds.make_database())


@pytest.mark.parametrize(("unapplied", "expected"), [(AUTH_ENABLE, True), (put(b"key"), False)], ids=["enable", "put"])
def test_authentication_that_only_the_wal_enables_is_noticed(tmp_path: Path, unapplied: bytes, expected: bool) -> None:
    write_member(tmp_path, unapplied)
    shell = LocalShell()
    facts = replace(stopped(0), conf=conf(0, ETCD_DATA_DIR=str(tmp_path)))
    facts = replace(facts, data=tail_host.read(shell, facts))
    diagnosis = HostDiagnosis(Verdict.LOST, (), survivor=facts.name, members=(facts.name,))

    is_enabled, _ = LoginCheck(None, {facts.name: shell}, {facts.name: facts}, diagnosis).run()

    assert is_enabled == expected
