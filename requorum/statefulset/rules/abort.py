"""Decide whether an unfinished recovery can be rolled back."""

from dataclasses import replace

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.text import plural
from requorum.common.wording import command, lines
from requorum.etcd.storage.membership import quorum_of
from requorum.run.diagnosis import RollbackPlan
from requorum.statefulset.facts.marker import Marker
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.rules.traps import check_start_without_quorum, describe_removal_hook


def plan_rollback(survey: Survey) -> RollbackPlan:
    """Return what `abort` would undo and what it would leave, or the problems for which it is refused."""
    marker = survey.marker
    if marker is None:
        return RollbackPlan()
    plan = RollbackPlan(marker.recovery, operator=marker.operator, hosts=tuple(survey.replicas))
    reason = _find_no_return(survey, marker)
    if reason:
        remedy = lines("Finish the recovery instead:", command(invocation.command("recovery")))
        return replace(plan, problems=(Problem("abort-too-late", "", reason, remedy),))

    actions = ["Requorum's pods and its marker are removed."]
    left = []
    if marker.rebuild:
        # The old members start again without quorum, at which a chart may overwrite the files that were put back.
        problems = tuple(check_start_without_quorum(survey))
        if problems:
            return replace(plan, problems=problems)
        replicas = marker.replicas
        if marker.fence:  # The pods that an earlier recovery has fenced must stay fenced.
            replicas = marker.fence.size - len(marker.fence.pods)
        actions.insert(0, f"The old files are put back, and the StatefulSet gets {plural(replicas, 'replica')}.")
        left.append("The earlier pods and their logs cannot be brought back.")
    else:
        actions.insert(0, "The members that Requorum has stopped get new pods.")
        left.append("Members that the recovery has started keep running.")
    if describe_removal_hook(survey.workload):
        left.append("If the chart's preStop hook has removed a member, it stays removed.")
    return replace(plan, actions=tuple(actions), left=tuple(left))


def is_past_no_return(survey: Survey) -> bool:
    return survey.marker is not None and bool(_find_no_return(survey, survey.marker))


def _find_no_return(survey: Survey, marker: Marker) -> str:
    """Return how the point of no return was or may have been passed; empty if it was not."""
    rebuild = marker.rebuild
    if rebuild is None:
        return "The repair has begun to change the member list or the data." if marker.is_past_no_return else ""
    # Before the installation, and during a rollback, no member is started with restored data.
    if rebuild.stage not in ("installing", "starting"):
        return ""
    # A maintenance pod holds a member's name, so that the member cannot start. Once a majority of those pods is gone,
    # the restored cluster may have accepted writes, which the old files lack.
    holders = {replica.holder.uid for replica in survey.replicas.values() if replica.holder}
    released = [uid for uid in rebuild.holders if uid not in holders]
    if len(released) >= quorum_of(len(rebuild.pods)):
        return "The restored cluster may have started and accepted writes."
    return ""
