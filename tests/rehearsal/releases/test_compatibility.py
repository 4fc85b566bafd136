"""Compatibility with each release as it is in git: what it stored or began can still be used."""

import subprocess
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest
import yaml

from lab import Lab, kubernetes, runit, wait
from lab.writer import Write, read_all
from requorum.audit.integrity.verify import Status
from requorum.etcd.bump import MARGIN
from tests.encrypted_backups import new_key
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers import data_only
from tests.rehearsal.helpers.bumps import (
    COMPACTED,
    SURVIVOR,
    bumps_on,
    lose_ahead_of_survivor,
    lowest_revision,
    watch,
    writing,
)
from tests.rehearsal.helpers.hazards import (
    empty,
    firewall,
    healthy_with_writes,
    joins_later,
    reissue_certificates,
    stop,
    take_port,
)
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, leftovers, process_ids
from tests.rehearsal.helpers.lost_keys import delete_keys, with_damaged_pages
from tests.rehearsal.helpers.meetings import remove_firewall
from tests.rehearsal.helpers.quotas import out_of_space
from tests.rehearsal.helpers.released_runs import Release, assert_fully_readable, each_release, python_in
from tests.rehearsal.helpers.restores import (
    assert_restored,
    assert_succeeded,
    back_up,
    corrupt,
    erase,
    fill,
    ids_of,
    keys_of,
    put,
)
from tests.rehearsal.helpers.runbook_runs import (
    PROJECT,
    assert_cluster_complete,
    assert_outcome,
    assert_undone,
    broken,
    declared_lost,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.torn_pages import tear_a_page
from tests.releases import EIGHTH, ELEVENTH, FIFTH, FIRST, FOURTH, NINTH, SECOND, SEVENTH, THIRD

LOST = ["etcd-1", "etcd-2"]
RESCUE = ("--rescue", "--accept-loss")
BEFORE_THE_FORCED_START = "test_force_new_cluster[etcd-0.example.com] read 1"


@pytest.fixture
def release(commit: str, tmp_path: Path) -> Release:
    return Release(commit, tmp_path)


@each_release(always=ELEVENTH)
def test_a_recovery_that_the_release_began_is_resumed(lab3: Lab, release: Release) -> None:
    writes, options = broken(lab3, LOST, "destroyed", reboot_survivor=True), []
    if release.commit != FIRST:  # which had no plan.json
        options = [f"--plan-file={release.run(lab3, '--plan').folder / 'plan.json'}"]
    step = "test_data_is_the_backups" if release.commit == FIRST else "test_compare_with_backup"
    killed = release.kill(lab3, *options, before=f"{step}[etcd-0.example.com] read 1")
    done = run(lab3, *options)
    assert_outcome(
        done, exit=0, outcome="recovered", verdict="unfinished", says=["resumes under it"] if options else []
    )
    assert done.summary["recovery"] == killed.folder.name
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


@each_release()
def test_a_recovery_that_the_release_began_is_aborted(lab3: Lab, release: Release) -> None:
    broken(lab3, LOST, "destroyed", reboot_survivor=True)
    before = lab3.checksums()
    release.kill(lab3, before=BEFORE_THE_FORCED_START)
    assert_undone(lab3, before, verdict="lost")


@each_release(always=ELEVENTH, since=SECOND)
def test_a_signed_plan_of_the_release_is_verified_and_carried_out(lab3: Lab, release: Release, tmp_path: Path) -> None:
    key, signers = tmp_path / "key", tmp_path / "signers"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    signers.write_text(f"approver@example.com {key.with_suffix('.pub').read_text()}")
    writes = broken(lab3, LOST, "destroyed", reboot_survivor=True)
    folder = release.run(lab3, "--plan", beside={"REQUORUM_SIGNING_KEY": str(key)}).folder
    assert "approver@example.com" in python_in(
        PROJECT, "-m", "requorum", "verify", folder, "--allowed-signers", signers
    )
    assert_fully_readable(folder, release, Status.INTACT)
    assert_outcome(run(lab3, f"--plan-file={folder / 'plan.json'}"), exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab3, writes)


@each_release(since=SECOND)
def test_a_backup_of_the_release_is_checked_and_its_restore_is_resumed(
    lab3: Lab, release: Release, tmp_path: Path
) -> None:
    """The backup is encrypted if the release could do that."""
    key = tmp_path / "key"
    encrypt, decrypt = (
        ([], []) if release.commit == SECOND else (["--encrypt-to", new_key(key)], ["--identity", str(key)])
    )
    original, inventory = fill(lab3), tmp_path / "inventory.yaml"
    settings = yaml.safe_load(lab3.inventory_path.read_text(encoding="utf-8"))
    settings.setdefault("backup", {})["to"] = str(tmp_path / "backups")
    inventory.write_text(yaml.safe_dump(settings, sort_keys=False), encoding="utf-8")
    release.python("-m", "requorum", "backup", "-i", inventory, *encrypt)
    [backup] = [manifest.parent for manifest in tmp_path.glob("backups/*/manifest.json")]
    assert (backup / "snapshot.db").exists() != bool(encrypt)
    python_in(PROJECT, "-m", "requorum", "verify", backup, *decrypt)
    checked = run(lab3, "checks/", "-k", "newest_backup", inventory=inventory)
    assert_outcome(checked, exit=0, outcome="checks", verdict="healthy")
    erase(lab3, lab3.hosts)
    killed = release.kill(lab3, "--restore", str(backup), *decrypt, after="StageRestore")
    done = run(lab3, "--restore", str(backup), *decrypt)
    assert_succeeded(done, "3 of 3 members")
    assert done.summary["recovery"] == killed.folder.name
    assert_restored(lab3, original)
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


@each_release(since=THIRD)
def test_a_salvage_that_the_release_began_is_aborted_or_resumed(lab3: Lab, release: Release) -> None:
    original = fill(lab3)
    corrupt(lab3, lab3.hosts)
    before = lab3.checksums()
    release.kill(lab3, after="InstallRestored")
    assert_undone(lab3, before, verdict="unproven")
    killed = release.kill(lab3, after="MoveAside")
    done = run(lab3)
    assert_succeeded(done, "3 of 3 members")
    assert done.summary["recovery"] == killed.folder.name
    assert_restored(lab3, original)
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


def with_a_crashing_member(lab: Lab) -> list[Write]:
    writes = healthy_with_writes(lab)
    tear_a_page(lab, "etcd-2")
    return writes


@each_release(since=THIRD)
@pytest.mark.parametrize(
    ("fault", "reversible", "final"),
    [
        pytest.param(partial(out_of_space, is_live=False), "SaveSnapshot", "Defragment", id="quota"),
        pytest.param(
            with_a_crashing_member,
            "test_back_up_replaced_data[etcd-2.example.com] change 1",
            "RemoveMember",
            id="member",
        ),
    ],
)
def test_a_repair_that_the_release_began_is_aborted_or_resumed(
    lab3: Lab, release: Release, fault: Callable[[Lab], list[Write]], reversible: str, final: str
) -> None:
    writes = fault(lab3)
    release.kill(lab3, after=reversible)
    aborted = run(lab3, "--abort")
    assert (aborted.exit, aborted.summary["class"], left_behind(lab3)) == (0, "aborted", []), aborted.output
    killed = release.kill(lab3, after=final)
    done = run(lab3)
    assert (done.exit, done.summary["recovery"]) == (0, killed.folder.name), done.output
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


@each_release(since=FOURTH)
def test_a_plan_of_the_release_keeps_its_early_bump(lab3: Lab, release: Release, tmp_path: Path) -> None:
    writes, seen = written(lab3, 20), lose_ahead_of_survivor(lab3)
    inventory = declared_lost(lab3, LOST, tmp_path / "lost.yaml")
    plan = release.run(lab3, "--plan", inventory=inventory).folder / "plan.json"
    assert "test_force_and_bump_copy" in plan.read_text(encoding="utf-8")
    with writing(lab3) as load:
        done = run(lab3, f"--plan-file={plan}", inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["are as planned"])
    assert lowest_revision(load) > MARGIN, "a client was served before the bump"
    assert COMPACTED in watch(lab3, SURVIVOR, seen)
    assert_cluster_complete(lab3, writes, [SURVIVOR])
    assert bumps_on(lab3, SURVIVOR) == 1


@each_release(since=FOURTH)
def test_an_early_bump_that_the_release_began_is_resumed(lab3: Lab, release: Release, tmp_path: Path) -> None:
    writes, seen = written(lab3, 20), lose_ahead_of_survivor(lab3)
    inventory = declared_lost(lab3, LOST, tmp_path / "lost.yaml")
    killed = release.kill(lab3, after="MoveAside .*before-bump", inventory=inventory)
    done = run(lab3, inventory=inventory)
    assert (done.exit, done.summary["recovery"]) == (0, killed.folder.name), done.output
    assert COMPACTED in watch(lab3, SURVIVOR, seen)
    assert_cluster_complete(lab3, writes, [SURVIVOR])
    assert bumps_on(lab3, SURVIVOR) == 1


@each_release(since=FOURTH)
def test_an_undelete_that_the_release_began_is_resumed(lab3: Lab, release: Release) -> None:
    """After the compaction, the old keys must come from the snapshot that the release saved."""
    original, host = fill(lab3), lab3.hosts[0]
    options = delete_keys(lab3)
    killed = release.kill(lab3, *options, before="CreateKeys")
    assert keys_of(lab3, host) == {}
    lab3.etcdctl(host, f"compact --physical {put(lab3, host, b'/later', b'kept')}")
    done = run(lab3, *options)
    assert_outcome(done, exit=0, outcome="recovered", verdict="undelete", says=["brought back: 50."])
    assert f"-{killed.folder.name}/snapshot.db" in done.flat, done.output
    values = {key: one.value for key, one in read_all(lab3, host).items()}
    assert values == {key: one.value for key, one in original.keys.items()} | {b"/later": b"kept"}
    assert left_behind(lab3) == []
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


@each_release(since=FOURTH)
def test_a_rescue_that_the_release_began_is_aborted_or_resumed(lab3: Lab, release: Release) -> None:
    original = with_damaged_pages(lab3)
    before = lab3.checksums()
    release.kill(lab3, *RESCUE, after="InstallRestored")
    assert_undone(lab3, before, verdict="unproven")
    approved = (*RESCUE, f"--plan-file={release.run(lab3, '--plan', *RESCUE).folder / 'plan.json'}")
    killed = release.kill(lab3, *approved, after="MoveAside")
    done = run(lab3, *approved)
    assert_succeeded(done, "This run will rescue", "3 of 3 members")
    assert done.summary["recovery"] == killed.folder.name
    assert done.summary["rescue"]["from_pages"] > 0
    assert_restored(lab3, original)
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


@each_release(since=FIFTH)
def test_a_host_that_the_release_found_unreachable_gets_a_shorter_wait(lab3: Lab, release: Release) -> None:
    """The release records its wait in the journal."""
    broken(lab3, LOST, "stopped")
    firewall(lab3, "etcd-2", port=22)
    earlier = release.run(lab3, "--plan")
    planned = run(lab3, "--plan", f"--lost={lab3.host('etcd-2').name}")
    remove_firewall(lab3, "etcd-2")
    assert f"in 3 s, nor during run {earlier.folder.name}" in planned.journal.read_text(encoding="utf-8")
    assert_fully_readable(earlier.folder, release, Status.INTACT)


@each_release(since=FIFTH)
def test_a_host_that_the_release_left_out_joins_later(lab3: Lab, release: Release) -> None:
    writes = broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    take_port(lab3, "etcd-2", 2380)
    recovered = release.run(lab3)
    assert_outcome(recovered, exit=0, outcome="recovered", verdict="lost", says=["Left out:", "2 of 3 members"])
    lab3.run("etcd-2", "systemctl stop other")
    joins_later(lab3, writes)
    assert_fully_readable(recovered.folder, release, Status.INTACT)


@each_release(since=FIFTH)
def test_a_rewind_that_the_release_began_is_resumed(labs: Labs, release: Release, tmp_path: Path) -> None:
    """No WAL is left, so the revision can only come from the history inside the backup."""
    lab = labs(members=1)
    original = fill(lab)
    revision = delete_keys(lab)[1].removeprefix("--from-revision=")
    options = [f"--restore={back_up(lab, tmp_path / 'backups')}", f"--to-revision={revision}", "--accept-loss"]
    erase(lab, lab.hosts)
    planned = release.run(lab, "--plan", *options)
    assert "history inside the base" in planned.flat, planned.output
    options.append(f"--plan-file={planned.folder / 'plan.json'}")
    killed = release.kill(lab, *options, after="StageRestore")
    done = run(lab, *options)
    assert_succeeded(done)
    assert done.summary["recovery"] == killed.folder.name
    assert_restored(lab, original)


@each_release(since=FIFTH)
def test_an_undelete_starts_the_controller_manager_that_the_release_stopped(labs: Labs, release: Release) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION, members=1)
    [host] = lab.hosts
    key = b"/registry/deployments/default/web"
    kubernetes.kubectl(lab, host, "create", "deployment", "web", "--image=localhost/web", "--replicas=0")
    options = [f"--undelete={key.decode()}", f"--from-revision={read_all(lab, host)[key].mod_revision}"]
    kubernetes.kubectl(lab, host, "delete", "deployment", "web")
    release.kill(lab, *options, after="StopComponents")
    assert process_ids(lab, "kube-controller-manager", [host]) == [""]
    assert_outcome(run(lab, *options), exit=0, outcome="recovered", verdict="undelete")
    assert key in read_all(lab, host)
    assert process_ids(lab, "kube-controller-manager", [host]) != [""]
    assert leftovers(lab, [host]) == []


