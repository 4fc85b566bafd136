"""Work out from the recovery markers whether an unfinished recovery can be rolled back, and plan the rollback.

The point of no return is the first change to the member list: the forced start or, with quorum, the removal or addition of a
member. In a restore, it is the first start on the restored data. Everything before it can be rolled back. After it, the
recovery can only be finished.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.parsing.urls import host_of
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import set_lost
from requorum.etcd.restore import Restore
from requorum.hosts.diagnosis.assessment.hosts import find_discarded_before_abort
from requorum.hosts.diagnosis.drills import has_drill_majority, has_intact_data, is_drill_before_force
from requorum.hosts.diagnosis.endpoints import host_addresses
from requorum.hosts.diagnosis.hazards.blockers import duplicate_machines, find_blockers
from requorum.hosts.diagnosis.hazards.misplaced_data import is_empty_host
from requorum.hosts.diagnosis.keep_stopped import fence_advice, stays_stopped
from requorum.hosts.diagnosis.lineage import own_id, removed_by
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.preflight.certificates import EXPIRING
from requorum.hosts.diagnosis.preflight.runtime import duplicate_manifests, needs_restart_on_abort
from requorum.hosts.diagnosis.rollback import (
    HostRollbackPlan,
    client_actions,
    finish_advice,
    is_marker_lost,
    left_to_undo,
    restoring_actions,
)
from requorum.hosts.diagnosis.unfinished_repairs import is_only_repair
from requorum.hosts.diagnosis.unreachable import (
    Survey,
    is_declared_lost,
    known_members,
    reached_hosts,
    with_login_advice,
)
from requorum.hosts.diagnosis.verdict.unstarted import unstarted_members
from requorum.hosts.diagnosis.wording import resume_command
from requorum.hosts.facts.bump import is_swapping
from requorum.hosts.facts.client_host import AnyFacts, ClientHostFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import PATH, Marker, id_of, urls_of
from requorum.hosts.facts.restore import started_hosts
from requorum.hosts.facts.without_member import EmptiedHost, HostWithoutMember, describe_absence
from requorum.inventory import Inventory
from requorum.run.unknown import UnreachableHost


def plan_rollback(
    inventory: Inventory, survey: Survey, client_hosts: Mapping[str, ClientHostFacts | UnreachableHost] | None = None
) -> HostRollbackPlan:
    """Plan the rollback on the etcd hosts, and on the client-only hosts, which have no markers."""
    client_hosts = client_hosts or {}
    reached = reached_hosts(survey)
    marked = [facts for facts in reached if facts.marker]
    markers = {facts.name: facts.marker for facts in reached if facts.marker}
    unreachable = [facts for facts in survey.values() if isinstance(facts, UnreachableHost)]
    # The reason is left out: it varies between surveys (timeout, no route), and this text is what the operator confirms.
    left = [_describe_uninspected(host) for host in unreachable]
    left += [line for facts in reached for line in (*_describe_remaining_fence(facts), *_describe_earlier_force(facts))]
    # The majority that a drill has stopped must not wait for another host. That one is rolled back when it returns.
    uninspected = [] if has_drill_majority(reached) else _check_all_inspected(unreachable, inventory)
    if not markers:
        return HostRollbackPlan(problems=tuple(uninspected), left=tuple(left))

    clients = [facts for facts in client_hosts.values() if isinstance(facts, ClientHostFacts)]
    # A recovery that forces a new cluster restarts no client before that. And without quorum, a client may not start again.
    is_down = any(marker.forces or marker.restore for marker in markers.values())
    discarded = find_discarded_before_abort(inventory, survey)
    kept = [facts for facts in reached if facts.name not in discarded]
    restarts = not is_down and any(facts.api.is_healthy for facts in kept)
    if not restarts:
        left += _describe_skipped_restarts([*marked, *clients])

    problems = [
        *find_blockers(reached, inventory),
        *duplicate_manifests(reached),
        *_check_empty_hosts_stopped(reached, kept),
        *duplicate_machines(clients, reached, inventory.all_names),
    ]
    # The markers of one recovery differ in each host's own values. Without those, each is checked once.
    distinct_markers = {replace(marker, found=None, is_before_force=False) for marker in markers.values()}
    for marker in sorted(distinct_markers, key=lambda marker: marker.recovery):
        doubts = check_membership(marker, inventory, survey)
        if doubts and _can_ignore(doubts, marker, reached):
            left.append(
                "The members have changed since the repair began, or cannot be verified. They stay as they are."
            )
        else:
            problems += doubts
    problems += uninspected
    problems += [_unreachable_client(host) for host in client_hosts.values() if isinstance(host, UnreachableHost)]
    problems += [problem for facts in reached for problem in _check_restorable(facts)]

    newest = max(markers.values(), key=lambda marker: marker.recovery)
    no_action = "Remove the marker." if newest.repairs else "Only remove the marker."
    return HostRollbackPlan(
        recovery=newest.recovery,
        survivor=newest.survivor,
        operator=newest.operator,
        hosts=tuple(name for name in inventory.host_names if name in markers),
        actions=(
            *(f"{facts.name}: {' '.join(rollback_actions(facts)) or no_action}" for facts in marked),
            *(f"{facts.name}: {' '.join(actions)}" for facts in clients if (actions := client_actions(facts))),
        ),
        problems=tuple(problems),
        left=tuple(left),
        restores_hosts=bool(left_to_undo(newest, survey)) and not _leaves_members_alone(newest, reached),
        restarts=restarts,
    )


def rollback_actions(facts: HostFacts) -> list[str]:
    """Describe what the rollback does on a host that has a marker, in order."""
    baseline = facts.baseline
    if baseline is None or not baseline.runs or facts.processes:
        return restoring_actions(facts)
    start = "Start etcd." if baseline.starts else "Leave etcd stopped: it has no data to start from."
    return [*restoring_actions(facts), start]


# What the rollback leaves


def _describe_skipped_restarts(hosts: Sequence[AnyFacts]) -> list[str]:
    """Describe the clients that may be running with the edited configuration, when the rollback cannot restart them."""
    return [
        f"{facts.name}: {client.path} is restored, but the processes that read it are not restarted. "
        f"They may keep using other endpoints. Restart them once etcd has quorum.\n{client.restart_advice}"
        for facts in hosts
        for client in facts.clients.values()
        if client.original and client.should_run and any(map(client.may_have_restarted, client.restart_files))
    ]


def _describe_remaining_fence(facts: HostFacts) -> list[str]:
    """Describe a fence that stays: it predates this recovery, or it was put on a removed member with stale data."""
    baseline = facts.baseline
    was_fenced = baseline is not None and baseline.fenced
    ends_fenced = facts.unit.fenced or facts.fence_lifted
    if was_fenced and not ends_fenced:
        return [
            f"{facts.name}: The fence from before the recovery stays lifted. etcd was running despite it, or is healthy "
            "now, and the fence would block its next start."
        ]
    if not ends_fenced or (facts.marker and not was_fenced):
        return []
    unmarked = "" if facts.marker else " It has no recovery marker."
    return [
        f"{facts.name} stays fenced, because its member was removed or is not meant to rejoin.{unmarked} "
        f"Do not start etcd there. To see what to do, run `{invocation.command('plan')}`."
    ]


def _describe_earlier_force(facts: HostFacts) -> list[str]:
    """Describe a forced start by an earlier recovery. A rollback returns to the state after it."""
    earlier = facts.forced_by
    if earlier is not None and facts.marker is not None and earlier.recovery == facts.marker.recovery:
        earlier = earlier.earlier
    if earlier is None:
        return []
    return [
        f"The earlier recovery {earlier.recovery} forced a new cluster on {facts.name}. "
        "That is not rolled back, and the members that it removed stay removed."
    ]


# What prevents the rollback


def check_membership(marker: Marker, inventory: Inventory, survey: Survey) -> list[Problem]:
    """Return why the members that a recovery began with may not be the cluster any more."""
    discarded = find_discarded_before_abort(inventory, survey)
    kept = [facts for facts in reached_hosts(survey) if facts.name not in discarded]
    return [
        *_check_before_point_of_no_return(marker, survey, kept),
        *_check_survivor_marked(marker, survey),
        *_check_members_in_inventory(marker, inventory, survey, kept),
    ]


def _can_ignore(doubts: Sequence[Problem], marker: Marker, reached: Sequence[HostFacts]) -> bool:
    """Return whether an abort is safe and complete despite these findings of `check_membership`."""
    if not _leaves_members_alone(marker, reached):
        return False
    if any(facts.forced or facts.unit.forced for facts in reached):
        return False  # Someone is forcing a new cluster by hand, which only a recovery can finish.
    # A renewal never changes the member list. Any other repair may have come with a removal, which has to be finished.
    is_renewal = any(key.startswith(EXPIRING) for work in marker.repairs for key, _ in work.details)
    return is_renewal or not any(problem.code == "abort-too-late" for problem in doubts)


def _leaves_members_alone(marker: Marker, reached: Sequence[HostFacts]) -> bool:
    """Return whether this is a repair that has taken no member out, and whose abort starts none."""
    if not is_only_repair(marker, reached):
        return False
    return not any(facts.baseline and facts.baseline.starts and not facts.processes for facts in reached)


def _check_empty_hosts_stopped(reached: Sequence[HostFacts], kept: Sequence[HostFacts]) -> list[Problem]:
    """Return the emptied and discarded hosts that could form another cluster while the survivor's pod restarts."""
    survivors = [facts.name for facts in reached if needs_restart_on_abort(facts)]
    if not survivors:
        return []
    problems = []
    for facts in reached:
        is_hidden = facts.machine.data_hidden and not facts.api.is_healthy
        lacks_kept_data = facts not in kept or is_empty_host(facts) or is_hidden
        if not lacks_kept_data or facts.name in survivors or stays_stopped(facts):
            continue
        summary = (
            "The host lacks the data that is kept, and its etcd can start. It would form another cluster while etcd on "
            f"{', '.join(survivors)} restarts to get its liveness probe back."
        )
        remedy = fence_advice(facts, "To continue", invocation.command("abort", adding=Decisions(fence=True)))
        problems.append(Problem("abort-empty-host-can-start", facts.name, summary, remedy))
    return problems


