"""Lose writes that clients have seen, and judge the revision bump that follows."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from lab import Lab, LabError
from requorum.etcd.bump import MARGIN
from tests.rehearsal.restores import put
from tests.rehearsal.runbook_runs import Done, assert_outcome

SURVIVOR, LOST = "etcd-0", ["etcd-1", "etcd-2"]
POD = b"/registry/pods/default/web"
COMPACTED = "required revision has been compacted"


def write_pods(lab: Lab, host: str, count: int) -> int:
    """Update one pod `count` times, and return the last revision."""
    return max(put(lab, lab.host(host), POD, b"version %d" % number) for number in range(count))


def watch(lab: Lab, host: str, since: int) -> str:
    """Watch the pods from the revision after `since` for three seconds, as a client that reconnects does."""
    where, paths = lab.host(host), lab.host(host).certificates
    assert paths is not None
    access = f"--endpoints {where.client_url} --cacert {paths.ca} --cert {paths.peer} --key {paths.peer_key}"
    command = f"ETCDCTL_API=3 timeout 3 etcdctl {access} watch --prefix /registry/ --rev {since + 1}"
    return lab.run(host, f"{command} 2>&1; true").stdout


def lose_ahead_of_survivor(lab: Lab) -> int:
    """Let the other members continue without the survivor, and cut their power. Return the revision a watcher saw."""
    before = write_pods(lab, SURVIVOR, 1)
    lab.break_hosts([SURVIVOR], "stopped")
    lab.wait_healthy(LOST)
    seen = write_pods(lab, LOST[0], 300)
    assert "version 299" in watch(lab, LOST[0], before)
    lab.power_off(*LOST)
    lab.run(SURVIVOR, "systemctl start --no-block etcd")
    lab.wait_peers_listen([SURVIVOR])
    return seen


def bumps_on(lab: Lab, host: str) -> int:
    """Return how many bumps a member's revision contains."""
    return write_pods(lab, host, 1) // MARGIN


@contextmanager
def writing(lab: Lab) -> Iterator[dict[bytes, int]]:
    """Write to the survivor without pause, and yield the acknowledged keys with their revisions."""
    acknowledged, ended, client = dict[bytes, int](), threading.Event(), lab.client(SURVIVOR, timeout=1)

    def write() -> None:
        while not ended.wait(0.01):
            key = b"/during/%06d" % len(acknowledged)
            with suppress(LabError):
                acknowledged[key] = client.put(key, b"acknowledged")

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield acknowledged
    finally:
        ended.set()
        thread.join()
        client.close()


def assert_recovered(done: Done, verdict: str, *says: str) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=says)
