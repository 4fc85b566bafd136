"""After a revision bump, a real watcher that had seen a higher revision gets "compacted", and no write is lost."""

from pathlib import Path

from lab import Lab, wait, writer
from requorum.etcd.bump import MARGIN
from requorum.etcd.watchers import RESTART_WATCHERS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers import logins as users
from tests.rehearsal.helpers.bumps import (
    COMPACTED,
    LOST,
    POD,
    SURVIVOR,
    assert_fully_compared,
    assert_recovered,
    bumps_on,
    lose_ahead_of_survivor,
    lowest_revision,
    watch,
    write_pods,
    writing,
)
from tests.rehearsal.helpers.hazards import edited
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.restores import back_up, corrupt, erase, put
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    declared_lost,
    left_behind,
    run,
    written,
)

COUNT_STARTS = "journalctl -b -u etcd | grep -c 'Started etcd'"


def assert_old_members_exit(lab: Lab) -> None:
    lab.boot(*LOST)
    has_exited = "! systemctl -q is-active etcd && journalctl -b -u etcd | grep -q 'permanently removed'"
    wait.until(
        lambda: all(lab.run(host, has_exited, check=False).returncode == 0 for host in LOST), "they exit", 90, 0.5
    )


def test_watcher_is_told_after_a_forced_start(past3: Lab, tmp_path: Path) -> None:
    """The removed members then return together, learn that they were removed, and are added again."""
    writes = written(past3, 20)
    seen = lose_ahead_of_survivor(past3)
    starts = int(past3.run(SURVIVOR, COUNT_STARTS).stdout)
    with writing(past3) as load:
        done = run(past3, inventory=declared_lost(past3, LOST, tmp_path / "lost.yaml"))
    assert_recovered(done, "lost")
    assert_fully_compared(done)
    assert lowest_revision(load) > MARGIN, "a client was served before the bump"
    assert int(past3.run(SURVIVOR, COUNT_STARTS).stdout) == starts + 1
    assert writer.missing(load.acknowledged, writer.read_all(past3, SURVIVOR)) == []
    assert COMPACTED in watch(past3, SURVIVOR, seen)
    assert RESTART_WATCHERS in done.summary["tasks"]

    assert_old_members_exit(past3)
    rejoined = run(past3)
    assert_recovered(rejoined, "unfinished")
    assert rejoined.summary["tasks"].count(RESTART_WATCHERS) == 1
    assert_cluster_complete(past3, writes)
    assert bumps_on(past3, LOST[0]) == 1
    assert left_behind(past3) == []


def test_survivor_loses_power_while_its_data_is_replaced(labs: Labs) -> None:
    """The old data is aside and the bumped copy is not yet in its place. An abort is refused, and a rerun finishes."""
    lab = labs(release="trixie")
    writes = written(lab, 20)
    seen = lose_ahead_of_survivor(lab)
    lab.boot(*LOST, wipe=True)
    kill(lab, after=At("force_new_cluster", "MoveAside"))
    lab.power_off(SURVIVOR)
    assert not (lab.data_directory(SURVIVOR) / "member").exists()
    lab.boot(SURVIVOR)
    aborted = run(lab, "--abort")
    assert (aborted.exit, aborted.summary["changes_made"]) == (6, 0), aborted.output
    assert "abort-too-late" in aborted.problems

    done = run(lab)
    assert_recovered(done, "unfinished")
    assert_fully_compared(done)
    assert_cluster_complete(lab, writes)
    assert COMPACTED in watch(lab, LOST[0], seen)
    assert bumps_on(lab, SURVIVOR) == 1
    assert left_behind(lab) == []


def test_cluster_that_was_forced_without_a_bump_is_bumped_later(labs: Labs, tmp_path: Path) -> None:
    """The first run stages a bumped copy, which the later bump must not use, because etcd has served since."""
    lab = labs(release="trixie")
    seen = lose_ahead_of_survivor(lab)
    lab.boot(*LOST, wipe=True)
    off = edited(lab, tmp_path / "off.yaml", ("\netcd:\n", "\netcd:\n  bump_revision: false\n"))
    on = edited(lab, tmp_path / "on.yaml", ("\netcd:\n", "\netcd:\n  bump_revision: true\n"))
    kill(lab, before=At("force_new_cluster"), inventory=on)
    kill(lab, after=At("force_new_cluster", "StartEtcd"), inventory=off)
    wait.until(lambda: lab.healthy(SURVIVOR), "the survivor serves", 30)
    assert put(lab, lab.host(SURVIVOR), b"/between-attempts", b"acknowledged") < MARGIN

    done = run(lab, inventory=on)
    assert_recovered(done, "unfinished")
    assert "bump_revision" in done.passed_steps
    assert writer.read_all(lab, LOST[0])[b"/between-attempts"].value == b"acknowledged"
    assert COMPACTED in watch(lab, LOST[0], seen)
    assert bumps_on(lab, SURVIVOR) == 1
    assert left_behind(lab) == []


def test_nothing_is_bumped_and_no_client_is_restarted_if_nothing_is_lost(labs: Labs) -> None:
    lab = labs(members=2)
    writes = written(lab, 20)
    lab.break_hosts(["etcd-1"], "destroyed")
    done = run(lab)
    assert_recovered(done, "lost")
    assert (done.summary["loss"]["extent"], done.summary["revision_bump"]) == ("none", 0)
    assert RESTART_WATCHERS not in done.summary["tasks"]
    assert_cluster_complete(lab, writes)


def test_bump_keeps_users_and_v2_data(labs: Labs, tmp_path: Path) -> None:
    lab = labs(release="trixie", v2=True)
    users.etcdctl_v2(lab, SURVIVOR, "set /coreos.com/network/config kept")
    users.enable_auth(lab)
    users.lose_quorum_with_tail(lab)
    settings = f"\netcd:\n  bump_revision: true\n  auth: {users.BY_PASSWORD}\n"
    done = run(lab, inventory=edited(lab, tmp_path / "true.yaml", ("\netcd:\n", settings)), beside=users.EXPORTED)
    users.assert_recovered(lab, done, "lost", alone=("alone/1", "alone/2", "alone/committed"))
    assert done.summary["revision_bump"] > MARGIN
    assert COMPACTED in lab.etcdctl(LOST[0], "--user", users.ROOT, "get", "x", f"--rev={MARGIN}", check=False).stderr
    assert users.etcdctl_v2(lab, LOST[0], "get /coreos.com/network/config").strip() == "kept"


def test_watcher_is_told_after_each_restore(labs: Labs, tmp_path: Path) -> None:
    """Before the second restore, the hosts have lost their data and every record of the first bump."""
    lab = labs(release="trixie")
    before = write_pods(lab, SURVIVOR, 1)
    backup = back_up(lab, tmp_path / "backups")
    seen = write_pods(lab, SURVIVOR, 50)
    assert "version 49" in watch(lab, SURVIVOR, before)
    corrupt(lab, lab.hosts)
    assert_recovered(run(lab, "--restore", str(backup)), "restore")
    assert writer.read_all(lab, LOST[0])[POD].value == b"version 0"
    assert COMPACTED in watch(lab, LOST[0], seen)
    assert bumps_on(lab, SURVIVOR) == 1

    seen = write_pods(lab, SURVIVOR, 50)
    erase(lab, lab.hosts)
    for host in lab.hosts:
        lab.run(host, "rm -r /var/lib/requorum")
    assert_recovered(run(lab, "--restore", str(backup)), "restore")
    assert COMPACTED in watch(lab, LOST[0], seen)
    assert write_pods(lab, SURVIVOR, 1) > seen
