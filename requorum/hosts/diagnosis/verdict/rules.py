"""The rules that can refuse a recovery, in the order in which they are applied.

A rule takes classified hosts or members and returns problems; an empty list means that it has no objection. The order
matters for safety: a later rule relies on the earlier ones having passed, and its remedy could destroy data that an
earlier rule protects. The lists are at the end of this module.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import TypeVar
from urllib.parse import urlsplit

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.parsing import urls
from requorum.common.problems import REBUILD, Evidence, Problem
from requorum.common.shell import sh
from requorum.common.wording import RERUN, as_sentence, command, lines, rerun_with
from requorum.etcd.alarms import CORRUPT
from requorum.etcd.api.member_names import member_names
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.membership import quorum_of, voters_of
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.diagnosis.assessment.capabilities import REPLACE
from requorum.hosts.diagnosis.assessment.excess import ask_about_excess
from requorum.hosts.diagnosis.assessment.histories import has_history
from requorum.hosts.diagnosis.assessment.hosts import DataStatus, find_request
from requorum.hosts.diagnosis.assessment.origins import is_empty_control_plane, revision_of
from requorum.hosts.diagnosis.assessment.survivor import ask_for_salvage
from requorum.hosts.diagnosis.ending import causes_of, describe_ending, hints_of, remedy_for
from requorum.hosts.diagnosis.hazards import blockers, deleted_data, left_behind, misplaced_data, other_recoveries
from requorum.hosts.diagnosis.hazards.retired_hosts import find_retired_hosts_ahead
from requorum.hosts.diagnosis.keep_stopped import emptied_voter_problems
from requorum.hosts.diagnosis.lineage import fenced_without_marker, find_stale_members
from requorum.hosts.diagnosis.preflight.capacity import has_alarm, nospace_remedy
from requorum.hosts.diagnosis.preflight.requirements import denied_directories
from requorum.hosts.diagnosis.preflight.running import check_process, is_in_quorum
from requorum.hosts.diagnosis.preflight.runtime import runtime_conflicts
from requorum.hosts.diagnosis.preflight.start_failures import (
    check_certificates,
    describe_unusable_data,
    hosts_with_alarm,
)
from requorum.hosts.diagnosis.preflight.stopped import check_running, is_stopped, is_to_start
from requorum.hosts.diagnosis.unreachable import (
    addresses_of_host,
    connection_problems,
    is_declared_lost,
    is_listening,
    reached_hosts,
    shows_signs_of_life,
    unreachable_host_problem,
    unreachable_member_problem,
)
from requorum.hosts.diagnosis.verdict.data_loss import unaccepted_losses
from requorum.hosts.diagnosis.verdict.members import Hosts, MemberState, Outage, Quorum, Surveyed
from requorum.hosts.diagnosis.verdict.restart import can_leave_unreachable, can_restart, check_failed_member
from requorum.hosts.diagnosis.wording import names_of, restore_command, selection
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.v2_api import V3_DOWN_ADVICE
from requorum.run.unknown import Needed, UnreachableHost

Subject = TypeVar("Subject")
Rule = Callable[[Subject], list[Problem]]


def first_objection(rules: Iterable[Rule[Subject]], subject: Subject) -> list[Problem]:
    for rule in rules:
        problems = rule(subject)
        if problems:
            return problems
    return []


def all_objections(rules: Iterable[Rule[Subject]], subject: Subject) -> list[Problem]:
    problems = []
    for rule in rules:
        problems += rule(subject)
    return problems


# Rules for every cluster


def no_host_reached(hosts: Surveyed) -> list[Problem]:
    if hosts.reached:
        return []
    summary = "No host of the inventory could be surveyed."
    return [Problem("no-host-reachable", "", summary), *connection_problems(hosts.survey)]


def runtime_conflict(hosts: Surveyed) -> list[Problem]:
    """Refuse if etcd is run in two ways on a host, or not in the way that the inventory declares."""
    return runtime_conflicts(hosts.reached, hosts.inventory.etcd.runtime)


def unsupported_host(hosts: Surveyed) -> list[Problem]:
    """Refuse if the facts of a host cannot be trusted, or its etcd cannot be operated."""
    return blockers.find_blockers(hosts.reached, hosts.inventory)


def data_only_in_open_files(hosts: Surveyed) -> list[Problem]:
    """Refuse if data exists only in files that a running etcd has open, or has yet to be put back."""
    # This comes first, because putting the open files back ends the process that has the v2 keys.
    if not hosts.inventory.consent.allows(LossKind.OPEN_FILES):
        v2_loss = deleted_data.find_v2_loss(hosts.reached)
        if v2_loss:
            return v2_loss
    deleted = deleted_data.find_deleted_data(hosts.survey)
    return deleted or misplaced_data.find_pending_copy(hosts.inventory, hosts.survey)


def check_stoppable(hosts: Surveyed, down: Sequence[str], fenced: Sequence[str]) -> list[Problem]:
    """Refuse a plan that fences a process before its deleted files are saved, or that involves one which is stuck in I/O."""
    unsaved = deleted_data.processes_to_save(hosts.reached, accepts_loss=True)
    problems = []
    for facts in hosts.reached:
        if facts.name in unsaved and facts.name in fenced:
            problems += deleted_data.check_data_directory(facts)
    # No signal ends a process that is stuck in I/O, so the run would fail halfway.
    involved = [facts for facts in hosts.reached if facts.name in down or facts.name in fenced]
    problems += [problem for problem in check_running(involved, ()) if problem.code == "disk-not-responding"]
    return problems


def client_url_shared(hosts: Surveyed) -> list[Problem]:
    """Refuse if hosts advertise the same first client URL, such as that of a load balancer."""
    by_url: dict[str, list[HostFacts]] = {}
    stale = find_stale_members(hosts.reached)
    for facts in hosts.reached:
        if facts.name in stale:
            continue  # Its member was removed, so its responses count for no verdict.
        if not facts.conf.client_urls:
            continue
        url = facts.conf.client_urls[0]
        # Each host queries its own member, so a URL such as localhost leads to a different one on each.
        if urls.host_of(url) not in urls.THIS_MACHINE:
            by_url.setdefault(url, []).append(facts)
    problems = []
    for url, sharing in by_url.items():
        if len(sharing) < 2:
            continue
        summary = f"Its first client URL, {url}, is also another host's. It is not known which member responds there."
        for facts in sharing:
            problems.append(_ask_for_own_client_url(facts, hosts, summary))
    return problems


def _ask_for_own_client_url(facts: HostFacts, hosts: Surveyed, summary: str) -> Problem:
    """Return a problem whose remedy puts a URL that leads to this host alone before the shared one."""
    conf = facts.conf
    shared = urlsplit(conf.client_urls[0])
    peer_hosts = [host for host in map(urls.host_of, conf.peer_urls) if host != shared.hostname]
    own_host = peer_hosts[0] if peer_hosts else hosts.inventory.host(facts.name).address
    own_url = f"{shared.scheme}://{urls.in_url(own_host)}:{min(conf.client_ports, default=2379)}"
    edit = {"advertise-client-urls": ",".join((own_url, *conf.client_urls))}
    remedy = lines(
        advise_edit(facts, edit, needs_restart=False),
        "etcd must listen at the first URL, and any certificate must be valid for it.",
    )
    return Problem("shared-client-url", facts.name, summary, remedy, edit=tuple(edit.items()))


def data_not_read(hosts: Surveyed) -> list[Problem]:
    """Refuse if a reached host did not deliver its data.

    That data may be the newest, even if the host is declared lost. No member may be forced, removed or moved aside
    before it has been read.
    """
    if_broken = "If its disk hangs or fails, power the host off. The next run then shows how to continue without it."
    return [
        Problem(
            "data-not-read",
            facts.name,
            f"Its data could not be read from the host. {as_sentence(facts.data.error)}",
            lines(
                Needed.DATA.value,
                "Rerun. If the connection is slow, run from a machine closer to the host.",
                if_broken if facts.data.may_be_disk_fault else "",
            ),
        )
        for facts in hosts.reached
        if facts.data is not None and facts.data.unread
    ]


def damaged_member_ahead(hosts: Hosts) -> list[Problem]:
    """Refuse to continue without the readable writes of a member that cannot start, until the operator has chosen."""
    if not hosts.undecided_excess:
        return []
    # While the operator decides, an emptied voter could give a lagging member a quorum, unless there is one already.
    voters = []
    if not hosts.healthy:
        emptied = hosts.having(DataStatus.EMPTY)
        # A database without a WAL may have the very writes in question, so its host is not said to have no data.
        voters = [facts for facts in hosts.current if facts.name in emptied and not facts.db_only_revision]
    return [*emptied_voter_problems(voters), ask_about_excess(hosts.undecided_excess, hosts.inventory)]


def empty_control_plane(hosts: Hosts) -> list[Problem]:
    """Refuse if all that is left is a cluster that a kubeadm node has bootstrapped. It lacks kubeadm's own objects."""
    summary = (
        "It started without data and has bootstrapped an empty cluster, which contains only what Kubernetes creates by itself. "
        "No reached host is known to have the original data."
    )
    problem = Problem("empty-control-plane", "", summary, "Do not use this cluster.", evidence=Evidence.MISSING_DATA)
    if len(hosts.survey) == 1:
        # This node lists only itself, so an inventory that was made from it lacks the nodes that may still serve.
        other_nodes = lines(
            "If it had more control-plane nodes, they may still have the data. Write the inventory from one of them:",
            command(invocation.subcommand("init --from-host NODE -o all-nodes.yaml")),
        )
        restore = "Only if no node has the data, restore a snapshot with `--restore SNAPSHOT`."
    else:
        other_nodes = "Bring up a host that has the original data and rerun."
        restore = lines("If there is none, restore a snapshot:", restore_command("SNAPSHOT"))
    problem = replace(problem, remedy=lines(problem.remedy, other_nodes)).offering(REBUILD, restore)
    bare = filter(is_empty_control_plane, hosts.current)
    problems = [replace(problem, host=facts.name) for facts in bare if facts.advisor.implies_control_plane]
    if not problems:
        return []
    # The original data may only have been renamed. Returning to it loses less than a snapshot, so it comes first.
    nearby = left_behind.find_data_left_behind(hosts.current) or _find_misplaced_data(hosts, hosts.not_stale)
    return [*nearby, *problems, *connection_problems(hosts.survey)]


