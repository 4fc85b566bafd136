"""Leave out the hosts that cannot join, so that they do not keep the others from serving.

Such a host is treated as if `rejoin` in the inventory excluded it: it is fenced, and counts as missing. Nothing records
that, so each run judges it afresh.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.preflight.capacity import check_quota
from requorum.hosts.diagnosis.preflight.hosts import (
    check_binaries,
    check_host,
    check_joinable,
    check_name_is_free,
    check_storage,
    foreign_ports,
)
from requorum.hosts.diagnosis.preflight.start_failures import port_conflicts
from requorum.hosts.diagnosis.verdict.dataless import can_stay_unfenced, is_dataless, is_fence_unwritable
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.registry import Authority, check_restorable, uncorrected
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.recovery.run import Run
from requorum.run.verdict import Verdict

_HOST_FAULTS = frozenset({
    "backup-inside-data", "backup-no-space", "config-not-editable", "data-no-space", "etcd-missing", "etcdctl-lacks-v2",
    "etcdctl-missing", "etcd-version-unsupported", "path-not-writable", "programs-missing",
})  # fmt: skip
"""The problems of `check_host` that a host without data can keep while the others recover."""


def leave_out_unfit(run: Run, diagnosis: HostDiagnosis, decide_again: Callable[[Run], HostDiagnosis]) -> HostDiagnosis:
    """Return a diagnosis without the joiners that have obstacles, or a refusal if nothing is gained without them."""
    if not diagnosis.joiners and not diagnosis.others:
        return diagnosis
    if diagnosis.rollback or diagnosis.verdict is Verdict.UNDELETE:
        return diagnosis
    if diagnosis.restore:
        return _leave_out_of_restore(run, diagnosis, decide_again)
    view = run.with_diagnosis(diagnosis)
    surveyed = uncorrected(view, [problem for name in diagnosis.joiners for problem in find_obstacles(view, name)])
    known = [problem for problem in diagnosis.problems if problem.host in diagnosis.joiners and not problem.decisions]
    obstacles = tuple(dict.fromkeys((*known, *surveyed)))
    faults = uncorrected(view, _find_host_faults(view))
    if not (unfit := {problem.host for problem in (*obstacles, *faults)}):
        return diagnosis
    without = decide_again(run.without_joiners(unfit))
    if without.acts and unfit <= set(without.others) and _is_worthwhile(view, without, unfit):
        return replace(without, left_out=tuple(dict.fromkeys((*obstacles, *faults))))
    return diagnosis.refused(obstacles) if diagnosis.may_continue else diagnosis  # The steps report the faults.


def _leave_out_of_restore(
    run: Run, diagnosis: HostDiagnosis, decide_again: Callable[[Run], HostDiagnosis]
) -> HostDiagnosis:
    """Return a restore without the emptied hosts that cannot start from its snapshot, if any other host can."""
    if not diagnosis.acts or diagnosis.snapshot is None:
        return diagnosis
    if not diagnosis.down:
        return diagnosis  # A cluster that serves can wait for all hosts.
    if run.own_markers:
        return diagnosis  # A restore that has begun has fixed its members.
    view = run.with_diagnosis(diagnosis)
    authority = Authority(view)
    members = [run.reached[name] for name in diagnosis.members]
    coordinator = authority.as_renewed(EtcdMember(view, diagnosis.survivor))
    obstacles = []
    for facts in members:
        if not facts.has_data:
            etcd = EtcdMember(view, facts.name)
            problems = check_restorable(
                facts, members, coordinator, diagnosis.snapshot, authority.problems(etcd), made=authority.kinds(etcd)
            )
            obstacles += [problem for problem in problems if problem.host == facts.name]
    unfit = {problem.host for problem in obstacles}
    if not unfit or unfit == set(diagnosis.members):
        return diagnosis  # The steps report the obstacles.
    without = decide_again(run.without_joiners(unfit))
    if not without.acts or unfit & set(without.members):
        return diagnosis
    return replace(without, left_out=tuple(obstacles))


def find_obstacles(run: Run, name: str) -> Iterator[Problem]:
    """Yield what the survey shows to prevent a join. `_find_host_faults` adds what prevents any change."""
    facts = run.reached[name]
    authority = Authority(run)
    etcd = EtcdMember(run, name)
    survivor = authority.as_renewed(EtcdMember(run, run.current_diagnosis.survivor))
    keeps_data = facts.has_data and name not in run.current_diagnosis.others
    for problem in check_joinable(facts, survivor, authority.problems(etcd), made=authority.kinds(etcd)):
        yield problem if problem.host == name else replace(problem, host=name, summary=problem.headline)
    if facts.conf.name != survivor.conf.name and not keeps_data:  # `check_joinable` has compared those two.
        staying = {*run.current_diagnosis.members, *run.current_diagnosis.joiners}
        yield from check_name_is_free(facts, [host for host in run.reached.values() if host.name in staying])
    yield from (*check_storage(facts, survivor, keeps_data=keeps_data), *check_quota(facts, survivor))
    if not facts.has_data and not facts.version_unconfirmed:  # The programs verify the backup of any data.
        yield from check_binaries(facts)
    is_disk_lost = facts.machine.unmounted and run.inventory.consent.is_lost(name)
    if is_disk_lost and (cause := facts.machine.inaccessible):
        yield Problem("data-inaccessible", name, cause.summary, cause.remedy)
    if foreign_ports(facts):
        yield from port_conflicts(facts)


def _find_host_faults(run: Run) -> list[Problem]:
    """Return what prevents changes on the hosts without data, but neither hides data nor defeats a fence."""
    backup = run.inventory.backup
    faults = []
    for facts in run.reached.values():
        if is_dataless(run.current_diagnosis, facts):
            problems = check_host(facts, backup.directory, fetches=bool(backup.fetch))
            faults += [problem for problem in problems if problem.code in _HOST_FAULTS]
    return faults


def _is_worthwhile(run: Run, without: HostDiagnosis, unfit: set[str]) -> bool:
    """Return whether the run can keep these hosts stopped, and does more than take them out of a cluster that serves."""
    hosts = [run.reached[name] for name in unfit]
    if any(facts.machine.backup_room.is_full and not is_dataless(without, facts) for facts in hosts):
        return False  # Its data could not be backed up.
    if not can_stay_unfenced([facts.name for facts in hosts if is_fence_unwritable(facts)], run.survey):
        return False
    repaired = {name for work in without.repairs for name in work.hosts} - unfit
    has_work = bool(without.to_start or without.joiners or without.unfenced or repaired or run.own_markers)
    is_serving = any(
        run.reached[replacement.host].api.is_healthy for replacement in without.replaced if replacement.host in unfit
    )
    return without.down or (has_work and not is_serving)
