"""The cluster has quorum but has lost a member. It is removed and added again under load, and no write fails."""

import base64
import html
import re
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, images, masters, pods, rootfs, wait
from lab.spec import ON_MASTERS
from tests.rehearsal.helpers.degraded_clients import Clients, others
from tests.rehearsal.helpers.hazards import remove_member, wait_state
from tests.rehearsal.helpers.kill_points import kill_at
from tests.rehearsal.helpers.killed_runs import Point, changes, stopped
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    not_undone,
    run,
    written,
)

Labs = Callable[..., Lab]

IMAGE = f"/{images.FIRST_IN_PATH}"
"""This directory comes first in the PATH of etcd's container."""
ETCDCTL_3_3 = '#!/bin/sh\nETCDCTL_API="${ETCDCTL_API:-2}" exec /usr/bin/etcdctl "$@"\n'
"""Debian's etcdctl, whose `cluster-health` fails unless every member is healthy. The lab's default behaves like 3.2."""
SLOW_ETCD = """#!/bin/sh
trap 'exit 143' TERM
[ -d /var/lib/etcd/member ] || { sleep 60 & wait $!; }
exec /usr/bin/etcd "$@"
"""
"""An etcd whose first start takes longer than three probes."""
UNAUTHORIZED = "error: unable to upgrade connection: Unauthorized"
OC_WITHOUT_EXEC = f"""#!/bin/sh
case " $* " in *" exec "*) echo '{UNAUTHORIZED}' >&2; exit 1;; esac
exec /usr/local/bin/oc.real "$@"
"""
"""An `oc` in which only `exec` fails."""
COUNT_PROBE_KILLS = (
    f"journalctl -u {pods.UNIT} -o cat --no-pager"
    " | grep 'Killing container k8s_etcd_' | grep -c 'failed liveness probe'"
)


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


@pytest.mark.system("degraded: 1 member of 3 gone")
@pytest.mark.parametrize(
    ("topology", "release", "role"),
    [
        ("external", "bookworm", "follower"),
        ("external", "bookworm", "leader"),
        ("external", "bullseye", "leader"),
        ("external", "trixie", "leader"),
        ("container", "bookworm", "leader"),
        ("static-pod", "bookworm", "leader"),
    ],
)
def test_one_of_three_is_back_empty(labs: Labs, topology: str, release: str, role: str) -> None:
    lab = labs(topology=topology, release=release, past=(topology, release) == ("external", "bookworm"))
    if topology in ON_MASTERS:
        masters.wait_ready(lab)
    gone = [lab.leader().short if role == "leader" else follower(lab)]
    clients = Clients(lab, gone)
    with clients.load:
        clients.lose(gone, "destroyed")
        pids = processes(lab, clients.left)
        clients.run(verdict="degraded", says=["3 of 3 members"])
    assert_not_restarted(lab, pids)
    clients.assert_no_write_lost()
    assert left_behind(lab) == []


@pytest.mark.parametrize("role", ["follower", "leader"])
@pytest.mark.parametrize("back", ["empty", "with its data"])
def test_one_of_three_is_unreachable_and_back_later(labs: Labs, tmp_path: Path, role: str, back: str) -> None:
    """The lost member is removed, and fenced when it is back. Its old data is reported, moved aside and backed up."""
    lab = labs()
    gone = [lab.leader().short if role == "leader" else follower(lab)]
    inventory = declared_lost(lab, gone, tmp_path / "inventory.yaml")
    clients = Clients(lab, gone)
    with clients.load:
        clients.lose(gone, "dead")
        pids = processes(lab, clients.left)
        awaited = f"2 of 3 members are healthy. Run the same command when {gone[0]} is back."
        clients.run(verdict="degraded", inventory=inventory, says=[awaited])
        lab.boot(*gone, wipe=back == "empty")
        if back == "with its data":
            wait_state(lab, gone[0], "inactive")
        compared = ["It has stale data", "note     47", "No key differs"] if back == "with its data" else []
        clients.run(verdict="unfinished", inventory=inventory, says=["3 of 3 members", *compared])
    assert_not_restarted(lab, pids)
    clients.assert_no_write_lost()
    assert left_behind(lab) == []
    if back == "with its data":
        assert lab.run(gone[0], "ls /var/lib/etcd/openshift-backup-requorum-*/1/member/snap/db").stdout
        assert lab.run(gone[0], "ls /backup/etcd-data-*/member/snap/db").stdout


