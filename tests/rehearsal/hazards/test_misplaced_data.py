"""A member's data or WAL is not where its configuration says. Treating it as gone would lose writes.

In most tests no etcd is running, and etcd-0 lacks the last `LATER` writes, which etcd-1 and etcd-2 have.
"""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, docker, pods, wait
from lab.parallel import in_parallel
from lab.writer import Write
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    LATER,
    LOST,
    assert_never_forced,
    assert_preconditions_pass,
    plans_start,
    recovers,
    refused,
    restarts,
    start,
    stop,
)
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    run,
    state,
    written,
)

BIND = """mkdir -p /etc/systemd/system/etcd.service.d
printf '[Service]\\nBindPaths=/srv/real:/var/lib/etcd\\n' > /etc/systemd/system/etcd.service.d/local.conf
systemctl daemon-reload"""


def _behind(lab: Lab) -> list[Write]:
    def make() -> list[Write]:
        writes = written(lab)
        stop(lab, ["etcd-0"])
        writes += written(lab, LATER, LOST)
        stop(lab, LOST)
        return writes

    return state(lab, "hazard-behind", make)


def _follow(lab: Lab, refusal: Done, writes: list[Write]) -> None:
    """Add the flag that a refusal prints, and assert that this ends the outage without a loss."""
    [survivor] = set(re.findall(r"--survivor ([\w.-]+)", refusal.flat))
    recommended = re.findall(r"pytest runbook/ .*--survivor .*", refusal.output)
    assert recommended, refusal.output
    assert "--accept-loss" not in " ".join(recommended)
    done = run(lab, "--survivor", survivor)
    assert_outcome(done, exit=0, outcome="recovered", verdict="restartable", says=["member.bak will be copied"])
    assert_cluster_complete(lab, writes)


@pytest.mark.follows("misplaced-data", "emptied-voter-not-stopped", "data-not-in-place")
def test_data_moved_aside_by_hand_is_put_back(past3: Lab) -> None:
    writes = _behind(past3)
    in_parallel(lambda host: past3.run(host, "mv /var/lib/etcd/member /var/lib/etcd/member.bak"), LOST)
    screen = ask(past3, "plan")
    assert "run `recover` with `--fence`" in screen.flat
    assert "[emptied-voter-not-stopped]" not in ask(past3, "recover", "--fence").output
    screen = follow(past3, screen, "misplaced-data", "emptied-voter-not-stopped", is_over=False)
    assert_never_forced(follow(past3, screen, "data-not-in-place"))
    assert_cluster_complete(past3, writes)


def test_moved_data_is_found_after_etcd_started_without_it(lab3: Lab) -> None:
    """The new WAL has no writes, and the data that was moved aside is still the newest."""
    writes = _behind(lab3)
    lab3.run("etcd-1", "mv /var/lib/etcd/member /var/lib/etcd/member.bak")
    lab3.run("etcd-2", "rm -r /var/lib/etcd/member")
    start(lab3, ["etcd-1"])
    begun = "test -s /var/lib/etcd/member/snap/db && ls /var/lib/etcd/member/wal/*.wal"
    wait.until(lambda: lab3.run("etcd-1", begun, check=False).returncode == 0, "etcd-1 has a log again", 30)
    stop(lab3, ["etcd-1"])
    says = ["There is etcd data in /var/lib/etcd/member.bak, but the data in /var/lib/etcd was never written to"]
    _follow(lab3, refused(lab3, "unproven", says), writes)


def test_old_copy_does_not_block_the_recovery(lab3: Lab) -> None:
    """The copy is left from earlier maintenance. The survivor has everything in it, and more."""

    def make() -> list[Write]:
        writes = written(lab3)
        stop(lab3, ["etcd-1"])
        lab3.run("etcd-1", "cp -a /var/lib/etcd/member /var/lib/etcd/member.bak")
        start(lab3, ["etcd-1"])
        lab3.wait_healthy()
        writes += written(lab3, LATER)
        stop(lab3, LOST)
        in_parallel(lambda host: lab3.run(host, "rm -r /var/lib/etcd/member"), LOST)
        return writes

    recovers(
        lab3, state(lab3, "hazard-old-copy", make), ["/var/lib/etcd/member.bak is an old copy and contains nothing new"]
    )


@pytest.mark.parametrize(
    ("script", "phrase", "remedy"),
    [
        (
            "install -d -o etcd -g etcd -m 700 /var/lib/etcd/default.etcd; "
            "sed -i 's|^ETCD_DATA_DIR=.*|ETCD_DATA_DIR=/var/lib/etcd/default.etcd|' /etc/etcd/etcd.conf",
            "There is etcd data in /var/lib/etcd/member, but none in /var/lib/etcd/default.etcd",
            "sed -i 's|^ETCD_DATA_DIR=.*|ETCD_DATA_DIR=/var/lib/etcd|' /etc/etcd/etcd.conf",
        ),
        (
            f"mv /var/lib/etcd /srv/real; install -d -o etcd -g etcd -m 700 /var/lib/etcd; {BIND}",
            "mount --bind /srv/real /var/lib/etcd",
            "mount --bind /srv/real /var/lib/etcd",
        ),
    ],
    ids=["conf", "bind"],
)
def test_data_outside_the_configured_directory_is_refused(lab3: Lab, script: str, phrase: str, remedy: str) -> None:
    _behind(lab3)
    in_parallel(lambda host: lab3.run(host, script), LOST)
    refused(lab3, "unproven", [phrase])
    in_parallel(lambda host: lab3.run(host, remedy), LOST)
    plans_start(lab3, ["3 members have their data"])


