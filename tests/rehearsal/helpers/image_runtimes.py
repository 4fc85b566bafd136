"""Break and judge a cluster that runs in containers or in static pods."""

from contextlib import closing
from functools import partial

from lab import Lab, wait
from lab.parallel import in_parallel
from lab.writer import Write
from tests.rehearsal.helpers.openshift_masters import assert_masters_serve
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    chance,
    count_bumps,
    left_behind,
)

FILES = """
for place in /etc/etcd /etc/origin/node /etc/origin/master /etc/systemd/system /var/lib/requorum; do
  [ ! -e $place ] || find $place ! -type d -printf '%p %m %u:%g %l ' -exec sh -c 'sha256sum < "$1"' - {} \\;
done | sort
ls -A /etc/origin/node 2> /dev/null || true
"""
"""Lists every file that a recovery writes to, except backups and data."""

NOT_BY_OC = "cat /backup/*/saved-on-the-host.txt; find /var/lib/etcd -name 'requorum-snapshot.db*'"
"""Prints the note of a snapshot that was not saved by `oc exec`, and any partial snapshot in the pod's data."""


def lost_hosts(lab: Lab) -> list[str]:
    short = [host.short for host in lab.hosts]
    return sorted(chance("lost", lab.record.spec.topology).sample(short, len(short) // 2 + 1))


def survivor_of(lab: Lab) -> str:
    return next(host.short for host in lab.hosts if host.short not in lost_hosts(lab))


def files(lab: Lab) -> dict[str, list[str]]:
    """Return the files that a recovery may edit, with their checksums, for each host that is powered on."""
    return {host.short: lab.run(host, FILES).stdout.splitlines() for host in lab.hosts if lab.is_on(host)}


def assert_recovered(lab: Lab, done: Done, writes: list[Write], before: dict[str, list[str]], *, verdict: str) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict)
    assert done.summary["unknown_changes"] == []
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    changed = {line for host, lines in files(lab).items() for line in set(lines) ^ set(before[host])}
    # The record of a revision bump stays.
    with closing(lab.client(lab.hosts[0])) as client:
        is_bumped = count_bumps(client.revision()) > 0
    record = {"/var/lib/requorum/restored.json"} if is_bumped else set()
    assert {line.split()[0] for line in changed} - {"/etc/etcd/etcd.conf"} == record
    if lab.record.spec.topology == "static-pod":
        assert_saved_by_oc(lab, done)
        assert_masters_serve(lab, list(lab.hosts), [], "after")


def assert_saved_by_oc(lab: Lab, done: Done) -> None:
    """Assert that `oc exec` saved every snapshot, in this run and earlier ones. It must work whenever there is quorum."""
    lab.run(str(done.summary["survivor"]), "ls /backup/etcd-snapshot-after-*/snapshot.db")
    leftovers = in_parallel(lambda host: lab.run(host, NOT_BY_OC, check=False).stdout, lab.hosts)
    assert leftovers == [""] * len(lab.hosts)


def remove_etcd_containers(lab: Lab, hosts: list[str]) -> None:
    """Remove the containers and logs of a stopped pod, as the kubelet does after a minute.

    The node service finishes a start that it began before the manifest was moved, and stops no pod until it has reached
    an API server. Such a container is killed. The pause container may stay.
    """
    names = "docker ps -a --format '{{.Names}}' | grep ^k8s_etcd_"

    def are_removed(host: str) -> bool:
        return lab.run(host, f"{names} | xargs -r docker rm -f > /dev/null; {names}", check=False).stdout == ""

    for host in hosts:
        wait.until(partial(are_removed, host), f"{host} has removed etcd's container", 30)
