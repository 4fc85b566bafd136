"""After a revision bump, a real watcher that had seen a higher revision gets "compacted", and no write is lost."""

from itertools import product
from pathlib import Path

import pytest

from lab import Lab, masters, pki, wait, writer
from requorum.etcd.bump import MARGIN
from requorum.etcd.watchers import RESTART_WATCHERS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers import logins as users
from tests.rehearsal.helpers.bumps import (
    COMPACTED,
    LOST,
    POD,
    SURVIVOR,
    assert_recovered,
    bumps_on,
    lose_ahead_of_survivor,
    lowest_revision,
    watch,
    write_pods,
    writing,
)
from tests.rehearsal.helpers.hazards import edited, refused
from tests.rehearsal.helpers.hazards import put as put_file
from tests.rehearsal.helpers.learners import keep_learner_in_raft_snapshot
from tests.rehearsal.helpers.openshift_masters import assert_masters_serve, create_service
from tests.rehearsal.helpers.released_runs import Release
from tests.rehearsal.helpers.restores import assert_succeeded, back_up, corrupt, erase, kill_after, put
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    declared_lost,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged
from tests.releases import FOURTH, SECOND, THIRD

COUNT_STARTS = "journalctl -b -u etcd | grep -c 'Started etcd'"
ANNOUNCED = "The revision will be bumped by"


def assert_old_members_exit(lab: Lab) -> None:
    lab.boot(*LOST)
    has_exited = "! systemctl -q is-active etcd && journalctl -b -u etcd | grep -q 'permanently removed'"
    wait.until(
        lambda: all(lab.run(host, has_exited, check=False).returncode == 0 for host in LOST), "they exit", 90, 0.5
    )


def test_watcher_is_told_after_a_forced_start(labs: Labs, tmp_path: Path) -> None:
    """The removed members then return together and exit, and the next outage bumps again."""
    lab = labs(past=True)
    writes = written(lab, 20)
    seen = lose_ahead_of_survivor(lab)
    inventory = declared_lost(lab, LOST, tmp_path / "lost.yaml")
    planned = run(lab, "--plan", inventory=inventory)
    assert_outcome(planned, exit=0, outcome="plan", verdict="lost", says=[ANNOUNCED, "compacted revision by"])

    starts = int(lab.run(SURVIVOR, COUNT_STARTS).stdout)
    with writing(lab) as load:
        done = run(lab, inventory=inventory)
    assert done.exit == 0, done.output
    assert lowest_revision(load) > MARGIN, "a client was served before the bump"
    assert "not fully compared" not in done.flat
    assert int(lab.run(SURVIVOR, COUNT_STARTS).stdout) == starts + 1
    assert writer.missing(load.acknowledged, writer.read_all(lab, SURVIVOR)) == []
    assert COMPACTED in watch(lab, SURVIVOR, seen)
    assert RESTART_WATCHERS in done.summary["tasks"]

    assert_old_members_exit(lab)
    rejoined = run(lab)
    assert_recovered(rejoined, "unfinished", "3 of 3 members")
    assert rejoined.summary["tasks"].count(RESTART_WATCHERS) == 1
    assert_cluster_complete(lab, writes)
    assert (bumps_on(lab, LOST[0]), left_behind(lab)) == (1, [])

    # After a recovery, emptied hosts would rejoin by themselves and end the outage, so they stay off at first.
    lost = [SURVIVOR, LOST[0]]
    lab.lead(SURVIVOR)  # If the next survivor led, nothing would be lost.
    lab.break_hosts(lost, "dead", reboot_survivor=True)
    done = run(lab, inventory=declared_lost(lab, lost, tmp_path / "again.yaml"))
    assert (done.exit, done.summary["verdict"]) == (0, "lost"), done.output
    lab.boot(*lost, wipe=True)
    assert_recovered(run(lab), "unfinished", "3 of 3 members")
    assert_cluster_complete(lab, writes)
    assert bumps_on(lab, SURVIVOR) == 2


def test_bump_is_resumed_after_kills_and_reboots(labs: Labs) -> None:
    lab = labs(release="trixie")
    writes = written(lab, 20)
    seen = lose_ahead_of_survivor(lab)
    lab.boot(*LOST, wipe=True)
    kill_after(lab, "StageBump")
    aborted = run(lab, "--abort")
    assert_outcome(aborted, exit=0, outcome="aborted", verdict="lost")
    assert not list(lab.data_directory(SURVIVOR).glob("*-bump*"))
    kill_after(lab, "StageBump")

    kill_after(lab, "MoveAside .*before-bump")
    lab.power_off(SURVIVOR)
    assert not (lab.data_directory(SURVIVOR) / "member").exists()
    lab.boot(SURVIVOR)
    assert "The point of no return has passed" in run(lab, "--abort").flat
    kill_after(lab, "InstallRestored")
    kill_after(lab, "RemoveStaging")

    done = run(lab)
    assert_recovered(done, "unfinished", "3 of 3 members")
    assert "not fully compared" not in done.flat
    assert_cluster_complete(lab, writes)
    assert COMPACTED in watch(lab, LOST[0], seen)
    assert (bumps_on(lab, SURVIVOR), left_behind(lab)) == (1, [])


