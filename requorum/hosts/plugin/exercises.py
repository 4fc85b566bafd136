"""Begin a preview or a drill: assume its outage for the plan and, in a confirmed drill, bring that outage about.

Invariant: a drill stops no member until every precondition that a serving cluster can show has been met, with the
drill's own snapshot on the disk.
"""

from dataclasses import replace

import pytest

from requorum.audit.journal.records import BackupVerified
from requorum.common import invocation
from requorum.common.threads import read_each
from requorum.common.wording import command, lines
from requorum.hosts import operations
from requorum.hosts.diagnosis.drills import has_intact_data
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.plugin.drill_ending import PREPARING_STEP
from requorum.hosts.plugin.early_changes import apply_on_hosts
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.decision import decide
from requorum.hosts.procedures.drill.procedure import assume_drill, find_obstacle, is_interrupted_stop, reserve_snapshot
from requorum.hosts.procedures.preview import assume_loss
from requorum.hosts.recovery.backups.member_copies import verified_revision
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.histories import read_busy_member
from requorum.plugin.cluster import EarlyChangeError
from requorum.plugin.outcome import FIX, RERUN
from requorum.plugin.output.confirm import EarlyResults, NotConfirmedError
from requorum.plugin.output.layout import unique
from requorum.remote import RemoteError
from requorum.run.base_run import ByType
from requorum.run.change import Change
from requorum.run.diagnosis import Exercise
from requorum.run.site_history import recall_history
from requorum.run.verdict import Verdict
lazy from requorum.plugin.preconditions import evaluate_preconditions


def read_serving_members(run: Run) -> None:
    """Add the members' files to the survey of a drill. An ordinary survey reads them only once etcd has stopped."""
    if not run.request.drill or run.own_markers:
        return

    def read(name: str) -> HostFacts:
        facts = run.reached[name]
        data = run.surveyor.data(facts)
        if data.busy:
            data = read_busy_member(run.remotes[name], facts)
        return replace(facts, live_data=data)

    unread = [name for name, facts in run.reached.items() if facts.api.is_healthy and facts.live_data is None]
    run.survey = {**run.survey, **read_each(unread, read)}


def assume_outage(run: Run, *, has_snapshot: bool = False) -> None:
    """Put the outage of a preview or a new drill in place of a fresh diagnosis. Raises NotConfirmedError."""
    if run.request.assume_lost:
        _require_healthy(run, "--assume-lost")
        _adopt(run, assume_loss(run, _find_lost(run)))
    elif run.request.drill and run.mode != "abort" and not _has_only_recovery_left(run):
        if not is_interrupted_stop(run):
            _require_healthy(run, "--drill")
        if obstacle := find_obstacle(run):
            raise NotConfirmedError(obstacle, "Correct that, or preview the outage with `--assume-lost HOSTS`.")
        if not has_snapshot:
            survivor = run.current_diagnosis.survivor
            run.survey = {**run.survey, survivor: reserve_snapshot(run.reached[survivor])}
        _adopt(run, assume_drill(run))


def _has_only_recovery_left(run: Run) -> bool:
    """Return whether an earlier run of the drill has stopped the majority, so that this one resumes its recovery."""
    if any(marker.drill for marker in run.own_markers):
        return not is_interrupted_stop(run)
    return bool(run.inventory.steps and run.is_idle and recall_history(run, (), is_maintenance=False).pending)


def _require_healthy(run: Run, flag: str) -> None:
    diagnosis = run.current_diagnosis
    if diagnosis.verdict is Verdict.HEALTHY and diagnosis.may_continue:
        return
    is_healthy = diagnosis.verdict is Verdict.HEALTHY
    reason = "the survey has found a fault" if is_healthy else f"the verdict is {diagnosis.reported_verdict.value}"
    advice = lines("To see what the cluster needs, run:", command(invocation.plain("plan")))
    raise NotConfirmedError(f"{flag} needs a healthy cluster, but {reason}.", advice)


def _find_lost(run: Run) -> tuple[str, ...]:
    lost, members = run.request.assume_lost, run.current_diagnosis.members
    if outside := [name for name in lost if name not in members]:
        advice = f"Choose among the members: {', '.join(members)}."
        raise NotConfirmedError(f"--assume-lost names {outside[0]}, which is not a member.", advice)
    if len(lost) == len(members):
        raise NotConfirmedError(
            "Without the data of any member, only a restore from a backup is left.",
            lines("To see that procedure, run:", command(invocation.command("plan", restore="SNAPSHOT"))),
        )
    return lost


