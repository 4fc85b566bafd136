"""Keep steps that were written for an earlier release working.

Except for what `requorum.api.operations` calls, nothing here takes effect until an old module path is imported.
A path of the first release issues one DeprecationWarning and adds the old names to today's modules and classes.
That release reported findings as strings, so problems are converted.

The tables map old names to today's dotted names. tests/unit/test_compat.py checks them against the released steps.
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

MOVED = {"cli.startup": "requorum.imports"}
"""The modules of later releases whose names are now in another module, unchanged."""

MODULES: dict[str, dict[str, str]] = {
    "ansible": {"AnsibleGroup": "requorum.platforms.ansible.fixture.AnsibleGroup"},
    "authority": {"Authority": "requorum.procedures.certificates.fixture.Authority"},
    "causes": {"NOSPACE_CURE": "requorum._compat._NOSPACE"},
    "clients": {"Client": "requorum.engine.fixtures.client_host.ClientHost"},
    "copied": {"lacking": "requorum.engine.backups.member_copies.check_copy_complete"},
    "diagnosis": {"Verdict": "requorum.diagnosis.verdict.diagnose.Verdict"},
    "facts.flannel": {"BY_HAND": "requorum.platforms.flannel.facts.BY_HAND"},
    "fitness": {
        "LEAVE_OUT": "requorum._compat._LEAVE_OUT",
        "cannot_be_forced": "requorum.diagnosis.preflight.hosts.check_forceable",
        "cannot_join": "requorum._compat._cannot_join",
        "early_index": "requorum.diagnosis.preflight.hosts.consistent_index_notes",
        "forces": "requorum.diagnosis.preflight.hosts.force_flags",
        "of_host": "requorum.diagnosis.preflight.hosts.host_binary_note",
        "shared_backup": "requorum.diagnosis.preflight.hosts.check_backup_not_shared",
        "unfit": "requorum.diagnosis.preflight.hosts.check_host",
        "unlike_surveyed": "requorum.diagnosis.preflight.hosts.check_image_version",
        "unread_notes": "requorum.diagnosis.preflight.hosts.unknown_version_notes",
    },
    "flannel": {
        "FlannelHosts": "requorum.platforms.flannel.fixture.FlannelHosts",
        "MEND": "requorum._compat._INSPECT_FLANNEL",
    },
    "forced_data": {
        "LOOK": "requorum.engine.comparisons.survivor.inspect_copy_advice",
        "not_made": "requorum.engine.comparisons.survivor.not_compared_note",
        "unlike_backup": "requorum.engine.comparisons.survivor.compare_with_backup",
    },
    "former": {
        "FormerClients": "requorum.engine.fixtures.baseline.ClientBaselines",
        "FormerHost": "requorum.engine.fixtures.baseline.HostBaseline",
        "unsigned_problems": "requorum.engine.fixtures.baseline.check_unmarked_survivor",
    },
    "joining": {
        "Learner": "requorum.engine.joins.join.Learner",
        "silent_beside": "requorum.engine.joins.join.unhealthy_peers",
    },
    "lineage": {
        "led_since": "requorum.diagnosis.lineage.check_wal_unchanged",
        "would_mislead": "requorum.diagnosis.lineage.check_advertised_address",
    },
    "live": {
        "Cluster": "requorum.engine.fixtures.cluster.Cluster",
        "EtcdMember": "requorum.engine.fixtures.cluster.EtcdMember",
        "WITHOUT_TAIL": "requorum.engine.fixtures.cluster.commit_wal_advice",
    },
    "masters": {
        "EDIT": "requorum._compat._EDIT_FAILED",
        "MEND": "requorum._compat._INSPECT_MASTER",
        "Masters": "requorum.platforms.openshift.fixture.Masters",
        "NO_OC": "requorum._compat._NO_OC",
        "STALE": "requorum._compat._STALE_CACHE",
    },
    "naming": {"places": "requorum.diagnosis.endpoints.host_addresses"},
    "only_open": {"endangered": "requorum.diagnosis.hazards.deleted_data.check_data_directory"},
    "operations.backup": {
        "keep_configuration": "requorum.operations.backup.back_up_configuration",
        "keep_data": "requorum.operations.backup.back_up_data",
        "keep_v2": "requorum.procedures.v2.operations.back_up_v2",
        "remove_half_copies": "requorum.operations.backup.remove_partial_copies",
    },
    "operations.certificates": {
        "bring": "requorum.procedures.certificates.operations.deliver",
        "forget": "requorum.procedures.certificates.operations.remove_requests",
        "place": "requorum.procedures.certificates.operations.install",
        "put_back": "requorum.procedures.certificates.operations.roll_back",
        "request": "requorum.procedures.certificates.operations.request",
        "sign": "requorum.procedures.certificates.operations.sign",
    },
    "operations.etcd": {
        "boot_as_found": "requorum.operations.etcd.restore_boot_state",
        "keep_tail": "requorum.operations.etcd.commit_wal",
        "let_run": "requorum.operations.etcd.start_without_quorum",
        "let_start": "requorum.operations.etcd.clear_force_and_fence",
        "lift_no_space": "requorum.operations.etcd.disarm_nospace",
        "move_data_back": "requorum.operations.etcd.restore_data",
        "name_joiner": "requorum.operations.etcd.list_members_for_joiner",
        "name_members": "requorum.operations.etcd.list_members",
        "name_only_itself": "requorum.operations.etcd.list_only_itself",
        "never_force": "requorum.operations.etcd.clear_leftover_force",
        "put_log_back": "requorum.operations.etcd.restore_wal",
        "put_log_back_to_meet": "requorum.operations.etcd.restore_wal_for_rejoin",
        "start_as_found": "requorum.operations.etcd.restore_run_state",
        "start_at_boot": "requorum.operations.etcd.enable_at_boot",
        "take_force_away": "requorum._compat._take_force_away",
    },
    "operations.fence": {
        "lift_fence": "requorum.operations.fence.unfence_host",
        "lower_fence": "requorum.operations.fence.restore_fence",
        "raise_fence": "requorum.operations.fence.fence_host",
    },
    "operations.flannel": {
        "forget_found": "requorum.platforms.flannel.operations.remove_original",
        "forget_leases": "requorum.platforms.flannel.operations.remove_saved_leases",
        "name_members": "requorum.platforms.flannel.operations.set_endpoints",
        "put_back": "requorum.platforms.flannel.operations.roll_back",
        "restart": "requorum.platforms.flannel.operations.restart",
    },
    "operations.marking": {
        "clear_unfinished": "requorum.operations.marker.clear_unfinished",
        "forget_force": "requorum.operations.marker.remove_force_marker",
        "remember_force": "requorum.operations.marker.write_force_marker",
        "sign": "requorum.operations.marker.write_marker",
        "signed": "requorum.operations.marker.marker_for",
        "strike": "requorum.operations.marker.remove_marker",
        "strike_undone": "requorum.operations.marker.remove_marker_after_abort",
        "take_way_back": "requorum.operations.marker.mark_join_rollback",
    },
    "operations.masters": {
        "forget_found": "requorum.platforms.openshift.operations.remove_original",
        "name_members": "requorum.platforms.openshift.operations.set_endpoints",
        "put_back": "requorum.platforms.openshift.operations.roll_back",
        "restart": "requorum.platforms.openshift.operations.restart",
    },
    "operations.membership": {
        "advertise": "requorum.operations.membership.update_peer_urls",
        "take_out": "requorum.operations.membership.remove_joiner",
    },
    "operations.probe": {
        "give_back": "requorum.runtimes.static_pod.probe.restore_probe",
        "give_back_parked": "requorum.runtimes.static_pod.probe.restore_probe_while_parked",
        "stop_to_give_back": "requorum.runtimes.static_pod.probe.stop_to_restore_probe",
        "take_out": "requorum.runtimes.static_pod.probe.remove_probe",
        "take_out_of_living": "requorum.runtimes.static_pod.probe.remove_probe_while_running",
    },
    "operations.tools": {
        "forget": "requorum.operations.image_tools.remove_tools",
        "keep": "requorum.operations.image_tools.extract_tools",
    },
    "records": {
        "BY_HAND": "requorum.audit.journal.legacy.BY_HAND",
        "WRITABLE": "requorum.audit.journal.legacy.WRITABLE",
    },
    "returning": {
        "START_THEM": "requorum.engine.joins.stale_members.do_not_force_advice",
        "STOP_THEM": "requorum.engine.joins.stale_members.stop_manually_advice",
        "old_peers_since": "requorum.engine.joins.stale_members.returned_stale_members",
        "quorum_is_back": "requorum.engine.joins.stale_members.check_quorum_still_lost",
        "returned": "requorum.engine.joins.stale_members.check_none_returned",
        "still_listening": "requorum.engine.joins.stale_members.check_unreachable_stopped",
        "told_apart": "requorum.engine.joins.stale_members.compare_stale_member",
        "with_data_again": "requorum.engine.joins.stale_members.check_no_data_returned",
    },
    "runtimes": {"wants_every_member": "requorum.runtimes.static_pod.probe.probe_needs_all_members"},
    "space": {
        "LEFT": "requorum._compat._NOSPACE_CLEARED",
        "NOSPACE": "requorum.diagnosis.preflight.capacity.NOSPACE",
        "cannot_hold": "requorum.diagnosis.preflight.capacity.check_capacity",
        "is_raised": "requorum.diagnosis.preflight.capacity.has_alarm",
        "seconds_to_load": "requorum.diagnosis.preflight.capacity.seconds_to_load",
        "takes_no_writes": "requorum.diagnosis.preflight.capacity.check_quota",
    },
    "stages": {
        "ABORT": "requorum.plugin.ABORT",
        "ACTS": "requorum.plugin.ACTS",
        "ALWAYS": "requorum.plugin.ALWAYS",
        "ANSWERS": "requorum.plugin.ANSWERS",
        "Hand": "requorum.changes.executor.Executor",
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
    "stages.active": {"run_of": "requorum.plugin.state.run_of"},
    "stages.plugin": {"pytest_plugins": "requorum._compat._PLUGINS"},
    "v2_store": {"V2Store": "requorum.procedures.v2.fixture.V2Store"},
    "way_back": {
        "dropped_voter": "requorum.engine.joins.join.dropped_voter",
        "refuse_more_voters": "requorum.engine.joins.join.require_no_other_voters",
    },
    "wellness": {
        "CERTIFICATE_DAYS": "requorum.diagnosis.health.CERTIFICATE_DAYS",
        "left_behind": "requorum.diagnosis.health.check_no_leftovers",
        "member_lists": "requorum.diagnosis.health.member_lists",
        "members_not_in_conf": "requorum.diagnosis.health.check_no_missing_initial_members",
        "misfits": "requorum.diagnosis.health.check_compatible",
        "no_members_in_conf": "requorum.diagnosis.health.check_no_extra_initial_members",
        "not_at_boot": "requorum.diagnosis.health.check_starts_at_boot",
        "out_of_reach": "requorum.diagnosis.health.reachability",
        "owed_here": "requorum.diagnosis.health.check_no_pending_restarts",
        "perhaps_at_boot": "requorum.diagnosis.health.boot_state_note",
        "still_declared_lost": "requorum.diagnosis.health.check_not_declared_lost",
        "to_be_taken_back": "requorum.diagnosis.health.inventory_cleanup_notes",
        "to_start_at_boot": "requorum.diagnosis.health.enable_at_boot_advice",
    },
}
"""For each old module (without the prefix "requorum."), its old names and what they are today."""

STILL_EXISTING = frozenset(
    {
        "diagnosis",
        "operations.backup",
        "operations.etcd",
        "operations.fence",
        "operations.membership",
        "runtimes",
    }
)
"""The old modules that still exist. They only gain the old names."""

ATTRIBUTES: tuple[tuple[str, str], ...] = (
    ("make", "requorum.changes.executor.Executor.apply"),
    ("without_mark", "requorum.diagnosis.rollback.RollbackPlan.missing_marker_advice"),
    ("old_peers", "requorum.diagnosis.verdict.diagnose.Diagnosis.stale_members"),
    ("path", "requorum.diagnosis.verdict.diagnose.Diagnosis.may_continue"),
    ("differences", "requorum.engine.fixtures.baseline.ClientBaselines.differences"),
    ("problems", "requorum.engine.fixtures.baseline.ClientBaselines.problems"),
    ("data", "requorum.engine.fixtures.baseline.HostBaseline.should_have_data"),
    ("differences", "requorum.engine.fixtures.baseline.HostBaseline.differences"),
    ("found", "requorum.engine.fixtures.baseline.HostBaseline.original"),
    ("place", "requorum.engine.fixtures.baseline.HostBaseline.backup"),
    ("problems", "requorum.engine.fixtures.baseline.HostBaseline.problems"),
    ("lost", "requorum.procedures.certificates.fixture.Authority.missing_ca_notes"),
    ("problems", "requorum.procedures.certificates.fixture.Authority.problems"),
    ("problems_now", "requorum.procedures.certificates.fixture.Authority.problems_now"),
    ("untaken", "requorum.procedures.certificates.fixture.Authority.check_accepted_by"),
    ("now", "requorum.engine.fixtures.client_host.ClientHost.read_facts"),
    ("was_unseen", "requorum.engine.fixtures.client_host.ClientHost.was_unreachable"),
    ("diagnosed_again", "requorum.engine.fixtures.cluster.Cluster.diagnose_again"),
    ("lists", "requorum.engine.fixtures.cluster.Cluster.is_member"),
    ("mark", "requorum.engine.fixtures.cluster.Cluster.marker"),
    ("proof_of_tail", "requorum.engine.fixtures.cluster.Cluster.expected_state"),
    ("refusal_of_survivor", "requorum.engine.fixtures.cluster.Cluster.check_survivor_data"),
    ("whole", "requorum.engine.fixtures.cluster.Cluster.ends_complete"),
    ("answers", "requorum.engine.fixtures.cluster.EtcdMember.is_healthy"),
    ("certificate_problems", "requorum.engine.fixtures.cluster.EtcdMember.certificate_problems"),
    ("certificates_ending", "requorum.engine.fixtures.cluster.EtcdMember.check_certificate_expiry"),
    ("damaged_in", "requorum.engine.fixtures.cluster.EtcdMember.damaged_files_in"),
    ("forced", "requorum.engine.fixtures.cluster.EtcdMember.is_forced"),
    ("log_words", "requorum.engine.fixtures.cluster.EtcdMember.log_command"),
    ("mark", "requorum.engine.fixtures.cluster.EtcdMember.marker"),
    ("now", "requorum.engine.fixtures.cluster.EtcdMember.read_facts"),
    ("remains", "requorum.engine.fixtures.cluster.EtcdMember.leftover_processes"),
    ("tries_hosts_own", "requorum.engine.fixtures.cluster.EtcdMember.uses_host_binary"),
    ("unreached", "requorum.engine.fixtures.cluster.EtcdMember.unreachable_peer_urls"),
    ("writes", "requorum.engine.fixtures.cluster.EtcdMember.write_test_key"),
    ("lacks", "requorum.engine.joins.join.Learner.check_ready"),
    ("beside", "requorum.engine.run.Run.client_hosts"),
    ("has_lost_mark", "requorum.engine.run.Run.has_lost_marker"),
    ("damaged", "requorum.procedures.v2.fixture.V2Store.check_backup"),
    ("lost", "requorum.procedures.v2.fixture.V2Store.is_quorum_lost"),
    ("not_kept", "requorum.procedures.v2.fixture.V2Store.skipped_parts"),
    ("place", "requorum.procedures.v2.fixture.V2Store.backup_directory"),
    ("proven_by", "requorum.procedures.v2.fixture.V2Store.describe_contents"),
    ("unlike_backup", "requorum.procedures.v2.fixture.V2Store.compare_with_backup"),
    ("itself", "requorum.etcd.config.model.EtcdConfig.single_member_cluster"),
    ("end_of_tail", "requorum.etcd.storage.data_dir.DataDir.last_keepable_index"),
    ("settled", "requorum.etcd.storage.data_dir.DataDir.last_committed"),
    ("words", "requorum.etcd.storage.data_dir.DataDir.description"),
    ("words", "requorum.etcd.storage.uncommitted.Tail.description"),
    ("answers", "requorum.facts.state.api.Api.is_healthy"),
    ("version_open", "requorum.facts.host.HostFacts.version_unconfirmed"),
    ("kept_log", "requorum.facts.machine.system.Machine.saved_segment"),
    ("probe_is_out", "requorum.facts.machine.service.Unit.probe_removed"),
    ("before_way_back", "requorum.operations.backup.BackupPaths.before_join_rollback"),
    ("wrong", "requorum.platforms.ansible.facts.AnsibleFile.error"),
    ("aside", "requorum.platforms.ansible.fixture.AnsibleGroup.manual_reason"),
    ("cannot_undo", "requorum.platforms.ansible.fixture.AnsibleGroup.rollback_obstacles"),
    ("disagreements", "requorum.platforms.ansible.fixture.AnsibleGroup.disagreements"),
    ("first_without_ca", "requorum.platforms.ansible.fixture.AnsibleGroup.first_without_ca"),
    ("keep", "requorum.platforms.ansible.fixture.AnsibleGroup.back_up"),
    ("kept", "requorum.platforms.ansible.fixture.AnsibleGroup.is_backed_up"),
    ("problems", "requorum.platforms.ansible.fixture.AnsibleGroup.problems"),
    ("put_back", "requorum.platforms.ansible.fixture.AnsibleGroup.restore_hosts"),
    ("take_out", "requorum.platforms.ansible.fixture.AnsibleGroup.remove_hosts"),
    ("undo", "requorum.platforms.ansible.fixture.AnsibleGroup.roll_back"),
    ("named", "requorum.platforms.base.ClientFixture.endpoint_hosts"),
    ("places", "requorum.platforms.base.ClientFixture.addresses"),
    ("found", "requorum.platforms.flannel.facts.Flannel.original"),
    ("disagreements", "requorum.platforms.flannel.fixture.FlannelHosts.disagreements"),
    ("ended_leases", "requorum.platforms.flannel.fixture.FlannelHosts.expired_leases"),
    ("lost_leases", "requorum.platforms.flannel.fixture.FlannelHosts.lost_leases"),
    ("member_beside", "requorum.platforms.flannel.fixture.FlannelHosts.nearest_member"),
    ("problems", "requorum.platforms.flannel.fixture.FlannelHosts.problems"),
    ("unserved", "requorum.platforms.flannel.fixture.FlannelHosts.unserved"),
    ("found", "requorum.platforms.openshift.facts.Master.original"),
    ("owes", "requorum.platforms.openshift.facts.Master.pending_restarts"),
    ("disagreements", "requorum.platforms.openshift.fixture.Masters.disagreements"),
    ("left_to_do", "requorum.platforms.openshift.fixture.Masters.manual_tasks"),
    ("problems", "requorum.platforms.openshift.fixture.Masters.problems"),
    ("silence", "requorum.platforms.openshift.fixture.Masters.unreachable_notes"),
    ("stale", "requorum.platforms.openshift.fixture.Masters.check_watch_cache"),
    ("unnamed", "requorum.platforms.openshift.fixture.Masters.unlisted_notes"),
    ("unproven_before", "requorum.platforms.openshift.fixture.Masters.unverified_before"),
    ("unserved", "requorum.platforms.openshift.fixture.Masters.unserved"),
    ("writes", "requorum.platforms.openshift.fixture.Masters.check_writes"),
)
"""Old names of methods and attributes. A name that has not changed must be listed if it now returns problems."""

AS_TEXT = frozenset(
    {
        "requorum.diagnosis.health.check_not_declared_lost",
        "requorum.diagnosis.health.check_starts_at_boot",
        "requorum.diagnosis.lineage.check_wal_unchanged",
        "requorum.procedures.certificates.fixture.Authority.check_accepted_by",
        "requorum.engine.fixtures.cluster.Cluster.check_survivor_data",
        "requorum.engine.joins.join.Learner.check_ready",
        "requorum.platforms.ansible.fixture.AnsibleGroup.first_without_ca",
        "requorum.platforms.openshift.fixture.Masters.check_writes",
    }
)
"""These returned one string, which was empty on success."""

AS_PAIR = frozenset(
    {
        "requorum.diagnosis.hazards.deleted_data.check_data_directory",
        "requorum.diagnosis.health.reachability",
    }
)
"""These returned two strings: the finding and the remedy."""

AS_CONSTANT = frozenset(
    {
        "requorum.engine.fixtures.cluster.commit_wal_advice",
        "requorum.engine.joins.stale_members.do_not_force_advice",
        "requorum.engine.joins.stale_members.stop_manually_advice",
        "requorum.engine.comparisons.survivor.inspect_copy_advice",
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


def add_moved_operations(backup: ModuleType) -> None:
    """Give `operations.backup` the operations on the v2 store, which the steps of later releases expect there."""
    for name in ("back_up_v2", "list_v2_keys"):
        setattr(backup, name, resolve_name(f"requorum.procedures.v2.operations:{name}"))


def add_move_data_aside(etcd: Any) -> None:
    """Give `operations.etcd` the move of step 50 up to 0.6.0, which asserts that the whole data directory is empty."""

    def move_data_aside(facts: Any, recovery: str) -> list[Any]:
        changes = etcd.move_member_aside(facts, recovery)
        return [replace(change, names=()) if hasattr(change, "names") else change for change in changes]

    etcd.move_data_aside = move_data_aside


def keep_script_subclasses() -> None:
    """Let a site's subclass of `Change` still be a script if it defines `act` or `test`, as every change was in 0.5.0."""
    base = import_module("requorum.changes.base")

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
        if name in MOVED:
            return ModuleSpec(fullname, self)  # type: ignore[arg-type]
        parent, _, child = name.rpartition(".")
        if name in MODULES and name not in STILL_EXISTING:
            _activate(fullname)
            return ModuleSpec(fullname, self, is_package=name == "stages")  # type: ignore[arg-type]
        if parent in STILL_EXISTING and child in MODULES[parent]:
            _activate(fullname)  # `from package import name` gets here if the package lacks the name, and then retries.
        return None

    def create_module(self, spec: ModuleSpec) -> None:
        """Use the default module type."""

    def exec_module(self, module: ModuleType) -> None:
        """Fill an old module."""
        if new := MOVED.get(module.__name__.removeprefix("requorum.")):
            vars(module).update(vars(import_module(new)) | vars(module))
        else:
            _add_old_names(module)


