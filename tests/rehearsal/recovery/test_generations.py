"""Recovery behaviour that depends on the etcd version: 3.3, 3.4 and 3.5 (Debian 11 to 13)."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab
from lab.writer import Write
from tests.rehearsal.helpers.failed_joins import (
    ROLLED_BACK,
    START,
    SURVIVOR,
    THIRD,
    assert_alone,
    assert_fenced,
    assert_rerun_recovers,
    forces,
    lost,
    revive_voter,
    voter_dies,
)
from tests.rehearsal.helpers.failed_starts import (
    CAUSES,
    EACH_START_KILLED,
    JOINER,
    Cause,
    break_binary,
    restore_etcd_binary,
)
from tests.rehearsal.helpers.hazards import LOST, empty, force_by_hand
from tests.rehearsal.helpers.killed_runs import Point, stopped
from tests.rehearsal.helpers.meetings import run_with_pause
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    chance,
    left_behind,
    run,
    state,
    written,
)

pytestmark = pytest.mark.bump_revision(False)

Labs = Callable[..., Lab]


def lost_hosts(lab: Lab) -> list[str]:
    return sorted(chance("lost", lab.record.spec.release).sample([host.short for host in lab.hosts], 2))


def assert_recovered(lab: Lab, done: Done, writes: list[Write]) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert done.summary["unknown_changes"] == []
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def assert_survives_restarts(lab: Lab, writes: list[Write]) -> None:
    """Restart each member, then reboot all hosts at once. A leftover --force-new-cluster would destroy the cluster."""
    for host in lab.hosts:
        lab.run(host, "systemctl restart etcd")
        lab.wait_healthy()
    lab.reboot(*lab.hosts)
    assert_cluster_complete(lab, writes)
    assert_outcome(run(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")


def test_the_unit_of_rhel_7(labs: Labs) -> None:
    """Its ExecStart repeats three variables as flags, which etcd 3.4 and later reject."""
    lab = labs(release="bullseye", exec_start="rhel", quoted=True)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    assert_recovered(lab, run(lab), writes)
    assert_survives_restarts(lab, writes)


# v2 data

V2 = """
. /etc/etcd/etcd.conf
v2() {
  ETCDCTL_API=2 etcdctl --endpoints "$ETCD_ADVERTISE_CLIENT_URLS" --ca-file "$ETCD_TRUSTED_CA_FILE" \\
    --cert-file "$ETCD_PEER_CERT_FILE" --key-file "$ETCD_PEER_KEY_FILE" "$@"
}
"""
V2_KEYS = {
    "/openshift.com/network/config": '{"Network":"10.128.0.0/14"}',
    **{f"/app/{number}": f"value {number}" for number in range(20)},
}


def assert_v2_keys(lab: Lab) -> None:
    read = 'for key in $(v2 ls -r -p / | grep -v "/$"); do echo "$key=$(v2 get "$key")"; done'
    for host in lab.hosts:
        lines = lab.run(host, f"{V2}{read}").stdout.splitlines()
        assert dict(line.split("=", 1) for line in lines) == V2_KEYS, host.short


def test_a_cluster_with_only_v2_data(labs: Labs) -> None:
    """The v3 store was never written to. The survivor must not be mistaken for an emptied host that has started."""
    lab = labs(release="bullseye")

    def make() -> list[Write]:
        lab.run("etcd-0", V2 + "\n".join(f"v2 set {key} '{value}'" for key, value in V2_KEYS.items()))
        lab.break_hosts(["etcd-1", "etcd-2"], "destroyed")
        return []

    state(lab, "v2-destroyed", make)
    assert_recovered(lab, run(lab), [])
    assert_v2_keys(lab)
    assert_survives_restarts(lab, [])
    assert_v2_keys(lab)


# Rolling back a failed join


def assert_forced_again(lab: Lab, done: Done, writes: list[Write], *says: str) -> None:
    """Assert that the run dropped the failed voter and left a one-member cluster that accepts writes."""
    forced = (
        f"{SURVIVOR}.example.com was forced once more and accepts writes. {JOINER}.example.com is no longer a member"
    )
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=[ROLLED_BACK, forced, *says])
    assert forces(done) == 2, "one for the recovery and one for the rollback"
    assert_alone(lab, writes)


@pytest.mark.parametrize("cause", [*CAUSES.values(), EACH_START_KILLED], ids=[*CAUSES, "each start is killed"])
def test_a_voter_that_does_not_start(labs: Labs, tmp_path: Path, cause: Cause) -> None:
    """etcd 3.3 has no learners, so adding a member costs the one-member cluster its quorum."""
    lab = labs(release="bullseye")
    writes = lost(lab)
    cause.before(lab)
    done = run_with_pause(lab, START, lambda: cause.act(lab), tmp_path / "meet")
    assert_forced_again(lab, done, writes, *cause.says)
    assert_fenced(lab, JOINER, data=cause.data)
    cause.mend(lab)
    assert_rerun_recovers(lab, writes)


def test_a_voter_that_does_not_start_after_a_manual_force(labs: Labs) -> None:
    """The operator followed the OpenShift 3.11 guide. A failed join must leave that one-member cluster writable."""
    lab = labs(release="bullseye")
    writes = written(lab)
    empty(lab, LOST)  # no power loss: after one, a manual forced start can discard a write from the WAL
    force_by_hand(lab)
    break_binary(lab)
    done = run(lab)
    forced = (
        f"{SURVIVOR}.example.com was forced once more and accepts writes. {JOINER}.example.com is no longer a member"
    )
    assert_outcome(done, exit=1, outcome="failed", verdict="unfinished", says=[ROLLED_BACK, forced])
    assert forces(done) == 1, "only the rollback forces"
    assert_alone(lab, writes)
    restore_etcd_binary(lab)
    assert_rerun_recovers(lab, writes)


def test_a_voter_that_does_not_start_twice(labs: Labs) -> None:
    """A recovery forces a rollback only once. The second run stops without quorum, and the third is a normal recovery."""
    lab = labs(release="bullseye")
    writes = lost(lab)
    break_binary(lab)
    assert ROLLED_BACK in run(lab).flat
    again = run(lab)
    says = ["THE ROLLBACK DID NOT FINISH.", "this recovery has already forced it a second time"]
    assert_outcome(again, exit=1, outcome="failed", verdict="unfinished", says=says)
    restore_etcd_binary(lab)
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


@pytest.mark.parametrize("change", [4, 5, 6])
def test_killed_around_adding_a_voter(labs: Labs, tmp_path: Path, change: int) -> None:
    """The control node dies just before the member is added, or between that and its start. A rerun resumes."""
    lab = labs(release="bullseye")
    writes = lost(lab)
    stopped(lab, "kill-group", Point("test_join", change).reached, output=tmp_path / "first")
    done = run(lab)
    # The kill races with the change. Quorum is lost from the moment that the voter is added until it starts.
    assert_outcome(done, exit=0, outcome="recovered", verdict=("unfinished", "lost"), says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


@pytest.mark.parametrize("release", ["bullseye", "trixie"])
def test_the_first_voter_dies_while_the_next_host_joins(labs: Labs, tmp_path: Path, release: str) -> None:
    """etcd 3.5 lists its members only with quorum, so the voters are read from the survivor's disk."""
    lab = labs(release=release)
    writes = lost(lab)

    def die() -> None:
        writes.extend(written(lab, 20, [SURVIVOR, JOINER]))
        voter_dies(lab, "etcd")()

    done = run_with_pause(lab, f"test_join[{THIRD}.example.com] change 1", die, tmp_path / "meet")
    assert_forced_again(lab, done, writes)
    assert_fenced(lab, THIRD, data=False)
    assert_fenced(lab, JOINER, data=True)
    revive_voter(lab, "etcd")
    assert_rerun_recovers(lab, writes)
