"""What the shipped steps and checks of a StatefulSet import. Any release may change these names."""

from pathlib import PurePosixPath

from requorum.common.invocation import command as command_for
from requorum.etcd.api.member_names import check_unique_names
from requorum.etcd.config.values import default_wal_dir
from requorum.etcd.tls.certificates import CERTIFICATE_DAYS
from requorum.offline.backups.snapshot_file import read_saved_snapshot
from requorum.plugin import ABORT, ACTS, ALWAYS, UNDELETE
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.checks import report_upgrade, verify_settings, verify_size, verify_speed
from requorum.plugin.steps.step import (
    action,
    note,
    note_each,
    postcondition,
    precondition,
    record_backup,
    skip,
    skip_comparison,
    step,
)
from requorum.plugin.steps.waiting import wait_for, wait_until
from requorum.run.backup.newest import inspect_newest_backup
from requorum.run.performance.defragmentation import Defragmentation, take_turns
from requorum.run.upgrade import ServingMember
from requorum.statefulset.access.pod_files import MemberContainer, list_expired_clients
from requorum.statefulset.backup import compare_with_backups
from requorum.statefulset.changes.files import CHECKSUMS
from requorum.statefulset.discarded import list_discarded_keys
from requorum.statefulset.fixture import PodHost, StatefulSet
from requorum.statefulset.restoring import StoppedVolumes, compare_with_snapshot, read_restored
from requorum.statefulset.rules.pod_files import check_certificates
from requorum.statefulset.run import On
from requorum.statefulset.undelete.procedure import Undelete


def verify_certificates(host: PodHost, statefulset: StatefulSet) -> None:
    """Be the step that checks when a member's certificates expire. It is skipped unless all of them were read."""
    certificates = statefulset.run.certificates[host.name]
    pod = statefulset.survey.replicas[host.name].pod
    with precondition(f"the certificates are valid for another {CERTIFICATE_DAYS} days"):
        if pod and certificates.read.files:
            run = statefulset.run
            note_each(list_expired_clients(run.session.kubectl, pod, certificates, run.inventory.etcd.auth))
        require(check_certificates(host.name, certificates, CERTIFICATE_DAYS))
        if certificates.unread:
            skip(certificates.unread)


def verify_upgrade(statefulset: StatefulSet) -> None:
    """Be the step that warns of what would break an upgrade to etcd 3.6."""
    survey = statefulset.survey
    members: dict[str, ServingMember | None] = dict.fromkeys(survey.replicas)
    for name, replica in survey.replicas.items():
        if replica.pod and replica.status and replica.members:
            settings = survey.workload.settings(name, replica.pod)
            members[name] = ServingMember(
                host=MemberContainer(statefulset.run.session.kubectl, replica.pod),
                version=replica.status.version,
                listed=replica.members.members,
                snap_dir=f"{settings.data_dir}/member/snap",
                wal_dir=settings.wal_dir or default_wal_dir(settings.data_dir),
            )
    report_upgrade(members)


def save_snapshot(host: PodHost, statefulset: StatefulSet) -> None:
    """Be the step that saves a member's snapshot on the control node."""
    path = statefulset.run.snapshot_path
    with action("save a snapshot, and fetch it") as executor:
        executor.apply(statefulset.operations.save_snapshot(host.name))
    with postcondition("the snapshot matches its checksum, and every key is readable"):
        snapshot = read_saved_snapshot(path)
    record_backup(PurePosixPath(path.name), path, f"{snapshot.key_count} keys at revision {snapshot.revision}")
