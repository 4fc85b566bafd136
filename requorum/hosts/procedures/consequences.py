"""Describe what the steps that the procedures share will do, for the confirmation."""

from collections.abc import Collection, Iterator, Sequence

from requorum.common import invocation
from requorum.common.wording import Routine
from requorum.etcd.bump import Bump
from requorum.etcd.upgrade import is_join_voluntary, warn_of_join
from requorum.hosts.diagnosis.lineage import is_freshly_bootstrapped
from requorum.hosts.diagnosis.verdict.dataless import is_fence_unwritable
from requorum.hosts.diagnosis.verdict.postponed import left_out_hosts
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.diagnosis.verdict.unstarted import describe_unstarted
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import (
    EMPTIED,
    NO_MEMBER,
    HostWithoutMember,
    emptied_hosts,
    hosts_without_member,
)
from requorum.hosts.procedures.restart_order import Moment, can_spare_a_member
from requorum.hosts.recovery.joins.emptied import find_hosts_to_learn
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.run.description import COMPANIONS, PROTECTION, REASON, REVISION, WARNING, Item
from requorum.run.patroni.plan import PatroniPlan
from requorum.run.verdict import Verdict

FENCE_NOTICE = Routine("etcd will stay stopped there, even across reboots, until the host rejoins.")


def membership_changes(run: Run) -> Iterator[Item]:
    """Yield what may be lost, and which hosts leave and join the cluster."""
    diagnosis = run.current_diagnosis
    yield "Data loss", diagnosis.loss
    if diagnosis.bump and (run.hosts(Role.BUMPED) or not diagnosis.bump.amount):  # not if it has been made already
        yield REVISION, bump_notice(diagnosis.bump)
    yield from diagnosis.plan(PatroniPlan).notices
    yield from about(
        diagnosis.rejoined,
        "Rejoined",
        "It restored the quorum without its data, so clients may have seen writes that are lost. The cluster will be "
        "stopped for the revision bump, and keeps every write made since. To leave it running, set `bump_revision: false`.",
    )
    yield from _other_cluster(diagnosis)
    yield from _exclusions(run, diagnosis)
    yield from second_cluster(run)
    yield from _stale_members(run, diagnosis)
    yield from host_changes(run)


def host_changes(run: Run) -> Iterator[Item]:
    """Yield what changes on the hosts that end as members."""
    yield from _moves(run)
    yield from _joins(run, run.current_diagnosis)
    yield from _upgrade_obstacle(run)
    yield from _runtime_changes(run)
    yield from describe_companions(run, _find_stopped_hosts(run))


def no_return_notice(what: str, *, has_site_steps: bool) -> str:
    abort = "`abort`" if invocation.is_command() else "--abort"
    return f"The point of no return is {what}.\nUntil then, {abort} rolls back{' the rest' if has_site_steps else ''}."


def bump_notice(bump: Bump) -> str:
    """Return whether the revision will be bumped, and which clients must be restarted if not."""
    clients = bump.clients_to_restart
    notice = f"{bump.announcement}\nAfterwards, restart {clients}." if clients else bump.announcement
    return notice if bump.amount else Routine(notice)  # The result lists that restart as a task.


def second_cluster(run: Run) -> Iterator[Item]:
    if warning := run.second_cluster_warning():
        alternative = "\nWith `bump_revision: false` they would instead exit once they reach the survivor."
        yield "Warning", warning + (alternative if run.marker.bump and run.hosts(Role.BUMPED) else "")


def about(hosts: Sequence[str], label: str, text: str) -> list[Item]:
    """Return an item that lists hosts and says what will happen to them; nothing if there are no hosts."""
    if not hosts:
        return []
    item = f"{', '.join(hosts)}. {text}"
    return [(label, Routine(item) if isinstance(text, Routine) else item)]


def _other_cluster(diagnosis: HostDiagnosis) -> Iterator[Item]:
    yield from about(
        diagnosis.other_cluster, "Backup", "The other cluster will be stopped first, and its data backed up."
    )
    if diagnosis.is_survivor_exposed:
        yield PROTECTION, f"etcd on {diagnosis.survivor} will be stopped even before that, to protect its data."
    if diagnosis.stopped_after_abort:
        yield (
            PROTECTION,
            f"{invocation.name('abort')} will not start the other cluster again. It could harm the survivor or its clients.",
        )