MOVED = "mkdir /srv/ssd && mv /var/lib/etcd /srv/ssd/ && install -d -m 700 /var/lib/etcd && sed -i 's|{0}|{1}|' {2}"


@pytest.mark.parametrize(
    ("topology", "script"),
    [
        (
            "container",
            MOVED.format("-v /var/lib/etcd/:", "-v /srv/ssd/etcd/:", f"/etc/systemd/system/{docker.ETCD_UNIT}")
            + " && systemctl daemon-reload",
        ),
        ("static-pod", MOVED.format("path: /var/lib/etcd$", "path: /srv/ssd/etcd", f"/{pods.STOPPED}/etcd.yaml")),
    ],
)
def test_data_in_a_volume_with_another_host_path_is_not_lost(
    labs: Callable[..., Lab], topology: str, script: str
) -> None:
    """The newest member's data was moved to another disk. Of the other two, one is behind and one is emptied."""
    lab = labs(topology=topology)
    behind, newest, emptied = (host.short for host in lab.hosts)
    writes = written(lab)
    lab.run(behind, lab.runtime.stop, timeout=120)
    writes += written(lab, LATER, [newest, emptied])
    in_parallel(lambda host: lab.run(host, lab.runtime.stop, timeout=120), [newest, emptied])
    lab.run(newest, script)
    lab.run(emptied, "rm -r /var/lib/etcd/member")
    remedy = "mount --bind /srv/ssd/etcd /var/lib/etcd"
    refused(lab, "unproven", [remedy])
    lab.run(newest, remedy)
    restarts(lab, writes, ["2 members have their data"])


LINK = "mkdir /srv/disk /fast; mv /var/lib/etcd/member/wal /srv/disk/; ln -s /fast/wal /var/lib/etcd/member/wal"


@pytest.mark.parametrize(
    ("script", "phrase"),
    [
        (
            f"{LINK}; echo '/srv/disk /fast none bind,nofail 0 0' >> /etc/fstab; systemctl daemon-reload",
            "No file system is mounted at /fast, although one is configured. Mount it: `mount /fast`",
        ),
        (LINK, "(/var/lib/etcd/member/wal -> /fast/wal)"),
        (f"{LINK}; mkdir /fast/wal", "(/var/lib/etcd/member/wal -> /fast/wal)"),
        ("mv /var/lib/etcd/member/wal /root/", "put it back into /var/lib/etcd/member/wal"),
    ],
    ids=["mount", "link", "empty", "none"],
)
def test_database_with_a_misplaced_wal_is_refused(lab3: Lab, script: str, phrase: str) -> None:
    _behind(lab3)
    in_parallel(lambda host: lab3.run(host, script), LOST)
    refused(lab3, "unproven", [phrase])


def test_misplaced_data_counts_on_hosts_declared_lost(lab3: Lab, tmp_path: Path) -> None:
    """The run asks before it gives up the writes, and the hosts rejoin as new members."""
    writes = _behind(lab3)
    in_parallel(lambda host: lab3.run(host, "mv /var/lib/etcd/member /var/lib/etcd/member.bak"), LOST)
    says = ["etcd-1.example.com: /var/lib/etcd/member.bak (revision", f"has up to {LATER} writes that no member has"]
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    refused(lab3, "unproven", ["[damaged-member-ahead] etcd-1.example.com"], inventory=inventory)
    done = run(lab3, "--accept-loss", inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
    assert_cluster_complete(lab3, writes[:-LATER])


def test_a_database_without_its_wal_disk_counts_on_a_host_declared_lost(lab3: Lab, tmp_path: Path) -> None:
    writes = _behind(lab3)
    lab3.run("etcd-1", "rm -rf /var/lib/etcd/member")
    lab3.run("etcd-2", LINK)
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    says = ["[damaged-member-ahead] etcd-2.example.com", f"{LATER} keys", "--survivor etcd-2.example.com"]
    assert_outcome(run(lab3, inventory=inventory), exit=6, outcome="refused", verdict="unproven", says=says)
    lab3.run("etcd-2", "rm /var/lib/etcd/member/wal")
    done = run(lab3, "--survivor", "etcd-2.example.com", "--accept-loss", inventory=inventory)  # The WAL is unknown.
    assert done.exit == 0, done.output
    assert_cluster_complete(lab3, writes)


def test_unwritten_data_from_a_package_install_is_ignored(lab3: Lab) -> None:
    """Debian's package starts etcd when it is installed on a reprovisioned host. Nothing was ever written there."""
    broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    script = """timeout 5 setpriv --reuid=etcd --regid=etcd --clear-groups /usr/bin/etcd --data-dir /var/lib/etcd/default || true
ls /var/lib/etcd/default/member/wal/*.wal"""
    in_parallel(lambda host: lab3.run(host, script), LOST)
    assert_preconditions_pass(lab3)


def test_wal_symlink_owned_by_root_is_accepted(lab3: Lab) -> None:
    """etcd works with it, because only the owner of the link's target matters."""
    broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)  # first, or they would bootstrap their own cluster once etcd-0 stops
    stop(lab3, ["etcd-0"])
    lab3.run("etcd-0", "install -d -o etcd -g etcd -m 700 /fast && mv /var/lib/etcd/member/wal /fast/")
    lab3.run("etcd-0", "ln -s /fast/wal /var/lib/etcd/member/wal")
    assert_preconditions_pass(lab3)
