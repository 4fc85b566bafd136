"""Stage 2 · Back up (38.1.1). A backup counts only when it is proven."""

from __future__ import annotations

from dataclasses import replace
from pathlib import PurePosixPath

from requorum import operations
from requorum.diagnosis.preflight import check_image_version, host_binary_note
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.v2_store import V2Store
from requorum.engine.verify_backup import check_copy_complete, discard_advice, verified_revision
from requorum.platforms.ansible.fixture import AnsibleGroup
from requorum.platforms.openshift.fixture import NO_OC, Masters
from requorum.plugin import (
    ACTS,
    LOST,
    QUORUM,
    Executor,
    action,
    eventually,
    note,
    postcondition,
    precondition,
    record_backup,
    step,
)
from requorum.runtimes.static_pod import probe as pod_probe

MEND = "mend each of these on its host, then run the same command again"
SHARED = "If several hosts share the backup directory, give each its own (`backup.directory`)."
NO_COPY = "If part of the data is on a disk that is not mounted, mount it."
NO_FETCH = (
    "Check the free space on the host and on this machine (df -h), or set another `backup.directory`. If only the download "
    "fails, set `backup.fetch: false`. Then rerun."
)
NO_V2 = (
    "If the disk is full, free space or set another `backup.directory`. If the sandbox etcd crashed, this member cannot "
    "start on its data either: choose another member with `etcd.survivor`, or restore a snapshot. Then rerun."
)


@step(20, "Sign the host", on="touched", when=ACTS, parallel=True, survivor_first=True)
def test_sign(etcd: EtcdMember, cluster: Cluster) -> None:
    """Another operator's machine can carry on from this mark, or undo: it says what was found here.

    The survivor's comes first: where the others name a survivor that has none, an abort takes it for lost.
    """
    removed = etcd.name in cluster.diagnosis.stale_members  # fenced since the survey, and to stay so
    lost = cluster.run.has_lost_marker(etcd.name)
    with action("write down which recovery is under way; have etcd's own tools at hand") as executor:
        executor.apply(operations.marker.write_marker(etcd.surveyed, cluster.marker, removed=removed, lost=lost))
        keep_tools(etcd, cluster, executor)
    with postcondition("the mark is there"):
        assert etcd.marker == operations.marker.marker_for(etcd.surveyed, cluster.marker, removed=removed, lost=lost)
    if to_be_judged(etcd, cluster):
        with postcondition(
            "the image's etcd, of which the survey could not tell, is one to go on with", otherwise=MEND
        ):
            found, joins = etcd.read_facts("versions"), etcd.name in cluster.diagnosis.joiners
            problems = check_image_version(found, cluster.survivor.surveyed, joins=joins)
            assert not problems, "\n".join(problems)
            note(host_binary_note(found) or f"etcd {found.machine.etcd_version} in the image {found.image}")


def to_be_judged(etcd: EtcdMember, cluster: Cluster) -> bool:
    """Step 12 or 13 left its version, or the survivor's beside which it joins, to this one. Only where etcd is to be started."""
    here, found = etcd.surveyed.version_unconfirmed, cluster.diagnosis
    if etcd.name == found.survivor:
        return here
    return etcd.name in found.joiners and (here or cluster.survivor.surveyed.version_unconfirmed)


def keep_tools(etcd: EtcdMember, cluster: Cluster, executor: Executor) -> None:
    """Where no data is read, and no etcd started of which the survey could not tell, nobody needs them: no reason to stop."""
    tools, facts = operations.image_tools.extract_tools(etcd.surveyed), etcd.surveyed
    if facts.has_data or (facts.version_unconfirmed and to_be_judged(etcd, cluster)):
        executor.apply(tools)
    elif failed := executor.attempt(tools):
        note(f"etcd and etcdctl of the image could not be kept, and are not needed now: {failed}")


