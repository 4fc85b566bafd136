"""Clusters with both v2 and v3 data. The v2 store is backed up and verified, and every key survives the recovery."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, checksums, masters
from lab.spec import ON_MASTERS
from lab.writer import Write
from tests.rehearsal.helpers.hazards import assert_preconditions_pass, wrap_etcdctl
from tests.rehearsal.helpers.killed_runs import Point, stopped
from tests.rehearsal.helpers.power_loss import commit_below, index_of_last_entry_with
from tests.rehearsal.helpers.released_runs import Release
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    state,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged
from tests.rehearsal.helpers.v2_clients import V2Load, assert_served, fill, served, v2
from tests.releases import SECOND

Labs = Callable[..., Lab]

SURVIVOR, LOST = "etcd-0", ["etcd-1", "etcd-2"]
WITH_V2 = {"bullseye": {}, "bookworm": {"v2": True}, "trixie": {"v2": True}}
"""The lab settings that enable the v2 API. etcd 3.3 serves it by default."""


def lab_of(labs: Labs, release: str) -> Lab:
    return labs(release=release, **WITH_V2[release])


def lost(lab: Lab, *, rebooted: bool = False) -> list[Write]:
    """Write keys through both APIs, then empty two of three hosts. With `rebooted`, the survivor loses power too."""

    def make() -> list[Write]:
        fill(lab, SURVIVOR)
        writes = written(lab)
        lab.break_hosts(LOST, "destroyed", reboot_survivor=rebooted)
        return writes

    return state(lab, f"v2-destroyed{'-rebooted' * rebooted}", make)


def assert_recovered(lab: Lab, done: Done, writes: list[Write], verdict: str = "lost") -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=["3 of 3 members", "Back up the v2 data"])
    assert_cluster_complete(lab, writes)
    assert_served(lab, {})
    assert left_behind(lab) == []


@pytest.mark.system("v2 data beside v3")
@pytest.mark.parametrize(
    ("release", "rebooted"),
    [
        pytest.param(release, rebooted, id=f"{release}-{'rebooted' if rebooted else 'serves'}")
        for release in WITH_V2
        for rebooted in (False, True)
    ],
)
def test_two_of_three_are_back_empty(labs: Labs, release: str, rebooted: bool) -> None:
    """Without quorum the survivor still serves v2 reads, unless it was rebooted after the loss."""
    lab = labs(release=release, past=True, **WITH_V2[release])
    writes = lost(lab, rebooted=rebooted)
    done = run(lab)
    assert_recovered(lab, done, writes)
    page = done.report.read_text(encoding="utf-8")
    assert ("is unhealthy: " in page) == (not rebooted), "the output of cluster-health and endpoint health"
    saved = lab.run(SURVIVOR, "cd /backup/etcd-v2-* && find . -type f | sort && sha256sum --quiet -c SHA256SUMS").stdout
    assert "./backup.keys" in saved
    assert "./copy.keys" in saved
    assert ("./after.keys" in saved) == (not rebooted)
    assert "./data/member/wal/" in saved
    assert (done.copies / f"{SURVIVOR}.example.com-v2.tar.gz").exists()
    for host in lab.hosts:
        lab.run(host, "systemctl restart etcd")
        lab.wait_healthy()
    assert_served(lab, {})
    checked = run(lab, "checks/")
    assert_outcome(checked, exit=0, outcome="checks", verdict="healthy", says=["The members have the same v2 keys"])


def snapshotted(lab: Lab) -> list[Write]:
    """Write v2 keys, then enough v3 keys that the WAL begins with a Raft snapshot, as in any long-running cluster."""
    for host in lab.hosts:
        lab.run(host, "echo ETCD_SNAPSHOT_COUNT=50 >> /etc/etcd/etcd.conf; systemctl restart etcd")
        lab.wait_healthy()
    fill(lab, SURVIVOR)
    # The leader keeps proposing v2 entries for as long as any key has a TTL.
    lab.run(SURVIVOR, f"{v2(lab)}v2 rm -r /leases && v2 rm /app/soon")
    return written(lab)


@pytest.mark.parametrize("release", list(WITH_V2))
def test_a_wal_that_begins_with_a_snapshot(labs: Labs, release: str) -> None:
    """etcd issue 9890: up to 3.4, etcd cannot start on an `etcdctl backup` of the member's own WAL."""
    lab = lab_of(labs, release)
    writes = snapshotted(lab)
    lab.break_hosts(LOST, "destroyed", reboot_survivor=True)
    done = run(lab)
    assert_recovered(lab, done, writes)
    assert lab.run(SURVIVOR, "ls /backup/etcd-v2-*").stdout.split() == [
        "SHA256SUMS",
        "backup.keys",
        "copy.keys",
        "data",
    ]