def other_members_found(hosts: Hosts) -> list[Problem]:
    """Refuse to adopt a cluster while other data on its hosts names further members that were not surveyed."""
    return left_behind.find_other_members(hosts.current, hosts.inventory, hosts.survey)


def data_left_behind(hosts: Hosts) -> list[Problem]:
    """Refuse to adopt the members' data while their hosts have data with more writes in other directories."""
    if any(facts.marker for facts in hosts.reached):
        return []  # A recovery has already chosen the data to keep, and must be able to finish.
    is_written = any(revision_of(facts) > 1 for facts in hosts.current)
    if is_written and hosts.inventory.consent.allows(LossKind.MISPLACED_DATA):
        return []  # The operator has chosen the members' data. The flags never choose an empty store.
    return left_behind.find_outweighing_data(hosts.current)


def fenced_by_unknown_recovery(hosts: Hosts) -> list[Problem]:
    """Refuse if a recovery has fenced members, and the cluster that it made may run on a host that was not read."""
    fenced = fenced_without_marker(hosts.current)
    return other_recoveries.removed_elsewhere(hosts.inventory, hosts.survey, hosts.kept, fenced)


def earlier_survivor_lost(hosts: Hosts) -> list[Problem]:
    """Refuse to fall back to data from before a forced start until the operator has accepted the loss."""
    return unaccepted_losses(hosts.lost_survivors, hosts.inventory, hosts.survey)


