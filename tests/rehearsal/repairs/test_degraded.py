"""The cluster has quorum but has lost a member. It is removed and added again under load, and no write fails."""

from pathlib import Path

from lab import Lab, images, masters, pods
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.degraded_clients import Clients, others
from tests.rehearsal.helpers.hazards import remove_member, wait_state
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    declared_lost,
    left_behind,
    run,
    written,
)

IMAGE = f"/{images.FIRST_IN_PATH}"
"""This directory comes first in the PATH of etcd's container."""
ETCDCTL_3_3 = '#!/bin/sh\nETCDCTL_API="${ETCDCTL_API:-2}" exec /usr/bin/etcdctl "$@"\n'
"""Debian's etcdctl, whose `cluster-health` fails unless every member is healthy. The lab's default behaves like 3.2."""


def follower(lab: Lab) -> str:
    """Return the short name of the last host that is not the leader."""
    leader = lab.leader()
    return next(host.short for host in reversed(lab.hosts) if host != leader)


def assert_not_restarted(lab: Lab, pids: dict[str, str]) -> None:
    """Assert that etcd on these hosts still has the same process ID."""
    assert {host: lab.run(host, "pidof etcd").stdout for host in pids} == pids


def processes(lab: Lab, hosts: list[str]) -> dict[str, str]:
    """Return etcd's process ID on each host."""
    return {host: lab.run(host, "pidof etcd").stdout for host in hosts}


def test_the_leader_is_unreachable_and_back_later_with_its_data(past3: Lab, tmp_path: Path) -> None:
    """The lost member is removed, and fenced when it is back. Its old data is moved aside and backed up."""
    gone = past3.leader().short
    inventory = declared_lost(past3, [gone], tmp_path / "inventory.yaml")
    clients = Clients(past3, [gone])
    with clients.load:
        clients.lose([gone], "dead")
        pids = processes(past3, clients.left)
        first = clients.run(verdict="degraded", inventory=inventory)
        assert first.summary["missing"] == [past3.host(gone).name]
        past3.boot(gone)
        wait_state(past3, gone, "inactive")
        clients.run(verdict="unfinished", inventory=inventory)
    assert_not_restarted(past3, pids)
    clients.assert_no_write_lost()
    assert left_behind(past3) == []
    past3.run(gone, "ls /var/lib/etcd/openshift-backup-requorum-*/1/member/snap/db /backup/etcd-data-*/member/snap/db")


def make_probes_strict(lab: Lab) -> None:
    """Make the pods' liveness probes fail unless every member is healthy."""
    for host in lab.hosts:
        lab.run(host, f"cat > {IMAGE}/etcdctl", stdin=ETCDCTL_3_3)


def test_strict_probes_are_removed_for_a_join_and_restored(labs: Labs) -> None:
    """The member was removed manually, so the first run can still be aborted after it has removed a probe.

    The removed host stays fenced after the abort, because its empty etcd would bootstrap a new cluster.
    """
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    writes = written(lab, 20)
    gone = follower(lab)
    left = others(lab, [gone])

    def read_manifests() -> list[str]:
        return [lab.run(host, f"cat /{pods.FOLDER}/etcd.yaml").stdout for host in left]

    before = read_manifests()
    lab.break_hosts([gone], "destroyed")
    lab.wait_healthy(left)
    remove_member(lab, gone)
    make_probes_strict(lab)

    kill(lab, before=At(step="remove_member_probe", host=left[-1]))
    assert read_manifests() != before
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="unfinished")
    assert read_manifests() == before
    assert_cluster_complete(lab, writes, left)

    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert "remove_member_probe" in done.passed_steps
    assert read_manifests() == before
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
