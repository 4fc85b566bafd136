"""Two of three members are running, and a repair has to restart them. The third must be back first."""

import json
import random
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import timedelta
from itertools import pairwise

import pytest
import yaml

from lab import Lab, masters, pods, wait
from lab.load import Load
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import empty, put, reissue_certificates, start, stop, write_conf
from tests.rehearsal.helpers.journals import step_name
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.loads import mixed_load
from tests.rehearsal.helpers.quotas import RAISED, assert_complete, assert_quota, out_of_space
from tests.rehearsal.helpers.runbook_runs import Done, run, written

MANIFEST = f"/{pods.FOLDER}/etcd.yaml"
SLOW_START = 6
"""Seconds by which a start of etcd is delayed. A restart without quorum then takes longer than any election."""


def delay_starts(lab: Lab, host: str, settings: str = "") -> None:
    text = f"[Service]\nExecStartPre=/bin/sleep {SLOW_START}\n{settings}"
    put(lab, host, "/etc/systemd/system/etcd.service.d/local.conf", text)
    lab.run(host, "systemctl daemon-reload")


@contextmanager
def without_pause(lab: Lab, first: int = 10) -> Iterator[Load]:
    """Keep writing to all members, and require that writes never stop for as long as a delayed start takes."""
    with mixed_load(lab, 2, random.Random(1)) as load:
        load.wait_for(first)
        yield load
        ended = time.monotonic()
    times = sorted([ended, *(write.began for write in load.acknowledged)])
    longest = max(later - earlier for earlier, later in pairwise(times))
    print(f"The longest gap between {len(times) - 1} acknowledged writes was {longest:.2f} s.")
    assert longest < SLOW_START - 1


def assert_order(done: Done, *steps: str) -> None:
    """Require a successful repair, in which these steps made changes in this order."""
    assert done.exit == 0, done.output
    acted = dict.fromkeys(step_name(change.step) for change in changes(done))
    assert tuple(name for name in acted if name in steps) == steps, done.output


def add_by_hand(lab: Lab, name: str, members: Sequence[str]) -> None:
    """Add a stopped host through the first of these members, and prepare it for its start."""
    host = lab.host(name)
    command = ("member", "add", host.etcd_name, f"--peer-urls={host.peer_url}")
    wait.until(lambda: lab.etcdctl(members[0], *command, check=False).returncode == 0, "the member is added", 30, 1)
    listed = ",".join(f"{one.etcd_name}={one.peer_url}" for one in map(lab.host, (*members, name)))
    write_conf(lab, host, "ETCD_INITIAL_CLUSTER", listed)
    write_conf(lab, host, "ETCD_INITIAL_CLUSTER_STATE", "existing")
    lab.run(host, "rm -r /var/lib/etcd/member")


def test_a_full_member_restarts_after_the_join(lab3: Lab) -> None:
    """Once the alarm is disarmed, writes do not stop again."""
    writes = out_of_space(lab3, is_live=False)
    empty(lab3, ["etcd-2"])
    lab3.wait_healthy(lab3.hosts[:2])
    delay_starts(lab3, "etcd-1")
    with without_pause(lab3, first=0) as load:
        done = run(lab3, "--quota", "64MiB")
        assert_order(done, "disarm_nospace", "join", "raise_quota")
    assert not [one for one in changes(done) if one.step.startswith("test_raise_full_member_quota")]
    assert_quota(lab3, RAISED)
    assert_complete(lab3, writes, load)


def test_a_certificate_restart_waits_for_the_stopped_member(lab3: Lab) -> None:
    writes = written(lab3, 20)
    delay_starts(lab3, "etcd-1", "BindPaths=/etc/etcd/server.crt:/etc/etcd/server.crt\n")
    lab3.run("etcd-1", "systemctl restart etcd")
    stop(lab3, ["etcd-2"])
    reissue_certificates(lab3, "etcd-1", ["server"], ends=timedelta(days=-1))
    with without_pause(lab3) as load:
        assert_order(run(lab3), "start_before_restarts", "restart_with_certificates")
    assert_complete(lab3, writes, load)


def test_a_forced_service_restarts_after_the_join(lab3: Lab) -> None:
    writes = written(lab3, 20)
    stop(lab3, lab3.hosts)
    lab3.run("etcd-1", "echo ETCD_FORCE_NEW_CLUSTER=true >> /etc/etcd/etcd.conf && systemctl start etcd")
    add_by_hand(lab3, "etcd-0", ["etcd-1"])
    start(lab3, ["etcd-0"])
    empty(lab3, ["etcd-2"])
    lab3.wait_healthy(lab3.hosts[:2])
    status = json.loads(lab3.etcdctl("etcd-0", "endpoint status -w json").stdout)[0]["Status"]
    if status["leader"] != (own := status["header"]["member_id"]):  # The leader becomes the survivor.
        lab3.etcdctl("etcd-1", "move-leader", f"{own:x}")
    delay_starts(lab3, "etcd-1")
    with without_pause(lab3) as load:
        assert_order(run(lab3), "join", "restart_forced_member")
    assert_complete(lab3, writes, load)


def stop_pod(lab: Lab, name: str) -> None:
    lab.run(name, f"mkdir -p /etc/origin/node/pods-stopped && mv {MANIFEST} /etc/origin/node/pods-stopped/")
    wait.until(lambda: not lab.run(name, "pidof etcd || true").stdout, "etcd exits", 60)


@pytest.mark.parametrize("third", ["stopped", "emptied"])
def test_a_forced_pod_restarts_once_the_third_member_is_back(labs: Labs, third: str) -> None:
    """The pods have no liveness probe, whose removal would restart them before a join."""
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    writes, names = written(lab, 20), [host.short for host in lab.hosts]
    aside = "/etc/origin/node/pods-stopped/etcd.yaml"
    for name in names:
        stop_pod(lab, name)
    for number, name in enumerate(names):
        pod = yaml.safe_load(lab.run(name, f"cat {aside}").stdout)
        container = pod["spec"]["containers"][0]
        del container["livenessProbe"]
        if number:
            add_by_hand(lab, name, names[:number])
        else:
            container["args"][0] = container["args"][0].replace("exec etcd", "exec etcd --force-new-cluster")
        lab.run(name, f"cat > {aside} && mv {aside} {MANIFEST} && rmdir $(dirname {aside})", stdin=yaml.safe_dump(pod))
        lab.wait_healthy(lab.hosts[: number + 1])
    stop_pod(lab, names[2])
    if third == "emptied":
        lab.run(names[2], "rm -r /var/lib/etcd/member")
    with without_pause(lab) as load:
        done = run(lab)
    if third == "emptied":
        assert_order(done, "join", "remove_manual_force_last")
    else:
        assert_order(done, "start_members", "remove_manual_force_late")
    assert done.summary["point_of_no_return"] == "passed"
    assert_complete(lab, writes, load)