def member_lists_differ(hosts: Hosts) -> list[Problem]:
    """Refuse if the members of one quorum have different member lists, as they have for a moment during a change."""
    lists = {facts.name: facts.api.members for facts in hosts.staying if facts.api.members is not None}
    ids = {}
    for name, listed in lists.items():
        ids[name] = frozenset(member.id for member in listed.members)
    views = {(listed.cluster_id, ids[name]) for name, listed in lists.items()}
    if len(views) <= 1:
        return []

    summary = ["The healthy members disagree about who is in the cluster."]
    for name, listed in lists.items():
        summary.append(f"{name} reports cluster {listed.cluster_id:x}: {member_names(listed.members)}.")
    for facts in hosts.healthy:
        if facts.api.status is not None:
            summary.append(f"{facts.name} is at revision {facts.api.status.revision}.")

    # The advice keeps the list of the named survivor, or else the one that most members report.
    reported = list(ids.values())
    kept = ids.get(hosts.inventory.etcd.survivor or "") or max(reported, key=reported.count)
    others = Decisions(replace=tuple(name for name in ids if ids[name] != kept))
    remedy = f"If somebody is changing the member list, let them finish. Otherwise {rerun_with(others)}."
    return [Problem("member-lists-differ", "", lines(*summary), remedy, others, Evidence.CONFLICTING_DATA)]


# Rules for a cluster with quorum: is it the right cluster?


def named_survivor_not_a_member(quorum: Quorum) -> list[Problem]:
    """Refuse if the operator expects the data on a host that is not in the running cluster."""
    inventory = quorum.hosts.inventory
    named = inventory.etcd.survivor
    if not named or named in quorum.member_hosts:
        return []
    # A host that `--survivor` names has been compared with this cluster, which therefore continues its data.
    chosen = inventory.consent.survivor_for(LossKind.ORIGINAL_DATA)
    continued = [facts.name for facts in quorum.hosts.kept if facts.name == chosen and has_history(facts)]
    if named in continued:
        return []
    running = Decisions(survivor=quorum.anchor.name)
    summary = f"{selection(inventory)}, but that host is not a member of the running cluster."
    remedy = f"If the running cluster is yours, {rerun_with(running)}."
    return [Problem("survivor-not-member", "", summary, remedy, running, Evidence.OPERATOR_REQUEST)]


