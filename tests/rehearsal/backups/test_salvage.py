"""Salvage members that cannot start, and return a cluster to an earlier revision."""

import json
import random
from pathlib import Path

import pytest

from lab import Lab, kubernetes, wait
from tests import database_damage
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.helpers.logins import BY_PASSWORD, EXPORTED, ROOT, assert_no_secret, enable_auth, with_auth
from tests.rehearsal.helpers.lost_keys import with_damaged_pages
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.restores import (
    KEYS,
    LATE_KEY,
    MOVED_ASIDE,
    Original,
    assert_refused,
    assert_restored,
    assert_succeeded,
    back_up,
    corrupt,
    data_files,
    fill,
    keys_of,
    kill_after,
    put,
    run_unchanged,
)
from tests.rehearsal.helpers.runbook_runs import assert_outcome, assert_undone, run

DAMAGE = {
    "wal-crc": "LC_ALL=C sed -i s,/rehearsal/000020,/rehearsal/x00020, wal/*.wal",
    "wal-truncated": "truncate -s 2000 wal/*.wal",
    "wal-missing": "rm -r wal",
    "db-missing": "rm snap/db",
    "db-truncated": "truncate -s 8192 snap/db",
}
"""Commands that run in a stopped member's directory."""


def damage(lab: Lab, script: str) -> None:
    lab.break_hosts(lab.hosts, "stopped")
    for host in lab.hosts:
        lab.run(host, f"cd {lab.record.spec.data_dir}/member && {script}")


def test_cluster_without_a_database_is_salvaged_from_a_backup_and_its_wal(past3: Lab) -> None:
    """Nothing is lost, so no option is needed. The damaged files are backed up and kept."""
    original = fill(past3)
    corrupt(past3, past3.hosts)
    old_data = data_files(past3)
    done = run(past3)
    print(done.output)
    assert_succeeded(done, "This run will salvage", "Data loss: None.", "3 of 3 members")
    assert_restored(past3, original)
    assert data_files(past3, MOVED_ASIDE) == data_files(past3, "/backup/etcd-data-*") == old_data


@pytest.mark.parametrize("kind", DAMAGE)
def test_only_member_is_salvaged(labs: Labs, kind: str) -> None:
    """A WAL without its end may have had more writes, so that needs the operator's consent."""
    lab = labs(members=1)
    original = fill(lab)
    damage(lab, DAMAGE[kind])
    if kind == "wal-crc":
        lab.run("etcd-0", lab.runtime.start)
        assert_explained(lab, "etcd-0", "wal-damaged")
        lab.break_hosts(lab.hosts, "stopped")
    done = run(lab)
    if kind in ("wal-truncated", "wal-missing"):
        assert_refused(done, "[replay-would-lose-data]", "--accept-loss", verdict="unproven")
        print(done.output)
        done = run(lab, "--accept-loss")
    assert_succeeded(done, "This run will salvage")
    assert_restored(lab, original)
    lab.run(lab.hosts[0], "grep -E 'snap/db|[.]wal' /backup/etcd-data-*/SHA256SUMS")


def test_another_base_is_used_if_etcd_fails_on_the_first(labs: Labs) -> None:
    """A fake restore tool rejects the first database. The WAL has no entry after it, and can replace it."""
    lab = labs(members=1)
    original = fill(lab)
    fake = '#!/bin/sh\n[ "$2" != restore ] || ! mkdir /root/rejected || exit 1\nexec /usr/bin/etcdctl.real "$@"'
    damage(lab, f"cp /usr/bin/etcdctl /usr/bin/etcdctl.real && echo '{fake}' > /usr/bin/etcdctl")
    done = run(lab, "--to-revision", "latest")
    assert_succeeded(done, "etcd failed on", "the WAL begins with the first entry")
    assert_restored(lab, original)


def test_database_older_than_the_raft_snapshot_is_salvaged(labs: Labs) -> None:
    """Each file is intact, but they do not match."""
    lab = labs(members=1)
    put(lab, lab.hosts[0], b"/early", b"in the old database")
    damage(lab, "cp snap/db /root/old && echo ETCD_SNAPSHOT_COUNT=20 >> /etc/etcd/etcd.conf && systemctl start etcd")
    original = fill(lab)
    damage(lab, "cat /root/old > snap/db")
    assert_succeeded(run(lab), "This run will salvage", "Data loss: None.")
    assert_restored(lab, original)


def test_member_with_a_torn_page_is_salvaged(labs: Labs) -> None:
    """The data is small, so the survey finds the page before any start."""
    lab = labs(members=1, etcd="3.5.30")
    for number in range(20):
        put(lab, lab.hosts[0], b"/large/%02d" % number, b"x" * 1000)
    original = fill(lab)
    offsets = "grep -abo /large/10 snap/db | cut -d: -f1"
    tear = "dd if=/dev/zero of=snap/db bs=4096 seek=$((at / 4096)) count=1 conv=notrunc"
    damage(lab, f"for at in $({offsets}); do {tear}; done")
    assert_succeeded(run(lab), "This run will salvage", "Data loss: None.")
    assert_restored(lab, original)