def _check_all_inspected(unreachable: Sequence[UnreachableHost], inventory: Inventory) -> list[Problem]:
    """Return the unreachable hosts that do not count as lost. They matter even if no other host has a marker."""
    unseen = [host for host in unreachable if not isinstance(host, EmptiedHost)]
    return [_uninspected_problem(host) for host in unseen if host.alive or not inventory.consent.is_lost(host.name)]


def _describe_uninspected(host: UnreachableHost) -> str:
    if isinstance(host, HostWithoutMember):
        return f"{host.name} {describe_absence(host)}. An abort does not start its launcher."
    return f"{host.name} is unreachable and was not inspected."


def _uninspected_problem(host: UnreachableHost) -> Problem:
    summary = f"The host is unreachable: {host.reason.rstrip('.')}. An unfinished recovery may have fenced it."
    problem = Problem("abort-host-unreachable", host.name, summary, evidence=Evidence.UNREACHABLE_HOST)
    if host.alive:
        advice = with_login_advice(problem, host).remedy
        return replace(
            problem, remedy=f"{host.name} {host.responder}, but the login failed.\n{advice}\nThen abort again."
        )
    remedy = (
        f"Bring up {host.name}, then abort again.\n"
        f"If it will not come back, {set_lost(host.name)}.\n"
        f"It is then left as it is, and you can roll it back with {invocation.name('abort')} if it returns."
    )
    return replace(problem, remedy=remedy, decisions=Decisions(lost=(host.name,)))