@each_release(since=SEVENTH)
@pytest.mark.parametrize("topology", ["docker-run", "supervisord"])
def test_a_data_only_recovery_that_the_release_began_is_aborted_or_resumed(
    labs: Labs, release: Release, tmp_path: Path, topology: str
) -> None:
    """The release leaves its fence and its observed.json on every host, and no etcd running."""
    lab = labs(topology=topology)
    writes = written(lab, 50)
    data_only.empty(lab, lab.hosts[1:])
    data_only.init(lab, tmp_path)
    release.kill(lab, before=BEFORE_THE_FORCED_START)
    assert len([line for line in left_behind(lab) if line.endswith("/proxy")]) == 3
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    assert left_behind(lab) == []
    lab.wait_peers_listen(lab.hosts[:1])

    killed = release.kill(lab, after="MoveAside")
    done = data_only.recover(lab, writes, verdict="unfinished")
    assert done.summary["recovery"] == killed.folder.name
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


@each_release(since=EIGHTH)
def test_a_trial_start_that_the_release_began_is_aborted_or_resumed(
    labs: Labs, release: Release, tmp_path: Path
) -> None:
    """Under runit, the release leaves its guard on the emptied hosts, and later its copy of etcd's process."""
    lab = labs(topology="supervisord")
    for host in lab.hosts:
        lab.run(host, runit.CONVERT)
    lab.wait_healthy()
    writes = written(lab, 50)
    for host in lab.hosts[1:]:
        lab.run(host, f"sv force-stop kv; rm -rf {lab.record.spec.data_dir_of(host)}/* /var/lib/requorum")
    data_only.init(lab, tmp_path, "--start-command", runit.START, "--stop-command", runit.STOP)

    # The trial itself comes after the point of no return, so only the guard can be rolled back.
    release.kill(lab, after="StartGuard")
    assert left_behind(lab)
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    wait.until(lambda: not left_behind(lab), "the guards have ended", 15)

    killed = release.kill(lab, after="TryStart")
    done = data_only.recover(lab, writes, verdict="unfinished")
    assert done.summary["recovery"] == killed.folder.name
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


