"""Leave out the hosts that cannot join, so that they do not keep the others from serving.

Such a host is treated as if `rejoin` in the inventory excluded it: it is fenced, and counts as missing. Nothing records
that, so each run judges it afresh.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.preflight.capacity import check_quota
from requorum.hosts.diagnosis.preflight.hosts import check_binaries, check_joinable, check_storage, foreign_ports
from requorum.hosts.diagnosis.preflight.start_failures import check_not_masked, port_conflicts
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.registry import Authority, uncorrected
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.recovery.run import Run
from requorum.run.verdict import Verdict


def leave_out_unfit(run: Run, found: HostDiagnosis, decide_again: Callable[[Run], HostDiagnosis]) -> HostDiagnosis:
    """Return a diagnosis without the joiners that have obstacles, or a refusal if nothing is gained without them."""
    if not found.joiners or found.restore or found.rollback or found.verdict is Verdict.UNDELETE:
        return found
    view = run.with_diagnosis(found)
    surveyed = uncorrected(view, [problem for name in found.joiners for problem in find_obstacles(view, name)])
    known = [problem for problem in found.problems if problem.host in found.joiners and not problem.decisions]
    obstacles = tuple(dict.fromkeys((*known, *surveyed)))
    if not (unfit := {problem.host for problem in obstacles}):
        return found
    without = decide_again(run.without_joiners(unfit))
    if without.acts and unfit <= set(without.others) and _is_worthwhile(view, without, unfit):
        return replace(without, left_out=obstacles)
    return found.refused(obstacles) if found.may_continue else found


def find_obstacles(run: Run, name: str) -> Iterator[Problem]:
    """Yield what the survey shows to prevent a join. What also prevents a fence or a backup is for `check_host`."""
    facts, authority, etcd = run.reached[name], Authority(run), EtcdMember(run, name)
    survivor = authority.as_renewed(EtcdMember(run, run.current_diagnosis.survivor))
    keeps_data = facts.has_data and name not in run.current_diagnosis.others
    for problem in check_joinable(facts, survivor, authority.problems(etcd), made=authority.kinds(etcd)):
        yield problem if problem.host == name else replace(problem, host=name, summary=problem.headline)
    yield from (*check_storage(facts, survivor, keeps_data=keeps_data), *check_quota(facts, survivor))
    if not facts.has_data and not facts.version_unconfirmed:  # The programs verify the backup of any data.
        yield from check_binaries(facts)
    is_disk_lost = facts.machine.unmounted and run.inventory.consent.is_lost(name)
    if is_disk_lost and (cause := facts.machine.inaccessible):
        yield Problem("data-inaccessible", name, cause.summary, cause.remedy)
    if foreign_ports(facts):
        yield from port_conflicts(facts)


def _is_worthwhile(run: Run, without: HostDiagnosis, unfit: set[str]) -> bool:
    """Return whether the run can fence these hosts, and does more than take them out of a cluster that serves."""
    hosts = [run.reached[name] for name in unfit]  # systemd does not load the fence of a masked unit.
    if any(check_not_masked(f) or f.machine.backup_room.is_full for f in hosts):
        return False
    repaired = {name for work in without.repairs for name in work.hosts} - unfit
    has_work = bool(without.to_start or without.joiners or without.unfenced or repaired or run.own_markers)
    is_serving = any(run.reached[one.host].api.is_healthy for one in without.replaced if one.host in unfit)
    return without.down or (has_work and not is_serving)
