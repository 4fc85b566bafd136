"""Lose the quorum while clients write, and recover it."""

import random
import time
from contextlib import closing
from pathlib import Path

from lab import Lab, writer
from lab.load import TimedWrite
from lab.witness.loss import MISSING, AbsentWrite, describe_loss, is_admitted, judge_loss
from requorum.etcd.bump import MARGIN
from tests.rehearsal.helpers.loads import LEASED, V2, mixed_load
from tests.rehearsal.helpers.power_loss import lose_all_power, oracle, without_leader
from tests.rehearsal.helpers.runbook_runs import SEED, Done, assert_outcome, left_behind, run
from tests.rehearsal.helpers.v2_clients import served


def recover_under_load(lab: Lab, rng: random.Random, tmp_path: Path) -> None:
    """Cut the power of all hosts under load, and assert that a recovery keeps every write in the survivor's WAL."""
    survivor = rng.choice(lab.hosts)
    with mixed_load(lab, 6, rng) as load:
        load.wait_for(rng.randrange(100, 300))
        lose_all_power(lab, survivor)
        gone_at = time.monotonic()
        without_leader(lab, [survivor])
        expected = oracle(lab, survivor, tmp_path)
        done = run(lab)
        assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
        load.wait_for(30)
    assert done.summary["survivor"] == survivor.name
    lab.wait_healthy(within=30)
    found = writer.read_all(lab, survivor)

    acknowledged = [one for one in load.writes if one.revision is not None and not one.key.startswith(LEASED)]
    before = [one for one in acknowledged if one.began < gone_at]
    promised = [one for one in before if one.key in expected.keys]
    after = [one for one in acknowledged if one.began >= gone_at]
    only_lost = len(before) - len(promised)
    print(
        f"\nseed {SEED}, {lab.record.spec.release}: {len(before)} acknowledged until the loss, of which "
        f"{only_lost} not in the WAL of {survivor.name}; {expected.tail} uncommitted WAL entries; "
        f"{len(after)} acknowledged after it; {done.seconds:.0f} s"
    )
    assert after, "the recovered cluster accepts writes"
    v2_writes = {one.key: one.value for one in [*promised, *after] if one.key.startswith(V2)}
    if lab.record.spec.v2:
        assert any(one.key.startswith(V2) for one in promised), "the survivor's WAL has v2 writes"
        for host in lab.hosts:
            assert v2_writes.items() <= served(lab, host).items(), host
    for one in [*promised, *after]:
        if one.key.startswith(V2):
            continue
        stored = found.get(one.key.encode())
        assert stored is not None, f"{one} is lost"
        assert (stored.value.decode(), stored.mod_revision, stored.version) == (one.value, one.revision, 1), one

    kept_keys = {key.decode() for key in found}
    if lab.record.spec.v2:
        kept_keys |= served(lab, survivor).keys()
    _assert_true_loss(done, load.writes, kept_keys)

    # Every key must match the prediction at its revision, so no entry was applied twice or unexpectedly.
    predicted = dict(expected.prediction.keys)
    if done.summary["revision_bump"]:
        # That revision is compacted. No key is written twice, so only those with a lease may have changed since.
        leased = LEASED.encode()
        predicted = {key: value for key, value in predicted.items() if not key.startswith(leased)}
        unleased = {key: value for key, value in found.items() if not key.startswith(leased)}
        first_bumped = expected.prediction.revision + MARGIN
        at_revision = {key: value for key, value in unleased.items() if value.mod_revision < first_bumped}
    else:
        with closing(lab.client(survivor)) as client:
            at_revision = client.read_all(revision=expected.prediction.revision)
    assert {k: (v.create_revision, v.mod_revision, v.version) for k, v in at_revision.items()} == {
        k: (v.created, v.changed, v.version) for k, v in predicted.items()
    }
    assert writer.differences(lab) == []
    assert left_behind(lab) == []


def _assert_true_loss(done: Done, sent: list[TimedWrite], kept_keys: set[str]) -> None:
    """Assert that the run has admitted each lost write, and that the witness's rules accept what it states."""
    absent = []
    for write in sent:
        if write.key in kept_keys:
            continue
        # A leased key may have expired, so its absence shows no more than that of a write that has failed.
        is_lost = write.revision is not None and not write.key.startswith(LEASED)
        counted_as = None if write.key.startswith(V2) else MISSING
        absent.append(AbsentWrite(write.key, counted_as, write.ended if is_lost else None))
    stated = done.summary["loss"]
    print(describe_loss(stated, absent))
    assert judge_loss(stated, absent, knows_all_writes=True) == [], done.output
    for write in absent:
        assert write.acknowledged_at is None or is_admitted(stated, write.acknowledged_at), done.output