@each_release(since=EIGHTH)
def test_a_renewal_that_the_release_began_is_aborted_or_resumed(lab3: Lab, release: Release) -> None:
    def hash_files() -> list[str]:
        return [lab3.run(host, "cd /etc/etcd && sha256sum *.crt *.key").stdout for host in lab3.hosts]

    writes = written(lab3, 20)
    for host in ("etcd-0", "etcd-1", "etcd-2"):
        reissue_certificates(lab3, host, ends=timedelta(days=10))
    before = hash_files()

    # The third change is before the installation of the new files, which is the seventh.
    release.kill(lab3, "--renew-certificates", after="test_renew_certificates[etcd-0.example.com] change 3")
    aborted = run(lab3, "--abort")
    assert (aborted.exit, hash_files(), left_behind(lab3)) == (0, before, []), aborted.output

    killed = release.kill(lab3, "--renew-certificates", after="test_renew_certificates[etcd-1.example.com] change 7")
    interrupted = hash_files()
    assert [new != old for new, old in zip(interrupted, before, strict=True)] == [True, True, False]
    done = run(lab3)
    assert (done.exit, done.summary["recovery"]) == (0, killed.folder.name), done.output
    assert [new != old for new, old in zip(hash_files(), interrupted, strict=True)] == [False, False, True]
    assert "certificate-expiring" not in run(lab3, "checks/").output
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


