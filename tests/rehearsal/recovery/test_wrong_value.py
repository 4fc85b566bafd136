"""A value in the survivor's database differs from its WAL, and the data is too large to inspect during the outage."""

import random

import pytest

from lab import Lab
from lab.inventory import set_bump_revision
from requorum.hosts.survey.damage import SMALL_BYTES
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.restores import KEYS, assert_succeeded, keys_of, put
from tests.rehearsal.helpers.runbook_runs import Done, run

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


def assert_asks_for_rescue(stopped: Done) -> None:
    assert stopped.exit == 1, stopped.output
    assert "has other writes than the WAL" in stopped.flat
    assert "--rescue --accept-loss" in stopped.flat


@pytest.mark.parametrize(("bumps", "members"), [(True, 3), (False, 1)], ids=["sends-database", "sends-wal"])
def test_the_recovery_is_unfinished_until_the_printed_rescue_has_the_true_value(
    labs: Labs, bumps: bool, members: int
) -> None:
    """Without a bump, a new cluster's leader sends its whole WAL. The first joiner then differs, and is removed again."""
    lab = labs()
    set_bump_revision(lab.inventory_path, bumps)
    lose_quorum_with_wrong_value(lab)

    assert_asks_for_rescue(run(lab))
    assert len(lab.etcdctl("etcd-0", "member list").stdout.splitlines()) == members
    assert_asks_for_rescue(run(lab))

    assert_succeeded(run(lab, "--rescue", "--accept-loss"), "3 of 3 members")
    for host in lab.hosts:
        assert keys_of(lab, host)[KEY].value == VALUE.encode()