@pytest.mark.system("degraded: 2 members of 5 gone")
def test_two_of_five_are_back_empty(labs: Labs) -> None:
    lab = labs(members=5)
    gone = sorted([lab.leader().short, follower(lab)])
    clients = Clients(lab, gone)
    with clients.load:
        clients.lose(gone, "destroyed")
        pids = processes(lab, clients.left)
        clients.run(verdict="degraded", says=["5 of 5 members"])
    assert_not_restarted(lab, pids)
    clients.assert_no_write_lost()
    assert left_behind(lab) == []


def test_one_of_three_is_back_empty_in_the_middle_of_an_upgrade(labs: Labs) -> None:
    """etcd 3.4 leads and 3.3 follows. Adding a learner would make 3.3 panic at every start, and quorum would be lost."""
    old, new = (rootfs.build(release) / "usr/bin" for release in ("bullseye", "bookworm"))
    lab = labs(etcd=str(old))
    for host in ("etcd-0", "etcd-2"):
        for program in ("etcd", "etcdctl"):
            sent = base64.b64encode((new / program).read_bytes()).decode()
            lab.run(host, f"base64 -d > /tmp/new && install /tmp/new /usr/bin/{program}", stdin=sent)
        lab.run(host, "systemctl restart etcd")
        lab.wait_healthy()
    lab.lead("etcd-0")
    writes = broken(lab, ["etcd-2"], "destroyed")
    pids = processes(lab, ["etcd-0", "etcd-1"])
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert_not_restarted(lab, pids)
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def urls_changed(done: Done, step: str) -> dict[str, list[str]]:
    """Return, for each host, the URLs that a step removed (prefix `-`) and added (prefix `+`)."""
    lines = {one.host: one.shown for one in changes(done) if one.step.startswith(step)}
    return {
        host: ["".join(found) for found in re.findall(r"^([-+]).*(https://\S+)", shown, re.MULTILINE)]
        for host, shown in lines.items()
    }


@pytest.mark.system("degraded: 1 member of 3 gone")
@pytest.mark.parametrize("arguments", [(), ("-n", "3")], ids=["", "-n 3"])
def test_a_master_of_three_is_back_empty(labs: Labs, arguments: tuple[str, ...]) -> None:
    """The remaining masters are edited and restarted one at a time, twice. etcd's direct clients are not affected."""
    lab = labs(topology="colocated")
    masters.wait_ready(lab)
    before = {host.short: lab.run(host, f"sha256sum {masters.CONFIG}").stdout for host in lab.hosts}
    gone = [lab.leader().short]
    clients = Clients(lab, gone)
    with clients.load:
        clients.lose(gone, "destroyed")
        pids = processes(lab, clients.left)
        done = clients.run(*arguments, verdict="degraded", says=["3 of 3 members"])
    url = f"https://{lab.host(gone[0]).name}:2379"
    assert urls_changed(done, "test_master_remaining_members[") == {host.name: [f"-{url}"] for host in lab.hosts}
    assert urls_changed(done, "test_master_all_members[") == {host.name: [f"+{url}"] for host in lab.hosts}
    assert_not_restarted(lab, pids)
    clients.assert_no_write_lost()
    assert left_behind(lab) == []
    assert {host.short: lab.run(host, f"sha256sum {masters.CONFIG}").stdout for host in lab.hosts} == before
    masters.wait_ready(lab, within=30)


def test_a_stopped_member_that_was_declared_lost(labs: Labs, tmp_path: Path) -> None:
    """The member still has its data. The run starts it and removes nothing, although it is killed once."""
    lab = labs()
    gone = [follower(lab)]
    clients = Clients(lab, gone)
    inventory = declared_lost(lab, gone, tmp_path / "inventory.yaml")
    with clients.load:
        lab.break_hosts(gone, "stopped")
        clients.load.wait_for_each(20)
        members = lab.etcdctl(clients.left[0], "member list").stdout
        lab.run(gone[0], "chown -R root: /var/lib/etcd/member")
        kill_at(lab, f"test_correct_owner[{lab.host(gone[0]).name}] change 1")
        clients.run(verdict="unfinished", inventory=inventory, says=["etcd will be started", "3 of 3 members"])
        assert lab.etcdctl(gone[0], "member list").stdout == members
    assert clients.load.failed == []
    clients.assert_no_write_lost()