def test_salvage_is_planned_aborted_and_resumed(labs: Labs) -> None:
    lab = labs(members=1)
    original = fill(lab)
    damage(lab, DAMAGE["db-truncated"])
    assert "A recovery salvages" in run(lab, "checks/").flat
    planned = run_unchanged(lab, "--plan")
    assert_outcome(planned, exit=0, outcome="plan", verdict="restore")

    before = lab.checksums()
    kill_after(lab, "InstallRestored")
    assert_undone(lab, before, verdict="unproven")

    approved = ("--plan-file", str(planned.folder))
    kill_after(lab, "MoveAside", *approved)
    assert_refused(run(lab, "--to-revision", "5"), "[restore-other-snapshot]", verdict="unproven")
    kill_after(lab, "StartEtcd", *approved)
    assert_succeeded(run(lab, *approved))
    assert_restored(lab, original)


@pytest.mark.parametrize("past", [True, False])
def test_return_to_a_revision_is_resumed_and_not_repeated(labs: Labs, past: bool) -> None:
    """The first attempt goes back too far. The second finds the later writes in the data that the first has kept."""
    lab = labs(members=1, past=past)
    original, [host] = fill(lab), lab.hosts
    good = put(lab, host, LATE_KEY, b"wanted")
    wanted = Original(keys_of(lab, host), original.ids)
    lab.etcdctl(host, "del", "--prefix", KEYS.decode())
    assert_refused(run_unchanged(lab, "--to-revision", "9999"), "[revision-unreachable]", verdict="unproven")
    assert_refused(run_unchanged(lab, "--to-revision", str(good)), "--accept-loss", verdict="unproven")

    kill_after(lab, "StageRestore", "--to-revision", str(good - 1), "--accept-loss")
    resumed = run(lab, "--to-revision", str(good - 1))
    if past:  # The witness has written since the consent, so the loss has grown.
        assert_refused(resumed, "`--accept-loss` no longer applies", verdict="unproven")
        resumed = run(lab, "--to-revision", str(good - 1), "--accept-loss")
    assert_succeeded(resumed)
    assert keys_of(lab, host) == original.keys
    lab.run(host, "test -s /backup/etcd-snapshot-before-*/snapshot.db")

    arguments = ("--to-revision", str(good), "--accept-loss")
    assert_succeeded(run(lab, *arguments))
    assert_restored(lab, wanted)
    assert_outcome(run_unchanged(lab, *arguments), exit=0, outcome="healthy", verdict="healthy")


def test_approved_return_is_not_voided_by_later_writes(labs: Labs) -> None:
    lab = labs(members=1)
    original, [host] = fill(lab), lab.hosts
    arguments = ("--to-revision", str(put(lab, host, LATE_KEY, b"unwanted") - 1), "--accept-loss")
    planned = run(lab, "--plan", *arguments)
    put(lab, host, LATE_KEY, b"written after the plan")
    assert_succeeded(run(lab, *arguments, "--plan-file", str(planned.folder), "-n", "1"))
    assert_restored(lab, original)


def test_backup_with_users_is_rolled_forward(labs: Labs, tmp_path: Path) -> None:
    """The WAL has a directory of its own."""
    lab = labs(members=1)
    damage(lab, "mv wal /srv/wal && echo ETCD_WAL_DIR=/srv/wal >> /etc/etcd/etcd.conf && systemctl start etcd")
    enable_auth(lab)
    inventory = with_auth(lab, tmp_path, BY_PASSWORD)
    restore = ("--restore", str(back_up(lab, tmp_path / "backups", inventory=inventory, beside=EXPORTED)))
    lab.etcdctl("etcd-0", "--user app:app-password put alone/late kept")
    damage(lab, DAMAGE["db-missing"])
    assert "--to-revision latest" in run(lab, "--plan", *restore, inventory=inventory, beside=EXPORTED).flat
    done = run(lab, *restore, "--to-revision", "latest", inventory=inventory, beside=EXPORTED)
    assert_succeeded(done, "Data loss: None.")
    assert lab.etcdctl("etcd-0", "--user", ROOT, "get", "alone/late", "--print-value-only").stdout.strip() == "kept"
    assert "permission denied" in lab.etcdctl("etcd-0", "get /rehearsal/000001", check=False).stderr
    assert_no_secret([done])


def test_single_control_plane_with_a_damaged_wal_serves_again(labs: Labs) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION, members=1)
    [host] = lab.hosts
    objects = create(lab, host, "damaged")
    database = f"{lab.record.spec.data_dir}/member/snap/db"
    wait.until(lambda: lab.run(host, f"grep -q damaged-9 {database}", check=False).returncode == 0, "etcd commits", 15)
    objects |= create(lab, host, "later")
    lab.power_off(host)
    segment = max((lab.data_directory(host) / "member/wal").glob("*.wal"))
    with segment.open("r+b") as file:
        file.seek(file.read().index(b"damaged-3"))
        file.write(b"X")
    lab.boot(host)
    done = run(lab, "--accept-loss")
    print(done.output)
    assert_succeeded(done, "This run will salvage", "The revision was bumped")
    assert_control_plane(lab, objects)


