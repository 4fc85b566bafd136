"""Raise the revision of a survivor that has already served. The ordinary bump is step 41.7."""

from requorum.api import (
    FROM_SURVIVOR,
    Cluster,
    Executor,
    Host,
    Role,
    action,
    note,
    operations,
    postcondition,
    precondition,
    require,
    step,
)
from requorum.internal import BumpCheck, Roles, check_not_forced, not_compared_note, role, wait_until_writable


@role
def bumped_late(roles: Roles) -> set[str]:
    """Select the survivor if its revision can be bumped only after it has served."""
    return set(roles.hosts(Role.BUMPED)) - set(roles.hosts(Role.FORCED_ON_COPY))


@step(47.5, "Bump the revision", on=bumped_late, when=FROM_SURVIVOR)
def test_bump_revision(host: Host, cluster: Cluster) -> None:
    """Step 41.7 normally bumps the revision before etcd starts. If that step was skipped, this one makes the bump.

    It stops etcd, so that no further write is acknowledged. It then bumps a copy of the data, and starts etcd on that copy.
    docs/design/revision-bump.md lists the cases in which this is needed.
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
        executor.apply(bump.stage_copy())
        return bump.staged_revision()
    except Exception:  # The old data is untouched, so the outage need not last until the next run.
        executor.attempt(operations.bump.cancel(host.facts, cluster.recovery))
        raise