@step(21, "Back up the configuration", on="touched", when=ACTS, parallel=True)
def test_back_up_configuration(etcd: EtcdMember, cluster: Cluster) -> None:
    """38.1.1.1: certificates and configuration differ per member; all of them, and a copy away from the host."""
    with action("copy /etc/etcd, and fetch the copy", otherwise=NO_FETCH) as executor:
        executor.apply(operations.backup.back_up_configuration(etcd.surveyed, cluster.backup))
    advice = f"{SHARED}\n{discard_advice(cluster.backup.configuration)}"
    with postcondition("the copy is this member's, and holds every file as it was copied", otherwise=advice):
        # Not as it is now: a recovery that is carried on has edited etcd.conf since.
        assert etcd.damaged_files_in(cluster.backup.configuration) == []
        assert etcd.conf_in(cluster.backup.configuration).name == etcd.surveyed.conf.name
        copy = cluster.backup.fetched_copy(etcd.name, "config")
        record_backup(cluster.backup.configuration, copy, "the configuration as surveyed")


@step(22, "Fence the hosts whose data is gone", on="bare", when=LOST, parallel=True)
def test_fence_emptied(etcd: EtcdMember) -> None:
    """38.1.2, before the backup where a liveness probe kills the survivor: in such a moment they would found a cluster."""
    with action("raise the fence, stop etcd") as executor:
        executor.apply(operations.fence.fence_host(etcd.surveyed))
    with postcondition("no etcd runs here, its ports are closed, and systemd knows the fence"):
        assert eventually(etcd.is_fenced, within=30) == True  # noqa: E712 (read again until it is)


@step(23, "Take the liveness probe out", on="killed", when=LOST)
def test_let_live(etcd: EtcdMember, cluster: Cluster) -> None:
    """38.2: without a quorum it has etcd killed about every minute, in the middle of the backup. Step 59 puts it back."""
    with precondition("every host without data that can be reached is fenced", after=22):
        assert not set(cluster.unfenced()) & set(cluster.run.hosts("bare"))
    with action("stop etcd, take the probe out of its manifest, start it again") as executor:
        executor.apply(operations.etcd.stop(etcd.surveyed))
        executor.apply(pod_probe.remove_probe(etcd.surveyed))
        if failed := executor.attempt(operations.etcd.start_without_quorum(etcd.surveyed)):
            note(f"etcd did not start again, and need not before the force: {failed}")
    with postcondition("the manifest has no liveness probe"):
        assert not etcd.unit.probed


@step(24, "Back up the data", on="touched", when=LOST, parallel=True)
def test_back_up_data(etcd: EtcdMember, cluster: Cluster) -> None:
    """38.1.1.2: database and write-ahead log of every member that has any, and a copy away from the host."""
    if etcd.surveyed.by_oc and etcd.surveyed.has_data:
        note(NO_OC)
    with action("copy the data directory, where it holds any, and fetch the copy", otherwise=NO_FETCH) as executor:
        executor.apply(operations.backup.back_up_data(etcd.surveyed, cluster.backup))
    advice = discard_advice(cluster.backup.data(etcd.surveyed))
    with postcondition(
        "the copy holds a log and a database, where the member has them", otherwise=f"{NO_COPY}\n{advice}"
    ):
        assert check_copy_complete(cluster, etcd) == []
    with postcondition(
        "the copy can be read, if there was data, at a revision that the survey read or passed", otherwise=advice
    ):
        # Below it where the copy is an interrupted run's: since then a clean stop may have written into the database
        # what the copied log holds.
        copied, surveyed = copied_revision(etcd, cluster), cluster.surveyed_revision(etcd)
        assert min(1, surveyed) <= copied <= surveyed, f"the copy is at revision {copied}, the survey read {surveyed}"
        if copied:
            record_backup(
                cluster.backup.data(etcd.surveyed), cluster.backup.fetched_copy(etcd.name, "data"), f"revision {copied}"
            )


def copied_revision(etcd: EtcdMember, cluster: Cluster) -> int:
    """Return the revision in the copy of a member's database; 0 if the member has none that can be read."""
    return revision_of(etcd, cluster, cluster.backup.database(etcd.surveyed)) if cluster.surveyed_revision(etcd) else 0


def revision_of(etcd: EtcdMember, cluster: Cluster, database: PurePosixPath) -> int:
    """Return the revision of a copy, and report it if etcd's own tool could not read the copy."""
    revision, remark = verified_revision(cluster, etcd, database)
    if remark:
        note(remark)
    return revision


