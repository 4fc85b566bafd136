"""Decide whether an unfinished recovery can be rolled back."""

from __future__ import annotations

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
    marker = survey.marker
    if marker is None:
        return RollbackPlan()
    plan = RollbackPlan(marker.recovery, operator=marker.operator, hosts=tuple(survey.replicas))
    if reason := _find_no_return(survey, marker):
        remedy = lines("Finish the recovery instead:", command(invocation.command("recovery")))
        return replace(plan, problems=(Problem("abort-too-late", "", reason, remedy),))

    if marker.rebuild and (problems := tuple(check_start_without_quorum(survey))):
        return replace(plan, problems=problems)

    actions = ["Requorum's pods and its marker are removed."]
    left = []
    if marker.rebuild:
        replicas = marker.fence.size - len(marker.fence.pods) if marker.fence else marker.replicas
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
    if rebuild.stage in ("installing", "starting"):
        holders = {replica.holder.uid for replica in survey.replicas.values() if replica.holder}
        released = [uid for uid in rebuild.holders if uid not in holders]
        if len(released) >= quorum_of(len(rebuild.pods)):
            return "The restored cluster may have started and accepted writes."
    return ""
