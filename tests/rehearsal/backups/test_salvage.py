"""Salvage members that cannot start, and return a cluster to an earlier revision."""

import re
import sys
from pathlib import Path

from lab import Lab
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.logins import BY_PASSWORD, EXPORTED, ROOT, assert_no_secret, enable_auth, with_auth
from tests.rehearsal.helpers.lost_keys import with_damaged_pages
from tests.rehearsal.helpers.restores import (
    KEYS,
    LATE_KEY,
    MOVED_ASIDE,
    Original,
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
from tests.rehearsal.helpers.runbook_runs import assert_outcome, run, run_installed


def damage(lab: Lab, script: str) -> None:
    """Stop every member, and run a script in its `member` directory."""
    lab.break_hosts(lab.hosts, "stopped")
    for host in lab.hosts:
        lab.run(host, f"cd {lab.record.spec.data_dir}/member && {script}")


def test_cluster_without_a_database_is_salvaged_from_a_backup_and_its_wal(past3: Lab) -> None:
    """Nothing is lost, so no option is needed. The damaged files are backed up and kept."""
    original = fill(past3)
    corrupt(past3, past3.hosts)
    old_data = data_files(past3)
    done = run(past3)
    assert_succeeded(done)
    assert done.summary["loss"]["extent"] == "none"
    assert_restored(past3, original)
    assert data_files(past3, MOVED_ASIDE) == data_files(past3, "/backup/etcd-data-*") == old_data


def test_a_deletion_is_undone_at_the_revision_that_history_prints(labs: Labs, tmp_path: Path) -> None:
    """A first attempt goes back too far, and is killed and resumed. The second finds the later writes in what it has kept."""
    lab = labs(members=1)
    [host] = lab.hosts
    original = fill(lab)
    good = put(lab, host, LATE_KEY, b"wanted")
    wanted = Original(keys_of(lab, host), original.ids)
    lab.etcdctl(host, "del", "--prefix", KEYS.decode())
    history = run_installed(lab, Path(sys.prefix), tmp_path, "history")
    assert str(good) in re.findall(r"requorum .*--to-revision (\d+)", history.output), history.output

    kill_after(lab, "StageRestore", "--to-revision", str(good - 1), "--accept-loss")
    assert_succeeded(run(lab, "--to-revision", str(good - 1)))
    assert keys_of(lab, host) == original.keys
    lab.run(host, "test -s /backup/etcd-snapshot-before-*/snapshot.db")

    arguments = ("--to-revision", str(good), "--accept-loss")
    assert_succeeded(run(lab, *arguments))
    assert_restored(lab, wanted)
    assert_outcome(run_unchanged(lab, *arguments), exit=0, outcome="healthy", verdict="healthy")


def test_backup_with_users_is_rolled_forward(labs: Labs, tmp_path: Path) -> None:
    """The WAL has a directory of its own."""
    lab = labs(members=1)
    damage(lab, "mv wal /srv/wal && echo ETCD_WAL_DIR=/srv/wal >> /etc/etcd/etcd.conf && systemctl start etcd")
    enable_auth(lab)
    inventory = with_auth(lab, tmp_path, BY_PASSWORD)
    restore = ("--restore", str(back_up(lab, tmp_path / "backups", inventory=inventory, beside=EXPORTED)))
    lab.etcdctl("etcd-0", "--user app:app-password put alone/late kept")
    damage(lab, "rm snap/db")
    done = run(lab, *restore, "--to-revision", "latest", inventory=inventory, beside=EXPORTED)
    assert_succeeded(done)
    assert done.summary["loss"]["extent"] == "none"
    assert lab.etcdctl("etcd-0", "--user", ROOT, "get", "alone/late", "--print-value-only").stdout.strip() == "kept"
    assert "permission denied" in lab.etcdctl("etcd-0", "get /rehearsal/000001", check=False).stderr
    assert_no_secret([done])


def test_members_with_a_damaged_page_are_rescued(past3: Lab) -> None:
    """The WALs are purged, so most keys and all users have to come from the intact pages."""
    original = with_damaged_pages(past3)
    done = run(past3, "--rescue", "--accept-loss")
    assert_succeeded(done)
    assert_restored(past3, original)
    assert done.summary["rescue"]["from_pages"] > 0