def _exclusions(run: Run, diagnosis: HostDiagnosis) -> Iterator[Item]:
    to_fence = [name for name in diagnosis.others if not run.is_fenced(name)]
    to_stop = [
        name for name in to_fence if name in left_out_hosts(diagnosis) and is_fence_unwritable(run.reached[name])
    ]
    to_fence = [name for name in to_fence if name not in to_stop]
    yield from about(to_fence, "Fence", FENCE_NOTICE)
    yield from about(to_stop, "No fence", "etcd will only be stopped there. It has too few peers to form a cluster.")
    if not to_fence and not emptied_hosts(run.survey):
        yield "Fence", Routine("No further host will be fenced." if diagnosis.others else "No host will be fenced.")
    yield from about(
        unreachable_hosts(run),
        "No SSH",
        Routine(
            "An unreachable host cannot be fenced. If it returns with old data before this run ends, it will be fenced then."
        ),
    )
    yield from without_member(run)
    lost = list(filter(run.inventory.consent.keeps_stopped, diagnosis.others))
    yield from about(lost, "Left out", "A host that is declared lost keeps its files, and will not rejoin.")
    yield from describe_left_out(diagnosis)
    yield from unreachable_client_hosts(run)
    removed = [member.name or member.hex_id for member in diagnosis.removals if member not in diagnosis.unstarted]
    yield from about(removed, "Remove", Routine("These entries will be removed from the member list."))
    yield from (("Remove", f"{describe_unstarted(member)} It will be dropped.") for member in diagnosis.unstarted)


def describe_left_out(diagnosis: HostDiagnosis) -> Iterator[Item]:
    left_out = [name for name in diagnosis.missing if any(problem.host == name for problem in diagnosis.left_out)]
    yield from about(left_out, "Left out", "The cluster will serve without such a host until a later run lets it join.")
    yield from ((REASON, f"{problem.host}. {problem.summary}") for problem in diagnosis.left_out)


def unreachable_hosts(run: Run) -> list[str]:
    responding = {*run.reached, *hosts_without_member(run.survey)}
    return [name for name in run.inventory.host_names if name not in responding]


def without_member(run: Run) -> Iterator[Item]:
    emptied = emptied_hosts(run.survey)
    yield from about(
        emptied,
        "Guard",
        f"Such a host {EMPTIED}. Requorum will run its stop command, and kill this cluster's etcd if it starts there. "
        "An abort ends that guard, but does not start the launcher.",
    )
    yield from about(
        find_hosts_to_learn(run),
        "Rejoin",
        "Once the cluster accepts writes, a trial start will show the settings. The host will then join if it can.",
    )
    yield from about(
        [name for name in hosts_without_member(run.survey) if name not in emptied],
        "Unfenced",
        f"Such a host {NO_MEMBER}, and so cannot fence it. "
        "Requorum will run its stop command if one is known, and verify that no etcd is running there.",
    )


def unreachable_client_hosts(run: Run) -> list[Item]:
    later = "A later run will update the etcd endpoints there once the host is back."
    return about(run.unreachable_client_hosts, "No SSH", later)


def _stale_members(run: Run, diagnosis: HostDiagnosis) -> Iterator[Item]:
    emptied = [n for n in diagnosis.stale_members if n in run.reached and is_freshly_bootstrapped(run.reached[n])]
    with_data = [name for name in diagnosis.stale_members if name not in emptied]
    for hosts, label, text in (
        (with_data, "Stale", "Removed earlier, but the old data is still there. Writes found only there will be "
                             "reported, not merged."),
        (emptied, "Emptied", "etcd started there by itself and contains no data."),
    ):  # fmt: skip
        first = "" if all(run.is_fenced(name) for name in hosts) else " Fencing will come first."
        yield from about(hosts, label, text + first)


def _moves(run: Run) -> Iterator[Item]:
    for name in run.hosts(Role.FINAL_MEMBERS):
        move = run.reached[name].move if name in run.reached else None
        if move and (move.old or name not in run.current_diagnosis.other_cluster):
            edit = " Its settings will be edited." if move.settings else ""
            yield "Address", f"{name}. Its member will move {move.route}.{edit}"