def other_recovery_outside_quorum(quorum: Quorum) -> list[Problem]:
    """Refuse if an unfinished recovery may have forced a host outside the running cluster."""
    hosts = quorum.hosts
    return other_recoveries.other_recovery(hosts.inventory, hosts.survey, hosts.kept, quorum.member_hosts)


def data_ahead_of_quorum(quorum: Quorum) -> list[Problem]:
    """Refuse to replace an emptied member while a copy on its host has writes that the quorum lacks."""
    if quorum.has_marker:
        return []  # A recovery has already chosen the data to keep, and must be able to finish.
    hosts = quorum.hosts
    without_member = [facts for facts in hosts.reached if facts.name in (*hosts.emptied, *hosts.discarded)]
    return misplaced_data.find_data_ahead_of_quorum(without_member, hosts.inventory, quorum.anchor)


def lost_host_ahead_of_quorum(quorum: Quorum) -> list[Problem]:
    """Refuse to remove the member of a lost host that has readable writes which the quorum lacks."""
    leaving = {member.host for member in quorum.to_remove}
    hosts = quorum.hosts
    problems = find_retired_hosts_ahead(hosts.inventory, hosts.survey, final_revision=None, discarded=hosts.discarded)
    return [problem for problem in problems if problem.host in (*leaving, *hosts.discarded)]


def members_differ(quorum: Quorum) -> list[Problem]:
    """Refuse until it is decided whose data is right, if the members differ or etcd reports that they do."""
    hosts = quorum.hosts
    if hosts.disagreement:
        return list(hosts.disagreement.problems)
    return _corrupt_alarm(hosts, hosts_with_alarm(hosts.healthy, CORRUPT))


def nospace_alarm(quorum: Quorum) -> list[Problem]:
    """Refuse if the cluster has exceeded its quota. That needs maintenance, not a recovery."""
    if not quorum.out_of_space:
        return []
    summary = f"The NOSPACE alarm is raised, so etcd refuses every write. Reported by {', '.join(quorum.out_of_space)}."
    return [Problem("alarm-nospace", "", summary, nospace_remedy(quorum.anchor.conf))]


# Rules for a cluster with quorum: may its membership be changed?


def member_needs_operator(quorum: Quorum) -> list[Problem]:
    """Refuse while a failed member could still come back: it has its data, or its data or host is in doubt."""
    problems = []
    for failed in quorum.having(MemberState.INTACT, MemberState.DAMAGED, MemberState.UNKNOWN):
        if failed.facts is None:
            if not can_leave_unreachable(quorum):
                problems.append(unreachable_member_problem(failed.member, failed.host, quorum.hosts.survey))
        elif failed.state is MemberState.DAMAGED:
            problems.append(_damaged_data_problem(failed.facts))
        else:
            problems += check_failed_member(failed.facts, quorum.hosts)
    return problems


def sender_has_lost_its_directory(quorum: Quorum) -> list[Problem]:
    """Refuse if the member that would send its data to a joiner or a backup cannot read it."""
    if not quorum.failed and not quorum.joiners:
        return []
    return deleted_data.problems_before_join(quorum.anchor, quorum.leader)


def quorum_depends_on_replaced_member(quorum: Quorum) -> list[Problem]:
    """Refuse to replace healthy members that the quorum needs, unless the operator lets it shrink to a survivor."""
    hosts = quorum.hosts
    staying = [facts.name for facts in hosts.staying]
    leaving = [facts for facts in hosts.healthy if facts.name not in staying]
    if not leaving or len(staying) >= quorum.listed.quorum:
        return []
    # Each removal lowers the quorum. But a voter that is down stays listed, and the healthy ones must still outnumber it.
    remaining = set(quorum.listed.voters) - {removed.member for removed in quorum.to_remove}
    can_shrink = len(staying) >= quorum_of(len(remaining))
    if can_shrink and hosts.inventory.consent.allows(LossKind.SERVING_MAJORITY, naming=staying):
        return []

    summary = f"A quorum needs {quorum.listed.quorum}, and {len(staying)} would be left without {names_of(leaving)}."
    is_requested = any(find_request(hosts.inventory, facts.name) for facts in leaving)
    evidence = Evidence.OPERATOR_REQUEST if is_requested else Evidence.CONFLICTING_DATA
    if can_shrink:
        shrink = Decisions(survivor=staying[0])
        remedy = f"To let the cluster shrink until the hosts have rejoined, {rerun_with(shrink)}."
    else:
        shrink = Decisions()
        remedy = "Rerun without `--replace`, so that any failed member recovers. Then replace one member at a time."
    lost = [facts for facts in leaving if hosts.inventory.consent.keeps_stopped(facts.name)]
    if lost and not can_shrink:
        remedy = f"Rerun without `--lost` for {names_of(lost)}, which the cluster needs in order to serve."
    return [Problem("quorum-depends-on-replaced-member", "", summary, remedy, shrink, evidence)]


