"""Keep steps that were written for an earlier release working.

Except for what `api.operations` and `plugin.state` call, nothing here takes effect until an old module path is imported.
A path of the first release issues one DeprecationWarning and adds the old names to today's modules and classes.
That release reported findings as strings, so problems are converted.

The tables map old names to today's dotted names. tests/unit/compat/test_compat.py checks them against the released steps.
"""

from __future__ import annotations

import functools
import inspect
import sys
import warnings
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from importlib import import_module
from importlib.machinery import ModuleSpec
from pkgutil import resolve_name
from types import ModuleType
from typing import Any

MOVED = {
    "cli.startup": "requorum.common.imports",
    "imports": "requorum.common.imports",
    "engine.host": "requorum.hosts.recovery.host",
}
"""The modules of later releases whose names are now in another module, unchanged."""

EMPTY_PACKAGES = ("engine", "facts")
"""These exist only as the parents of old modules."""

MODULES: dict[str, dict[str, str]] = {
    "ansible": {"AnsibleGroup": "requorum.hosts.clients.ansible.fixture.AnsibleGroup"},
    "authority": {"Authority": "requorum.hosts.procedures.certificates.fixture.Authority"},
    "causes": {"NOSPACE_CURE": "requorum._compat._NOSPACE"},
    "clients": {"Client": "requorum.hosts.recovery.fixtures.client_host.ClientHost"},
    "copied": {"lacking": "requorum.hosts.recovery.backups.member_copies.check_copy_complete"},
    "diagnosis": {"Verdict": "requorum.run.verdict.Verdict"},
    "facts.flannel": {"BY_HAND": "requorum.hosts.clients.flannel.facts.BY_HAND"},
    "fitness": {
        "LEAVE_OUT": "requorum._compat._LEAVE_OUT",
        "cannot_be_forced": "requorum.hosts.diagnosis.preflight.hosts.check_forceable",
        "cannot_join": "requorum._compat._cannot_join",
        "early_index": "requorum.hosts.diagnosis.preflight.hosts.consistent_index_notes",
        "forces": "requorum.hosts.diagnosis.preflight.hosts.force_flags",
        "of_host": "requorum.hosts.diagnosis.preflight.hosts.host_binary_note",
        "shared_backup": "requorum.hosts.diagnosis.preflight.hosts.check_backup_not_shared",
        "unfit": "requorum.hosts.diagnosis.preflight.hosts.check_host",
        "unlike_surveyed": "requorum.hosts.diagnosis.preflight.hosts.check_image_version",
        "unread_notes": "requorum.hosts.diagnosis.preflight.hosts.unknown_version_notes",
    },
    "flannel": {
        "FlannelHosts": "requorum.hosts.clients.flannel.fixture.FlannelHosts",
        "MEND": "requorum._compat._INSPECT_FLANNEL",
    },
    "forced_data": {
        "LOOK": "requorum.hosts.recovery.survivor_comparison.inspect_copy_advice",
        "not_made": "requorum.hosts.recovery.survivor_comparison.not_compared_note",
        "unlike_backup": "requorum.hosts.recovery.survivor_comparison.compare_with_backup",
    },
    "former": {
        "FormerClients": "requorum.hosts.recovery.fixtures.baseline.ClientBaselines",
        "FormerHost": "requorum.hosts.recovery.fixtures.baseline.HostBaseline",
        "unsigned_problems": "requorum.hosts.recovery.fixtures.baseline.check_unmarked_survivor",
    },
    "joining": {
        "Learner": "requorum.hosts.recovery.joins.join.Learner",
        "silent_beside": "requorum.hosts.recovery.joins.join.unhealthy_peers",
    },
    "lineage": {
        "led_since": "requorum.hosts.diagnosis.lineage.check_wal_unchanged",
        "would_mislead": "requorum.hosts.diagnosis.lineage.check_advertised_address",
    },
    "live": {
        "Cluster": "requorum.hosts.recovery.fixtures.cluster.Cluster",
        "EtcdMember": "requorum.hosts.recovery.fixtures.cluster.EtcdMember",
        "WITHOUT_TAIL": "requorum.hosts.recovery.fixtures.cluster.commit_wal_advice",
    },
    "masters": {
        "EDIT": "requorum._compat._EDIT_FAILED",
        "MEND": "requorum._compat._INSPECT_MASTER",
        "Masters": "requorum.hosts.clients.openshift.fixture.Masters",
        "NO_OC": "requorum._compat._NO_OC",
        "STALE": "requorum._compat._STALE_CACHE",
    },
    "naming": {"places": "requorum.hosts.diagnosis.endpoints.host_addresses"},
    "only_open": {"endangered": "requorum.hosts.diagnosis.hazards.deleted_data.check_data_directory"},
    "operations": {},
    "operations.backup": {
        "keep_configuration": "requorum.hosts.operations.backup.back_up_configuration",
        "keep_data": "requorum.hosts.operations.backup.back_up_data",
        "keep_v2": "requorum.hosts.procedures.v2.operations.back_up_v2",
        "remove_half_copies": "requorum.hosts.operations.backup.remove_partial_copies",
    },
    "operations.certificates": {
        "bring": "requorum.hosts.procedures.certificates.operations.deliver",
        "forget": "requorum.hosts.procedures.certificates.operations.remove_requests",
        "place": "requorum.hosts.procedures.certificates.operations.install",
        "put_back": "requorum.hosts.procedures.certificates.operations.roll_back",
        "request": "requorum.hosts.procedures.certificates.operations.request",
        "sign": "requorum.hosts.procedures.certificates.operations.sign",
    },
    "operations.etcd": {
        "boot_as_found": "requorum.hosts.operations.etcd.restore_boot_state",
        "keep_tail": "requorum.hosts.operations.etcd.commit_wal",
        "let_run": "requorum.hosts.operations.etcd.start_without_quorum",
        "let_start": "requorum.hosts.operations.etcd.clear_force_and_fence",
        "lift_no_space": "requorum.hosts.operations.etcd.disarm_nospace",
        "move_data_back": "requorum.hosts.operations.etcd.restore_data",
        "name_joiner": "requorum.hosts.operations.etcd.list_members_for_joiner",
        "name_members": "requorum.hosts.operations.etcd.list_members",
        "name_only_itself": "requorum.hosts.operations.etcd.list_only_itself",
        "never_force": "requorum.hosts.operations.etcd.clear_leftover_force",
        "put_log_back": "requorum.hosts.operations.etcd.restore_wal",
        "put_log_back_to_meet": "requorum.hosts.operations.etcd.restore_wal_for_rejoin",
        "start_as_found": "requorum.hosts.operations.etcd.restore_run_state",
        "start_at_boot": "requorum.hosts.operations.etcd.enable_at_boot",
        "take_force_away": "requorum._compat._take_force_away",
    },
    "operations.fence": {
        "lift_fence": "requorum.hosts.operations.fence.unfence_host",
        "lower_fence": "requorum.hosts.operations.fence.restore_fence",
        "raise_fence": "requorum.hosts.operations.fence.fence_host",
    },
    "operations.flannel": {
        "forget_found": "requorum.hosts.clients.flannel.operations.remove_original",
        "forget_leases": "requorum.hosts.clients.flannel.operations.remove_saved_leases",
        "name_members": "requorum.hosts.clients.flannel.operations.set_endpoints",
        "put_back": "requorum.hosts.clients.flannel.operations.roll_back",
        "restart": "requorum.hosts.clients.flannel.operations.restart",
    },
    "operations.marking": {
        "clear_unfinished": "requorum.hosts.operations.marker.clear_unfinished",
        "forget_force": "requorum.hosts.operations.marker.remove_force_marker",
        "remember_force": "requorum.hosts.operations.marker.write_force_marker",
        "sign": "requorum.hosts.operations.marker.write_marker",
        "signed": "requorum.hosts.operations.marker.marker_for",
        "strike": "requorum.hosts.operations.marker.remove_marker",
        "strike_undone": "requorum.hosts.operations.marker.remove_marker_after_abort",
        "take_way_back": "requorum.hosts.operations.marker.mark_join_rollback",
    },
    "operations.masters": {
        "forget_found": "requorum.hosts.clients.openshift.operations.remove_original",
        "name_members": "requorum.hosts.clients.openshift.operations.set_endpoints",
        "put_back": "requorum.hosts.clients.openshift.operations.roll_back",
        "restart": "requorum.hosts.clients.openshift.operations.restart",
    },
    "operations.membership": {
        "advertise": "requorum.hosts.operations.membership.update_peer_urls",
        "take_out": "requorum.hosts.operations.membership.remove_joiner",
    },
    "operations.probe": {
        "give_back": "requorum.hosts.launchers.runtimes.static_pod.probe.restore_probe",
        "give_back_parked": "requorum.hosts.launchers.runtimes.static_pod.probe.restore_probe_while_parked",
        "stop_to_give_back": "requorum.hosts.launchers.runtimes.static_pod.probe.stop_to_restore_probe",
        "take_out": "requorum.hosts.launchers.runtimes.static_pod.probe.remove_probe",
        "take_out_of_living": "requorum.hosts.launchers.runtimes.static_pod.probe.remove_probe_while_running",
    },
    "operations.tools": {
        "forget": "requorum.hosts.operations.image_tools.remove_tools",
        "keep": "requorum.hosts.operations.image_tools.extract_tools",
    },
    "records": {
        "BY_HAND": "requorum.audit.journal.legacy.BY_HAND",
        "WRITABLE": "requorum.audit.journal.legacy.WRITABLE",
    },
    "returning": {
        "START_THEM": "requorum.hosts.recovery.joins.stale_members.do_not_force_advice",
        "STOP_THEM": "requorum.hosts.recovery.joins.stale_members.stop_manually_advice",
        "old_peers_since": "requorum.hosts.recovery.joins.stale_members.returned_stale_members",
        "quorum_is_back": "requorum.hosts.recovery.joins.stale_members.check_quorum_still_lost",
        "returned": "requorum.hosts.recovery.joins.stale_members.check_none_returned",
        "still_listening": "requorum.hosts.recovery.joins.stale_members.check_unreachable_stopped",
        "told_apart": "requorum.hosts.recovery.joins.stale_members.compare_stale_member",
        "with_data_again": "requorum.hosts.recovery.joins.stale_members.check_no_data_returned",
    },
    "runtimes": {"wants_every_member": "requorum.hosts.launchers.runtimes.static_pod.probe.probe_needs_all_members"},
    "space": {
        "LEFT": "requorum._compat._NOSPACE_CLEARED",
        "NOSPACE": "requorum.etcd.alarms.NOSPACE",
        "cannot_hold": "requorum.hosts.diagnosis.preflight.capacity.check_capacity",
        "is_raised": "requorum.hosts.diagnosis.preflight.capacity.has_alarm",
        "seconds_to_load": "requorum.hosts.diagnosis.preflight.capacity.seconds_to_load",
        "takes_no_writes": "requorum.hosts.diagnosis.preflight.capacity.check_quota",
    },
    "stages": {
        "ABORT": "requorum.plugin.ABORT",
        "ACTS": "requorum.plugin.ACTS",
        "ALWAYS": "requorum.plugin.ALWAYS",
        "ANSWERS": "requorum.plugin.ANSWERS",
        "Hand": "requorum.run.executor.Executor",
        "LOST": "requorum.plugin.LOST",
        "QUORUM": "requorum.plugin.QUORUM",
        "action": "requorum._compat._action",
        "eventually": "requorum._compat._Eventually",
        "note": "requorum._compat._note",
        "postcondition": "requorum.plugin.steps.step.postcondition",
        "precondition": "requorum.plugin.steps.step.precondition",
        "proven": "requorum.plugin.steps.step.record_backup",
        "step": "requorum._compat._step",
    },
    "stages.active": {"run_of": "requorum.plugin.state.current_run"},
    "stages.plugin": {"pytest_plugins": "requorum._compat._PLUGINS"},
    "v2_store": {"V2Store": "requorum.hosts.procedures.v2.fixture.V2Store"},
    "way_back": {
        "dropped_voter": "requorum.hosts.recovery.joins.join.dropped_voter",
        "refuse_more_voters": "requorum.hosts.recovery.joins.join.require_no_other_voters",
    },
    "wellness": {
        "CERTIFICATE_DAYS": "requorum.etcd.tls.certificates.CERTIFICATE_DAYS",
        "left_behind": "requorum.hosts.diagnosis.health.check_no_leftovers",
        "member_lists": "requorum.hosts.diagnosis.health.member_lists",
        "members_not_in_conf": "requorum.hosts.diagnosis.health.check_no_missing_initial_members",
        "misfits": "requorum.hosts.diagnosis.health.check_compatible",
        "no_members_in_conf": "requorum.hosts.diagnosis.health.check_no_extra_initial_members",
        "not_at_boot": "requorum.hosts.diagnosis.health.check_starts_at_boot",
        "out_of_reach": "requorum.hosts.diagnosis.health.reachability",
        "owed_here": "requorum.hosts.diagnosis.health.check_no_pending_restarts",
        "perhaps_at_boot": "requorum.hosts.diagnosis.health.boot_state_note",
        "still_declared_lost": "requorum.hosts.diagnosis.health.check_not_declared_lost",
        "to_be_taken_back": "requorum.hosts.diagnosis.health.inventory_cleanup_notes",
        "to_start_at_boot": "requorum.hosts.diagnosis.health.enable_at_boot_advice",
    },
}
"""For each old module (without the prefix "requorum."), its old names and what they are today."""