def test_cluster_that_was_forced_without_a_bump_is_bumped_later(labs: Labs, tmp_path: Path) -> None:
    lab = labs(release="trixie")
    seen = lose_ahead_of_survivor(lab)
    lab.boot(*LOST, wipe=True)
    off, on = (
        edited(lab, tmp_path / f"{value}.yaml", ("\netcd:\n", f"\netcd:\n  bump_revision: {value}\n"))
        for value in ("false", "true")
    )
    before_swap = {"point": f"test_force_new_cluster[{lab.host(SURVIVOR).name}] change 1", "how": "before"}
    assert sabotaged(lab, before_swap, inventory=on).returncode == -9
    # The old data serves again before the next attempt, so what was staged lacks the write below.
    for change, inventory in (("StartEtcd", off), ("StageBump", on), ("StartEtcd", on)):
        killed = sabotaged(lab, {"change": change, "how": "after"}, inventory=inventory)
        assert killed.returncode == -9, killed.stdout
    wait.until(lambda: lab.healthy(SURVIVOR), "the survivor serves", 30)
    assert put(lab, lab.host(SURVIVOR), b"/between-attempts", b"acknowledged") < MARGIN
    # The next comparison follows the bump. It must not rely on the report of the first copy, which was discarded.
    killed = sabotaged(lab, {"change": "InstallRestored", "how": "after"}, inventory=on)
    assert killed.returncode == -9, killed.stdout

    assert_recovered(run(lab, inventory=on), "unfinished", "3 of 3 members")
    assert writer.read_all(lab, LOST[0])[b"/between-attempts"].value == b"acknowledged"
    assert COMPACTED in watch(lab, LOST[0], seen)
    assert (bumps_on(lab, SURVIVOR), left_behind(lab)) == (1, [])


@pytest.mark.parametrize("where", ["MoveAside .*before-bump", "RemoveStaging"])
def test_one_rerun_removes_a_learner_that_the_forced_copy_has_kept(labs: Labs, tmp_path: Path, where: str) -> None:
    """The fourth release is killed during the swap or right after it, so the next run finds etcd stopped."""
    lab = labs(release="trixie")
    writes = keep_learner_in_raft_snapshot(lab)
    lab.break_hosts(LOST, "destroyed")
    on = edited(lab, tmp_path / "true.yaml", ("\netcd:\n", "\netcd:\n  bump_revision: true\n"))
    Release(FOURTH, tmp_path).kill(lab, after=where, inventory=on)
    assert_outcome(run(lab, "--plan", inventory=on), exit=0, outcome="plan", verdict="unfinished")
    done = run(lab, inventory=on)
    assert_recovered(done, "unfinished", "3 of 3 members")
    assert "etcdctl member remove" in done.journal.read_text(encoding="utf-8"), "no learner was left"
    assert "not fully compared" not in done.flat
    assert_cluster_complete(lab, writes)
    assert (bumps_on(lab, SURVIVOR), left_behind(lab)) == (1, [])


def test_nothing_is_bumped_and_no_client_is_restarted_if_nothing_is_lost(labs: Labs) -> None:
    lab = labs(members=2)
    writes = written(lab, 20)
    lab.break_hosts(["etcd-1"], "destroyed")
    done = run(lab)
    assert_recovered(done, "lost", "2 of 2 members")
    assert (done.summary["loss"]["extent"], done.summary["revision_bump"]) == ("none", 0)
    assert "Restart every client" not in done.flat
    assert RESTART_WATCHERS not in done.summary["tasks"]
    assert_cluster_complete(lab, writes)


