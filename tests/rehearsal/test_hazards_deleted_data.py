"""A data directory that was deleted or replaced while etcd was running.

See "Loss" in docs/design/hazards.md.
"""

from __future__ import annotations

import re

import pytest

from lab import Lab, wait
from lab.writer import Write
from tests.rehearsal.hazards import LATER, LOST, command_after, empty, refused, remove_member, start, stop
from tests.rehearsal.runbook_runs import Done, assert_cluster_complete, assert_outcome, run, state, written

pytestmark = pytest.mark.full

RECREATE = "Recreate the directories at once. Without them, etcd exits within 30 s:"
SAVE = "Save the open files. `etcdctl snapshot save` cannot do this, because it reads the directory:"
REPLACED = "etcd-0.example.com: The data directory was deleted, moved or replaced while etcd"


def _one_is_behind(lab: Lab) -> list[Write]:
    """Leave etcd-0 stopped and without the latest writes, while the other two are healthy. Return the writes."""

    def make() -> list[Write]:
        writes = written(lab)
        stop(lab, ["etcd-0"])
        return writes + written(lab, LATER, LOST)

    return state(lab, "hazard-one-is-behind", make)


def _follow_advice(lab: Lab, host: str, done: Done, phrase: str) -> None:
    """Run on a host the command that the advice for that host gives after `phrase`."""
    lab.run(host, command_after(done, f"{lab.host(host).name}:", phrase))


def _delete_files(lab: Lab, host: str) -> None:
    """Delete the data files but keep the directories, without which etcd would exit within 30 s."""
    lab.run(host, f"find {lab.record.spec.data_dir}/member -type f -delete")


def test_data_deleted_under_a_running_member_is_recovered(lab3: Lab) -> None:
    """Only the process has the latest writes. Following the advice loses none, and the host then rejoins."""
    writes = _one_is_behind(lab3)
    empty(lab3, ["etcd-2"])
    _delete_files(lab3, "etcd-1")
    wait.until(lambda: not lab3.healthy("etcd-1"), "etcd-1 has lost its quorum", 30)
    says = ["etcd-1.example.com: The data directory was deleted", "Do not stop or restart etcd"]
    done = refused(lab3, "unproven", says)
    _follow_advice(lab3, "etcd-1", done, SAVE)
    lab3.run("etcd-0", command_after(done, "etcd-0.example.com: etcd is inactive", "To start it, run:"))
    lab3.wait_healthy(["etcd-0", "etcd-1"])
    warning = "The member works now, but loses its data at its next restart"
    done = refused(lab3, "degraded", [warning, "cannot send its data to a joiner"])
    successor = re.search(r"etcdctl move-leader (\w+)", done.output)
    assert successor, done.output
    lab3.etcdctl("etcd-1", "move-leader", successor[1])
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="degraded", says=[warning, "3 of 3 members"])
    assert_cluster_complete(lab3, writes)
    checked = run(lab3, "checks/")
    assert_outcome(
        checked, exit=1, outcome="failed", verdict="healthy", says=[warning, "let the host rejoin: pytest runbook/"]
    )
    empty(lab3, ["etcd-1"])
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)
    assert_outcome(run(lab3, "checks/"), exit=0, outcome="checks", verdict="healthy")


def test_data_replaced_by_an_older_copy_is_recovered(lab3: Lab) -> None:
    """The data on disk looks complete, but the process has more. Its saved open files contain every write."""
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
        lab3, "unproven", [REPLACED, "If no quorum forms, stop etcd on etcd-0.example.com. Put the saved db"]
    )
    _follow_advice(lab3, "etcd-0", done, RECREATE)
    _follow_advice(lab3, "etcd-0", done, SAVE)
    stop(lab3, ["etcd-0"])
    script = f"cd {data}/member; mv /root/etcd-*/db snap/ && mv /root/etcd-*/*.wal wal/ && chown -R etcd: ."
    lab3.run("etcd-0", script)
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)


def test_data_deleted_under_the_only_member_is_recovered(lab3: Lab) -> None:
    """No other member has the data. The files must be back before the kill, as systemd restarts etcd at once."""
    writes, data = written(lab3), lab3.record.spec.data_dir
    for host in LOST:
        remove_member(lab3, host)
    empty(lab3, LOST)
    lab3.wait_healthy(["etcd-0"])
    writes += written(lab3, LATER, ["etcd-0"])
    _delete_files(lab3, "etcd-0")
    done = refused(lab3, "unfinished", [REPLACED, "Continue only if that succeeded. Put the saved db"])
    _follow_advice(lab3, "etcd-0", done, RECREATE)
    _follow_advice(lab3, "etcd-0", done, "No other member can supply this data. Freeze etcd and save its open files:")
    lab3.run("etcd-0", f"cd {data}/member; mv /root/etcd-*/db snap/ && mv /root/etcd-*/*.wal wal/ && chown -R etcd: .")
    _follow_advice(lab3, "etcd-0", done, "Then kill the frozen process:")
    lab3.wait_healthy(["etcd-0"])
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)
