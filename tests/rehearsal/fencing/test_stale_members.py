"""Hosts that were declared lost boot with their old data and etcd enabled, before or after the forced start."""

from pathlib import Path

import pytest

from lab import Lab, writer
from lab.parallel import in_parallel
from lab.writer import Write
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import HostAwaited
from requorum.hosts.launchers.facts.service import FORCE_ENVIRONMENT
from tests.rehearsal.helpers.hazards import assert_never_forced, firewall, force_without_election, refused
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.meetings import pause_at, remove_firewall, run_with_pause
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.stale_members import (
    DO_NOT_FORCE,
    LOST,
    RESTORED,
    SURVIVOR,
    Labs,
    assert_fenced_last,
    assert_rejoined,
    boot_until_rejected,
    killed,
    lab_and_lost,
    power_off_and_declare_lost,
    with_uncommitted_writes,
)

pytestmark = pytest.mark.bump_revision(False)

FORCE = f"test_force_new_cluster[{SURVIVOR}.example.com]"
FORCE_IS_SET = f"{FORCE} change 7"
"""After this change, etcd's next start uses --force-new-cluster. The next change starts it."""
FORCED_START = f"{FORCE} change 8"


def assert_not_forced(lab: Lab, writes: list[Write], hosts: list[str] = LOST) -> None:
    """Assert that the old cluster is at full membership, and that these hosts still use their old data."""
    assert_cluster_complete(lab, writes)
    for host in hosts:
        assert not lab.run(host, "ls -d /var/lib/etcd/openshift-backup*", check=False).stdout
    assert left_behind(lab) == []


def assert_stops_before_force(done: Done, *says: str) -> None:
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=list(says))
    assert "etcd is running with --force-new-cluster" not in done.journal.read_text(encoding="utf-8")


def assert_refuses_to_force(done: Done, *says: str) -> None:
    """Assert that the run stopped before the forced start although there is no quorum, and said what to do."""
    assert_stops_before_force(done, *says, DO_NOT_FORCE)


# Before the forced start


@pytest.mark.parametrize(
    ("point", "how"),
    [
        pytest.param(f"test_write_marker[{SURVIVOR}.example.com] change 1", "after", id="test_write_marker"),
        pytest.param(f"test_stop_survivor[{SURVIVOR}.example.com] change 1", "before", id="test_stop_survivor"),
        pytest.param(FORCE_IS_SET, "after", id="test_force_new_cluster"),
    ],
)
@pytest.mark.parametrize("back", [LOST, LOST[:1]], ids=["both", "one"])
def test_between_an_interrupted_run_and_the_next(
    lab3: Lab, tmp_path: Path, point: str, how: str, back: list[str]
) -> None:
    """At the last point, --force-new-cluster is already configured on the survivor. Nothing may start etcd with it."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    killed(lab3, point, inventory, how)
    lab3.boot(*back)
    again = run(lab3, inventory=inventory)
    if again.exit == 6:  # enough members are running, and they elected a leader during the survey
        assert back == LOST or "test_write_marker" in point
        assert changes(again) == []
        lab3.wait_healthy([SURVIVOR, *back])
        again = run(lab3, inventory=inventory)
    if back == LOST:
        verdict = "unfinished"
    elif point == FORCE_IS_SET:  # The survivor is stopped, so the host that is back has no quorum.
        verdict = "restartable"
    else:
        verdict = "degraded"
    assert_outcome(again, exit=0, outcome="recovered", verdict=verdict)
    assert not [c for c in changes(again) if "FORCE_NEW_CLUSTER" in c.shown]
    if back == LOST:
        assert_not_forced(lab3, writes)
    else:
        assert_cluster_complete(lab3, writes, [SURVIVOR, *back])


REGAINED = "has regained quorum"
STILL_LOST = "quorum is still lost, and the survivor is still the best choice"


def test_before_the_first_backup(lab3: Lab, tmp_path: Path) -> None:
    """One host was wiped. The other comes back just as the first marker is written."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    emptied, back = LOST
    lab3.boot(emptied, wipe=True)

    def boot() -> None:
        lab3.boot(back)
        lab3.wait_healthy([SURVIVOR, back])

    at = f"test_write_marker[{SURVIVOR}.example.com] change 1"
    done = run_with_pause(lab3, at, boot, tmp_path / "meet", inventory=inventory)
    assert_stops_before_force(done, STILL_LOST, REGAINED)
    again = run(lab3, inventory=inventory)
    assert_outcome(again, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert_never_forced(again)
    assert_not_forced(lab3, writes, [SURVIVOR, back])


@pytest.mark.parametrize("step", ["test_back_up_data", "test_list_only_survivor"], ids=["stage 2", "stage 3"])
def test_during_the_first_stages(lab3: Lab, tmp_path: Path, step: str) -> None:
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)

    def back() -> None:
        lab3.boot(*LOST)
        lab3.wait_healthy()

    at = f"{step}[{SURVIVOR}.example.com] change 1"
    done = run_with_pause(lab3, at, back, tmp_path / "meet", inventory=inventory)
    assert_stops_before_force(done, STILL_LOST, REGAINED)
    again = run(lab3, inventory=inventory)
    assert_outcome(again, exit=0, outcome="recovered", verdict="unfinished")
    assert_never_forced(again)
    assert_not_forced(lab3, writes)