@step(25, "Save a snapshot", on="speaker", when=QUORUM)
def test_save_snapshot(etcd: EtcdMember, cluster: Cluster, masters: Masters) -> None:
    """38.1.1.2: a quorum answers, so etcd itself writes the backup."""
    with action("have a member save a snapshot, and fetch it") as executor:
        executor.apply(operations.backup.save_snapshot(etcd.surveyed, cluster.backup, "before"))
    with postcondition("the snapshot can be read"):
        revision = revision_of(etcd, cluster, cluster.backup.snapshot("before", etcd.surveyed) / "snapshot.db")
        copy = cluster.backup.fetched_copy(etcd.name, "snapshot-before")
        record_backup(cluster.backup.snapshot("before", etcd.surveyed), copy, f"revision {revision}")
        if fallback := masters.saved_without_oc(etcd.surveyed, cluster.backup.snapshot("before", etcd.surveyed)):
            note(fallback)


@step(26, "Keep the Ansible inventory", on="ansible", when=ACTS)
def test_keep_ansible_inventory(ansible: AnsibleGroup) -> None:
    """On the machine that runs this, in the run's folder, with its owner and mode."""
    with action(
        "copy the Ansible inventory", otherwise="look at it on this machine, then run the same command again"
    ) as executor:
        executor.apply(ansible.keep())
    with postcondition("the copy holds every byte of it"):
        assert ansible.aside or ansible.kept()
        if not ansible.aside:
            record_backup(PurePosixPath(ansible.surveyed.path), ansible.copy, "the Ansible inventory as found")


@step(27, "Back up the CA", on="authority", when=ACTS)
def test_back_up_ca(etcd: EtcdMember, cluster: Cluster) -> None:
    """It may lie on a member that nothing else is done to; its database changes where certificates are made."""
    with action("copy /etc/etcd, and fetch the copy", otherwise=NO_FETCH) as executor:
        executor.apply(operations.backup.back_up_configuration(etcd.surveyed, cluster.backup))
    with postcondition(
        "the copy holds every file as it was copied", otherwise=discard_advice(cluster.backup.configuration)
    ):
        assert etcd.damaged_files_in(cluster.backup.configuration) == []
        copy = cluster.backup.fetched_copy(etcd.name, "config")
        record_backup(cluster.backup.configuration, copy, "the configuration and the CA as surveyed")


@step(28, "Back up the v2 data", on="v2", when=ACTS)
def test_back_up_v2(etcd: EtcdMember, cluster: Cluster, v2: V2Store) -> None:
    """38.1.1.2: `etcdctl backup`; a snapshot does not hold what the v2 API has written, Flannel's configuration for one."""
    for line in v2.notes():
        note(line)
    with action(
        "back up the v2 store, list the keys of each copy in a sandbox etcd, and fetch them", otherwise=NO_V2
    ) as executor:
        # Without a quorum, one that has restarted since the survey serves nobody.
        facts = replace(etcd.surveyed, v2=etcd.read_facts("v2").v2) if v2.lost else etcd.surveyed
        executor.apply(operations.backup.back_up_v2(facts, cluster.backup, running=not v2.lost))
    with postcondition("the copied data has every v2 key that the member serves", otherwise=v2.advice(etcd)):
        assert v2.damaged(etcd) == []
        record_backup(v2.place(etcd), cluster.backup.fetched_copy(etcd.name, "v2"), v2.describe_contents(etcd))
        for line in v2.skipped_parts(etcd):
            note(line)


@step(29, "Back up the data that is taken out", on="newcomers", when=QUORUM, parallel=True)
def test_back_up_old_data(etcd: EtcdMember, cluster: Cluster) -> None:
    """38.1.1.2: of a host that joins anew, what it still holds; step 50 moves it aside, and this is another copy."""
    with action("copy the data directory, where it holds any, and fetch the copy", otherwise=NO_FETCH) as executor:
        executor.apply(operations.backup.back_up_data(etcd.surveyed, cluster.backup))
    advice = discard_advice(cluster.backup.data(etcd.surveyed))
    with postcondition(
        "the copy holds a log and a database, where the member has them", otherwise=f"{NO_COPY}\n{advice}"
    ):
        assert check_copy_complete(cluster, etcd) == []
    with postcondition("the copy can be read, where the survey could read the data", otherwise=advice):
        copied = copied_revision(etcd, cluster)
        assert copied >= min(1, cluster.surveyed_revision(etcd))
        if copied:
            record_backup(
                cluster.backup.data(etcd.surveyed), cluster.backup.fetched_copy(etcd.name, "data"), f"revision {copied}"
            )