def test_members_with_a_damaged_page_are_rescued(past3: Lab) -> None:
    """The WALs are purged, so most keys and all users have to come from the intact pages."""
    original = with_damaged_pages(past3)
    done = run(past3, "--rescue", "--accept-loss")
    print(done.output)
    assert_succeeded(done, "This run will rescue", "3 of 3 members")
    assert_restored(past3, original)
    assert done.summary["rescue"]["from_pages"] > 0


def test_rescue_of_a_serving_member_is_aborted_resumed_and_not_repeated(labs: Labs) -> None:
    lab = labs(members=1, etcd="3.5.30")
    [host] = lab.hosts
    for number in range(20):
        put(lab, host, b"/large/%02d" % number, b"x" * 500)
    original = fill(lab)
    lab.break_hosts([host], "stopped")
    database = lab.data_directory(host) / "member/snap/db"
    database.write_bytes(database_damage.damage("stale-root", database.read_bytes(), random.Random(1)))
    lab.run(host, "systemctl start etcd")
    assert keys_of(lab, host) != original.keys
    refused = run(lab, "--rescue")
    print(refused.output)
    assert_refused(refused, "from intact pages", "--rescue", "--accept-loss", verdict="unproven")

    asked = ("--rescue", "--accept-loss")
    kill_after(lab, "InstallRestored", *asked)
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="unproven")
    approved = (*asked, "--plan-file", str(run(lab, "--plan", *asked).folder))
    kill_after(lab, "MoveAside", *approved)
    done = run(lab, *approved)
    print(done.output)
    assert_succeeded(done, "This run will rescue", "from intact pages")
    assert_restored(lab, original)
    assert json.loads((done.folder / "summary.json").read_text())["rescue"]["auth"] == "off"
    assert "from intact pages" in (done.folder / "report.html").read_text()
    assert_outcome(run_unchanged(lab, *asked), exit=0, outcome="healthy", verdict="healthy")


def test_single_control_plane_with_lost_writes_and_a_purged_wal_is_rescued(labs: Labs) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION, members=1)
    [host] = lab.hosts
    member, manifest = lab.data_directory(host) / "member", "/etc/kubernetes/manifests/etcd.yaml"
    database, first = member / "snap/db", min(member.glob("wal/*.wal"))
    objects = create(lab, host, "old", 40)
    lab.run(host, f"sed -i -E 's/^( *- )--snapshot-count=.*/\\1--snapshot-count=20\\n\\1--max-wals=1/' {manifest}")
    wait.until(lambda: any(member.glob("snap/*.snap")) and kubernetes.ready(lab, host), "etcd restarts", 120)
    for number in range(90):
        put(lab, host, b"/filler", b"x" * (1_400_000 if number < 48 else 1))
    wait.until(lambda: not first.exists(), "etcd purges its first WAL segment", 60)
    earlier = database.read_bytes()
    objects |= create(lab, host, "new", 40)
    wait.until(lambda: b"new-39" in database.read_bytes(), "etcd commits", 15)
    lab.power_off(host)
    database.write_bytes(database_damage.damage("lost-writes", database.read_bytes(), random.Random(1), earlier))
    lab.boot(host)
    done = run(lab, "--rescue", "--accept-loss")  # etcd may crash on this damage, or serve what is left
    print(done.output)
    assert_succeeded(done, "This run will rescue", "The revision was bumped")
    assert_control_plane(lab, objects)


@pytest.mark.parametrize("intact", [2, 1], ids=["a majority agrees", "the operator chooses"])
def test_members_whose_keys_differ_are_salvaged(lab3: Lab, intact: int) -> None:
    """No WAL is left to show which value is right."""
    put(lab3, lab3.hosts[0], b"/balance", b"amount=1000")
    original = fill(lab3)
    damage(lab3, "rm -r wal")
    lab3.run(lab3.hosts[0], "LC_ALL=C sed -i s/amount=1000/amount=9000/ /var/lib/etcd/member/snap/db")
    if intact == 1:
        lab3.run(lab3.hosts[2], "truncate -s 0 /var/lib/etcd/member/snap/db")
    done = run(lab3, "--accept-loss")
    if intact == 1:
        choice = ("--survivor", lab3.hosts[1].name)
        assert_refused(done, "[members-differ]", "1 key: /balance", " ".join(choice), verdict="unproven")
        done = run(lab3, *choice, "--accept-loss")
    assert_succeeded(done, *(["1 key: /balance"] if intact == 2 else []))
    assert_restored(lab3, original)