STILL_EXISTING = ("operations.backup", "operations.etcd", "operations.fence", "operations.membership")
"""The old modules that are now in `requorum.hosts`. They gain the old names there."""

ATTRIBUTES: tuple[tuple[str, str], ...] = (
    ("make", "requorum.run.executor.Executor.apply"),
    ("without_mark", "requorum.hosts.diagnosis.rollback.HostRollbackPlan.missing_marker_advice"),
    ("old_peers", "requorum.hosts.diagnosis.verdict.result.HostDiagnosis.stale_members"),
    ("path", "requorum.hosts.diagnosis.verdict.result.HostDiagnosis.may_continue"),
    ("differences", "requorum.hosts.recovery.fixtures.baseline.ClientBaselines.differences"),
    ("problems", "requorum.hosts.recovery.fixtures.baseline.ClientBaselines.problems"),
    ("data", "requorum.hosts.recovery.fixtures.baseline.HostBaseline.should_have_data"),
    ("differences", "requorum.hosts.recovery.fixtures.baseline.HostBaseline.differences"),
    ("found", "requorum.hosts.recovery.fixtures.baseline.HostBaseline.original"),
    ("place", "requorum.hosts.recovery.fixtures.baseline.HostBaseline.backup"),
    ("problems", "requorum.hosts.recovery.fixtures.baseline.HostBaseline.problems"),
    ("lost", "requorum.hosts.procedures.certificates.fixture.Authority.missing_ca_notes"),
    ("problems", "requorum.hosts.procedures.certificates.fixture.Authority.problems"),
    ("problems_now", "requorum.hosts.procedures.certificates.fixture.Authority.problems_now"),
    ("untaken", "requorum.hosts.procedures.certificates.fixture.Authority.check_accepted_by"),
    ("now", "requorum.hosts.recovery.fixtures.client_host.ClientHost.read_facts"),
    ("was_unseen", "requorum.hosts.recovery.fixtures.client_host.ClientHost.was_unreachable"),
    ("diagnosed_again", "requorum.hosts.recovery.fixtures.cluster.Cluster.diagnose_again"),
    ("lists", "requorum.hosts.recovery.fixtures.cluster.Cluster.is_member"),
    ("mark", "requorum.hosts.recovery.fixtures.cluster.Cluster.marker"),
    ("proof_of_tail", "requorum.hosts.recovery.fixtures.cluster.Cluster.expected_state"),
    ("refusal_of_survivor", "requorum.hosts.recovery.fixtures.cluster.Cluster.check_survivor_data"),
    ("whole", "requorum.hosts.recovery.fixtures.cluster.Cluster.ends_complete"),
    ("answers", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.is_healthy"),
    ("certificate_problems", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.certificate_problems"),
    ("certificates_ending", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.check_certificate_expiry"),
    ("damaged_in", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.damaged_files_in"),
    ("forced", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.is_forced"),
    ("log_words", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.log_command"),
    ("mark", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.marker"),
    ("now", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.read_facts"),
    ("remains", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.leftover_processes"),
    ("tries_hosts_own", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.uses_host_binary"),
    ("unreached", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.unreachable_peer_urls"),
    ("writes", "requorum.hosts.recovery.fixtures.cluster.EtcdMember.write_test_key"),
    ("lacks", "requorum.hosts.recovery.joins.join.Learner.check_ready"),
    ("beside", "requorum.hosts.recovery.run.Run.client_hosts"),
    ("has_lost_mark", "requorum.hosts.recovery.run.Run.has_lost_marker"),
    ("damaged", "requorum.hosts.procedures.v2.fixture.V2Store.check_backup"),
    ("lost", "requorum.hosts.procedures.v2.fixture.V2Store.is_quorum_lost"),
    ("not_kept", "requorum.hosts.procedures.v2.fixture.V2Store.skipped_parts"),
    ("place", "requorum.hosts.procedures.v2.fixture.V2Store.backup_directory"),
    ("proven_by", "requorum.hosts.procedures.v2.fixture.V2Store.describe_contents"),
    ("unlike_backup", "requorum.hosts.procedures.v2.fixture.V2Store.compare_with_backup"),
    ("itself", "requorum.etcd.config.model.EtcdConfig.single_member_cluster"),
    ("end_of_tail", "requorum.etcd.storage.data_dir.DataDir.last_keepable_index"),
    ("settled", "requorum.etcd.storage.data_dir.DataDir.last_committed"),
    ("words", "requorum.etcd.storage.data_dir.DataDir.description"),
    ("words", "requorum.etcd.storage.uncommitted.Tail.description"),
    ("answers", "requorum.etcd.api.responses.Api.is_healthy"),
    ("version_open", "requorum.hosts.facts.host.HostFacts.version_unconfirmed"),
    ("kept_log", "requorum.hosts.facts.machine.system.Machine.saved_segment"),
    ("probe_is_out", "requorum.hosts.launchers.facts.service.Unit.probe_removed"),
    ("before_way_back", "requorum.hosts.operations.backup.BackupPaths.before_join_rollback"),
    ("wrong", "requorum.hosts.clients.ansible.facts.AnsibleFile.error"),
    ("aside", "requorum.hosts.clients.ansible.fixture.AnsibleGroup.manual_reason"),
    ("cannot_undo", "requorum.hosts.clients.ansible.fixture.AnsibleGroup.rollback_obstacles"),
    ("disagreements", "requorum.hosts.clients.ansible.fixture.AnsibleGroup.disagreements"),
    ("first_without_ca", "requorum.hosts.clients.ansible.fixture.AnsibleGroup.first_without_ca"),
    ("keep", "requorum.hosts.clients.ansible.fixture.AnsibleGroup.back_up"),
    ("kept", "requorum.hosts.clients.ansible.fixture.AnsibleGroup.is_backed_up"),
    ("problems", "requorum.hosts.clients.ansible.fixture.AnsibleGroup.problems"),
    ("put_back", "requorum.hosts.clients.ansible.fixture.AnsibleGroup.restore_hosts"),
    ("take_out", "requorum.hosts.clients.ansible.fixture.AnsibleGroup.remove_hosts"),
    ("undo", "requorum.hosts.clients.ansible.fixture.AnsibleGroup.roll_back"),
    ("named", "requorum.hosts.clients.base.ClientFixture.endpoint_hosts"),
    ("places", "requorum.hosts.clients.base.ClientFixture.addresses"),
    ("found", "requorum.hosts.clients.flannel.facts.Flannel.original"),
    ("disagreements", "requorum.hosts.clients.flannel.fixture.FlannelHosts.disagreements"),
    ("ended_leases", "requorum.hosts.clients.flannel.fixture.FlannelHosts.expired_leases"),
    ("lost_leases", "requorum.hosts.clients.flannel.fixture.FlannelHosts.lost_leases"),
    ("member_beside", "requorum.hosts.clients.flannel.fixture.FlannelHosts.nearest_member"),
    ("problems", "requorum.hosts.clients.flannel.fixture.FlannelHosts.problems"),
    ("unserved", "requorum.hosts.clients.flannel.fixture.FlannelHosts.unserved"),
    ("found", "requorum.hosts.clients.openshift.facts.Master.original"),
    ("owes", "requorum.hosts.clients.openshift.facts.Master.pending_restarts"),
    ("disagreements", "requorum.hosts.clients.openshift.fixture.Masters.disagreements"),
    ("left_to_do", "requorum.hosts.clients.openshift.fixture.Masters.manual_tasks"),
    ("problems", "requorum.hosts.clients.openshift.fixture.Masters.problems"),
    ("silence", "requorum.hosts.clients.openshift.fixture.Masters.unreachable_notes"),
    ("stale", "requorum.hosts.clients.openshift.fixture.Masters.check_watch_cache"),
    ("unnamed", "requorum.hosts.clients.openshift.fixture.Masters.unlisted_notes"),
    ("unproven_before", "requorum.hosts.clients.openshift.fixture.Masters.unverified_before"),
    ("unserved", "requorum.hosts.clients.openshift.fixture.Masters.unserved"),
    ("writes", "requorum.hosts.clients.openshift.fixture.Masters.check_writes"),
)
"""Old names of methods and attributes. A name that has not changed must be listed if it now returns problems."""

AS_TEXT = frozenset(
    {
        "requorum.hosts.diagnosis.health.check_not_declared_lost",
        "requorum.hosts.diagnosis.health.check_starts_at_boot",
        "requorum.hosts.diagnosis.lineage.check_wal_unchanged",
        "requorum.hosts.procedures.certificates.fixture.Authority.check_accepted_by",
        "requorum.hosts.recovery.fixtures.cluster.Cluster.check_survivor_data",
        "requorum.hosts.recovery.joins.join.Learner.check_ready",
        "requorum.hosts.clients.ansible.fixture.AnsibleGroup.first_without_ca",
        "requorum.hosts.clients.openshift.fixture.Masters.check_writes",
    }
)
"""These returned one string, which was empty on success."""

AS_PAIR = frozenset(
    {
        "requorum.hosts.diagnosis.hazards.deleted_data.check_data_directory",
        "requorum.hosts.diagnosis.health.reachability",
    }
)
"""These returned two strings: the finding and the remedy."""

AS_CONSTANT = frozenset(
    {
        "requorum.hosts.recovery.fixtures.cluster.commit_wal_advice",
        "requorum.hosts.recovery.joins.stale_members.do_not_force_advice",
        "requorum.hosts.recovery.joins.stale_members.stop_manually_advice",
        "requorum.hosts.recovery.survivor_comparison.inspect_copy_advice",
    }
)
"""These were constants."""

# Advice that old steps add to a failure. Today each problem has its own remedy.
_LEAVE_OUT = "or leave the host out for now by listing the others under `rejoin:` in the inventory"
_NOSPACE = "compact, defragment one member at a time, raise the quota if necessary, then run `etcdctl alarm disarm`"
_NOSPACE_CLEARED = "The NOSPACE alarm is cleared. At full membership, compact the database and defragment each member."
_INSPECT_MASTER = "Inspect the master's API server and controllers, correct the fault, and rerun."
_STALE_CACHE = "The API server's watch cache differs from etcd. Restart that API server, then rerun."
_EDIT_FAILED = "Check the host for a full or read-only file system, correct it, and rerun."
_NO_OC = "`oc exec` needs quorum, so the data of this static pod is copied on the host instead."
_INSPECT_FLANNEL = "Inspect flanneld on that host, correct the fault, and rerun:\njournalctl -u flanneld"

_PLUGINS = ("requorum.plugin.hooks",)

_activated = False
_in_old_step = False


def install() -> None:
    """Make the old module paths importable."""
    # First, so that a directory left over from an old checkout is not imported as a namespace package.
    sys.meta_path.insert(0, _Importer())


def add_run_of(state: Any) -> None:
    """Give `plugin.state` the name under which an earlier conftest.py gets the current run."""
    state.run_of = state.current_run


def add_moved_operations(backup: ModuleType) -> None:
    """Give `operations.backup` the operations on the v2 store, which the steps of later releases expect there."""
    for name in ("back_up_v2", "list_v2_keys"):
        setattr(backup, name, resolve_name(f"requorum.hosts.procedures.v2.operations:{name}"))


def add_move_data_aside(etcd: Any) -> None:
    """Give `operations.etcd` the move of step 50 up to 0.6.0, which asserts that the whole data directory is empty."""

    def move_data_aside(facts: Any, recovery: str) -> list[Any]:
        changes = etcd.move_member_aside(facts, recovery)
        return [replace(change, names=()) if hasattr(change, "names") else change for change in changes]

    etcd.move_data_aside = move_data_aside


def keep_script_subclasses() -> None:
    """Let a site's subclass of `Change` still be a script if it defines `act` or `test`, as every change was in 0.5.0."""
    base = import_module("requorum.hosts.changes.base")

    def adopt(cls: Any) -> None:
        if not issubclass(cls, base.ScriptChange) and (hasattr(cls, "act") or hasattr(cls, "test")):
            bases = tuple(parent for parent in cls.__bases__ if parent is not base.Change)
            cls.__bases__ = (*bases, base.ScriptChange)
            if "do" in vars(cls) and "longest_seconds" not in vars(cls):  # Its `act` may only raise an error.
                cls.longest_seconds = base.Change.longest_seconds
        super(base.Change, cls).__init_subclass__()

    base.Change.__init_subclass__ = classmethod(adopt)


class _Importer:
    """Find and load the old modules."""

    def find_spec(self, fullname: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Return the spec of an old module. Return None for every other name."""
        package, _, name = fullname.partition(".")
        if package != "requorum":
            return None
        if name in MODULES:
            _activate(fullname)
        elif name not in MOVED and name not in EMPTY_PACKAGES:
            return None
        is_package = name in (*EMPTY_PACKAGES, "operations", "stages")
        return ModuleSpec(fullname, self, is_package=is_package)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Use the default module type."""

    def exec_module(self, module: ModuleType) -> None:
        """Fill an old module."""
        name = module.__name__.removeprefix("requorum.")
        if name in MOVED:
            sys.modules[module.__name__] = import_module(MOVED[name])
        elif name in STILL_EXISTING:
            sys.modules[module.__name__] = import_module(f"requorum.hosts.{name}")
        elif name == "operations":  # Old steps use its modules as attributes of the package.
            for child in MODULES:
                if child.startswith("operations."):
                    import_module(f"requorum.{child}")
        elif name in MODULES:
            _add_old_names(module, name)


def _activate(imported: str) -> None:
    """Warn once, and add the old names to the modules and classes that still exist."""
    global _activated
    if _activated:
        return
    warnings.warn(f"{imported} is deprecated. Import from requorum.api instead.", DeprecationWarning, stacklevel=3)
    _activated = True
    for name in STILL_EXISTING:
        _add_old_names(import_module(f"requorum.hosts.{name}"), name)
    for old, new in ATTRIBUTES:
        owner = resolve_name(new.rpartition(".")[0])
        if not new.endswith(f".{old}"):
            setattr(owner, old, _OldAttribute(new, None))
        elif _returns_problems(member := inspect.getattr_static(owner, old, None)):
            setattr(owner, old, _OldAttribute(new, member))
    for owner_name, old, value in _REMOVED_ATTRIBUTES:
        setattr(resolve_name(owner_name), old, value)


def _returns_problems(member: Any) -> bool:
    return "Problem" in str(getattr(getattr(member, "fget", member), "__annotations__", {}).get("return"))


def _add_old_names(module: ModuleType, old_module: str) -> None:
    for old, new in MODULES[old_module].items():
        value = resolve_name(new)
        if new in AS_CONSTANT:
            value = value()
        elif inspect.isfunction(value):
            value = _with_old_result(value, new)
        setattr(module, old, value)


class _OldAttribute:
    """A method or attribute under its old name, with its old result type.

    If the name has not changed, only old steps get the old type. The library and new steps still get problems.
    """

    def __init__(self, new: str, replaced: Any) -> None:
        self._new, self._replaced = new, replaced

    def __get__(self, instance: object, owner: type) -> Any:
        if self._replaced is None:
            value = getattr(owner if instance is None else instance, self._new.rpartition(".")[2])
        else:
            value = self._replaced.__get__(instance, owner)
            if not _in_old_step or sys._getframe(1).f_globals.get("__name__", "").startswith("requorum."):
                return value
        return _with_old_result(value, self._new) if inspect.isroutine(value) else _old_result(value, self._new)


def _with_old_result(function: Callable[..., Any], name: str) -> Callable[..., Any]:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        return _old_result(function(*args, **kwargs), name)

    return wrapper


def _old_result(result: Any, name: str) -> Any:
    """Convert the result of the function with this dotted name to its old type."""
    if name in AS_TEXT:
        return "\n".join(map(str, result))
    if name in AS_PAIR:
        return "\n".join(problem.headline for problem in result), "\n".join(_remedies(result))
    return _problems_as_strings(result)


def _problems_as_strings(value: Any) -> Any:
    if type(value) in (list, tuple):
        return type(value)(map(_problems_as_strings, value))
    return str(value) if isinstance(value, resolve_name("requorum.common.problems.Problem")) else value


def _remedies(problems: Iterable[Any]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(problem.remedy for problem in problems if problem.remedy))


# Functions whose arguments have changed


def _step(*args: Any, **kwargs: Any) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Declare a step that gets strings from the methods that now return problems."""

    def decorate(function: Callable[..., None]) -> Any:
        @functools.wraps(function)
        def old_step(*positional: Any, **fixtures: Any) -> None:
            global _in_old_step
            _in_old_step = True
            try:
                function(*positional, **fixtures)
            finally:
                _in_old_step = False

        return resolve_name("requorum.api.step")(*args, **kwargs)(old_step)

    return decorate


class _Eventually:
    """A value that is polled while it is compared: ``assert eventually(read, within=60) == expected``."""

    def __init__(self, read: Callable[[], object], *, within: float) -> None:
        self._read, self.within = read, within
        self.last: object = None

    def __eq__(self, expected: object) -> bool:
        self.last, self.within = resolve_name("requorum.plugin.steps.waiting.poll")(self._read, expected, self.within)
        return bool(self.last == expected)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"{getattr(self.last, 'found', self.last)} (waited {self.within:.0f} s)"


def _action(text: str, *, way_back: Callable[..., str] | None = None, **kwargs: Any) -> Any:
    return resolve_name("requorum.api.action")(text, rollback=way_back, **kwargs)


def _note(text: str) -> None:
    """Add a note. The first release expressed its topic by its first words."""
    topic = resolve_name("requorum.audit.journal.legacy.note_topic")(text)
    resolve_name("requorum.api.note")(text.removeprefix(resolve_name("requorum.audit.journal.legacy.BY_HAND")), topic)


def _take_force_away(*args: Any, alone: object = None, **kwargs: Any) -> Any:
    """Ignore `alone`, which selected a faster election that has been removed."""
    return resolve_name("requorum.hosts.operations.etcd.restart_without_force")(*args, **kwargs)


def _cannot_join(joiner: Any, survivor: Any, certificate_problems: Sequence[str], **kwargs: Any) -> Any:
    return [
        *resolve_name("requorum.hosts.diagnosis.preflight.hosts.check_joinable")(joiner, survivor, (), **kwargs),
        *certificate_problems,
    ]


# Attributes that have no direct successor


class _Undoing:
    """A rollback plan whose problems and advice are strings."""

    def __init__(self, run: Any) -> None:
        self._plan = run.rollback_plan
        self.problems = tuple(problem.headline for problem in self._plan.problems)
        self.advice = _remedies(self._plan.problems)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._plan, name)


def _copied_revision(cluster: Any, member: Any) -> Any:
    database = str(cluster.backup.database(member.surveyed))
    return member.snapshot_revision(database) if cluster.surveyed_revision(member) else 0


_REMOVED_ATTRIBUTES: tuple[tuple[str, str, object], ...] = (
    ("requorum.hosts.recovery.fixtures.cluster.Cluster", "copied_revision", _copied_revision),
    (
        "requorum.hosts.recovery.run.Run",
        "ansible",
        property(lambda run: resolve_name("requorum.hosts.clients.ansible.fixture.surveyed_file")(run)),
    ),
    ("requorum.hosts.recovery.run.Run", "undoing", property(_Undoing)),
    (
        "requorum.hosts.facts.host.HostFacts",
        "by_oc",
        property(lambda facts: facts.advisor.is_run_by_kubelet and "master" in facts.clients),
    ),
)
