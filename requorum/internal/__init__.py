"""What the shipped steps and checks on hosts need beyond `requorum.api`. Any release may change these names.

The private modules of this package hold the special cases within the steps of the ordinary recovery. They are here
because only this package may combine several subjects.

Few runs need the lazy names. pytest looks at every name in a file of steps, which would import them, so a step writes
`internal.Masters` instead of importing such a name.
"""

lazy from pytest import Config  # noqa: PT013

from requorum.common.problems import Problem
from requorum.etcd.alarms import NOSPACE
from requorum.etcd.api.member_names import check_unique_names
from requorum.etcd.tls.certificates import CERTIFICATE_DAYS, NO_CERTIFICATES
from requorum.hosts.clients.patroni.fixture import PatroniKeys
from requorum.hosts.diagnosis.endpoints import host_addresses
from requorum.hosts.diagnosis.hazards.deleted_data import check_data_directory
from requorum.hosts.diagnosis.health import (
    advise_if_removed,
    boot_state_note,
    check_compatible,
    check_no_extra_initial_members,
    check_no_leftovers,
    check_no_missing_initial_members,
    check_no_pending_restarts,
    check_not_declared_lost,
    check_same_member_list,
    find_left_behind,
    inventory_cleanup_notes,
    loopback_note,
    reachability,
)
from requorum.hosts.diagnosis.lineage import check_wal_unchanged
from requorum.hosts.diagnosis.preflight.capacity import has_alarm, seconds_to_load
from requorum.hosts.diagnosis.preflight.hosts import (
    check_backup_not_shared,
    check_backup_space,
    check_host,
    check_not_forced,
    consistent_index_notes,
    unknown_version_notes,
)
from requorum.hosts.diagnosis.preflight.runtime import initial_cluster_tasks
from requorum.hosts.diagnosis.preflight.start_failures import check_ownership
from requorum.hosts.diagnosis.preflight.stopped import is_stopped
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.restore import stage_of
from requorum.hosts.plugin.backups import (
    check_copy_intact,
    check_copy_owner,
    copy_data,
    copy_data_without_quorum,
    is_plausible_revision,
    newest_revision,
    read_revision,
    record_snapshot,
    save_log,
    save_snapshot,
)
from requorum.hosts.plugin.failed_join import roll_back_join
from requorum.hosts.plugin.image_tools import note_if_tested_without_image, provide_tools, verify_image_version
from requorum.hosts.plugin.waiting import wait_until_writable
from requorum.hosts.procedures.bump.fixture import BumpCheck
from requorum.hosts.procedures.certificates.fixture import Authority
from requorum.hosts.procedures.certificates.procedure import (
    CertificateRepair,
    expiring_members,
    hosts_with_faults,
    unresponsive_members,
)
from requorum.hosts.procedures.certificates.rules import needs_restart
from requorum.hosts.procedures.histories import HistoryRepair
from requorum.hosts.procedures.manual_force import ManualForceRepair
from requorum.hosts.procedures.quota.procedure import FreeSpace, RaiseQuota
from requorum.hosts.procedures.registry import uncorrected
from requorum.hosts.procedures.restart_order import Moment
from requorum.hosts.procedures.scripts.checks import check_launcher_scripts, try_fence
from requorum.hosts.procedures.settings import AlignSettings, SettingRepair
from requorum.hosts.procedures.start.fixture import Starter
from requorum.hosts.procedures.start.procedure import with_wrong_owner
from requorum.hosts.procedures.v2.fixture import V2Store
from requorum.hosts.recovery.backups.early_snapshot import EarlySnapshot
from requorum.hosts.recovery.backups.fetch import check_fetched, finish_fetches, temporary_space_notes
from requorum.hosts.recovery.backups.member_copies import check_copy_complete
from requorum.hosts.recovery.coverage import describe_left_out
from requorum.hosts.recovery.discarded.rules import find_discarding_hosts
from requorum.hosts.recovery.fixtures.baseline import ClientBaselines, check_unmarked_survivor
from requorum.hosts.recovery.fixtures.cluster import commit_wal_advice, discard_advice
from requorum.hosts.recovery.joins.join import unhealthy_peers
from requorum.hosts.recovery.joins.stale_members import (
    check_no_data_returned,
    check_none_returned,
    check_quorum_not_regained,
    check_quorum_still_lost,
    check_unreachable_stopped,
    compare_stale_member,
    do_not_force_advice,
    returned_stale_members,
    stop_manually_advice,
)
from requorum.hosts.recovery.roles import Roles, role
from requorum.hosts.recovery.survivor_comparison import compare_with_backup, not_compared_note
from requorum.hosts.recovery.survivor_damage import inspection_of
from requorum.hosts.recovery.trials import requirement_notes, try_requirements
from requorum.hosts.recovery.upgrade import upgrade_notes, verify_upgrade
from requorum.hosts.runtimes.static_pod import probe as liveness_probe
from requorum.hosts.runtimes.static_pod.probe import probe_needs_all_members
from requorum.internal import _forced_start as forced_start
from requorum.internal._forced_start import begin_bumped_copy, force_copy_again
from requorum.internal._host_state import fence_changes, finish_any_restore, marker_history, remove_partial_copies
from requorum.internal._inspection import prepare_for_rescue, unchecked_survivor, wait_for_same_data
from requorum.internal._join import Join
from requorum.internal._preflight import (
    check_can_be_member,
    check_changeable,
    check_fit_for_role,
    check_peer_ports,
    check_reaches_peer,
    verify_missing_hosts_stopped,
)
from requorum.internal._serving import verify_member_serves, verify_survivor_serves
from requorum.plugin.site.skipping import SiteProblems
from requorum.plugin.steps.checks import verify_settings, verify_size, verify_speed
from requorum.plugin.steps.step import skip_comparison
from requorum.plugin.steps.waiting import read_ahead
from requorum.remote.probes.volatile import check_lasting, describe_volatile
from requorum.run.causes import Repairable
from requorum.run.performance.defragmentation import Defragmentation, take_turns
from requorum.run.performance.findings import Performance
from requorum.run.roles import CONTROL_NODE
from requorum.run.verdict import Verdict
lazy from requorum.hosts.clients.ansible.fixture import AnsibleGroup
lazy from requorum.hosts.clients.flannel.fixture import FlannelHosts
lazy from requorum.hosts.clients.kubernetes.fixture import ControlPlane
lazy from requorum.hosts.clients.openshift.fixture import Masters
lazy from requorum.hosts.procedures.backup.hosts import compare_with_backups
lazy from requorum.hosts.procedures.emptied import TrialStart
lazy from requorum.hosts.procedures.restore.fixture import Restoration, compare_with_snapshot
lazy from requorum.hosts.procedures.restore.trial import distribute_snapshot
lazy from requorum.hosts.procedures.undelete.procedure import Undelete
lazy from requorum.hosts.recovery.discarded.hosts import list_discarded_keys
lazy from requorum.plugin.preconditions import require_preconditions
lazy from requorum.run.backup.newest import inspect_newest_backup


def check_verdict(diagnosis: HostDiagnosis, expected: Verdict, survivor: str = "") -> list[Problem]:
    """Return a problem unless the diagnosis has the expected verdict and, if one is given, this survivor."""
    if expected is Verdict.LOST and (regained := check_quorum_not_regained(diagnosis, "verdict-unexpected")):
        return regained
    if diagnosis.verdict is not expected:
        headline = f"The verdict is {diagnosis.verdict.value}, not {expected.value}."
    elif survivor and diagnosis.survivor != survivor:
        headline = f"The survivor is now {diagnosis.survivor or 'undetermined'}, not {survivor}."
    else:
        return []
    advice = list(diagnosis.advice)
    if expected is Verdict.LOST:
        advice.append(do_not_force_advice())
    return [
        *diagnosis.plan(Repairable).faults,
        *diagnosis.plan(Performance).speed.failures,
        Problem("verdict-unexpected", "", "\n".join((headline, *diagnosis.proof)), "\n".join(advice)),
    ]