def _joins(run: Run, diagnosis: HostDiagnosis) -> Iterator[Item]:
    new = run.hosts(Role.NEW_MEMBERS)
    yield from about(new, "Rejoin", Routine("Old data there will be moved aside, never deleted."))
    listed = [name for name in diagnosis.joiners if name not in new]
    yield from about(listed, "Rejoin", "Already in the member list. etcd will start with the data that is there.")
    for order in run.orders():
        if not order.problems:
            issued = f"New certificates ({', '.join(order.kinds)}) will be signed on {order.authority}."
            yield "Certs", f"{order.host}. {issued} The old ones will be backed up."


def _upgrade_obstacle(run: Run) -> Iterator[Item]:
    """Yield what a voluntary join means for an upgrade to etcd 3.6."""
    diagnosis = run.current_diagnosis
    if not diagnosis.joiners or diagnosis.verdict is Verdict.RESTORE:
        return
    serving = [facts for facts in run.reached.values() if facts.api.is_healthy]
    listed = serving[0].api.members if serving else None
    is_voluntary = listed is not None and is_join_voluntary(listed.members, {facts.member_id for facts in serving})
    if not (is_voluntary or run.is_drill):
        return
    versions = [facts.api.status.version for facts in serving if facts.api.status]
    versions += [run.reached[name].machine.etcd_version for name in (diagnosis.survivor, *diagnosis.joiners)]
    if warning := warn_of_join(versions):
        yield WARNING, warning


def _runtime_changes(run: Run) -> Iterator[Item]:
    restore = "Restoring the probe at the end will restart the pod."
    restarted = run.hosts(Role.PROBED_SURVIVOR)
    running = [name for name in run.hosts(Role.PROBED_MEMBERS) if run.reached[name].unit.probed]
    stopped = [n for n in run.hosts(Role.PODS) if run.reached[n].unit.probed and n not in (*running, *restarted)]
    yield from about(
        restarted, "Pods", f"etcd will restart without its liveness probe before its data is copied. {restore}"
    )
    yield from about(stopped, "Pods", f"The liveness probe will be removed while etcd is stopped. {restore}")
    pauses = running and not can_spare_a_member(run, Moment.AFTER_REMOVALS)
    yield from about(
        running,
        "Pods",
        "The liveness probe fails unless every member is up. It will be removed before a host joins and restored at the "
        "end. Each edit will restart the pod, one host at a time."
        + (" Writes will pause during each removal." if pauses else ""),
    )
    staying = [name for name in run.hosts(Role.FINAL_MEMBERS) if name not in run.hosts(Role.JOINERS)]
    units = {name: run.reached[name].unit for name in staying if name in run.reached}
    disabled = [name for name, unit in units.items() if unit.file_state == "disabled" and unit.runtime.runs_at_boot]
    names = ", ".join(sorted({units[name].runtime.short for name in disabled}))
    yield from about(disabled, "At boot", f"The unit {names} is disabled there and will be enabled.")


def describe_companions(run: Run, hosts: Collection[str]) -> Iterator[Item]:
    """Yield what else stops on the hosts whose etcd is stopped or restarted. Hosts with the same programs share an item."""
    hosts_by_programs: dict[tuple[str, ...], list[str]] = {}
    for name, facts in run.survey.items():
        if name in hosts and isinstance(facts, HostFacts | HostWithoutMember) and facts.companions:
            hosts_by_programs.setdefault(facts.companions, []).append(name)
    for programs, names in hosts_by_programs.items():
        yield COMPANIONS, f"{', '.join(names)}. Stopping etcd there also stops {', '.join(programs)}."


def _find_stopped_hosts(run: Run) -> set[str]:
    """Return the hosts on which a recovery or a restore stops or restarts etcd."""
    diagnosis = run.current_diagnosis
    hosts = {*hosts_without_member(run.survey), *diagnosis.joiners}
    for role in (Role.OTHERS, Role.STALE_MEMBERS, Role.EMPTIED, Role.RESTORED, Role.BUMPED, Role.PROBED_MEMBERS):
        hosts.update(run.hosts(role))
    survivor = run.reached.get(diagnosis.survivor)
    if survivor and (diagnosis.verdict is Verdict.LOST or survivor.forced):
        hosts.add(survivor.name)
    return hosts
