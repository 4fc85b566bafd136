"""Stopped members are started with the data that they have."""

from collections.abc import Callable
from itertools import permutations

import pytest

from lab import Lab, compose
from lab.parallel import in_parallel
from lab.writer import Write
from requorum.hosts.survey.damage import SMALL_BYTES
from tests.rehearsal.helpers import restores
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    LOST,
    empty,
    firewall,
    healthy_with_writes,
    put,
    recovers,
    refused,
    restarts,
    start,
    stop,
    write_conf,
)
from tests.rehearsal.helpers.kill_points import kill_at
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    left_behind,
    run,
    written,
)

GIVE_TO_ROOT = "chown -R root: /var/lib/etcd/member"


def test_restart_is_planned_aborted_killed_and_resumed(past3: Lab) -> None:
    """Only etcd-1 has the last writes, and it cannot open them."""
    writes = healthy_with_writes(past3)
    stop(past3, ["etcd-0"])
    writes += written(past3, 20, LOST)
    stop(past3, LOST)
    empty(past3, ["etcd-2"])
    past3.run("etcd-0", "chmod 600 /var/lib/etcd/member/snap")
    past3.run("etcd-1", GIVE_TO_ROOT)
    start(past3, ["etcd-1"])
    assert_explained(past3, "etcd-1", "no-access")
    says = ["[data-permissions]", "[member-stopped]", "repairs this"]
    assert_outcome(run(past3, "checks/"), exit=1, outcome="failed", verdict="restartable", says=says)
    says = ["Start: etcd-1.example.com, etcd-0.example.com", "chown -R etcd", "member remove", "member add"]
    assert_outcome(run(past3, "--plan"), exit=0, outcome="plan", verdict="restartable", says=says)
    kill_at(past3, "test_correct_owner[etcd-1.example.com] change 1")
    assert_outcome(run(past3, "--abort"), exit=0, outcome="aborted", verdict="restartable")
    assert left_behind(past3) == []
    kill_at(past3, "test_start_members[bastion] change 2")
    restarts(past3, writes, ["Start: etcd-0.example.com."])


def test_survivor_of_a_forced_start_gets_its_data_back(lab3: Lab) -> None:
    writes = broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    stop(lab3, ["etcd-0"])
    lab3.run("etcd-0", GIVE_TO_ROOT)
    recovers(lab3, writes, ["Owner: etcd-0.example.com"])


def test_member_that_exits_is_not_started_a_second_time(lab3: Lab) -> None:
    writes = healthy_with_writes(lab3)
    stop(lab3, LOST)
    lab3.run("etcd-1", "echo ETCD_SNAPSHOT_COUNT=many >> /etc/etcd/etcd.conf")
    says = ["[member-exits]", "ETCD_SNAPSHOT_COUNT"]
    assert_outcome(run(lab3), exit=1, outcome="failed", verdict="restartable", says=says)
    lab3.wait_healthy(["etcd-0", "etcd-2"])
    assert "systemctl start" not in refused(lab3, "degraded", says).flat
    write_conf(lab3, "etcd-1", "ETCD_SNAPSHOT_COUNT", "10000")
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="unfinished")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def stop_with_torn_page(lab: Lab, host: str, others: list[str]) -> list[Write]:
    """Stop members, and wipe a page on `host` that the survey does not read. Its log shows no crash yet."""
    for _ in range(SMALL_BYTES // 1_000_000):  # The survey would inspect smaller data.
        restores.put(lab, lab.host(host), b"filler", bytes(1_000_000))
    lab.etcdctl(host, "put torn-key $(head -c 9000 /dev/zero | tr '\\0' x)")
    writes = written(lab)
    lab.etcdctl(host, "defrag")
    stop(lab, [host, *others])
    page = "$(($(grep -abo torn-key db | cut -d: -f1) / 4096))"
    lab.run(host, f"cd /var/lib/etcd/member/snap && dd if=/dev/zero of=db bs=4096 seek={page} count=1 conv=notrunc")
    return writes


def test_member_that_exits_on_its_data_is_replaced_by_the_next_run(lab3: Lab) -> None:
    writes = stop_with_torn_page(lab3, "etcd-2", [])
    members = lab3.etcdctl("etcd-0", "member list").stdout
    assert_outcome(run(lab3), exit=1, outcome="failed", verdict="degraded", says=["has to be replaced"])
    assert lab3.etcdctl("etcd-0", "member list").stdout == members
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="degraded", says=["Rejoin: etcd-2.example.com"])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_next_run_forces_if_too_few_members_have_started(lab3: Lab) -> None:
    writes = stop_with_torn_page(lab3, "etcd-0", LOST)
    empty(lab3, ["etcd-2"])
    assert_outcome(run(lab3), exit=1, outcome="failed", verdict="restartable", says=["has to be replaced"])
    done = run(lab3, "--replace", "etcd-0.example.com")  # Its WAL may have one more election than that of etcd-1.
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["Survivor: etcd-1.example.com"])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_binary_older_than_the_data_is_refused(lab3: Lab) -> None:
    """The data is real. The old binary is a fake that only reports its version."""
    healthy_with_writes(lab3)
    stop(lab3, LOST)
    put(lab3, "etcd-1", "/usr/bin/etcd", "#!/bin/sh\necho 'etcd Version: 3.3.25'\n", mode="0755")
    refused(lab3, "restartable", ["[etcd-older-than-data]", "etcd is 3.3.25", "Install etcd 3.4"])


