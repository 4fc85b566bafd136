"""A database that is too large to fetch quickly is compared by hashes, on its host."""

import random

import pytest

from requorum.audit.journal.records import CommandRan
from requorum.hosts.changes.backup import KEYS_HASH
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.killed_runs import entries
from tests.rehearsal.helpers.restores import put
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, left_behind, run, written


@pytest.mark.parametrize("release", ["bookworm", "trixie"])
@pytest.mark.bump_revision(True)
def test_hashes_are_enough(labs: Labs, release: str) -> None:
    """The revision is bumped too."""
    lab, rng = labs(release=release), random.Random(1)
    for number in range(20):
        put(lab, lab.host("etcd-0"), b"/registry/secrets/default/%d" % number, rng.randbytes(200_000))
    writes = written(lab, 20)
    lab.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    commands = [entry.record for entry in entries(done) if isinstance(entry.record, CommandRan)]
    ran = [one for one in commands if one.step.startswith("test_compare_with_backup[")]
    # A sandbox is needed only if no usable hash was saved with the backup.
    has_saved_hash = any(KEYS_HASH in one.command and "HashKV" in one.stdout for one in ran)
    sandbox_exits = [one.exit for one in ran if "hash_copy" in one.command]
    assert sandbox_exits == [0] or (has_saved_hash and not sandbox_exits), ran
    assert [one for one in ran if "hashkv" in one.command and one.exit == 0], ran
    assert not [one for one in ran if "next_page" in one.command], "the keys were listed"
    assert "not fully compared" not in done.flat
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
