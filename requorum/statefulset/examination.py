"""Survey a StatefulSet until it has settled, store the diagnosis on the run, and journal both."""

import re
import time
from contextlib import suppress
from dataclasses import replace

from requorum.audit.journal.records import DataState, HostSurveyed, MemberState, StoreMeasured
from requorum.common.consent import Consent
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem, RefusalError
from requorum.common.request import Request
from requorum.common.trial import UnreadDataError
from requorum.common.waiting import wait_out
from requorum.common.wording import lines
from requorum.etcd.alarms import CORRUPT, NOSPACE, describe_alarms
from requorum.etcd.bump import Bump, choose_amount, decide_bump
from requorum.etcd.config.values import LOCAL_PEER_URL
from requorum.inventory.decisions import resolve_decisions
from requorum.offline.local_disk import measure_locally
from requorum.remote.probes.space import Place, check_room
from requorum.run.advice import Trial
from requorum.run.backup_ahead import consider_backups, put_backup_first
from requorum.run.copies import OTHER_DIRECTORY, find_existing
from requorum.run.damage import describe_skipped_write
from requorum.run.diagnosis import BumpPlan, Diagnosis
from requorum.run.old_copies import with_doubt
from requorum.run.verdict import Verdict
from requorum.statefulset.access.pod_files import survey_certificates
from requorum.statefulset.backup import compare_with_backups, take_pods_checkpoint
from requorum.statefulset.data.start_script import check_join_script, check_start_script
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.performance import with_performance
from requorum.statefulset.rules.abort import is_past_no_return, plan_rollback
from requorum.statefulset.rules.causes import find_pod_cause
from requorum.statefulset.rules.diagnose import (
    add_outlook,
    diagnose_statefulset,
    diagnose_without_volumes,
    find_faults,
    find_problems,
)
from requorum.statefulset.rules.kept_data import list_kept_data
from requorum.statefulset.rules.missing_writes import add_missing_writes
from requorum.statefulset.rules.pod_files import check_clocks
from requorum.statefulset.rules.traps import find_unknown_settings
from requorum.statefulset.rules.work import Work
from requorum.statefulset.run import StatefulSetRun
from requorum.statefulset.trial import check_admission, check_programs, check_scheduling
from requorum.statefulset.undelete.procedure import Undelete

SETTLE_SECONDS = 40
"""How long pods get to start and to elect a leader. DNS may cache the absence of a new pod for 30 seconds."""

_RECORDED_DATA: dict[str, DataState] = {"-": "", "none": "gone", "damaged": "damaged", "present": "intact"}


def examine_statefulset(run: StatefulSetRun) -> None:
    """Raises RemoteError and DecisionError."""

    def find_unsettled() -> str:
        survey = _complete_from_volumes(run, run.session.surveyor.survey())
        if run.request.decisions.lost or survey.marker:
            survey = replace(survey, has_ordinals=run.session.kubectl.has_ordinals())
        _adopt_survey(run, survey)
        run.diagnosis = _diagnose(run, survey)
        return "unsettled" if run.diagnosis.settling else ""

    run.look_for_backups()
    wait_out(find_unsettled, SETTLE_SECONDS)
    is_healthy = run.current_diagnosis.verdict is Verdict.HEALTHY
    if run.mode == "checks" or (run.mode == "preconditions" and is_healthy):
        run.certificates = survey_certificates(run.session.surveyor, run.survey)
    if run.gives_all_clear:
        losses, _ = compare_with_backups(run)
        run.diagnosis = run.current_diagnosis.refused(losses)
    run.diagnosis = with_performance(run)
    if run.work.is_nearly_full:
        run.diagnosis = run.current_diagnosis.refused(_check_local_room(run, run.work))
    run.session.temporary.dismiss()
    diagnosis = run.current_diagnosis
    if not diagnosis.problems:
        run.prepare_session()
        source = diagnosis.survivor if run.request.undelete and diagnosis.acts else ""
        problems = check_admission(run.session, run.survey, run.work, run.database_size, source)
        run.diagnosis = diagnosis.refused(problems or check_scheduling(run.session, run.survey, run.work.restarted))
    run.surveyed_at = time.monotonic()


def _complete_from_volumes(run: StatefulSetRun, survey: Survey) -> Survey:
    """Look in the members' data for what neither a log nor a pod has shown, such as a peer URL."""
    unknown = find_unknown_settings(survey)
    has_default_url = any(replica.settings.peer_urls == (LOCAL_PEER_URL,) for replica in survey.failed)
    if run.mode in ("checks", "abort") or not survey.failed or "data-dir" in unknown:
        return survey
    if not unknown and not has_default_url:
        return survey
    mountable = []
    for replica in survey.replicas.values():
        if replica.claims and replica.name not in survey.fenced and not find_pod_cause(survey, replica):
            mountable.append(replica)
    run.inspector.use(survey)
    with suppress(RefusalError):  # The diagnosis meets it again, and reports it.
        for name, volume in run.inspector.volumes(mountable).items():
            run.session.surveyor.observer.observe_volume(name, volume)
    return run.session.surveyor.survey()