def test_writes_before_the_backup_are_not_blamed_on_the_disk(lab3: Lab, tmp_path: Path) -> None:
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)

    def back() -> None:
        lab3.boot(*LOST)
        lab3.wait_healthy()
        lab3.etcdctl(SURVIVOR, "put /after-the-survey value")
        lab3.etcdctl(SURVIVOR, "defrag")  # This commits the write to the database file.

    at = f"test_back_up_data[{SURVIVOR}.example.com] change 1"
    done = run_with_pause(lab3, at, back, tmp_path / "meet", inventory=inventory)
    assert_stops_before_force(done, "no quorum has returned", "The survey read", REGAINED)
    assert "Check the disk" not in done.flat
    again = run(lab3, inventory=inventory)
    assert_outcome(again, exit=0, outcome="recovered", verdict="unfinished")
    assert_never_forced(again)
    assert_not_forced(lab3, writes)


def test_right_before_the_force(lab3: Lab, tmp_path: Path) -> None:
    """The survivor is already stopped. One returning host is enough for a quorum with it."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    back = LOST[0]
    done = run_with_pause(lab3, f"{FORCE} read 1", lambda: lab3.boot(back), tmp_path / "meet", inventory=inventory)
    seen = f"{back}.example.com is reachable over SSH"
    assert_refuses_to_force(done, "no unreachable host has come back", seen, "The verdict is now: restartable")
    again = run(lab3, inventory=inventory)
    assert_outcome(again, exit=0, outcome="recovered", verdict="restartable")
    assert not [c for c in changes(again) if c.step.startswith("test_force_new_cluster")]
    assert writer.missing(writes, writer.read_all(lab3, back)) == []


@pytest.mark.parametrize("workers", ["0", "2"])
def test_a_host_that_dropped_packets_responds_right_before_the_force(lab3: Lab, tmp_path: Path, workers: str) -> None:
    """The steps have begun while it was being dialled. Only SSH shows that it is back, and they can be undone."""
    writes = broken(lab3, LOST, "stopped")
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    for host in LOST:
        firewall(lab3, host, port=22)
    with pause_at(f"{FORCE} read 1", lambda: remove_firewall(lab3, LOST[0]), tmp_path / "meet") as beside:
        done = run(lab3, "-p", "saboteur", "-n", workers, inventory=inventory, beside=beside)
    remove_firewall(lab3, LOST[1])
    assert_refuses_to_force(done, "no unreachable host has come back", f"{LOST[0]}.example.com is reachable over SSH")
    assert RESTORED in run(lab3, "--abort").flat
    in_parallel(lambda host: lab3.run(host, "systemctl start etcd"), LOST)
    lab3.wait_healthy()
    assert_not_forced(lab3, writes)


@pytest.mark.parametrize("workers", ["0", "2"])
def test_a_host_responds_during_a_shortened_wait(lab3: Lab, tmp_path: Path, workers: str) -> None:
    """A refusal has waited in full, so the next runs wait less. That ends once a run has seen a host come back."""
    broken(lab3, LOST, "stopped")
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    for host in LOST:
        firewall(lab3, host, port=22)
    refusal = run(lab3, "-n", workers)
    assert_outcome(refusal, exit=6, outcome="refused", verdict="unproven", says=["port 22 in 10 s)"])
    plan = run(lab3, "--plan", inventory=inventory)
    assert f"in 3 s, nor during run {refusal.journal.parent.name}" in plan.journal.read_text(encoding="utf-8")
    assert any(isinstance(entry.record, HostAwaited) for entry in Journal(plan.journal).entries())
    with pause_at(f"{FORCE} read 1", lambda: remove_firewall(lab3, LOST[0]), tmp_path / "meet") as beside:
        done = run(lab3, "-p", "saboteur", "-n", workers, inventory=inventory, beside=beside)
    assert_refuses_to_force(done, "no unreachable host has come back", f"{LOST[0]}.example.com is reachable over SSH")
    firewall(lab3, LOST[0], port=22)
    abort = run(lab3, "--abort", inventory=inventory)
    assert "port 22 in 10 s" in abort.journal.read_text(encoding="utf-8")
    for host in LOST:
        remove_firewall(lab3, host)


def test_both_come_back_right_before_the_force(lab3: Lab, tmp_path: Path) -> None:
    """They form a quorum without the survivor, which is stopped and may already have had its WAL committed."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    done = run_with_pause(lab3, f"{FORCE} read 1", lambda: lab3.boot(*LOST), tmp_path / "meet", inventory=inventory)
    # They may not have elected a leader yet.
    assert_stops_before_force(done, "no unreachable host has come back")
    assert REGAINED in done.flat or DO_NOT_FORCE in done.flat
    lab3.wait_healthy(LOST)
    again = run(lab3, inventory=inventory)
    assert_outcome(again, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_not_forced(lab3, writes)


def test_right_before_the_force_without_ssh(lab3: Lab, tmp_path: Path) -> None:
    """Only etcd's ports show that the host is back."""
    _, inventory = power_off_and_declare_lost(lab3, tmp_path)

    def boot_without_ssh() -> None:
        lab3.boot("etcd-1")
        lab3.run("etcd-1", "systemctl stop ssh")
        lab3.wait_peers_listen(["etcd-1"])

    done = run_with_pause(lab3, f"{FORCE} read 1", boot_without_ssh, tmp_path / "meet", inventory=inventory)
    url = lab3.host("etcd-1").peer_url
    assert_refuses_to_force(done, *(f"{url} accepts connections from {one}" for one in ("the control node", SURVIVOR)))


def test_two_of_five_right_before_the_force(labs: Labs, tmp_path: Path) -> None:
    lab, lost = lab_and_lost(labs, 5)
    _, inventory = power_off_and_declare_lost(lab, tmp_path, lost)
    back = lambda: lab.boot("etcd-3", "etcd-4")  # noqa: E731
    done = run_with_pause(lab, f"{FORCE} read 1", back, tmp_path / "meet", inventory=inventory)
    assert_refuses_to_force(done, "etcd-3.example.com is reachable over SSH", "The verdict is now: restartable")


def test_one_of_five_makes_a_quorum_before_another_is_fenced(labs: Labs, tmp_path: Path) -> None:
    """Three of five are declared lost. One boots during the backup and restores quorum, so nothing is stopped."""
    lab, lost = labs(members=5), ["etcd-2", "etcd-3", "etcd-4"]
    writes, inventory = power_off_and_declare_lost(lab, tmp_path, lost)

    def back() -> None:
        lab.boot("etcd-2")
        lab.wait_healthy(["etcd-0", "etcd-1", "etcd-2"])

    done = run_with_pause(lab, "test_fence[etcd-1.example.com] read 1", back, tmp_path / "meet", inventory=inventory)
    assert_stops_before_force(done, "FAILED   30", "quorum has not returned since the survey")
    assert REGAINED in done.flat or DO_NOT_FORCE in done.flat
    lab.wait_healthy(["etcd-0", "etcd-1", "etcd-2"])
    lab.boot("etcd-3", "etcd-4")
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="unfinished", says=[RESTORED])
    assert_not_forced(lab, writes, lost)