def _unreachable_client(host: UnreachableHost) -> Problem:
    return Problem(
        "abort-client-unreachable",
        host.name,
        f"The host is unreachable: {host.reason.rstrip('.')}. This recovery may have edited its etcd endpoints.",
        f"Bring up {host.name}, then abort again.\n"
        "If it will not come back, remove it from the inventory. It is then left as it is.",
    )


def _check_survivor_marked(marker: Marker, survey: Survey) -> list[Problem]:
    if not is_marker_lost(marker, survey):
        return []
    return [
        Problem(
            "abort-survivor-marker-lost",
            marker.survivor,
            f"This is the survivor of recovery {marker.recovery}, but its marker {PATH} is gone and etcd is not running. "
            f"Its original state is unknown. {', '.join(left_to_undo(marker, survey))} must not start without it, "
            "because a host without data would bootstrap its own cluster.",
            HostRollbackPlan(marker.recovery, marker.survivor).missing_marker_advice,
        )
    ]


def _check_before_point_of_no_return(marker: Marker, survey: Survey, kept: Sequence[HostFacts]) -> list[Problem]:
    """Check that the member list is unchanged. Only the hosts in `kept` show that: the others have another history."""
    if marker.restore:
        return _check_restore_not_started(marker, marker.restore, survey)
    survivor = survey.get(marker.survivor)
    if not isinstance(survivor, HostFacts):
        if is_drill_before_force(kept) and has_drill_majority(kept):
            intact = next(filter(has_intact_data, kept))
            return _check_member_list_unchanged(marker, intact, member_lines(intact))
        state = (
            f"{describe_absence(survivor)}: {survivor.reason.rstrip('.')}" if survivor else "is not in the inventory"
        )
        summary = f"The survivor {state}. Whether a new cluster was forced on it is unknown."
        remedy = f"Bring up {marker.survivor}, then abort again.\nIf it will not come back: {finish_advice()}"
        return [Problem("abort-survivor-unreachable", marker.survivor, summary, remedy)]
    if survivor.forced and not survivor.was_found_forced:
        return [
            Problem("abort-too-late", marker.survivor, "etcd is running with --force-new-cluster.", finish_advice())
        ]
    if is_swapping(survivor, is_discarded=survivor not in kept):
        return _too_late(marker.survivor, "The data is being replaced with a forced copy.")
    if survivor.forced_by_marker and len(marker.members) == 1:  # A forced start does not change such a member list.
        return _too_late(marker.survivor, "The forced start has begun, and etcd may have new writes.")
    # If the other members were started again, they could form the old quorum next to the cluster that removed them.
    if survivor in kept and (removers := ", ".join(removed_by(survivor, kept))):
        removal = f"{removers} has permanently removed the member on {marker.survivor}"
        return _too_late("", f"{removal}, as a manual forced start does, and may have accepted writes since.")
    healthy = [facts for facts in kept if facts.api.is_healthy]
    witness = survivor if survivor in healthy or not healthy else healthy[0]
    return _check_member_list_unchanged(marker, witness, member_lines(witness) if witness in kept else ())