@pytest.mark.parametrize("topology", ["container", "static-pod"])
def test_other_runtimes_are_started(labs: Callable[..., Lab], topology: str) -> None:
    lab = labs(topology=topology)
    writes = written(lab)
    in_parallel(lambda host: lab.run(host, lab.runtime.stop, timeout=120), lab.hosts)
    lab.run(lab.hosts[2], "rm -r /var/lib/etcd/member")
    restarts(lab, writes, [])


@pytest.mark.parametrize("topology", ["external", "container", "static-pod", "compose"])
def test_hung_members_are_restarted(labs: Callable[..., Lab], topology: str) -> None:
    lab = labs(topology=topology)
    writes = written(lab)
    in_parallel(lambda host: lab.run(host, "kill -STOP $(pidof etcd)"), lab.hosts[1:])
    restarts(lab, writes, ["It will be killed."])


def test_start_behind_a_firewall_lists_the_blocked_links(lab3: Lab) -> None:
    healthy_with_writes(lab3)
    stop(lab3, ["etcd-0"])
    firewall(lab3, "etcd-0", both_ways=True)
    done = run(lab3)
    assert changes(done) == []
    for source, target in permutations(lab3.hosts, 2):
        row = f"{source.name} {target.name} {target.peer_url} "
        if "etcd-0" in (source.short, target.short):
            assert f"{row}cannot connect" in done.flat, done.output
        else:
            assert row not in done.flat, done.output


def test_wrapper_that_exits_silently_is_not_blamed_on_the_data(lab3: Lab) -> None:
    """A fake launcher exits without a message for as long as a file is next to the old data."""
    writes, flaw = healthy_with_writes(lab3), "/var/lib/etcd/member/old"
    wrapper = f"#!/bin/sh\n[ -e {flaw} ] && exit 3\nexec /usr/bin/etcd\n"
    stop(lab3, LOST)
    for host in LOST:
        lab3.run(host, f"install -o etcd /dev/null {flaw}; mkdir -p /etc/systemd/system/etcd.service.d")
        put(lab3, host, "/usr/local/bin/wrapper", wrapper, mode="0755")
        unit = "[Service]\nExecStart=\nExecStart=/usr/local/bin/wrapper\nRestart=no\n"
        put(lab3, host, "/etc/systemd/system/etcd.service.d/exit.conf", unit)
        lab3.run(host, "systemctl daemon-reload")
    says = ["exited with status 3", "the cause is outside the data"]
    assert_outcome(run(lab3), exit=1, outcome="failed", verdict="restartable", says=says)
    lab3.run("etcd-1", f"rm {flaw}")
    says = ["the cause is outside the data"]
    assert_outcome(run(lab3), exit=1, outcome="failed", verdict="restartable", says=says)
    lab3.wait_healthy(["etcd-0", "etcd-1"])
    assert_outcome(run(lab3), exit=1, outcome="failed", verdict="unfinished", says=says)
    assert_outcome(run(lab3, "--replace", "etcd-2.example.com"), exit=0, outcome="recovered", verdict="degraded")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_survivor_is_forced_after_a_start_that_has_not_helped(lab3: Lab) -> None:
    """A fake launcher exits without a message for as long as the old data is in place."""
    writes = healthy_with_writes(lab3)
    stop(lab3, LOST)
    for host in LOST:
        lab3.run(
            host, "install -o etcd /dev/null /var/lib/etcd/member/old; mkdir -p /etc/systemd/system/etcd.service.d"
        )
        unit = "[Service]\nExecStartPre=/usr/bin/test ! -e /var/lib/etcd/member/old\n"
        put(lab3, host, "/etc/systemd/system/etcd.service.d/exit.conf", unit)
        lab3.run(host, "systemctl daemon-reload")
    says = ["the cause is outside the data"]
    assert_outcome(run(lab3), exit=1, outcome="failed", verdict="restartable", says=says)
    done = run(lab3, "--survivor", "etcd-0.example.com", "--accept-loss")
    assert_outcome(done, exit=0, outcome="recovered", verdict="restartable", says=["is your choice"])
    assert_cluster_complete(lab3, writes)


@pytest.mark.follows("member-stopped", "data-permissions")
def test_the_advice_of_a_check_starts_stopped_members(past3: Lab) -> None:
    stop(past3, ["etcd-0", "etcd-1"])
    past3.run("etcd-1", GIVE_TO_ROOT)
    follow(past3, ask(past3, "check"), "member-stopped", "data-permissions")


@pytest.mark.follows("member-exits")
@pytest.mark.parametrize("topology", ["external", "compose", "static-pod"])
def test_the_advice_for_a_rejected_setting_brings_the_member_back(labs: Callable[..., Lab], topology: str) -> None:
    lab = labs(topology=topology, past=True)
    host = lab.hosts[0]
    if topology == "compose":
        path = "/opt/etcd/compose.yaml"
        spoil = f"sed -i '/- --name/i\\      - --max-snapshots=many' {path} && {compose.COMMAND} up --detach"
    else:
        path = "/etc/etcd/etcd.conf"
        spoil = lab.runtime.start
        lab.run(host, lab.runtime.stop, timeout=120)
        lab.run(host, f"echo ETCD_SNAPSHOT_COUNT=many >> {path}")
    lab.run(host, spoil, timeout=120)
    screen = ask(lab, "recover")
    by_hand = {"Correct": lambda: lab.run(host, f"sed -i '/=many$/d' {path}")}
    follow(lab, screen, "member-exits", by_hand=by_hand)
    lab.wait_healthy()
