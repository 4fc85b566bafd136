"""Stop every member of a StatefulSet, and restore one snapshot into all volumes.

Old and restored members never serve together: no volume gets its restored data until every one has lost its old data.
"""

from contextlib import closing
from pathlib import PurePosixPath

from requorum.statefulset.internal import (
    ACTS,
    CHECKSUMS,
    On,
    PodHost,
    StatefulSet,
    StoppedVolumes,
    action,
    compare_with_snapshot,
    note_each,
    postcondition,
    precondition,
    read_restored,
    record_backup,
    require,
    step,
    wait_for,
)

RERUN = "Run the same command again. To roll back instead, use `requorum abort`."


@step(30, "Keep the claims when the pods stop", on=On.RETENTION_ONCE, when=ACTS)
def test_retain_claims(statefulset: StatefulSet) -> None:
    """With `whenScaled: Delete`, scaling to zero would delete the data."""
    with action("set the retention policy to Retain") as executor:
        executor.apply(statefulset.operations.retain_claims())
    with postcondition("no pod owns a claim"):
        wait_for(statefulset.endangered_claims, [])


@step(31, "Stop the members and hold their names", on=On.STOP_ONCE, when=ACTS)
def test_hold_names(statefulset: StatefulSet) -> None:
    """While a maintenance pod has a member's name, neither scaling nor an upgrade of the chart can start that member."""
    with precondition("no claim would be deleted with its pod", after=30):
        assert statefulset.endangered_claims() == []
    with action("replace the pods with maintenance pods", otherwise=RERUN) as executor:
        executor.apply(statefulset.operations.hold_names())
    with postcondition("no member can start", otherwise=RERUN):
        assert statefulset.unfenced(statefulset.work.final_members) == []


@step(32, "Fetch and verify the volume", on=On.FETCHED, when=ACTS, parallel=True)
def test_back_up_data(host: PodHost, statefulset: StatefulSet) -> None:
    """The pod computes a checksum of every block, and the control node verifies it."""
    checksums = statefulset.run.backup_folder / host.name / CHECKSUMS
    with action("copy etcd's files to the control node", otherwise=RERUN) as executor:
        executor.apply(statefulset.operations.fetch_volume(host.name))
    with postcondition("the copy is complete"):
        assert checksums.is_file()
    place = PurePosixPath(statefulset.operations.directories(host.name).data)
    record_backup(place, checksums, "the files of the stopped member, as this list names them")


@step(33, "Make the snapshot and try it", on=On.SANDBOX, when=ACTS)
def test_make_snapshot(host: PodHost, statefulset: StatefulSet) -> None:
    """The image's own etcd replays the WAL and loads the result, without a network address."""
    with closing(StoppedVolumes(statefulset.run)) as volumes:
        with precondition("the stopped volumes show no greater loss than was confirmed", after=32):
            require(volumes.check_loss())
        with action("make the snapshot", otherwise=RERUN) as executor:
            executor.apply(statefulset.operations.make_snapshot(host.name, volumes.make_snapshot))
    with postcondition("the marker describes the snapshot"):
        assert read_restored(statefulset.run).size == statefulset.run.snapshot_path.stat().st_size


@step(34, "Restore the snapshot beside the old data", on=On.STAGED, when=ACTS, parallel=True)
def test_stage_snapshot(host: PodHost, statefulset: StatefulSet) -> None:
    """A new cluster token gives new IDs, so the restored members refuse any old one."""
    directories = statefulset.operations.directories(host.name)
    with action("upload and restore the snapshot", otherwise=RERUN) as executor:
        executor.apply(statefulset.operations.stage_snapshot(host.name))
    with postcondition("the restored data has its WAL", otherwise=RERUN):
        assert host.file(directories.new_wal).is_directory


@step(35, "Move the old data aside", on=On.STAGED, when=ACTS, parallel=True)
def test_move_data_aside(host: PodHost, statefulset: StatefulSet) -> None:
    """This needs the maintenance pod from which the volume was fetched, so the member cannot have run since."""
    directories = statefulset.operations.directories(host.name)
    with action("move the old files aside", otherwise=RERUN) as executor:
        executor.apply(statefulset.operations.move_files(host.name, "move-aside"))
    with postcondition("a plain file keeps etcd from starting on this volume", otherwise=RERUN):
        assert host.file(f"{directories.data}/member").is_file


@step(36, "Record that no old member can start", on=On.STOP_ONCE, when=ACTS)
def test_begin_installation(statefulset: StatefulSet) -> None:
    """From here on, a resumed run needs neither the snapshot nor this machine."""
    note_each(statefulset.advise_on_clients(), topic="manual-task")
    with action("update the marker", otherwise=RERUN) as executor:
        executor.apply(statefulset.operations.enter_stage("installing"))
    with postcondition("the marker has the new stage"):
        assert statefulset.stage() == "installing"


@step(37, "Move the restored data into place", on=On.INSTALLED, when=ACTS, parallel=True)
def test_install_restored_data(host: PodHost, statefulset: StatefulSet) -> None:
    """Bitnami's `member_id` is not created again, because its preStop hook would use it to remove the member."""
    directories = statefulset.operations.directories(host.name)
    with action("move the restored files into place", otherwise=RERUN) as executor:
        executor.apply(statefulset.operations.move_files(host.name, "install"))
    with postcondition("the data directory has a database", otherwise=RERUN):
        assert host.file(f"{directories.data}/member/snap/db").is_file


@step(40, "Start the restored cluster", on=On.RESTORED_START_ONCE, when=ACTS, destructive=True)
def test_start_restored_cluster(statefulset: StatefulSet) -> None:
    """The pods start together, whatever the StatefulSet's pod management policy is. Lost pods are fenced first."""
    with precondition("the start script keeps the data"):
        require(statefulset.check_template())
    with action("replace the maintenance pods with members") as executor:
        executor.apply(statefulset.operations.enter_stage("starting"))
        executor.apply(statefulset.operations.scale_up())
        executor.apply_concurrently(statefulset.operations.start_members())
    with postcondition("the fenced pods are outside the StatefulSet's range and its Services"):
        assert statefulset.exposed() == []
    with postcondition("the members serve"):
        wait_for(lambda: statefulset.check_serving(statefulset.work.kept), [], statefulset.start_seconds)


@step(41, "Compare the member with the snapshot", on=On.RESTORED, when=ACTS, parallel=True)
def test_compare_with_snapshot(host: PodHost, statefulset: StatefulSet) -> None:
    """A start script may restart etcd, so the comparison is repeated if the member does not answer."""
    with postcondition("the member has the snapshot's keys"):
        wait_for(lambda: compare_with_snapshot(statefulset.run, host.name), [], timeout=60)