def _check_restore_not_started(marker: Marker, restore: Restore, survey: Survey) -> list[Problem]:
    """Return a problem if etcd has been allowed to start on the restored data. It may have accepted writes since."""
    reached = reached_hosts(survey)
    finished = [f.name for f in reached if f.restored_by and f.restored_by.recovery == marker.recovery]
    hosts = ", ".join(dict.fromkeys((*started_hosts(reached), *finished)))
    reason = f"The restored cluster was allowed to start on {hosts}, and may have new writes."
    return _too_late("", reason, f"Finish the restore:\n{resume_command(restore)}") if hosts else []


def _check_member_list_unchanged(marker: Marker, facts: HostFacts, now: Sequence[str]) -> list[Problem]:
    if not now or not marker.members:
        reason = facts.data.error.rstrip(".") if facts.data and facts.data.error else "the host reports none"
        unknown = (
            "The marker does not record the original member list."
            if now
            else f"The member list of {facts.name} is unknown: {reason}."
        )
        return [
            Problem(
                "abort-member-list-unknown",
                "",
                f"{unknown} The point of no return may have passed.",
                "Fix whatever prevents the member list from being read, then abort again.\n"
                f"Or finish the recovery: run `{invocation.command('recovery')}`.",
            )
        ]
    # Markers written by early versions also list members whose addition etcd had rejected.
    rejected: frozenset[int] = frozenset() if facts.data is None else facts.data.rejected
    before = [line for line in marker.members if id_of(line) not in rejected]
    removed = [line for line in before if line not in now]
    added = [line for line in now if line not in before]
    if not (removed or added):
        return []
    lines = [
        f"The member list on {facts.name} has changed since recovery {marker.recovery} began, "
        "and an abort cannot restore it.",
        *(f"Removed: {line}" for line in removed),
        *(f"Added: {line}" for line in added),
    ]
    return _too_late("", "\n".join(lines))