# Between step 41 and the forced start. The survivor's WAL marks entries as committed that no other member has.


def is_down(lab: Lab) -> bool:
    return not lab.run(SURVIVOR, "pidof etcd", check=False).stdout


@pytest.mark.parametrize("later", [0, 40], ids=["behind", "ahead"])
def test_the_survivor_rejoins_its_old_peers_with_its_original_wal(lab3: Lab, tmp_path: Path, later: int) -> None:
    """Their quorum has different entries, and its WAL is shorter or longer than the survivor's."""
    writes, inventory = with_uncommitted_writes(lab3, tmp_path)

    def back() -> None:
        lab3.boot(*LOST)
        lab3.wait_healthy(LOST)
        writes.extend(written(lab3, later, LOST) if later else ())

    done = run_with_pause(lab3, f"{FORCE} read 1", back, tmp_path / "meet", inventory=inventory)
    assert_stops_before_force(done, "no unreachable host has come back", REGAINED)
    assert is_down(lab3)
    again = run(lab3, inventory=inventory)
    assert_outcome(again, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert [c for c in changes(again) if c.step.startswith("test_join") and ".wal." in c.shown], "the WAL is restored"
    assert_not_forced(lab3, writes)
    assert not lab3.run(SURVIVOR, "ls -d /var/lib/etcd/openshift-backup*", check=False).stdout


def test_survivor_starts_with_its_original_wal_if_one_peer_returns(lab3: Lab, tmp_path: Path) -> None:
    """The recovery has committed entries that the peer lacks."""
    writes, inventory = with_uncommitted_writes(lab3, tmp_path)
    done = run_with_pause(lab3, f"{FORCE} read 1", lambda: lab3.boot(*LOST[:1]), tmp_path / "meet", inventory=inventory)
    assert_refuses_to_force(done, "no unreachable host has come back", "The verdict is now: restartable")
    assert is_down(lab3)
    again = run(lab3, inventory=inventory)
    assert_outcome(again, exit=0, outcome="recovered", verdict="restartable")
    assert not [c for c in changes(again) if c.step.startswith("test_force_new_cluster")]
    assert [c for c in changes(again) if c.step.startswith("test_start_members") and ".wal." in c.shown]
    assert [writer.missing(writes, writer.read_all(lab3, host)) for host in (SURVIVOR, *LOST[:1])] == [[], []]
    assert not lab3.run(SURVIVOR, "ls -d /var/lib/etcd/openshift-backup*", check=False).stdout


@pytest.mark.parametrize("point", [f"{FORCE} change 1", FORCED_START], ids=["before the force", "before the start"])
def test_a_reboot_does_not_start_the_survivor(lab3: Lab, tmp_path: Path, point: str) -> None:
    """A run is killed between step 41 and the forced start, and the survivor reboots. A rollback is still possible."""
    writes, inventory = with_uncommitted_writes(lab3, tmp_path)
    killed(lab3, point, inventory)
    lab3.power_off(SURVIVOR)
    lab3.boot(SURVIVOR)
    assert is_down(lab3)
    lab3.boot(*LOST)
    lab3.wait_healthy(LOST)
    undone = run(lab3, "--abort", inventory=inventory)
    assert_outcome(undone, exit=0, outcome="aborted", verdict="unfinished", says=[RESTORED])
    assert_not_forced(lab3, writes)


def test_an_interrupted_forced_start_loses_to_newer_data(lab3: Lab, tmp_path: Path) -> None:
    """A lagging survivor loses power after the forced start, before its election. It has appended no client write.

    It must not start at boot: its failed elections raised its term, so it would beat a member that has more data.
    """
    writes = broken(lab3, [SURVIVOR], "dead")
    lab3.wait_healthy(LOST)
    writes += written(lab3, 100, LOST)
    lab3.break_hosts(LOST, "dead")
    lab3.boot(SURVIVOR)
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    killed(lab3, FORCED_START, inventory)
    lab3.run(SURVIVOR, f"sed -i /^ETCD_ELECTION_TIMEOUT=/d {FORCE_ENVIRONMENT}")  # or it elects in 0.1 s
    force_without_election(lab3, "systemctl start --no-block etcd")
    lab3.break_hosts([SURVIVOR], "dead")
    lab3.boot(SURVIVOR, LOST[0])
    assert is_down(lab3)
    done = run(lab3, inventory=inventory)
    says = ["(ignoring an interrupted forced start)", "The survivor is etcd-1.example.com"]
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=[*says, "2 of 3 members"])
    assert_cluster_complete(lab3, writes, [SURVIVOR, LOST[0]])


