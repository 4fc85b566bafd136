"""A data directory that was deleted or replaced under a living etcd. Rows of docs/hazards.md, *Loss*."""

from __future__ import annotations

import re

import pytest

from lab import Lab, wait
from lab.writer import Write
from tests.rehearsal.hazards import LATER, LOST, empty, refused, remove_member, start, stop
from tests.rehearsal.runbook_runs import Done, assert_told, assert_whole, run, state, written

pytestmark = pytest.mark.full


def _one_is_behind(lab: Lab) -> list[Write]:
    """etcd-0 lacks the last writes, and is stopped; the others answer."""

    def make() -> list[Write]:
        writes = written(lab)
        stop(lab, ["etcd-0"])
        return writes + written(lab, LATER, LOST)

    return state(lab, "hazard-one-is-behind", make)


def _typed(lab: Lab, host: str, done: Done, before: str, after: str) -> None:
    """Type on a host what the run says between these words."""
    found = re.search(f"{lab.host(host).name}: {before}(.+?){after}", done.output)
    assert found, done.output
    lab.run(host, found[1])


def _delete(lab: Lab, host: str) -> None:
    """Delete the files, and not the folders: without those etcd ends by itself, within 30 s."""
    lab.run(host, f"find {lab.record.spec.data_dir}/member -type f -delete")


def test_the_data_is_deleted_under_a_living_member(lab3: Lab) -> None:
    """Its process alone has the last writes. Typed as it is said, none is lost; then the host is taken in anew."""
    writes = _one_is_behind(lab3)
    empty(lab3, ["etcd-2"])
    _delete(lab3, "etcd-1")
    wait.until(lambda: not lab3.healthy("etcd-1"), "etcd-1 has lost its quorum", 30)
    says = ["etcd-1.example.com: the data directory was deleted", "do not stop or restart etcd there"]
    done = refused(lab3, "unproven", says)
    _typed(lab3, "etcd-1", done, "save what it has open: ", r" \(`etcdctl")
    _typed(lab3, "etcd-0", done, "", r" \(it is inactive")
    lab3.wait_healthy(["etcd-0", "etcd-1"])
    told = "The member answers until its next restart"
    done = refused(lab3, "degraded", [told, "since this one cannot send its data to a host that joins"])
    heir = re.search(r"etcdctl move-leader (\w+)", done.output)
    assert heir, done.output
    lab3.etcdctl("etcd-1", "move-leader", heir[1])
    assert_told(run(lab3), exit=0, outcome="recovered", verdict="degraded", says=[told, "3 of 3 members"])
    assert_whole(lab3, writes)
    checked = run(lab3, "checks/")
    assert_told(checked, exit=1, outcome="failed", verdict="healthy", says=[told, "and run `pytest runbook/`"])
    empty(lab3, ["etcd-1"])
    assert_told(run(lab3), exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert_whole(lab3, writes)
    assert_told(run(lab3, "checks/"), exit=0, outcome="checks", verdict="healthy")


def test_an_older_copy_is_put_under_the_only_member_with_data(lab3: Lab) -> None:
    """The disk shows a member's whole data, and the process holds more. What is saved out of it recovers every write."""
    writes = written(lab3)
    data = lab3.record.spec.data_dir
    stop(lab3, ["etcd-0"])
    lab3.run("etcd-0", f"cp -a {data}/member /srv/older")
    start(lab3, ["etcd-0"])
    lab3.wait_healthy(["etcd-0"])
    writes += written(lab3, LATER)
    empty(lab3, LOST)
    lab3.run("etcd-0", f"rm -r {data}/member && mv /srv/older {data}/member")
    wait.until(lambda: not lab3.healthy("etcd-0"), "etcd-0 has lost its quorum", 30)
    done = refused(
        lab3, "unproven", ["replaced under the living etcd", "if that brings no quorum: stop etcd, put what"]
    )
    _typed(lab3, "etcd-0", done, "at once: ", r" \(where")
    _typed(lab3, "etcd-0", done, "save what it has open: ", r" \(`etcdctl")
    stop(lab3, ["etcd-0"])
    script = f"cd {data}/member; mv /root/etcd-*/db snap/ && mv /root/etcd-*/*.wal wal/ && chown -R etcd: ."
    lab3.run("etcd-0", script)
    assert_told(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_whole(lab3, writes)


def test_the_data_is_deleted_under_the_only_member(lab3: Lab) -> None:
    """No other has it. Systemd starts etcd again right after the kill: by then its files lie there."""
    writes, data = written(lab3), lab3.record.spec.data_dir
    for host in LOST:
        remove_member(lab3, host)
    empty(lab3, LOST)
    lab3.wait_healthy(["etcd-0"])
    writes += written(lab3, LATER, ["etcd-0"])
    _delete(lab3, "etcd-0")
    done = refused(
        lab3, "unfinished", ["deleted, moved or replaced under the living etcd", "only if that went well: put what"]
    )
    _typed(lab3, "etcd-0", done, "at once: ", r" \(where")
    _typed(lab3, "etcd-0", done, "at once: .*no other member can give it this data: ", "; only if that went well")
    lab3.run("etcd-0", f"cd {data}/member; mv /root/etcd-*/db snap/ && mv /root/etcd-*/*.wal wal/ && chown -R etcd: .")
    _typed(lab3, "etcd-0", done, "at once: .*, then (?=kill -KILL)", ", and start etcd, unless")
    lab3.wait_healthy(["etcd-0"])
    assert_told(run(lab3), exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_whole(lab3, writes)
