"""Keys that were written through etcd's v2 API, such as Flannel's."""

from dataclasses import replace

from requorum.api import (
    FROM_SURVIVOR,
    Cluster,
    Host,
    Role,
    action,
    note_each,
    operations,
    postcondition,
    record_backup,
    require,
    step,
)
from requorum.internal import Roles, V2Store, role


@role
def forced_v2_survivor(roles: Roles) -> set[str]:
    """The survivor of a forced start that is not verified yet, if it has the v2 API enabled."""
    return {name for name in roles.hosts(Role.UNVERIFIED_SURVIVOR) if roles.reached[name].enables_v2}


@step(28, "Back up the v2 data", on=Role.V2_SURVIVOR, when=FROM_SURVIVOR)
def test_back_up_v2(host: Host, cluster: Cluster, v2: V2Store) -> None:
    """A snapshot does not contain keys written through the v2 API, so they are saved with `etcdctl backup`.

    After lost quorum, this step only lists and compares the keys. Step 44.7 makes the backup once etcd accepts writes.
    """
    note_each(v2.notes())
    is_deferred = v2.is_quorum_lost
    with action(
        "list the v2 keys of the member, and of its copy in a sandbox etcd"
        if is_deferred
        else "back up the v2 store, list the keys of each copy in a sandbox etcd, and fetch them",
        otherwise="If the sandbox etcd crashed, this member cannot start on its data either. "
        "Choose another member with `etcd.survivor`, or restore a snapshot.\nThen rerun.",
    ) as executor:
        # Without quorum, a member that has restarted since the survey no longer serves v2 requests.
        facts = replace(host.facts, v2=host.etcd.read_facts("v2").v2) if v2.is_quorum_lost else host.facts
        if is_deferred:
            executor.apply(operations.v2.list_v2_keys(facts, cluster.backup))
        else:
            executor.apply(operations.v2.back_up_v2(facts, cluster.backup, running=not v2.is_quorum_lost))
    with postcondition("the copied data has every v2 key that the member serves"):
        require(v2.check_backup(host.etcd, cluster.backup.v2_lists(host.facts) if is_deferred else None))
        if not is_deferred:
            report_backup(host, v2)


@step(44.7, "Finish the v2 backup", on=forced_v2_survivor, when=FROM_SURVIVOR)
def test_finish_v2_backup(host: Host, v2: V2Store) -> None:
    """The backup is made from the verified copy of step 24, so clients need not wait for it."""
    deferred = v2.deferred_backup()
    with action(
        "back up the copied v2 store, list its keys in a sandbox etcd, and fetch them",
    ) as executor:
        if deferred:
            facts = host.facts if host.facts.v2.there else replace(host.facts, v2=host.etcd.read_facts("v2").v2)
            executor.apply(operations.v2.back_up_v2(facts, deferred.paths, running=False, deferred=True))
    with postcondition("the backup has the keys of the copied data, or the report says what to use instead"):
        if deferred:
            report_backup(host, deferred)


def report_backup(host: Host, v2: V2Store) -> None:
    """Record the backup, with a note for each part that is missing or wrong."""
    archive = v2.paths.fetched_copy(host.name, v2.paths.v2_label)
    record_backup(v2.backup_directory(host.etcd), archive, v2.describe_contents(host.etcd))
    note_each(v2.skipped_parts(host.etcd))
