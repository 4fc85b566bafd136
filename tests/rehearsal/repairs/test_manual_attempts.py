"""The operator has forced members by hand, and Requorum rebuilds one cluster."""

import tarfile
from pathlib import Path

import pytest

from lab import Lab, writer
from lab.load import Load, numbered_writes
from lab.parallel import in_parallel
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    LOST,
    assert_never_forced,
    firewall,
    inventory_with_survivor,
    put,
    remove_firewall,
    stop,
)
from tests.rehearsal.helpers.interruptions import At, kill, paused
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)
from tests.stored_keys import keys_at

DROP_IN = "/etc/systemd/system/etcd.service.d/temp.conf"
IN_CONF = "echo ETCD_FORCE_NEW_CLUSTER=true >> /etc/etcd/etcd.conf"
VALUE = "only-in-one-history"


def _start_alone(lab: Lab, *hosts: str) -> None:
    in_parallel(lambda host: lab.run(host, "systemctl daemon-reload && systemctl restart etcd"), hosts)


def _backed_up_keys(done: Done, host: str) -> set[bytes]:
    assert done.folder is not None
    with tarfile.open(done.copies / f"{host}.example.com-data.tar.gz") as archive:
        database = archive.extractfile(next(one for one in archive if one.name.endswith("member/snap/db")))
        assert database is not None
        return set(keys_at(database.read()))


def _assert_rebuilt(lab: Lab, done: Done, verdict: str, writes: list[writer.Write]) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict)
    assert VALUE not in done.output + done.journal.read_text(encoding="utf-8")
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def test_forced_member_keeps_serving_through_a_resume(past3: Lab) -> None:
    """The stopped members have nothing that it lacks, so no decision is needed."""
    writes = written(past3, 40)
    stop(past3, LOST)
    past3.run("etcd-0", IN_CONF)
    _start_alone(past3, "etcd-0")
    with Load([numbered_writes(past3, ["etcd-0"], "/meanwhile/", timeout=30)], pause=0.1) as load:
        kill(past3, before=At(step="restart_survivor", change="."))
        assert load.failed == []  # The client knows only the member that restarts next.
        refused = run(past3, "--abort")
        assert (refused.exit, "abort-too-late" in refused.problems) == (6, True), refused.output
        done = run(past3)
    assert_never_forced(done)
    _assert_rebuilt(past3, done, "unfinished", [*writes, *load.writes])


def test_every_member_was_forced_and_one_takes_a_late_write(lab3: Lab, tmp_path: Path) -> None:
    writes = written(lab3, 40)
    stop(lab3, lab3.hosts)
    lab3.run("etcd-0", IN_CONF)
    put(lab3, "etcd-1", DROP_IN, "[Service]\nExecStart=\nExecStart=/usr/bin/etcd --force-new-cluster\n")
    lab3.run("etcd-2", "systemctl set-environment ETCD_FORCE_NEW_CLUSTER=true")
    # A member calls its old peers while it replays its WAL, and exits if one of them has removed it already.
    for host in lab3.hosts:
        firewall(lab3, host.short)
    _start_alone(lab3, "etcd-0", "etcd-1", "etcd-2")
    lab3.wait_healthy()
    for host in lab3.hosts:
        remove_firewall(lab3, host.short)
    writes += written(lab3, 5, ["etcd-1"])

    inventory = inventory_with_survivor(lab3, tmp_path / "inventory.yaml", "etcd-1")
    with paused(lab3, At(step="fence_emptied", host="etcd-2"), inventory=inventory) as first:
        lab3.etcdctl("etcd-2", "put", "/late", VALUE)
    assert first.done.failed_steps == {"compare_histories"}, first.done.output
    assert "/late" in first.done.output

    done = run(lab3, "--accept-loss", inventory=inventory)
    _assert_rebuilt(lab3, done, "unfinished", writes)
    assert b"/late" in _backed_up_keys(done, "etcd-2")


@pytest.mark.follows("forced-by-hand")
def test_the_advice_of_a_check_removes_a_flag_before_it_takes_effect(past3: Lab) -> None:
    for host in past3.hosts:
        past3.run(host, IN_CONF)
    follow(past3, ask(past3, "check"), "forced-by-hand")
    assert left_behind(past3) == []
