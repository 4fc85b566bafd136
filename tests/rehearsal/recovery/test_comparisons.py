"""After the forced start, the survivor is compared with its backup."""

import random
from contextlib import closing

import pytest

from lab import Lab, wait
from requorum.audit.journal.records import CommandRan
from requorum.hosts.changes.backup import KEYS_HASH
from tests.rehearsal.helpers.bumps import assert_fully_compared
from tests.rehearsal.helpers.hazards import LOST, recovers
from tests.rehearsal.helpers.killed_runs import entries
from tests.rehearsal.helpers.restores import put
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, left_behind, run, written


@pytest.mark.bump_revision(True)
def test_hashes_are_enough(lab3: Lab) -> None:
    """A database that is too large to fetch quickly is compared by hashes, on its host. The revision is bumped too."""
    rng = random.Random(1)
    for number in range(20):
        put(lab3, lab3.host("etcd-0"), b"/registry/secrets/default/%d" % number, rng.randbytes(200_000))
    writes = written(lab3, 20)
    lab3.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    commands = [entry.record for entry in entries(done) if isinstance(entry.record, CommandRan)]
    ran = [one for one in commands if one.step.startswith("test_compare_with_backup[")]
    # A sandbox is needed only if no usable hash was saved with the backup.
    has_saved_hash = any(KEYS_HASH in one.command and "HashKV" in one.stdout for one in ran)
    sandbox_exits = [one.exit for one in ran if "hash_copy" in one.command]
    assert sandbox_exits == [0] or (has_saved_hash and not sandbox_exits), ran
    assert [one for one in ran if "hashkv" in one.command and one.exit == 0], ran
    assert not [one for one in ran if "next_page" in one.command], "the keys were listed"
    assert_fully_compared(done)
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_a_store_compacted_at_a_deletion(lab3: Lab) -> None:
    """Before 3.4.34 `snapshot status` then reports a revision that has been compacted."""
    writes = written(lab3, 20)
    lab3.etcdctl("etcd-0", "put", "deleted", "x")
    lab3.etcdctl("etcd-0", "del", "deleted")
    with closing(lab3.client("etcd-0")) as client:
        revision = client.revision()
    lab3.etcdctl("etcd-0", "compact", "--physical", str(revision))
    status = "cp /var/lib/etcd/member/snap/db /root/db && ETCDCTL_API=3 etcdctl snapshot status /root/db"
    wait.until(lambda: int(lab3.run("etcd-0", status).stdout.split(", ")[1]) == revision - 2, "the compaction", 10)
    lab3.break_hosts(LOST, "destroyed")
    assert_fully_compared(recovers(lab3, writes))