def test_degraded_and_the_wal_begins_with_a_snapshot(labs: Labs) -> None:
    lab = lab_of(labs, "bullseye")
    writes = snapshotted(lab)
    lab.break_hosts(LOST[:1], "destroyed")
    lab.wait_healthy([SURVIVOR, *LOST[1:]])
    done = run(lab)
    assert_outcome(
        done, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members", "Back up the v2 data"]
    )
    assert_cluster_complete(lab, writes)
    assert_served(lab, {})
    assert {"before.keys", "after.keys", "live-copy.keys", "backup.keys"} <= set(
        lab.run(SURVIVOR, "ls /backup/etcd-v2-*").stdout.split()
    )


@pytest.mark.system("v2 data beside v3")
@pytest.mark.parametrize("topology", ["colocated", "container", "static-pod"])
def test_other_topologies(labs: Labs, topology: str) -> None:
    """A cluster that was upgraded to OpenShift 3.11 has v2 data next to the platform's v3 data."""
    lab = labs(topology=topology, v2=True)
    if topology in ON_MASTERS:
        masters.wait_ready(lab)
    fill(lab, lab.hosts[0])
    writes = written(lab)
    lab.break_hosts(lab.hosts[1:], "destroyed")
    assert_recovered(lab, run(lab), writes)
    assert_outcome(run(lab, "checks/"), exit=0, outcome="checks", verdict="healthy", says=["have the same v2 keys"])


def test_etcdctl_without_a_backup_command(labs: Labs) -> None:
    """A fake etcdctl lacks the command. The copied data is the only backup, and its keys are read and compared."""
    lab = lab_of(labs, "bookworm")
    writes = lost(lab)
    wrapper = [
        "#!/bin/bash",
        '[ "$1" = --help ] || exec /usr/bin/etcdctl.real "$@"',
        "/usr/bin/etcdctl.real --help 2>&1 | grep -v '^ *backup '",
    ]
    wrap_etcdctl(lab, "\n".join(wrapper) + "\n")
    done = run(lab)
    assert_recovered(lab, done, writes)
    assert "has no `backup` command" in done.flat
    assert "backup.keys" not in lab.run(SURVIVOR, "ls /backup/etcd-v2-*").stdout


@pytest.mark.parametrize(
    ("damage", "says"),
    [
        (
            'truncate -s 100 "$to"/member/wal/*.wal',
            ["`etcdctl backup` is wrong; do not restore", "/app: missing"],
        ),
        ('sed -i s/value/VALUE/g "$to"/member/wal/*.wal', ["`etcdctl backup` was discarded", "crc mismatch"]),
        ("echo 'panic: a quirk' >&2; exit 2", ["`etcdctl backup` was discarded", "panic: a quirk"]),
    ],
    ids=["it contains no key", "etcd does not start", "etcdctl fails"],
)
def test_a_bad_etcdctl_backup_is_reported_and_the_recovery_continues(labs: Labs, damage: str, says: list[str]) -> None:
    """The verified copy of the data directory has the same keys."""
    lab = lab_of(labs, "bookworm")
    writes = lost(lab)
    wrap_etcdctl(
        lab,
        f"""#!/bin/bash
[ "$1" = backup ] && [ "$#" -gt 2 ] || exec /usr/bin/etcdctl.real "$@"
/usr/bin/etcdctl.real "$@" || exit
for word; do case $word in --backup-dir=*) to=${{word#*=}};; esac; done
{damage}
""",
    )
    done = run(lab)
    assert_recovered(lab, done, writes)
    for phrase in (*says, "The copy of the data directory is the v2 backup"):
        assert phrase in done.flat, done.output


def test_a_copy_that_differs_from_the_member_stops_the_recovery(labs: Labs) -> None:
    """A fake etcdctl changes one value in what the running member serves."""
    lab = lab_of(labs, "bookworm")
    fill(lab, SURVIVOR)
    writes = written(lab)
    lab.break_hosts(LOST, "destroyed")  # not a saved state: restoring one restarts etcd, which then serves nothing
    wrap_etcdctl(
        lab,
        """#!/bin/bash
[[ $* == *https://*' -o json ls -r /' ]] || exec /usr/bin/etcdctl.real "$@"
/usr/bin/etcdctl.real "$@" | sed 's/"value 1"/"another"/'
""",
    )
    done = run(lab)
    says = [
        "FAILED   28",
        "[v2-backup-differs]",
        "what the member serves: /app/many/01",
        "--accept-difference v2-memory",
    ]
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert "Point of no return: the old cluster ends here" not in done.flat
    lab.run(SURVIVOR, "mv /usr/bin/etcdctl.real /usr/bin/etcdctl")
    done = run(lab, "--accept-difference", "v2-memory")
    assert_recovered(lab, done, writes)
    assert "`--accept-difference v2-memory` accepts" in done.flat
    assert "another" in lab.run(SURVIVOR, "cat /backup/etcd-v2-*/after.keys").stdout


