"""What the shipped steps and checks on hosts need beyond `requorum.api`. Any release may change these names.

Each module of this package has what the ordinary steps need for one subject, such as `backups`. They are here
because only this package may combine several subjects.

Few runs need the lazy names. pytest looks at every name in a file of steps, which would import them, so a step writes
`internal.Masters` instead of importing such a name.
"""

lazy from pytest import Config  # noqa: PT013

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
    loopback_note,
    reachability,
)
from requorum.hosts.diagnosis.preflight.capacity import has_alarm, seconds_to_load
from requorum.hosts.diagnosis.preflight.hosts import (
    check_backup_not_shared,
    check_backup_space,
    check_host,
    check_not_forced,
    unknown_version_notes,
)
from requorum.hosts.diagnosis.preflight.runtime import initial_cluster_tasks
from requorum.hosts.diagnosis.preflight.start_failures import check_ownership
from requorum.hosts.diagnosis.preflight.stopped import is_stopped
from requorum.hosts.diagnosis.unfinished_repairs import has_written_data
from requorum.hosts.facts.restore import stage_of
from requorum.hosts.plugin.backups import check_copy_intact, copy_data, read_revision, record_snapshot, save_snapshot
from requorum.hosts.plugin.failed_join import roll_back_join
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
from requorum.hosts.recovery.backups.fetch import check_fetched, finish_fetches
from requorum.hosts.recovery.backups.member_copies import check_copy_complete
from requorum.hosts.recovery.coverage import describe_left_out
from requorum.hosts.recovery.discarded.rules import find_discarding_hosts
from requorum.hosts.recovery.fixtures.baseline import ClientBaselines, check_unmarked_survivor
from requorum.hosts.recovery.fixtures.cluster import discard_advice
from requorum.hosts.recovery.joins.join import unhealthy_peers
from requorum.hosts.recovery.joins.stale_members import (
    check_quorum_still_lost,
    check_unreachable_stopped,
    compare_stale_member,
    returned_stale_members,
    stop_manually_advice,
)
from requorum.hosts.recovery.roles import Roles, role
from requorum.hosts.recovery.survivor_comparison import not_compared_note
from requorum.hosts.recovery.trials import requirement_notes, try_requirements
from requorum.hosts.recovery.upgrade import verify_upgrade
from requorum.hosts.runtimes.static_pod import probe as liveness_probe
from requorum.hosts.runtimes.static_pod.probe import probe_needs_all_members
from requorum.plugin.site.skipping import SiteProblems
from requorum.plugin.steps.checks import verify_settings, verify_size, verify_speed
from requorum.plugin.steps.reads import reads
from requorum.plugin.steps.step import skip_comparison
from requorum.remote.probes.volatile import check_lasting, describe_volatile
from requorum.run.performance.defragmentation import Defragmentation, take_turns
from requorum.run.roles import CONTROL_NODE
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
