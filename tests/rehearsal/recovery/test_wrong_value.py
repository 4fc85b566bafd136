"""A value in the survivor's database differs from its WAL, and the data is too large to inspect during the outage."""

import random

import pytest

from lab import Lab
from requorum.hosts.survey.damage import SMALL_BYTES
from tests.rehearsal.helpers.restores import KEYS, keys_of, put
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, run

KEY = KEYS + b"payee"
VALUE = "account-11111111"
FILLER_BYTES = 500_000


def lose_quorum_with_wrong_value(lab: Lab) -> None:
    survivor = lab.host("etcd-0")
    put(lab, survivor, KEY, VALUE.encode())
    for number in range(SMALL_BYTES // FILLER_BYTES):
        put(lab, survivor, b"/filler/%d" % number, random.Random(number).randbytes(FILLER_BYTES))
    lab.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    lab.break_hosts(["etcd-0"], "stopped")
    with (lab.data_directory(survivor) / "member/snap/db").open("r+b") as database:
        content = database.read()
        database.seek(0)
        database.write(content.replace(VALUE.encode(), VALUE.upper().encode()))


def assert_asks_for_rescue(done: Done) -> None:
    assert done.exit == 1, done.output
    assert "data-damaged" in done.problems, done.output
    assert "--rescue --accept-loss" in done.flat


@pytest.mark.bump_revision(True)
def test_the_recovery_is_unfinished_until_the_printed_rescue_has_the_true_value(lab3: Lab) -> None:
    """After a bump the joiners receive the survivor's database, so all members agree on the wrong value."""
    lose_quorum_with_wrong_value(lab3)
    assert_asks_for_rescue(run(lab3))
    assert len(lab3.etcdctl("etcd-0", "member list").stdout.splitlines()) == 3

    assert_outcome(run(lab3, "--rescue", "--accept-loss"), exit=0, outcome="recovered", verdict="restore")
    for host in lab3.hosts:
        assert keys_of(lab3, host)[KEY].value == VALUE.encode()