def _too_late(host: str, reason: str, remedy: str = "") -> list[Problem]:
    return [Problem("abort-too-late", host, f"The point of no return has passed. {reason}", remedy or finish_advice())]


def _check_members_in_inventory(
    marker: Marker, inventory: Inventory, survey: Survey, kept: Sequence[HostFacts]
) -> list[Problem]:
    """Return the original members whose hosts are missing from the inventory.

    A marker does not record which hosts were fenced. A host that was never in the inventory cannot have been, but that is
    indistinguishable here, so it is reported too. Declaring it lost lets the abort proceed.
    """
    known = host_addresses(inventory, survey)
    reached_ids = set(map(own_id, kept))
    unstarted = {member.id for member in unstarted_members(survey, marker.survivor)}  # These never had a host.
    lost = {m.id for m in known_members(kept) if is_declared_lost("", inventory, survey, m)}
    problems = []
    for line in marker.members:
        member_id = id_of(line)
        urls = urls_of(line)
        if member_id in reached_ids | unstarted | lost or any(host_of(url) in known for url in urls):
            continue
        problems.append(
            Problem(
                "abort-member-not-in-inventory",
                "",
                f"Member {member_id:x} ({', '.join(urls)}) is on no host of the inventory. "
                f"Recovery {marker.recovery} may have fenced it.",
                f"Add the host of {', '.join(urls)} to etcd.hosts in the inventory, then abort again.",
                evidence=Evidence.UNREACHABLE_HOST,
            ).offering(Decisions(lost=(f"{member_id:x}",)), "If it will not come back, also name it with `--lost`.")
        )
    return problems


def _check_restorable(facts: HostFacts) -> list[Problem]:
    if facts.marker is None:
        return []
    baseline = facts.marker.found
    if baseline is None:
        return [
            Problem(
                "abort-baseline-unknown",
                facts.name,
                "The recovery marker does not record the host's original state. "
                "It was written by an older version, or it replaces a marker that was lost.",
                f"{finish_advice()}\nOr roll back by hand, using the backups of recovery {facts.marker.recovery}.",
            )
        ]
    is_disabled = facts.unit.fenced or facts.moved_aside
    stays_disabled = is_disabled and not (baseline.fenced or baseline.starts)
    if stays_disabled and (obstacles := facts.advisor.abort_obstacles(facts)):
        return obstacles
    if facts.unit.masked and baseline.starts and not facts.processes:
        remedy = f"Unmask it on {facts.name}, then abort again:\n  systemctl unmask {facts.unit.runtime.short}"
        return [Problem("abort-unit-masked", facts.name, "etcd was masked outside Requorum.", remedy)]
    return facts.advisor.restart_obstacles(facts) if baseline.starts else []
