"""Today's code finishes or rolls back each kind of run that the last release has begun.

The earlier releases do not run. tests/unit/compat tests what they have stored, and one rehearsal here resumes from that.
"""

import json
import shutil
import subprocess
from datetime import timedelta
from pathlib import Path

import pytest

from lab import Lab, runit, wait
from lab.writer import read_all
from requorum.audit.integrity.verify import Status, verify
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import PlanRecorded
from tests.encrypted_backups import new_key
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers import data_only
from tests.rehearsal.helpers.hazards import edited, reissue_certificates
from tests.rehearsal.helpers.interruptions import At
from tests.rehearsal.helpers.lost_keys import delete_keys, with_damaged_pages
from tests.rehearsal.helpers.quotas import out_of_space
from tests.rehearsal.helpers.released_runs import Release
from tests.rehearsal.helpers.restores import assert_restored, assert_succeeded, erase, fill, keys_of, put
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    assert_undone,
    broken,
    left_behind,
    reports_of,
    run,
    written,
)
from tests.releases import FIRST
from tests.unit.compat.recordings import CONF, Place, unpack

LOST = ["etcd-1", "etcd-2"]
RESCUE = ("--rescue", "--accept-loss")


def plan_option(planned: Done) -> str:
    assert planned.exit == 0, planned.output
    return f"--plan-file={planned.folder / 'plan.json'}"


def read_plan_result(done: Done) -> str:
    """Return the last thing that the journal says about the approved plan, such as `matches`."""
    records = [entry.record for entry in Journal(done.journal).entries()]
    return [record.result for record in records if isinstance(record, PlanRecorded)][-1]


def assert_resumed(lab: Lab, done: Done, killed: Done) -> None:
    assert (done.exit, done.summary["class"]) == (0, "recovered"), done.output
    assert done.summary["recovery"] == killed.folder.name
    assert left_behind(lab) == []
    assert verify(killed.folder).status is Status.UNSEALED


def abort(lab: Lab) -> None:
    done = run(lab, "--abort")
    assert (done.exit, done.summary["class"]) == (0, "aborted"), done.output
    assert left_behind(lab) == []


@pytest.mark.always
def test_a_recovery_that_the_release_began_is_resumed(lab3: Lab, release: Release) -> None:
    writes = broken(lab3, LOST, "destroyed", reboot_survivor=True)
    approved = plan_option(release.run(lab3, "--plan"))
    killed = release.kill(lab3, approved, before=At("compare_with_backup"))
    done = run(lab3, approved)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert read_plan_result(done) == "resumed"
    assert "done earlier" in done.output
    assert_resumed(lab3, done, killed)
    assert_cluster_complete(lab3, writes)


@pytest.mark.always
def test_a_signed_plan_of_the_release_is_verified_and_is_followed_or_refused(
    lab3: Lab, release: Release, tmp_path: Path
) -> None:
    key = tmp_path / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    signers = tmp_path / "signers"
    signers.write_text(f"approver@example.com {key.with_suffix('.pub').read_text()}")
    writes = broken(lab3, LOST, "destroyed", reboot_survivor=True)
    planned = release.run(lab3, "--plan", beside={"REQUORUM_SIGNING_KEY": str(key)})
    verification = verify(planned.folder, allowed_signers=signers)
    assert (verification.status, verification.principal) == (Status.INTACT, "approver@example.com")
    done = run(lab3, plan_option(planned))
    if read_plan_result(done) == "differs":  # The steps have changed since that release.
        assert "Make a new plan" in done.output
        assert left_behind(lab3) == []
        done = run(lab3, plan_option(run(lab3, "--plan")))
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert read_plan_result(done) == "matches"
    assert_cluster_complete(lab3, writes)