def test_an_uncommitted_deletion_after_a_long_history(labs: Labs) -> None:
    """etcd's event history no longer reaches back to the newest permanent key, but it still includes the deletion."""
    lab = lab_of(labs, "bookworm")
    writes = written(lab, 20)
    client = lab.client(SURVIVOR)
    client.set_v2("/deleted", "x")
    for _ in range(1100):
        client.set_v2("/lease", "x", ttl=3600)
    client.close()
    lab.run(SURVIVOR, f"{v2(lab)}v2 rm /lease && v2 rm /deleted")
    lab.power_off(*lab.hosts)
    data = lab.data_directory(SURVIVOR)
    commit_below(data, index_of_last_entry_with(data, b"/deleted"))
    for host in LOST:
        lab.destroy_data(host)
    lab.boot(SURVIVOR)
    lab.wait_peers_listen([SURVIVOR])
    lab.boot(*LOST)
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert "/deleted" in lab.run(SURVIVOR, "cat /backup/etcd-v2-*/copy.keys").stdout
    assert "no longer in etcd" not in done.flat
    assert served(lab, SURVIVOR) == {}
    assert_cluster_complete(lab, writes)


@pytest.mark.parametrize(
    ("step", "change", "verdict"),
    [
        ("test_back_up_v2", 1, "lost"),
        ("test_finish_v2_backup", 1, "unfinished"),
        ("test_finish_v2_backup", 2, "unfinished"),
    ],
)
def test_killed_while_the_v2_data_is_backed_up(
    labs: Labs, tmp_path: Path, step: str, change: int, verdict: str
) -> None:
    lab = lab_of(labs, "bookworm")
    writes = lost(lab)
    stopped(lab, "kill-group", Point(step, change).reached, output=tmp_path / "first")
    assert_recovered(lab, run(lab), writes, verdict)
    assert not lab.run(SURVIVOR, "ls -d /backup/*.part /backup/etcd-scratch-* 2>/dev/null || true").stdout


def test_killed_between_the_forced_start_and_the_v2_backup(labs: Labs) -> None:
    """The resumed run backs up the data from before the forced start."""
    lab = lab_of(labs, "bookworm")
    fill(lab, SURVIVOR)
    writes = written(lab)
    lab.break_hosts(LOST, "destroyed")
    killed = sabotaged(lab, {"point": f"test_restart_without_force[{SURVIVOR}.example.com] read 1", "how": "before"})
    assert killed.returncode == -9, killed.stdout
    assert lab.run(SURVIVOR, "ls /backup/etcd-v2-*").stdout.split() == [
        "SHA256SUMS",
        "after.keys",
        "before.keys",
        "copy.keys",
    ]
    done = run(lab)
    assert_recovered(lab, done, writes, "unfinished")
    assert "not fully compared" not in done.flat
    for keys in ("after", "copy", "backup"):
        assert "/app/many/01" in lab.run(SURVIVOR, f"cat /backup/etcd-v2-*.*-*/{keys}.keys").stdout
    assert "etcd-v2-keys-" not in lab.run(SURVIVOR, "ls /backup").stdout
    assert (done.copies / f"{SURVIVOR}.example.com-v2-before-force.tar.gz").exists()


@pytest.mark.parametrize("is_released", [True, False], ids=["released", "current"])
def test_an_approved_plan_decides_when_the_backup_is_made(labs: Labs, tmp_path: Path, is_released: bool) -> None:
    lab = lab_of(labs, "bookworm")
    writes = lost(lab)
    folder = Release(SECOND, tmp_path).run(lab, "--plan").folder if is_released else run(lab, "--plan").report.parent
    assert ("test_finish_v2_backup" in (folder / "plan.json").read_text(encoding="utf-8")) != is_released
    done = run(lab, f"--plan-file={folder / 'plan.json'}")
    assert_recovered(lab, done, writes)
    assert "not planned" not in done.flat
    assert "/app/many/01" in lab.run(SURVIVOR, "cat /backup/etcd-v2-*/backup.keys").stdout


