"""Repair a cluster whose database has reached its quota, and raise the quota."""

from contextlib import closing

import pytest

from lab import Lab
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import LOST, assert_never_forced, empty
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.quotas import (
    QUOTA,
    RAISED,
    VALUE,
    assert_complete,
    assert_quota,
    assert_repaired,
    metric,
    out_of_space,
)
from tests.rehearsal.helpers.runbook_runs import run


def test_a_repair_is_resumed_while_a_full_member_is_stopped(labs: Labs) -> None:
    """etcd 3.3 does not list the alarm in its status. The resumed run remembers the quota without the flag."""
    lab = labs(release="bullseye")
    writes = out_of_space(lab, is_live=False)
    kill(lab, "--quota", "64MiB", after=At(step="raise_full_member_quota", change="StopEtcd"))

    done = run(lab)
    assert_repaired(done, "unfinished", "start_members", "disarm_nospace")
    assert_never_forced(done)
    assert max(metric(lab, "etcd_mvcc_db_total_size_in_bytes")) < QUOTA / 4
    assert_quota(lab, RAISED)
    assert_complete(lab, writes)


def test_a_new_member_replays_more_history_than_its_quota_holds(lab3: Lab) -> None:
    """The survivor has no Raft snapshot, so it sends its whole WAL instead of its defragmented database."""
    with closing(lab3.client(lab3.hosts[0], 20)) as client:
        for _ in range(2 * QUOTA // len(VALUE)):
            client.put(b"/app/history", VALUE.encode())
    writes = out_of_space(lab3, is_live=False)
    empty(lab3, LOST)
    done = run(lab3)
    assert_repaired(done, "lost", "compact", "defragment", "disarm_nospace")
    assert "/app/" in done.output, "the operator learns what has filled the quota"
    assert max(metric(lab3, "etcd_mvcc_db_total_size_in_bytes")) < QUOTA / 4
    assert_quota(lab3, QUOTA)
    assert_complete(lab3, writes)


@pytest.mark.follows("alarm-nospace", "quota-full")
def test_the_advice_of_a_check_raises_a_quota_that_live_data_fills(past3: Lab) -> None:
    writes = out_of_space(past3, is_live=True)
    follow(past3, ask(past3, "check"), "alarm-nospace", "quota-full")
    assert_quota(past3, RAISED)
    assert_complete(past3, writes)