def test_the_recorded_recovery_of_the_oldest_release_is_resumed(lab3: Lab, tmp_path: Path) -> None:
    """Its markers, fences and edits are put on the hosts, and its journal among the reports."""
    recording = unpack(FIRST, tmp_path)
    members = json.loads(lab3.etcdctl("etcd-0", "member list -w json").stdout)["members"]
    member_ids = {member["name"]: member["ID"] for member in members}
    places = []
    for host in lab3.hosts:
        conf = lab3.run(host, f"cat {CONF}").stdout
        places.append(Place(host.name, host.peer_url, member_ids[host.etcd_name], conf))
    writes = written(lab3, 20)
    erase(lab3, lab3.hosts[1:])
    lab3.run("etcd-0", "systemctl stop etcd")
    for host, files in recording.transplant(places).items():
        for path, text in files.items():
            lab3.run(host, f"mkdir -p $(dirname {path}) && cat > {path}", stdin=text)
        lab3.run(host, "systemctl daemon-reload")
    shutil.copytree(recording.killed, reports_of(lab3) / recording.cluster / recording.killed.name)
    renamed = (f"cluster: {lab3.record.spec.name}\n", f"cluster: {recording.cluster}\n")

    done = run(lab3, inventory=edited(lab3, tmp_path / "inventory.yaml", renamed))
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert done.summary["recovery"] == recording.killed.name
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_a_restore_of_the_releases_encrypted_backup_is_resumed(lab3: Lab, release: Release, tmp_path: Path) -> None:
    original = fill(lab3)
    identity = tmp_path / "identity"
    destination = ["--to", tmp_path / "backups", "--encrypt-to", new_key(identity)]
    release.python("-m", "requorum", "backup", "-i", lab3.inventory_path, *destination)
    [manifest] = tmp_path.glob("backups/*/manifest.json")
    erase(lab3, lab3.hosts)
    options = ["--restore", str(manifest.parent), "--identity", str(identity)]
    killed = release.kill(lab3, *options, after=At(change="StageRestore"))
    done = run(lab3, *options)
    assert_succeeded(done)
    assert_resumed(lab3, done, killed)
    assert_restored(lab3, original)


def test_a_rescue_that_the_release_began_is_aborted_or_resumed(lab3: Lab, release: Release) -> None:
    original = with_damaged_pages(lab3)
    before = lab3.checksums()
    release.kill(lab3, *RESCUE, after=At(change="InstallRestored"))
    assert_undone(lab3, before, verdict="unproven")

    approved = plan_option(release.run(lab3, "--plan", *RESCUE))
    killed = release.kill(lab3, *RESCUE, approved, after=At(change="MoveAside"))
    done = run(lab3, *RESCUE, approved)
    assert_succeeded(done)
    assert_resumed(lab3, done, killed)
    assert done.summary["rescue"]["from_pages"] > 0
    assert_restored(lab3, original)


def test_a_repair_of_the_quota_that_the_release_began_is_aborted_or_resumed(lab3: Lab, release: Release) -> None:
    writes = out_of_space(lab3, is_live=False)
    release.kill(lab3, after=At(change="SaveSnapshot"))
    abort(lab3)

    killed = release.kill(lab3, after=At(change="Defragment"))
    assert_resumed(lab3, run(lab3), killed)
    assert_cluster_complete(lab3, writes)


def test_a_renewal_that_the_release_began_is_aborted_or_resumed(lab3: Lab, release: Release) -> None:
    def hash_files() -> list[str]:
        return [lab3.run(host, "cd /etc/etcd && sha256sum *.crt *.key").stdout for host in lab3.hosts]

    writes = written(lab3, 20)
    for host in lab3.hosts:
        reissue_certificates(lab3, host.short, ends=timedelta(days=10))
    before = hash_files()
    release.kill(lab3, "--renew-certificates", after=At("renew_certificates", "SignRequest", "etcd-0"))
    abort(lab3)
    assert hash_files() == before

    killed = release.kill(lab3, "--renew-certificates", after=At("renew_certificates", "InstallCertificates", "etcd-1"))
    interrupted = hash_files()
    assert [new != old for new, old in zip(interrupted, before, strict=True)] == [True, True, False]
    assert_resumed(lab3, run(lab3), killed)
    assert [new != old for new, old in zip(hash_files(), interrupted, strict=True)] == [False, False, True]
    assert_cluster_complete(lab3, writes)


def test_an_undelete_that_the_release_began_is_resumed(lab3: Lab, release: Release) -> None:
    """After the compaction, the old keys can only come from the snapshot that the release saved."""
    host = lab3.hosts[0]
    original = fill(lab3)
    options = delete_keys(lab3)
    release.kill(lab3, *options, before=At(change="CreateKeys"))
    assert keys_of(lab3, host) == {}
    lab3.etcdctl(host, f"compact --physical {put(lab3, host, b'/later', b'kept')}")
    assert_outcome(run(lab3, *options), exit=0, outcome="recovered", verdict="undelete")
    values = {key: stored.value for key, stored in read_all(lab3, host).items()}
    assert values == {key: stored.value for key, stored in original.keys.items()} | {b"/later": b"kept"}
    assert left_behind(lab3) == []


def test_a_data_only_recovery_that_the_release_began_is_aborted_or_resumed(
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
    release.kill(lab, after=At(change="StartGuard"))
    assert left_behind(lab)
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    wait.until(lambda: not left_behind(lab), "the guards have ended", 15)

    killed = release.kill(lab, after=At(change="TryStart"))
    assert_resumed(lab, data_only.recover(lab, writes, verdict="unfinished"), killed)