def _activate(imported: str) -> None:
    """Warn once, and add the old names to the modules and classes that still exist."""
    global _activated
    if _activated:
        return
    warnings.warn(f"{imported} is deprecated. Import from requorum.api instead.", DeprecationWarning, stacklevel=3)
    _activated = True
    for name in MODULES:
        if name in STILL_EXISTING:
            _add_old_names(import_module(f"requorum.{name}"))
        elif name.startswith("operations."):  # Old steps use these as attributes of the package.
            setattr(import_module("requorum.operations"), name.partition(".")[2], _new_module(f"requorum.{name}"))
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


def _new_module(name: str) -> ModuleType:
    """Return an old module without importing it, since its import may be what triggered the activation."""
    module = ModuleType(name)
    _add_old_names(module)
    return module


def _add_old_names(module: ModuleType) -> None:
    for old, new in MODULES[module.__name__.removeprefix("requorum.")].items():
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
    return str(value) if isinstance(value, resolve_name("requorum.problems.Problem")) else value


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
    return resolve_name("requorum.operations.etcd.restart_without_force")(*args, **kwargs)


def _cannot_join(joiner: Any, survivor: Any, certificate_problems: Sequence[str], **kwargs: Any) -> Any:
    return [
        *resolve_name("requorum.diagnosis.preflight.hosts.check_joinable")(joiner, survivor, (), **kwargs),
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
    ("requorum.engine.fixtures.cluster.Cluster", "copied_revision", _copied_revision),
    (
        "requorum.engine.run.Run",
        "ansible",
        property(lambda run: resolve_name("requorum.platforms.ansible.fixture.surveyed_file")(run)),
    ),
    ("requorum.engine.run.Run", "undoing", property(_Undoing)),
    (
        "requorum.facts.host.HostFacts",
        "by_oc",
        property(lambda facts: facts.advisor.is_run_by_kubelet and "master" in facts.clients),
    ),
)