# After the forced start


@pytest.mark.parametrize("at", ["test_restart_without_force", "test_fresh_snapshot"])
@pytest.mark.parametrize("members", [3, 5])
def test_during_the_rest_of_the_run(labs: Labs, tmp_path: Path, members: int, at: str) -> None:
    """They reach the survivor, learn that they were removed, and exit. The run fences them at its end."""
    lab, lost = lab_and_lost(labs, members)
    writes, inventory = power_off_and_declare_lost(lab, tmp_path, lost)
    point = f"{at}[{SURVIVOR}.example.com] change 1"
    done = run_with_pause(lab, point, lambda: boot_until_rejected(lab, lost), tmp_path / "meet", inventory=inventory)
    awaited = f"1 of {members} members are healthy. {', '.join(lost)} are back. Run the same command again."
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=[awaited])
    assert_fenced_last(lab, done, lost)
    assert_cluster_complete(lab, writes, [SURVIVOR])
    assert_rejoined(lab, run(lab, inventory=inventory), writes, lost, "No key differs")


@pytest.mark.parametrize(("members", "back"), [(3, "etcd-2 is"), (5, "etcd-2, etcd-3, etcd-4 are")], ids=["3", "5"])
def test_while_another_host_joins(labs: Labs, tmp_path: Path, members: int, back: str) -> None:
    """In stage 5 a wiped host joins, while the others boot with their old data."""
    lab, lost = lab_and_lost(labs, members)
    writes, inventory = power_off_and_declare_lost(lab, tmp_path, lost)
    joiner, *old = lost
    lab.boot(joiner, wipe=True)
    point = f"test_join[{joiner}.example.com] change 3"
    done = run_with_pause(lab, point, lambda: boot_until_rejected(lab, old), tmp_path / "meet", inventory=inventory)
    awaited = f"2 of {members} members are healthy. {back} back. Run the same command again."
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=[awaited])
    assert_fenced_last(lab, done, old)
    assert_cluster_complete(lab, writes, [SURVIVOR, joiner])
    assert_rejoined(lab, run(lab, inventory=inventory), writes, old, "No key differs")