def test_authentication_that_only_the_wal_enables(labs: Labs, tmp_path: Path) -> None:
    """The survivor gets its earlier database back, as if it had crashed before it applied `auth enable`."""
    lab = labs(release="trixie")
    database = f"{lab.record.spec.data_dir}/member/snap/db"
    lab.run(SURVIVOR, f"pkill -STOP -x etcd && cp {database} /root/db; pkill -CONT -x etcd")
    users.enable_auth(lab)
    lab.etcdctl(SURVIVOR, "put alone/committed x")
    lab.break_hosts(LOST, "destroyed")
    for host in (*LOST, SURVIVOR):  # Without the survivor, running emptied hosts would bootstrap a new cluster.
        lab.run(host, "systemctl stop etcd")
    lab.run(SURVIVOR, f"cp /root/db {database}")
    refused(lab, "lost", ["etcd authentication is enabled", "is not a user with the role root"])

    pki.make_certificate(lab.secrets / "ca", tmp_path / "admin", 9001, "root", "", "clientAuth")
    for host, name in product(lab.hosts, ("admin.crt", "admin.key")):
        put_file(lab, host.short, f"/etc/etcd/{name}", (tmp_path / name).read_text(encoding="ascii"), mode="0600")
    settings = f"\netcd:\n  bump_revision: true\n  auth: {users.BY_CERTIFICATE}\n"
    done = run(lab, inventory=edited(lab, tmp_path / "true.yaml", ("\netcd:\n", settings)))
    users.assert_recovered(lab, done, "lost", alone=("alone/committed",))
    assert done.summary["revision_bump"] > MARGIN


@pytest.mark.parametrize("where", ["StageRestore", "MoveAside .*before-bump"])
def test_bump_of_the_second_release_is_finished(labs: Labs, tmp_path: Path, where: str) -> None:
    lab = labs(release="trixie")
    writes = written(lab, 20)
    seen = lose_ahead_of_survivor(lab)
    lab.boot(*LOST, wipe=True)
    Release(SECOND, tmp_path).kill(lab, after=where)
    assert_recovered(run(lab), "unfinished", "3 of 3 members", "The revision was bumped")
    assert_cluster_complete(lab, writes)
    assert COMPACTED in watch(lab, LOST[0], seen)
    assert (bumps_on(lab, SURVIVOR), left_behind(lab)) == (1, [])


def test_plan_of_the_third_release_keeps_its_late_bump(labs: Labs, tmp_path: Path) -> None:
    lab = labs(release="trixie")
    writes = written(lab, 20)
    seen = lose_ahead_of_survivor(lab)
    lab.boot(*LOST, wipe=True)
    done = run(lab, f"--plan-file={Release(THIRD, tmp_path).run(lab, '--plan').folder / 'plan.json'}")
    assert_recovered(done, "lost", "are as planned", "3 of 3 members", "The revision was bumped")
    assert_cluster_complete(lab, writes)
    assert COMPACTED in watch(lab, LOST[0], seen)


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


@pytest.mark.parametrize("release", ["trixie", "bookworm"], ids=["by the tools", "in the database"])
def test_watcher_is_told_after_each_restore(labs: Labs, tmp_path: Path, release: str) -> None:
    lab = labs(release=release)
    before = write_pods(lab, SURVIVOR, 1)
    backup = back_up(lab, tmp_path / "backups")
    seen = write_pods(lab, SURVIVOR, 50)
    assert "version 49" in watch(lab, SURVIVOR, before)
    corrupt(lab, lab.hosts)
    assert_succeeded(run(lab, "--restore", str(backup)), "3 of 3 members")
    assert writer.read_all(lab, LOST[0])[POD].value == b"version 0"
    assert COMPACTED in watch(lab, LOST[0], seen)
    assert bumps_on(lab, SURVIVOR) == 1

    seen = write_pods(lab, SURVIVOR, 50)
    erase(lab, lab.hosts)
    for host in lab.hosts:
        lab.run(host, "rm -r /var/lib/requorum")
    assert_succeeded(run(lab, "--restore", str(backup)), "3 of 3 members")
    assert COMPACTED in watch(lab, LOST[0], seen)
    assert write_pods(lab, SURVIVOR, 1) > seen


@pytest.mark.bump_revision(True)
def test_static_pod_is_bumped_before_the_masters_restart(labs: Labs) -> None:
    lab = labs(topology="static-pod", release="trixie")
    masters.wait_ready(lab)
    writes = written(lab, 20)
    create_service(lab, lab.hosts[0], "before")
    lab.break_hosts(lab.hosts[1:], "destroyed", reboot_survivor=True)
    done = run(lab)
    assert_recovered(done, "lost", "3 of 3 members", "The revision was bumped")
    assert "may have missed events" not in done.flat
    assert_cluster_complete(lab, writes)
    assert_masters_serve(lab, list(lab.hosts), ["before"], "after")
    assert (bumps_on(lab, lab.hosts[1].short), left_behind(lab)) == (1, [])


@pytest.mark.bump_revision(True)
def test_container_never_serves_the_old_revision(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="container", release="trixie")
    write_pods(lab, SURVIVOR, 1)
    writes = written(lab, 20)
    lab.break_hosts(LOST, "dead")
    with writing(lab) as load:
        done = run(lab, inventory=declared_lost(lab, LOST, tmp_path / "lost.yaml"))
    assert_recovered(done, "lost", "The revision was bumped")
    assert lowest_revision(load) > MARGIN
    assert_cluster_complete(lab, writes, [SURVIVOR])