def _adopt_survey(run: StatefulSetRun, survey: Survey) -> None:
    run.surveyed = survey
    run.recovery = survey.marker.recovery if survey.marker else run.name
    run.inventory = replace(run.inventory, pods=tuple(survey.replicas))
    typed = run.request.decisions
    member_ids = [name for name in typed.lost if re.fullmatch("[0-9a-f]{8,16}", name)]
    run.inventory = replace(run.inventory, decisions=resolve_decisions(run.inventory, typed, member_ids))


def _diagnose(run: StatefulSetRun, survey: Survey) -> Diagnosis:
    if run.mode == "checks" or (run.request.defragment and find_faults(survey)):
        return diagnose_without_volumes(survey)
    if run.mode == "abort":
        return diagnose_without_volumes(survey).with_plan(plan_rollback(survey))

    inspector = run.inspector
    inspector.use(survey)
    if run.request.undelete:
        return _diagnose_undelete(run)
    diagnosis = _plan(run, run.inventory.decisions)

    def diagnose_again(request: Request) -> list[Problem]:
        if request.source != run.request.source:
            raise UnreadDataError  # The inspector has read only what this run's request needs.
        return find_problems(survey, request.decisions, inspector, run.name)

    diagnosis = Trial(run.request, run.inventory, diagnose_again).review(diagnosis)
    run.volumes = dict(inspector.read)
    run.version = inspector.version
    work = diagnosis.plan(Work)
    if work.rebuild and work.forecast:
        run.given = inspector.given
    offsets = {}
    if work.forecast or (work.replacements and not survey.marker):
        offsets = inspector.clocks(work.final_members)
        run.clock_offsets = tuple(offset.certain for offset in offsets.values())
    if not survey.marker:
        diagnosis = diagnosis.refused(check_clocks(offsets))
    sources = work.rebuild.sources if work.rebuild and work.forecast else ()
    idle = [survey.replicas[name] for name in sources if not survey.replicas[name].is_serving]
    has_blank_voter = any(inspector.may_have_voted_blank(pod) for pod in idle if run.volumes[pod.name].wal_end)
    diagnosis = add_missing_writes(
        diagnosis,
        survey,
        run.volumes,
        offsets,
        time.time(),
        has_blank_voter=has_blank_voter,
        read_checkpoints=run.read_checkpoints,
    )
    if work.rebuild and work.rebuild.sources:
        loss = with_doubt(diagnosis.possible_loss, describe_skipped_write(inspector.version))
        diagnosis = replace(diagnosis, possible_loss=loss)
    diagnosis = diagnosis.with_plan(BumpPlan(_decide_bump(run, diagnosis)))
    for name in work.start:
        diagnosis = diagnosis.refused(check_start_script(run.session.temporary, survey.workload, survey.replicas[name]))
    for name in work.replaced:
        diagnosis = diagnosis.refused(check_join_script(survey.workload, survey.replicas[name]))
    if work.repairs:  # No reader has run if the pods that are replaced have no volume.
        diagnosis = diagnosis.refused(check_programs(run.session, survey))
    return diagnosis.refused(_check_local_room(run, work))


def _plan(run: StatefulSetRun, decisions: Decisions) -> Diagnosis:
    """Return the diagnosis for these flags, with the kept data compared with the newest backup."""
    diagnosis = diagnose_statefulset(run.survey, decisions, run.inspector, run.name, run.mode)
    consent = Consent(decisions)
    if not diagnosis.problems:
        kept = list_kept_data(run.survey, diagnosis.plan(Work), run.inspector.read)
        return consider_backups(diagnosis, kept, run.newest_backups, run.request, consent)
    refusal = put_backup_first(diagnosis, run.newest_backups, consent, lambda flags: _plan(run, decisions | flags))
    return refusal if refusal is diagnosis else add_outlook(refusal, run.mode)


def _decide_bump(run: StatefulSetRun, diagnosis: Diagnosis) -> Bump | None:
    """Return the bump of a rebuild. Once its snapshot is made, the marker has the amount."""
    work = diagnosis.plan(Work)
    if work.rebuild is None:
        return None
    if work.forecast is None:
        restored = work.rebuild.restored
        return Bump(restored.bump) if restored and restored.bump else None
    highest = max([work.forecast.highest_revision, *(volume.highest_revision for volume in run.volumes.values())])
    amount = choose_amount(work.forecast.revision, highest, run.agreed_time)
    return decide_bump(run.inventory.etcd.bump_revision, amount, is_lossless=diagnosis.is_lossless)


