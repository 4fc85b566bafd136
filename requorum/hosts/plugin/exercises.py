"""Begin a preview or a drill: assume its outage for the plan and, in a confirmed drill, bring that outage about."""

from requorum.audit.journal.records import BackupVerified
from requorum.common import invocation
from requorum.common.wording import command, lines
from requorum.hosts import operations
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.plugin.early_changes import apply_on_hosts
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.decision import decide
from requorum.hosts.procedures.drill.procedure import assume_drill, find_obstacle, is_interrupted_stop
from requorum.hosts.procedures.preview import assume_loss
from requorum.hosts.recovery.backups.member_copies import verified_revision
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.run import Run
from requorum.plugin.cluster import EarlyChangeError
from requorum.plugin.output.confirm import EarlyResults, NotConfirmedError
from requorum.remote import RemoteError
from requorum.run.change import Change
from requorum.run.diagnosis import Exercise
from requorum.run.site_history import recall_history
from requorum.run.verdict import Verdict


def assume_outage(run: Run) -> None:
    """Put the outage of a preview or a new drill in place of a fresh diagnosis. Raises NotConfirmedError."""
    if run.request.assume_lost:
        _require_healthy(run, "--assume-lost")
        _adopt(run, assume_loss(run, _find_lost(run)))
    elif run.request.drill and run.mode != "abort" and not _has_only_recovery_left(run):
        if not is_interrupted_stop(run):
            _require_healthy(run, "--drill")
        if obstacle := find_obstacle(run):
            raise NotConfirmedError(obstacle, "Correct that, or preview the outage with `--assume-lost HOSTS`.")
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


def stop_majority(run: Run) -> None:
    """Mark and back up every host, stop the drill's majority, and survey the outage. Raises EarlyChangeError."""
    cluster, marker = Cluster(run), run.marker
    survivor, backup = cluster.survivor, cluster.backup.on_host
    preparations = {}
    for facts in sorted(cluster.reached, key=lambda facts: facts.name != survivor.name):  # As in step 20.
        preparations[facts.name] = [
            *operations.marker.write_marker(facts, marker),
            *operations.image_tools.extract_tools(facts),
            *operations.backup.back_up_configuration(facts, backup),
        ]
    preparations[survivor.name] += operations.backup.save_snapshot(survivor.surveyed, backup, "before")
    _apply(run, "prepare_drill", 8, "Mark and back up the host for the drill", preparations)
    _verify_snapshot(run, cluster)

    stopped = run.current_diagnosis.plan(Exercise).hosts
    fences = {name: operations.fence.fence_host(run.reached[name]) for name in stopped}
    _apply(run, "stop_for_drill", 8.5, "Stop the member for the drill", fences)

    run.assumed = None
    run.local_state.put(EarlyResults())  # They were for the assumed outage.
    try:
        inspection.examine(run)
    except RemoteError as error:
        raise EarlyChangeError(f"The survey of {error.host} failed: {error.found}", _advise_ending()) from None
    inspection.record_verdict(run)
    diagnosis = run.current_diagnosis
    if diagnosis.verdict is not Verdict.LOST or not run.acts:
        causes = [problem.headline for problem in diagnosis.problems]
        reason = (
            f"The drill has stopped {', '.join(stopped)}, but cannot go on: the verdict is {diagnosis.verdict.value}."
        )
        raise EarlyChangeError(lines(reason, *causes), _advise_ending())


def _apply(run: Run, name: str, number: float, title: str, changes: dict[str, list[Change]]) -> None:
    """Apply the changes host by host. A failure ends the drill before the next host is touched."""
    for host, own in changes.items():
        if errors := apply_on_hosts(run, name, number, title, {host: own}):
            raise EarlyChangeError(f"The drill cannot go on with {host}: {errors[host]}", _advise_ending())


def _verify_snapshot(run: Run, cluster: Cluster) -> None:
    survivor = cluster.survivor
    directory = cluster.backup.snapshot("before", survivor.surveyed)
    step = f"prepare_drill[{survivor.name}]"
    try:
        with run.running(step, survivor.name):
            revision, _ = verified_revision(cluster, survivor, directory / "snapshot.db")
    except RemoteError as error:
        raise EarlyChangeError(f"The snapshot cannot be verified: {error.found}", _advise_ending()) from None
    run.journal.add(BackupVerified(step, survivor.name, str(directory), "", "", f"revision {revision}"))


def _advise_ending() -> str:
    return lines("To end the drill and start any stopped member, run:", command(invocation.plain("abort")))