def quorum_depends_on_slow_member(quorum: Quorum) -> list[Problem]:
    """Refuse to remove a voter if too few are healthy to explain the quorum.

    A member with a slow disk can vote and still miss the survey's deadline. The quorum may depend on it.
    """
    removals = [leaving.member for leaving in quorum.to_remove]
    if all(member.is_learner for member in removals):
        return []  # No vote is taken away.
    needed = quorum.listed.quorum
    healthy = len(quorum.hosts.healthy)
    if healthy + _count_awaited_voters(quorum) >= needed:
        return []
    return [
        Problem(
            "quorum-depends-on-slow-member",
            "",
            f"A quorum needs {needed} members, but only {healthy} responded. "
            "Those serve, so a member that did not respond in time must be voting.",
            lines(
                f"Do not stop or remove {member_names(removals)} yet.",
                f"Find that member and make it respond. Its service log may report a slow disk. {RERUN}",
            ),
        )
    ]


# Rules for a cluster without quorum: is the quorum really gone, and is there data to continue with?


def quorum_at_other_url(hosts: Hosts) -> list[Problem]:
    """Return why members that are in a quorum do not serve their clients."""
    problems = []
    for facts in filter(is_in_quorum, hosts.not_stale):
        problems += check_certificates(facts) or check_process(facts, may_restart=can_restart(facts, hosts))
    return problems


def quorum_on_v2_api(hosts: Hosts) -> list[Problem]:
    """Refuse if the v2 API reports a quorum that the v3 API does not."""
    reporting = [facts for facts in hosts.current if facts.v2.has_quorum]
    if not reporting:
        return []
    summary = f"No host responds on the v3 API, but the v2 API of {names_of(reporting)} reports a healthy member."
    return [Problem("v3-api-down", "", summary, V3_DOWN_ADVICE)]


def database_still_written(hosts: Hosts) -> list[Problem]:
    """Refuse if a member does not respond but keeps writing to its database.

    Without quorum etcd has nothing to write. So a quorum may exist and serve clients that were already connected.
    """
    return [_writing_problem(facts) for facts in hosts.current if facts.data is not None and facts.data.busy]


def other_recovery_unfinished(hosts: Hosts) -> list[Problem]:
    """Refuse if an unfinished recovery may have forced a host whose data is not known."""
    return other_recoveries.other_recovery(hosts.inventory, hosts.survey, hosts.kept)


def member_list_unknown(hosts: Hosts) -> list[Problem]:
    """Refuse to force or start members whose data does not show who is a member."""
    if not hosts.candidates:
        return []  # There is nothing to force or start, which `no_usable_data` reports.
    reasons = []
    for facts in hosts.current:
        if facts.data and not facts.data.error and facts.data.membership_conflict:
            reasons.append(f"The database of {facts.name} {facts.data.membership_conflict}.")
    if not reasons:
        return []
    summary = lines(
        "The member list cannot be determined.",
        "A database made by `etcdctl snapshot restore` also lists the members from before the restore.",
        "The WAL no longer reaches back that far, and no file member/snap/*.snap tells them from the current members.",
        *reasons,
    )
    return [ask_for_salvage("member-list-unknown", summary, hosts.candidates[0])]


def corrupt_alarm_on_disk(hosts: Hosts) -> list[Problem]:
    """Refuse to continue with data that has the CORRUPT alarm, unless the operator has named a survivor."""
    if hosts.inventory.consent.allows(LossKind.CORRUPT_ALARM):
        return []
    # Only the data that would be kept counts. An older member may have an alarm that has been disarmed since.
    newest = next((candidate.name for candidate in hosts.candidates if not candidate.refusal), None)
    reporting = [facts.name for facts in hosts.current if facts.name == newest and has_alarm(facts, CORRUPT)]
    return _corrupt_alarm(hosts, reporting)


def dropped_voter_may_be_running(hosts: Hosts) -> list[Problem]:
    """Refuse to finish a join rollback while the voter that it drops shows signs of life."""
    if hosts.join_rollback is None:
        return []
    dropped = hosts.join_rollback.dropped
    host = hosts.host_of(dropped)
    if not shows_signs_of_life(host, dropped, hosts.survey):
        return []
    return [unreachable_member_problem(dropped, host, hosts.survey)]