@each_release(since=NINTH)
@pytest.mark.parametrize("first", ["recover", "abort", "recover with the release, and abort"])
def test_a_failed_renewal_of_the_release_does_not_block_a_later_outage(lab3: Lab, release: Release, first: str) -> None:
    writes = written(lab3, 20)
    for host in ("etcd-0", "etcd-1", "etcd-2"):
        reissue_certificates(lab3, host, ends=timedelta(days=10))
    # Only `openssl ca` notices this, so every attempt to sign fails.
    lab3.run("etcd-0", "sed -i 's/^default_md.*/default_md = unknown/' /etc/etcd/ca/openssl.cnf")
    failed = release.run(lab3, "--renew-certificates")
    assert failed.exit == 1, failed.output
    empty(lab3, LOST)

    if first.startswith("recover with the release"):
        assert release.run(lab3).exit == 1
    if first.endswith("abort"):
        aborted = run(lab3, "--abort")
        assert (aborted.exit, aborted.summary["class"], left_behind(lab3)) == (0, "aborted", []), aborted.output
        assert [lab3.run(host, "pidof etcd", check=False).stdout for host in LOST] == ["", ""]
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert done.summary["recovery"] == done.folder.name
    assert ("--renew-certificates" in done.flat) is (first == "recover")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


@each_release()
def test_a_finished_run_of_the_release_is_read_and_its_backup_is_restored(lab3: Lab, release: Release) -> None:
    original = fill(lab3)
    lab3.break_hosts(LOST, "destroyed", reboot_survivor=True)
    recovered = release.run(lab3)
    assert recovered.exit == 0, recovered.output
    assert_fully_readable(recovered.folder, release, Status.UNSEALED if release.commit == FIRST else Status.INTACT)
    between = ids_of(lab3, lab3.hosts)
    erase(lab3, lab3.hosts)
    assert_succeeded(run(lab3, "--restore", str(recovered.folder / "backup")), "3 of 3 members")
    assert_restored(lab3, original)
    assert ids_of(lab3, lab3.hosts) & between == set()
