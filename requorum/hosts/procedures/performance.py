"""Measure the running members on hosts, and keep a slow one from being taken for one that hangs."""

from dataclasses import replace

from requorum.common.threads import read_each
from requorum.etcd.api.timeouts import SLOW_REQUEST_SECONDS
from requorum.hosts.diagnosis.hazards.deleted_data import processes_to_save
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.machine.activity import State
from requorum.hosts.procedures.registry import measure_usage
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.performance import present_member
from requorum.run.performance.assessment import measure_performance
from requorum.run.performance.findings import Performance


def measure_members(run: Run) -> Performance:
    """Return the findings for the present survey and verdict."""
    diagnosis = run.current_diagnosis
    if run.changes and (diagnosis.unfenced or processes_to_save(list(run.reached.values()), accepts_loss=True)):
        return Performance()  # Every second counts until those hosts are fenced, or those files are saved.
    auth = run.inventory.etcd.auth
    user = auth.user if auth and auth.password_source else ""
    non_members = {*diagnosis.other_cluster, *diagnosis.stale_members}
    running = []
    for name, facts in run.reached.items():
        member = present_member(run.remotes[name], facts, user, measure_usage)
        if member and name not in non_members:
            running.append(member)
    restarted = [name for name in diagnosis.to_start if run.reached[name].hung_process]
    stops_running = bool(restarted or list_given_up(run, diagnosis))
    return measure_performance(run, running, stops_running=stops_running)


def correct_activities(run: Run, performance: Performance) -> bool:
    """Take the members that are only slow for waiting. Return whether the verdict is out of date.

    Between two syncs, such a member looks as if it hung, or as if its disk were dead.
    """
    syncing = {member.host for member in performance.members if any(member.syncs) and member.is_recent}
    corrected = {}
    for name in performance.slow_hosts & run.reached.keys():
        activity = run.reached[name].activity
        if activity is None or activity.state not in (State.HUNG, State.STUCK_IN_IO):
            continue
        state = State.WAITING
        if name in performance.on_slow_disks and name not in syncing:
            state = State.STUCK_IN_IO  # No sync has ended, so no signal would end the process either.
        corrected[name] = replace(run.reached[name], activity=replace(activity, state=state))
    run.survey = {**run.survey, **corrected}
    return bool(corrected)


def correct_positions(run: Run, performance: Performance) -> bool:
    """Ask the serving members again, if slow ones seem to have separate histories. Return whether they were asked.

    A slow member applies entries seconds after a peer has committed them. That peer then seems to have other writes.
    """
    if not performance.slow_hosts or not run.current_diagnosis.other_cluster:
        return False
    serving = [name for name, facts in run.reached.items() if facts.api.is_healthy]
    for name in serving:
        run.remotes[name].etcd_seconds = SLOW_REQUEST_SECONDS
    run.survey = {**run.survey, **read_each(serving, lambda name: run.surveyor.with_fresh_status(run.reached[name]))}
    return bool(serving)


def list_given_up(run: Run, diagnosis: HostDiagnosis) -> list[str]:
    """Return the intact members that the run removes only because the operator asks for it."""
    if any(facts.marker for facts in run.reached.values()):
        return []  # That was confirmed, and has to be finished.
    if diagnosis.is_force_chosen:
        return list(diagnosis.others)
    return [name for name in run.reached if run.inventory.host(name).replace]