def test_killed_before_the_v2_keys_are_compared_with_the_backup(labs: Labs) -> None:
    """The rerun compares them and finds a planted difference. Once that is accepted, it is only reported."""
    lab = lab_of(labs, "bookworm")
    writes = lost(lab)
    killed = sabotaged(lab, {"point": f"test_compare_with_backup[{SURVIVOR}.example.com] read 1", "how": "before"})
    assert killed.returncode == -9, killed.stdout
    lab.run(SURVIVOR, 'sed -i \'s/"value":"value 1"/"value":"another"/\' /backup/etcd-v2-*/copy.keys')
    update = "sed -i '/ [.].copy.keys$/d' SHA256SUMS && sha256sum ./copy.keys >> SHA256SUMS"  # The rerun fetches it.
    lab.run(SURVIVOR, f'for file in /backup/etcd-v2-*/copy.keys; do cd "${{file%/*}}" && {update}; done')
    says = ["FAILED   45", "no v2 key differs", "/app/many/01: ", "--accept-difference v2"]
    assert_outcome(run(lab), exit=1, outcome="failed", verdict="unfinished", says=says)
    done = run(lab, "--accept-difference", "v2")
    says = ["3 of 3 members", "accepts these differences", "/app/many/01: "]
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=says)
    assert_cluster_complete(lab, writes)
    assert_served(lab, {})


@pytest.mark.parametrize("release", ["bullseye", "bookworm"])
def test_degraded_while_an_old_application_writes(labs: Labs, release: str) -> None:
    """With quorum the running member is backed up. No v2 write fails, and every member has all of them."""
    lab = lab_of(labs, release)

    def make() -> list[Write]:
        fill(lab, SURVIVOR)
        writes = written(lab)
        lab.break_hosts(["etcd-2"], "destroyed")
        lab.wait_healthy(["etcd-0", "etcd-1"])
        return writes

    writes = state(lab, "v2-degraded", make)
    with V2Load(lab, "etcd-1") as load:
        done = run(lab)
    assert_outcome(
        done, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members", "Back up the v2 data"]
    )
    assert load.failed == []
    assert len(load.written) > 20
    assert_cluster_complete(lab, writes)
    assert_served(lab, load.written)
    assert left_behind(lab) == []


@pytest.mark.parametrize("release", list(WITH_V2))
def test_a_key_is_written_right_before_its_backup(labs: Labs, release: str) -> None:
    """The commit of the last write is not on disk yet, so etcdctl would leave the key out.

    No key has a TTL here, because etcd would then keep writing by itself.
    """
    lab = lab_of(labs, release)
    lab.run(SURVIVOR, f"{v2(lab)}v2 set /app/early x")
    writes = written(lab)
    lab.break_hosts(["etcd-2"], "destroyed")
    lab.wait_healthy(["etcd-0", "etcd-1"])
    script = """#!/bin/bash
if [[ $* == *' -o json ls -r /' ]] && compgen -G '/backup/etcd-v2-*.part' > /dev/null && mkdir /run/late 2> /dev/null; then
  /usr/bin/etcdctl.real "${@:1:$#-5}" set /app/late y > /dev/null || exit
fi
exec /usr/bin/etcdctl.real "$@"
"""
    for host in ("etcd-0", "etcd-1"):
        wrap_etcdctl(lab, script, host)
    done = run(lab)
    assert_outcome(
        done, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members", "Back up the v2 data"]
    )
    survivor = str(done.summary["survivor"]).partition(".")[0]
    assert "/app/late" in lab.run(survivor, "cat /backup/etcd-v2-*/backup.keys").stdout
    assert [served(lab, host).get("/app/late") for host in lab.hosts] == ["y"] * 3
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def test_the_v2_api_is_disabled(labs: Labs) -> None:
    """This is the default in etcd 3.4. The v2 API is neither queried nor backed up, and the report says so."""
    lab = labs()
    before = lab.checksums()
    done = run(lab)
    assert_outcome(done, exit=0, outcome="healthy", verdict="healthy")
    assert checksums.changes(before, lab.checksums()) == []
    page = done.report.read_text(encoding="utf-8")
    assert "disabled (from etcd 3.4 on, it needs ETCD_ENABLE_V2)" in page
    assert "is healthy: successfully committed proposal" in page, "endpoint health"


def test_both_health_commands_are_reported(labs: Labs) -> None:
    lab = lab_of(labs, "bookworm")
    page = run(lab).report.read_text(encoding="utf-8")
    assert "cluster is healthy" in page, "cluster-health"
    assert "is healthy: successfully committed proposal" in page, "endpoint health"


def test_dry_runs_change_nothing(labs: Labs) -> None:
    lab = lab_of(labs, "bookworm")
    lost(lab)
    assert_preconditions_pass(lab)
    planned = run(lab, "--plan")
    assert planned.exit == 0, planned.output
    assert "etcdctl backup --data-dir /backup/etcd-scratch-" in planned.report.read_text(encoding="utf-8")