def test_fenced_stale_members_while_the_survivor_is_unreachable(lab3: Lab, tmp_path: Path) -> None:
    """A run killed after step 11 leaves fences but no marker. Starting those members would revive the old cluster."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    assert run(lab3, inventory=inventory).exit == 0
    writes += written(lab3, 20, [SURVIVOR])
    boot_until_rejected(lab3, LOST)
    killed(lab3, f"test_write_marker[{SURVIVOR}.example.com] change 1", inventory)
    reason = "because its member was removed or is not meant to rejoin. It has no recovery marker."
    stays = [f"{host}.example.com stays fenced, {reason}" for host in LOST]
    aborted = run(lab3, "--abort", inventory=inventory)
    assert_outcome(
        aborted, exit=0, outcome="aborted", verdict="unfinished", says=["There is nothing to roll back.", *stays]
    )

    lab3.run(SURVIVOR, "systemctl stop ssh.socket ssh")
    says = [
        f"A recovery has fenced {', '.join(f'{host}.example.com' for host in LOST)} and left no marker",
        f"{lab3.host(SURVIVOR).peer_url} accepts connections",
        f"[forced-data-unavailable] {SURVIVOR}.example.com: ",
        "Fix SSH on the host",
    ]
    done = refused(lab3, "unproven", says, inventory=inventory)
    assert "systemctl start etcd" not in done.flat
    lab3.run(SURVIVOR, "systemctl start ssh")
    assert_rejoined(lab3, run(lab3, inventory=inventory), writes, LOST, "No key differs")
