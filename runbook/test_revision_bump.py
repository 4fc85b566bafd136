"""Raise the survivor's revision after the forced start, so that clients such as Kubernetes refresh their caches."""

from __future__ import annotations

from requorum.api import (
    FROM_SURVIVOR,
    BumpCheck,
    Cluster,
    Executor,
    Host,
    Role,
    action,
    check_not_forced,
    not_compared_note,
    note,
    operations,
    postcondition,
    precondition,
    require,
    step,
    wait_until_writable,
)


@step(47.5, "Bump the revision", on=Role.BUMPED, when=FROM_SURVIVOR)
def test_bump_revision(host: Host, cluster: Cluster) -> None:
    """A client that has seen a higher revision would miss events. After the bump it gets "compacted", and lists again.

    The bump is made and tried on a copy. The member is stopped first, so that it acknowledges no further write.
    """
    facts, bump = host.facts, BumpCheck(cluster)
    with precondition("the survivor is the only voting member", after=42):
        assert host.etcd.voter_names() == [facts.conf.name]
    with action(
        "stop etcd, replace its data with a copy at a higher revision, and start it", otherwise=bump.advice
    ) as executor:
        bumped_revision = stop_and_bump_copy(executor, host, cluster, bump)
        executor.apply(operations.bump.swap(facts, cluster.recovery))
        executor.apply(operations.bump.start(facts))
    with postcondition("the survivor accepts writes", otherwise=host.etcd.log_advice):
        wait_until_writable(host.etcd)
    with postcondition("--force-new-cluster is neither configured nor in use"):
        require(check_not_forced(host.etcd.read_facts("unit", "process")))
    with postcondition("the survivor has the expected cluster ID, and a revision that is higher by the bump"):
        status = host.etcd.status
        assert status.cluster_id == bump.record.cluster_id
        assert status.revision >= bumped_revision > bump.record.bump
    with postcondition("no key differs from the data before the bump"):
        problems, skipped = bump.compare_with_old_data(bumped_revision)
        require(problems)
        note(f"The revision is now {status.revision}. The data from before the bump is in {bump.old_data}.")
        if skipped:
            note(not_compared_note(skipped))


def stop_and_bump_copy(executor: Executor, host: Host, cluster: Cluster, bump: BumpCheck) -> int:
    """Stop etcd, make a copy of its data at a higher revision, and return that revision. A failure starts etcd again."""
    try:
        executor.apply(operations.fence.fence_host(host.etcd.read_facts("unit", "mark")))
        require(bump.check_nothing_lost())
        executor.apply(operations.bump.stage(host.facts, cluster.recovery, bump.record))
        return bump.staged_revision()
    except Exception:  # The old data is untouched, so the outage need not last until the next run.
        executor.attempt(operations.bump.cancel(host.facts, cluster.recovery))
        raise