def no_usable_data(hosts: Hosts) -> list[Problem]:
    """Refuse if there is nothing to recover from."""
    current = hosts.current
    damaged = {facts.name for facts in current if facts.data is not None and facts.data.is_damaged}
    # Requorum can read the data of every candidate, but etcd itself may have found it damaged.
    if any(candidate.name not in damaged for candidate in hosts.candidates):
        return []
    if hosts.join_rollback is not None:
        return []  # The rollback has its survivor already.
    if any(isinstance(host, UnreachableHost) and host.is_working for host in hosts.survey.values()):
        return connection_problems(hosts.survey)  # Nothing speaks against the data of a host that was merely not read.

    why = {facts.name: as_sentence(describe_unusable_data(facts)) for facts in current}
    why |= {name: hosts.assessments[name].reason for name in hosts.discarded}
    failing = [facts for facts in current if not facts.has_data and (causes_of(facts) or hints_of(facts))]
    for facts in failing:
        why[facts.name] = lines("It has no data, and etcd cannot start.", describe_ending(facts))
    lost = {name for name in hosts.survey if is_declared_lost(name, hosts.inventory, hosts.survey)}
    unreached = [problem for problem in connection_problems(hosts.survey) if problem.host not in lost]
    why |= {problem.host: problem.summary for problem in unreached}
    hosts_by_reason: dict[str, list[str]] = {}
    for name, reason in why.items():
        hosts_by_reason.setdefault(reason, []).append(name)
    reasons = [f"{', '.join(names)}: {reason}" for reason, names in hosts_by_reason.items()]
    summary = lines("No reached host has readable member data.", *reasons)
    # Members without data bootstrap an empty cluster as soon as they can start, so that must wait for every other host.
    milder = []
    if unreached:
        milder = [f"First get access to {', '.join(problem.host for problem in unreached)}, which may have the data."]
    elif failing:
        milder = ["Only if this cluster is new and never had any data, let etcd start on its hosts."]
        milder += dict.fromkeys(map(_advise_on_failed_start, failing))
    elif any(facts.data is not None and facts.data.unwritten for facts in current):
        milder = ["If this cluster is new and never had any data, start etcd on its hosts by hand."]
    remedy = lines(*milder, f"{'Otherwise,' if milder else 'You can'} restore the cluster from a snapshot.")
    evidence = Evidence.DAMAGED_DATA if damaged else Evidence.MISSING_DATA
    return [
        *_find_misplaced_data(hosts, hosts.not_stale),
        *find_retired_hosts_ahead(hosts.inventory, hosts.survey, final_revision=None, discarded=hosts.discarded),
        Problem("no-usable-data", "", summary, evidence=evidence).offering(REBUILD, remedy),
        *connection_problems(hosts.survey),
    ]


def _advise_on_failed_start(facts: HostFacts) -> str:
    """Return the remedy for an etcd that fails before it has created any data."""
    user = facts.advisor.owner(facts)
    denied = [directory.path for directory in denied_directories(facts, creates_wal=True) if directory.kind == "own"]
    is_denial_logged = facts.ending is not None and "permission denied" in "".join(facts.ending.errors).lower()
    if not (user and denied and is_denial_logged):
        return remedy_for(facts)
    commands = (command(sh(t"install -d -m 700 -o {user} {path}")) for path in denied)
    return lines("Make etcd's user the owner of its directory:", *commands)


# Rules for a cluster without quorum: is a forced start needed, and has all data been seen?


def damaged_data(outage: Outage) -> list[Problem]:
    """Refuse while data is unreadable, unless the other members are known to have its writes."""
    in_doubt = [facts for facts in outage.hosts.current if facts.name not in outage.hosts.replaced]
    return [_damaged_data_problem(facts) for facts in in_doubt if outage.hosts.has_damaged_data(facts)]


def data_in_wrong_place(outage: Outage) -> list[Problem]:
    """Refuse while a host without member data has something nearby that may be newer."""
    revision = max(candidate.revision for candidate in outage.hosts.candidates)
    voter_hosts = {voter.host for voter in outage.voters}
    # A host without a listed voter may have had a member that joined after the newest WAL ends.
    others = [facts for facts in reached_hosts(outage.survey) if facts.name not in voter_hosts]
    return _find_misplaced_data(outage.hosts, [*outage.emptied, *others], revision)


def retired_host_ahead(outage: Outage) -> list[Problem]:
    """Refuse to continue without the readable writes of a lost host, until the operator has chosen."""
    revision = max(candidate.revision for candidate in outage.hosts.candidates)
    final_revision = revision if outage.has_every_commit else None
    hosts = outage.hosts
    return find_retired_hosts_ahead(
        hosts.inventory, outage.survey, final_revision=final_revision, discarded=hosts.discarded
    )