def _diagnose_undelete(run: StatefulSetRun) -> Diagnosis:
    undelete = Undelete(run)
    run.diagnosis = undelete.give_own_verdict(
        lambda: diagnose_statefulset(run.survey, run.inventory.decisions, run.inspector, run.name, run.mode)
    )
    diagnosis = undelete.diagnose(run.diagnosis)
    return diagnosis.refused(_check_local_room(run, Work())) if diagnosis.acts else diagnosis


def _check_local_room(run: StatefulSetRun, work: Work) -> list[Problem]:
    needed = run.database_size if work.repairs or run.request.undelete else 0
    if work.forecast:
        needed = work.forecast.size + sum(path.stat().st_size for path in run.scratch.glob("*/member/*/*"))
    if not needed:
        return []
    run.place_copies(needed)
    room = measure_locally(find_existing(run.backup_folder))
    place = Place("", f"{run.backup_folder.parent} on the control node", room, OTHER_DIRECTORY)
    return check_room("backup-no-space", place, needed, "the backups")


def record_members(run: StatefulSetRun) -> None:
    for replica in run.survey.replicas.values():
        state: MemberState = "stopped"
        if replica.is_serving:
            state = "serving"
        elif replica.holder or replica.name in run.survey.fenced or (replica.pod and replica.pod.is_parked):
            state = "fenced"
        elif replica.obstacle:
            state = "unknown"
        elif replica.is_running:
            state = "not-serving"
        description = describe_replica(replica, run.volumes.get(replica.name))
        description["node"] = replica.pod.node if replica.pod else ""
        description["claims"] = ", ".join(replica.claims)
        description["settings"] = lines(*replica.settings.describe())
        description["log"] = lines(*replica.log.errors)
        pairs = tuple((label, text) for label, text in description.items() if text)
        data = "" if replica.is_serving else _RECORDED_DATA[description["data"]]
        run.journal.add(HostSurveyed(replica.name, not replica.node_error, pairs, state, data=data))


def record_store(run: StatefulSetRun) -> None:
    """Journal the size of the newest data. A resumed recovery may already have changed it, and records nothing."""
    stores = [
        StoreMeasured("before", replica.name, replica.revision, replica.key_count) for replica in run.survey.serving
    ]
    if not stores:
        stores = [
            StoreMeasured("before", name, volume.revision, volume.key_count) for name, volume in run.volumes.items()
        ]
    newest = max(stores, key=lambda store: store.revision, default=None)
    if newest and newest.revision and run.changes and not run.survey.marker:
        run.journal.add(newest)


def describe_replica(replica: Replica, volume: Volume | None) -> dict[str, str]:
    """Return a member's cells in the members table. A dash stands for a value that was not read."""
    revision = replica.revision
    if not revision and volume and volume.has_writes:
        revision = volume.revision
    etcd = "down"
    if replica.is_serving:
        etcd = describe_alarms(replica.status.errors if replica.status else ()) or "serving"
    elif replica.obstacle:
        etcd = f"cannot ask ({replica.obstacle.value})"
    elif replica.node_error:
        etcd = "-"
    elif replica.status and replica.status.is_learner:
        etcd = "learner"
    elif replica.is_running:
        etcd = "not serving"
    return {
        "pod state": _pod_state(replica),
        "etcd state": etcd,
        "data": _data_state(volume),
        "revision": str(revision or "-"),
    }


def _pod_state(replica: Replica) -> str:
    pod = replica.pod
    if pod is None:
        return "held" if replica.holder else "absent"
    if replica.node_error:
        return "unreachable"
    if pod.is_parked:
        return "stopped"
    if pod.is_terminating:
        return "Terminating"
    return "Running" if pod.is_running else pod.holdup.reason or "not running"


def _data_state(volume: Volume | None) -> str:
    if volume is None or volume.obstacle:
        return "-"
    if not volume.has_writes:
        return "none"
    return "damaged" if volume.damage else "present"


def record_diagnosis(run: StatefulSetRun) -> None:
    survey = run.survey
    checkpoint = take_pods_checkpoint("check", run.began_at, survey, run.session) if run.mode == "checks" else None
    record = run.make_verdict_record(checkpoint, has_alarm=survey.has_alarm(NOSPACE) or survey.has_alarm(CORRUPT))
    run.journal.add(replace(record, past_no_return=is_past_no_return(survey)))
