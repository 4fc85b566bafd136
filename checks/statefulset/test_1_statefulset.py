"""Is a StatefulSet's cluster healthy, and could it be recovered? These checks create and change nothing."""

from requorum.statefulset.internal import (
    ALWAYS,
    On,
    PodHost,
    StatefulSet,
    check_unique_names,
    command_for,
    compare_with_backups,
    inspect_newest_backup,
    note,
    note_each,
    postcondition,
    require,
    skip,
    skip_comparison,
    step,
    verify_certificates,
    verify_settings,
    verify_size,
    verify_speed,
    verify_upgrade,
)


@step(10, "Check that the member serves", on=On.MEMBERS, when=ALWAYS)
def test_member_serves(host: PodHost, statefulset: StatefulSet) -> None:
    """A linearizable read shows that the member has quorum. Its pod's readiness does not."""
    with postcondition("the member serves a linearizable read"):
        require(statefulset.faults(host.name))


@step(11, "Check the data, the member list and the alarms", on=On.CONTROL_NODE, when=ALWAYS)
def test_cluster_is_whole(statefulset: StatefulSet) -> None:
    """Emptied pods can bootstrap a second history under the same cluster ID."""
    compared = "revision" if statefulset.survey.lacks_hashes else "data"
    with postcondition(f"the members have the same {compared}, each has a pod, and no alarm or recovery is pending"):
        require(statefulset.faults())
    with postcondition("each member has its own name"):
        require(check_unique_names(statefulset.survey.members.members))
    if statefulset.survey.lacks_hashes:
        skip_comparison(
            "Their revisions agree, but the image has no shell to log in with. "
            f"`{command_for('plan')}` compares the keys from a temporary pod."
        )


@step(18, "Check when the certificates expire", on=On.WITH_TLS, when=ALWAYS)
def test_certificate_dates(host: PodHost, statefulset: StatefulSet) -> None:
    """The files are read in the member's own container, which takes a shell."""
    verify_certificates(host, statefulset)


@step(20, "Check that a rebuild would be possible", on=On.CONTROL_NODE, when=ALWAYS)
def test_recoverable(statefulset: StatefulSet) -> None:
    """Free space is not checked, because that needs a pod on each volume."""
    with postcondition("the permissions, the settings and the claims allow a rebuild"):
        require(statefulset.check_recoverable())
    note(f"Not tested: whether a rebuild's pods can start. To test that, run `{command_for('preconditions')}`.")
    note_each(statefulset.advice())


@step(37, "The members have the same settings", on=On.CONTROL_NODE, when=ALWAYS)
def test_same_settings() -> None:
    """A member with other limits or APIs refuses some clients. A difference in tuning only gives a warning."""
    verify_settings()


@step(50, "Check the age of the newest backup", on=On.CONTROL_NODE, when=ALWAYS)
def test_newest_backup(statefulset: StatefulSet) -> None:
    """This fails only if the inventory sets `backup.to` or `backup.max_age`."""
    with postcondition("the newest backup is intact and recent enough, if the inventory expects backups"):
        problems, notes = inspect_newest_backup(statefulset.run.inventory)
        require(problems)
    note_each(notes)


@step(51, "Compare the cluster with its backups", on=On.CONTROL_NODE, when=ALWAYS)
def test_has_backed_up_data(statefulset: StatefulSet) -> None:
    """Members that have lost their data can bootstrap an empty cluster, which is healthy and has the same ID."""
    with postcondition("the cluster has the data of its newest backup, unless a recovery explains the difference"):
        problems, unknown = compare_with_backups(statefulset.run)
        require(problems)
    if unknown:
        skip(unknown)


@step(60, "The members are fast enough", on=On.CONTROL_NODE, when=ALWAYS)
def test_speed() -> None:
    """A member on a slow disk or behind a slow link still serves reads, while its writes time out."""
    verify_speed()


@step(61, "The database has room below its quota", on=On.CONTROL_NODE, when=ALWAYS)
def test_size() -> None:
    """At its quota, etcd refuses every write. This warns from 80 %, and fails from 95 %."""
    verify_size()


@step(70, "Look for obstacles to etcd 3.6", on=On.CONTROL_NODE, when=ALWAYS)
def test_upgrade(statefulset: StatefulSet) -> None:
    """etcd 3.6 takes its members from the database, where older releases leave mistakes. It also refuses v2 data."""
    verify_upgrade(statefulset)