def voter_may_be_running(outage: Outage) -> list[Problem]:
    """Refuse while a voter is neither inspected nor declared lost."""
    unknown = outage.having(MemberState.UNKNOWN)
    return [unreachable_member_problem(voter.member, voter.host, outage.survey) for voter in unknown]


def unlisted_host_unreachable(outage: Outage) -> list[Problem]:
    """Refuse while any other host is unreachable and not declared lost. Its member may be newer than every WAL read."""
    inventory = outage.hosts.inventory
    survey = outage.survey
    voter_hosts = {voter.host for voter in outage.voters} | _uncommitted_voters(outage).keys()
    problems = []
    for name, facts in survey.items():
        if name in voter_hosts:
            continue  # The rules for voters report it.
        if not isinstance(facts, UnreachableHost) or is_declared_lost(name, inventory, survey):
            continue
        addresses = addresses_of_host(name, inventory, survey)
        problem = unreachable_host_problem(facts, addresses, survey)
        # A host on which etcd listens is not new, and taking it out would hide a running member.
        if not is_listening(addresses, survey):
            new_host = "If it is a new host that never had a member, take it out of the inventory until it is ready."
            problem = replace(problem, remedy=lines(problem.remedy, new_host))
        problems.append(problem)
    return problems


def uncommitted_voter_may_be_running(outage: Outage) -> list[Problem]:
    """Refuse while a voter whose addition may be committed is neither inspected nor declared lost.

    The commit index reaches the disk later than the entry. With that voter, other members may have formed a quorum and
    accepted more writes.
    """
    # These have no host that could be inspected. `unstarted_voter_may_have_started` judges them.
    hostless = {member.id for member in outage.hostless}
    added = [member for member in _uncommitted_voters(outage).values() if member.id not in hostless]
    return [unreachable_member_problem(member, outage.hosts.host_of(member), outage.survey) for member in added]


def unstarted_voter_may_have_started(outage: Outage) -> list[Problem]:
    """Refuse if a voter could have started after the last entry that was read, until the operator accepts that risk."""
    if outage.hosts.inventory.consent.allows(LossKind.UNVERIFIED_VOTER):
        return []
    best = next((candidate for candidate in outage.hosts.candidates if not candidate.refusal), outage.newest)
    accepted = flags_for(LossKind.UNVERIFIED_VOTER, outage.hosts.inventory.etcd.survivor or best.name)
    return [
        Problem(
            "unstarted-member-unverified",
            "",
            f"Member {member.hex_id} was added at {', '.join(member.peer_urls)}, and had not started when the WAL of "
            f"{outage.newest.name} ended. The lost members could have continued with it, so it may have later writes.",
            lines(
                "If a host has that address, add it to etcd.hosts in the inventory.",
                f"If the member never started, {rerun_with(accepted)}.",
            ),
            accepted,
            Evidence.UNREACHABLE_HOST,
        )
        for member in outage.unverified
    ]


def _find_misplaced_data(hosts: Hosts, among: Sequence[HostFacts], revision: int = 0) -> list[Problem]:
    emptied = [facts for facts in among if facts.name in hosts.emptied]
    return misplaced_data.find_misplaced_data(emptied, hosts.inventory, hosts.kept, revision)


def _count_awaited_voters(quorum: Quorum) -> int:
    """Count the running voters that stay, and respond only once their certificates are replaced or a copy is fenced.

    The run verifies them with the members that it starts, which is before the removals but after the fence. So they do
    not count if a member that is fenced may be voting in their place.
    """
    removed = [voter.facts for voter in quorum.to_remove if voter.facts and not voter.member.is_learner]
    if any(facts in quorum.hosts.kept and _may_be_voting(facts) for facts in removed):
        return 0
    kept = [voter.facts for voter in quorum.having(MemberState.INTACT) if voter.facts]
    return sum(is_to_start(facts) and not is_stopped(facts) for facts in kept)


def _may_be_voting(facts: HostFacts) -> bool:
    if is_stopped(facts):
        return False
    data = facts.data
    if data is None:
        return True
    if data.empty or data.unwritten:
        return False  # A member that follows the quorum would have its writes.
    # If etcd responds, it is still working, and fails only at its next start.
    is_crashing = data.crash and facts.api.status is None
    return not is_crashing


def _uncommitted_voters(outage: Outage) -> dict[str, DbMember]:
    """Return the voters that the newest WAL adds in uncommitted entries, and that are neither reached nor lost.

    The key is the host's name, or the member's ID if the inventory does not list its host.
    """
    survey = outage.survey
    facts = survey[outage.newest.name]
    if not isinstance(facts, HostFacts) or facts.data is None:
        return {}
    listed = {voter.member.id for voter in outage.voters}
    added = [member for member in voters_of(facts.data.eventual_members) if member.id not in listed]
    in_doubt = {}
    for member in added:
        host = outage.hosts.host_of(member)
        is_reached = isinstance(survey.get(host), HostFacts)
        if not is_reached and not is_declared_lost(host, outage.hosts.inventory, survey, member):
            in_doubt[host or f"{member.id:x}"] = member
    return in_doubt