def make_probes_strict(lab: Lab) -> None:
    """Make the pods' liveness probes fail unless every member is healthy."""
    for host in lab.hosts:
        lab.run(host, f"cat > {IMAGE}/etcdctl", stdin=ETCDCTL_3_3)


def test_a_strict_probe_kills_no_member_while_a_host_joins(labs: Labs) -> None:
    """With etcdctl 3.3 or later the probe kills both voters before the run, and would do so again during a slow join."""
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    manifest = f"/{pods.FOLDER}/etcd.yaml"
    before = {host.short: lab.run(host, f"sha256sum {manifest}").stdout for host in lab.hosts}
    writes, gone = written(lab), follower(lab)
    left = others(lab, [gone])

    def kills() -> dict[str, int]:
        return {host: int(lab.run(host, COUNT_PROBE_KILLS, check=False).stdout) for host in left}

    make_probes_strict(lab)
    lab.run(gone, f"cat > {IMAGE}/etcd && chmod +x {IMAGE}/etcd", stdin=SLOW_ETCD)
    lab.break_hosts([gone], "destroyed")
    wait.until(lambda: all(kills().values()), "the probe kills both voters", 90)
    lab.wait_healthy(left, within=60)  # until the probe kills them again, a minute later
    already = kills()
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert kills() == already
    journal = done.journal.read_text(encoding="utf-8")
    assert all(f"test_remove_member_probe[{lab.host(host).name}]" in journal for host in left)
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert {host.short: lab.run(host, f"sha256sum {manifest}").stdout for host in lab.hosts} == before


def test_an_abort_restores_the_removed_probes(labs: Labs, tmp_path: Path) -> None:
    """The member was removed manually, so the point of no return is not passed until the joiner is added.

    The removed host stays fenced, because its empty etcd would bootstrap a new cluster.
    """
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    writes, gone = written(lab), follower(lab)
    left = others(lab, [gone])
    lab.break_hosts([gone], "destroyed")
    lab.wait_healthy(left)
    remove_member(lab, gone)
    make_probes_strict(lab)
    before = lab.checksums()
    first = stopped(lab, "kill-group", Point("test_remove_member_probe", 2).reached, output=tmp_path / "first")
    assert "test_remove_member_probe" in first.journal.read_text(encoding="utf-8")
    done = run(lab, "--abort")
    assert_outcome(done, exit=0, outcome="aborted", verdict="unfinished", says=["back in its original state"])
    assert "test_restore_running_probe" in done.journal.read_text(encoding="utf-8")
    lab.wait_healthy(left)
    assert [one for one in not_undone(before, lab.checksums()) if "/etc/" in one and not one.startswith(gone)] == []
    assert_cluster_complete(lab, writes, left)
    assert [one for one in left_behind(lab) if not one.startswith(gone)] == []


def test_oc_exec_fails_and_the_host_saves_the_snapshot(labs: Labs) -> None:
    """With quorum, `oc exec` is tried first, on a running member. The report records the fallback."""
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    writes, gone = written(lab), follower(lab)
    for host in lab.hosts:
        lab.run(host, "cd /usr/local/bin && mv oc oc.real && cat > oc && chmod 755 oc", stdin=OC_WITHOUT_EXEC)
    lab.break_hosts([gone], "destroyed")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    (saver,) = [host for host in lab.hosts if lab.run(host, "ls /backup/*/saved-on-the-host.txt", check=False).stdout]
    note = f"oc exec in the pod master-etcd-{saver.name} saved nothing ({UNAUTHORIZED}), so etcdctl was run on the host instead"
    assert html.unescape(done.report.read_text(encoding="utf-8")).count(note) >= 2  # before and after
    notes = lab.run(saver, "cat /backup/*/saved-on-the-host.txt").stdout.splitlines()
    assert notes == [note, note]
    (fetched,) = done.report.parent.glob(f"**/{saver.name}-snapshot-after.tar.gz")
    with tarfile.open(fetched) as archive:
        assert {"./snapshot.db", "./saved-on-the-host.txt"} <= set(archive.getnames())
    for host in lab.hosts:
        assert lab.run(host, "ls /var/lib/etcd | grep snapshot", check=False).stdout == ""
