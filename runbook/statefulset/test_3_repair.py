"""Replace members and end alarms while a StatefulSet's cluster serves."""

from requorum.statefulset.internal import (
    ACTS,
    ALWAYS,
    Defragmentation,
    On,
    PodHost,
    StatefulSet,
    action,
    note,
    postcondition,
    precondition,
    save_snapshot,
    step,
    take_turns,
    wait_for,
    wait_until,
)


@step(49, "Save a snapshot of the started cluster", on=On.STARTED_SOURCE, when=ACTS)
def test_fresh_snapshot(host: PodHost, statefulset: StatefulSet) -> None:
    """A cluster that had no quorum could not save one earlier."""
    save_snapshot(host, statefulset)


@step(50, "Remove the old members", on=On.REMOVAL_ONCE, when=ACTS)
def test_remove_old_members(statefulset: StatefulSet) -> None:
    """All of them leave first, because etcd adds no member while a voter is down. Any fence is then moved."""
    with precondition("the members that are replaced cannot start", after=22):
        assert statefulset.unfenced(statefulset.work.replaced) == []
    with precondition("the other members serve the same data", after=23):
        wait_for(lambda: statefulset.check_agreement(statefulset.work.kept), [], timeout=60)
    with action("remove the members") as executor:
        executor.apply(statefulset.operations.remove_members())
    with postcondition("the member list no longer has them"):
        wait_for(statefulset.unremoved, [])
    with postcondition("the fenced pods are outside the StatefulSet's range and its Services"):
        assert statefulset.exposed() == []


@step(51, "Compact and defragment", on=On.QUOTA_ONCE, when=ACTS)
def test_free_space(statefulset: StatefulSet) -> None:
    """A member does not serve while it is defragmented, so they take turns."""
    work = statefulset.work
    with action("drop the old revisions, and shrink the databases") as executor:
        executor.apply(statefulset.operations.compact())
        if not work.is_nearly_full:  # Otherwise clients write, and the next step verifies each member.
            consent = statefulset.run.inventory.consent
            for turn in take_turns(work.kept, statefulset.read_statuses, consent, is_outage=True):
                executor.apply(statefulset.operations.defragment(turn))
    with postcondition("every database is below its quota", otherwise="Raise the quota in the StatefulSet, and rerun."):
        wait_for(statefulset.over_quota, [])


@step(51.5, "Defragment the members, the leader last", on=On.DEFRAGMENT_ONCE, when=ALWAYS)
def test_defragment(statefulset: StatefulSet) -> None:
    """Clients keep writing, so every member must serve again before the next one begins."""
    plan = statefulset.run.current_diagnosis.plan(Defragmentation)
    members = statefulset.work.kept
    consent = statefulset.run.inventory.consent

    def verify(name: str) -> None:
        wait_for(lambda: statefulset.check_serving(members), [], statefulset.start_seconds)
        wait_for(lambda: plan.check_result(name, statefulset.status(name)), [])

    with precondition("every member serves"):
        wait_for(lambda: statefulset.check_serving(members), [])
    with action("defragment one member at a time, and verify it") as executor:
        for turn in take_turns(plan.names, statefulset.read_statuses, consent, is_outage=False):
            executor.apply(statefulset.operations.defragment(turn))
            if statefulset.run.changes:
                verify(turn.name)
    with postcondition("the members serve the same data"):
        wait_for(lambda: statefulset.check_agreement(members), [], timeout=60)


@step(52, "Disarm the alarm", on=On.ALARM_ONCE, when=ACTS)
def test_disarm_alarm(statefulset: StatefulSet) -> None:
    """An alarm stays raised after its cause is gone."""
    with precondition("the members serve the same data", after=23):
        wait_for(lambda: statefulset.check_agreement(statefulset.work.kept), [], timeout=60)
    with action("disarm the alarm") as executor:
        executor.apply(statefulset.operations.disarm())
    with postcondition("no alarm is raised"):
        wait_for(statefulset.alarms, [])


@step(53, "Verify a write", on=On.ACTS_ONCE, when=ACTS)
def test_write(statefulset: StatefulSet) -> None:
    """A test key is written and deleted."""
    with postcondition("the cluster accepts a write"):
        wait_until(statefulset.accepts_write, timeout=60)
    if not statefulset.was_writable:
        note("The cluster accepts writes.", topic="writable")


@step(60, "Join as a new member", on=On.REPLACED, when=ACTS)
def test_join(host: PodHost, statefulset: StatefulSet) -> None:
    """The pod joins as a learner with an empty WAL, and is promoted once it has the data. Its claim is kept."""
    with precondition("the members that keep their data serve", after=23):
        wait_for(lambda: statefulset.check_serving(statefulset.work.kept), [], timeout=60)
    with action("add, start and promote the member") as executor:
        executor.apply(statefulset.operations.join(host.name))
    with postcondition("the member serves"):
        wait_for(lambda: statefulset.check_serving([host.name]), [], statefulset.start_seconds)