def _corrupt_alarm(hosts: Hosts, reporting: Sequence[str]) -> list[Problem]:
    if not reporting:
        return []
    keep = flags_for(LossKind.CORRUPT_ALARM, hosts.inventory.etcd.survivor or reporting[0])
    summary = f"The CORRUPT alarm is raised, so members had different data. Reported by {', '.join(reporting)}."
    remedy = f"No other member could be compared. To keep this data and disarm the alarm, {rerun_with(keep)}."
    if REPLACE not in hosts.capabilities.repairs:  # No flag helps a run that may replace no member.
        remedy = "A recovery repairs this."
        keep = Decisions()
    return [Problem("alarm-corrupt", "", summary, remedy, keep, Evidence.CONFLICTING_DATA)]


def _writing_problem(facts: HostFacts) -> Problem:
    if is_in_quorum(facts):  # The process has confirmed the quorum, so a more exact cause can be named.
        return check_process(facts, may_restart=False)[0]
    return Problem(
        "writing-but-not-responding",
        facts.name,
        "etcd keeps writing to its database, so it may be serving in a quorum. "
        f"But a linearizable read fails ({facts.api.error or 'no response'}).",
        lines(
            "Stop nothing and force nothing.",
            f"Find out why etcdctl gets no response: check certificates, firewall and load. Fix that. {RERUN}",
        ),
    )


def _damaged_data_problem(facts: HostFacts) -> Problem:
    if facts.data is not None and facts.data.busy:  # It only looks damaged.
        return _writing_problem(facts)
    replace_it = Decisions(replace=(facts.name,))
    return Problem(
        "data-damaged",
        facts.name,
        f"Its data cannot be read, and may contain the only copy of recent writes. "
        f"{as_sentence(facts.data.error if facts.data else '')}",
        lines(
            "Do not start etcd on this data. Repair it, or put back an undamaged disk.",
            f"If it is damaged for good, {rerun_with(replace_it)}. The data is then moved aside and kept.",
        ),
        replace_it,
        Evidence.DAMAGED_DATA,
    )


BEFORE_ASSESSMENT: Sequence[Rule[Surveyed]] = (
    no_host_reached,
    runtime_conflict,
    unsupported_host,
    data_only_in_open_files,  # before any rule whose remedy stops etcd, which would destroy that data
    client_url_shared,
    data_not_read,
)
"""Applied first, to all hosts. The first objection makes the verdict UNPROVEN."""

EVERY_CLUSTER: Sequence[Rule[Hosts]] = (
    damaged_member_ahead,  # before any rule whose remedy declares that host lost
    other_members_found,  # before any rule whose remedy ignores those members
    empty_control_plane,
    fenced_by_unknown_recovery,
    earlier_survivor_lost,
    data_left_behind,
)
"""Applied to the kept history, as all later rules are. The first objection makes the verdict UNPROVEN."""

ONE_QUORUM: Sequence[Rule[Hosts]] = (member_lists_differ,)
"""Applied if a member is healthy, before the members are classified. An objection makes the verdict UNPROVEN."""

WITH_QUORUM: Sequence[Rule[Quorum]] = (
    named_survivor_not_a_member,
    other_recovery_outside_quorum,
    members_differ,
    data_ahead_of_quorum,
    lost_host_ahead_of_quorum,
)
"""Applied next. The first objection makes the verdict UNPROVEN."""

BEFORE_MEMBERSHIP_CHANGE: Sequence[Rule[Quorum]] = (
    member_needs_operator,
    sender_has_lost_its_directory,
    quorum_depends_on_slow_member,
    quorum_depends_on_replaced_member,
)
"""All are applied. An objection leaves the verdict as it is, but stops the run."""

WITHOUT_QUORUM: Sequence[Rule[Hosts]] = (
    quorum_on_v2_api,
    database_still_written,
    other_recovery_unfinished,
    member_list_unknown,
    corrupt_alarm_on_disk,
    dropped_voter_may_be_running,
    no_usable_data,
)
"""Applied if no member is healthy, before the voters are classified. The first objection makes the verdict UNPROVEN."""

BEFORE_FORCE: Sequence[Rule[Outage]] = (
    damaged_data,
    data_in_wrong_place,
    retired_host_ahead,
    voter_may_be_running,
    unlisted_host_unreachable,
    uncommitted_voter_may_be_running,
    unstarted_voter_may_have_started,
)
"""All are applied if too few voters have their data. Any objection makes the verdict UNPROVEN."""