def _adopt(run: Run, outage: HostDiagnosis) -> None:
    """Add the plans of a real outage, such as the bump. A host that could not join again rules a drill out."""
    run.assumed = outage
    decided = decide(run, outage)
    run.assumed = None
    if not decided.has_plan(Exercise) or (run.request.drill and decided.missing):
        causes = [problem.headline for problem in decided.left_out]
        raise NotConfirmedError(
            lines("Not every host could join the cluster again.", *causes),
            lines("Correct that. To see what else a recovery needs, run:", command(invocation.plain("preconditions"))),
        )
    run.adopt(decided)
    run.assumed = decided


def require_ready(config: pytest.Config, run: Run) -> None:
    """Evaluate the preconditions of all steps for the drill's outage. Raises NotConfirmedError if one would stop it."""
    diagnosis = run.diagnosis
    resources = run.resources
    run.resources = ByType()  # Those of the evaluation would go on reading its temporary journal.
    try:
        problems = evaluate_preconditions(config, run, only_blocking=True)
    finally:
        run.resources.close()
        run.resources = resources
        run.diagnosis = diagnosis
    if problems:
        causes = unique(f"[{problem.code}] {problem.headline}" for problem in problems)
        remedies = unique(problem.remedy for problem in problems)
        raise NotConfirmedError(lines("The drill could not finish.", *causes), lines(*remedies) or FIX)


def stop_majority(config: pytest.Config, run: Run) -> None:
    """Mark and back up every host, stop the drill's majority, and survey the outage.

    Raises EarlyChangeError, NotConfirmedError and RemoteError.
    """
    try:
        _prepare(run)
        # The snapshot now takes room, clients have written more, and an image's programs have shown their version.
        stopped = run.current_diagnosis.plan(Exercise).hosts
        _survey_again(run)
        assume_outage(run, has_snapshot=True)
        if run.current_diagnosis.plan(Exercise).hosts != stopped:
            raise EarlyChangeError("The cluster has changed since you confirmed.", RERUN)
        require_ready(config, run)

        fences = {name: operations.fence.fence_host(run.reached[name]) for name in stopped}
        _apply(run, "stop_for_drill", 8.5, "Stop the member for the drill", fences)
        _survey_again(run)
    finally:
        run.assumed = None
    inspection.record_verdict(run)
    diagnosis = run.current_diagnosis
    if diagnosis.verdict is not Verdict.LOST or not run.acts:
        causes = [problem.headline for problem in diagnosis.problems] or _list_failed_hosts(run)
        raise EarlyChangeError(
            lines(f"The drill has stopped {', '.join(stopped)}, but cannot go on.", *causes), _advise()
        )


def _prepare(run: Run) -> None:
    cluster = Cluster(run)
    survivor = cluster.survivor
    backup = cluster.backup.on_host
    preparations = {}
    for facts in sorted(cluster.reached, key=lambda facts: facts.name != survivor.name):  # As in step 20.
        preparations[facts.name] = [
            *operations.marker.write_marker(facts, run.marker, before_force=facts.name != survivor.name),
            *operations.image_tools.extract_tools(facts),
            *operations.backup.back_up_configuration(facts, backup),
        ]
    preparations[survivor.name] += operations.backup.save_snapshot(survivor.surveyed, backup, "before")
    _apply(run, PREPARING_STEP, 8, "Mark and back up the host for the drill", preparations)
    _verify_snapshot(run, cluster)


def _survey_again(run: Run) -> None:
    run.assumed = None
    run.local_state.put(EarlyResults())  # They were for the earlier survey.
    inspection.examine(run)


def _list_failed_hosts(run: Run) -> list[str]:
    """Return what has happened to the hosts that have failed since the drill began."""
    failures = []
    for name in run.survey:
        if name not in run.reached:
            failures.append(f"{name} has become unreachable.")
        elif not has_intact_data(run.reached[name]):
            failures.append(f"The data of {name} is gone or cannot be read.")
    return failures


def _apply(run: Run, name: str, number: float, title: str, changes: dict[str, list[Change]]) -> None:
    """Apply the changes host by host. A failure ends the drill before the next host is touched."""
    for host, own in changes.items():
        if errors := apply_on_hosts(run, name, number, title, {host: own}):
            raise EarlyChangeError(f"The drill cannot go on with {host}: {errors[host]}", _advise())


def _verify_snapshot(run: Run, cluster: Cluster) -> None:
    survivor = cluster.survivor
    directory = cluster.backup.snapshot("before", survivor.surveyed)
    step = f"{PREPARING_STEP}[{survivor.name}]"
    try:
        with run.running(step, survivor.name):
            revision, _ = verified_revision(cluster, survivor, directory / "snapshot.db")
    except RemoteError as error:
        raise EarlyChangeError(f"The snapshot cannot be verified: {error.found}", _advise()) from None
    run.journal.add(BackupVerified(step, survivor.name, str(directory), "", "", f"revision {revision}"))


def _advise() -> str:
    """Return the advice for a drill that an abort cannot end. If one can, the ending advises that instead."""
    return lines("To end the drill, run:", command(invocation.plain("recovery")))
