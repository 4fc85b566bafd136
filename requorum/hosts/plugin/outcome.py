"""What the outcome of a run says about the hosts that are not members at its end."""

from collections.abc import Sequence

from requorum.common import invocation
from requorum.common.problems import describe_by_host, introduce
from requorum.hosts.diagnosis.preflight.running import is_in_quorum
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.diagnosis.verdict.members import may_join
from requorum.hosts.diagnosis.verdict.postponed import FENCE, JOIN, Postponed, left_out_hosts
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.without_member import GUARD, KUBEADM_JOIN, NO_MEMBER, EmptiedHost, HostWithoutMember
from requorum.hosts.procedures.registry import Procedures
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.questions import advise_completion
from requorum.inventory.amend import advise_hosts_block, advise_retirement
from requorum.inventory.model import Launching
from requorum.plugin.outcome import RERUN
from requorum.plugin.output.layout import sentence, unique
from requorum.run.diagnosis import Diagnosis
from requorum.run.roles import CONTROL_NODE
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict

_THEN_RERUN = "Then run the same command again."


def is_down(survey: Survey) -> bool:
    """Return whether a survey shows that the cluster does not serve. Hosts that could not be asked do not show that."""
    reached = reached_hosts(survey)
    if any(facts.api.is_healthy or facts.serves_others or is_in_quorum(facts) for facts in reached):
        return False
    if any(facts.api.status is not None and not facts.fenced for facts in reached):
        return True  # This member responds, and has no quorum.
    # The members on the unreachable hosts may have a quorum of their own.
    return bool(reached) and not any(facts.listening_peer_urls for facts in reached)


def describe_unfenced(run: Run, final: HostDiagnosis) -> list[str]:
    """Return a warning about the hosts of removed members that may be up, and that this run could not fence."""
    if not Procedures(run).leading.must_end_serving or run.request.undelete:
        return []
    return [*_describe_late(run, final), *_describe_inaccessible(run, final.inaccessible)]


def _describe_inaccessible(run: Run, hosts: Sequence[UnreachableHost]) -> list[str]:
    if not hosts:
        return []
    names = [host.name for host in hosts]
    return [
        f"{short_names(names, run)} {_is_or_are(names)} outside the cluster and NOT FENCED, as far as Requorum can tell.",
        "If etcd starts there with old data, it could form a second cluster.",
        *(f"{short_names([host.name], run)} could not be inspected: {sentence(host.reason)}" for host in hosts),
        *unique(sentence(host.advice) for host in hosts),
        _THEN_RERUN,
        advise_retirement(run.inventory, names),
    ]


def _describe_late(run: Run, final: HostDiagnosis) -> list[str]:
    """Return the removed members that came back during the recovery, too late to be fenced."""
    late = [name for name in final.unfenced if name not in run.reached]
    if not late:
        return []
    advice = ["Run the same command again at once. It starts by fencing."] if final.may_continue else final.advice
    return [f"Back with old data and NOT FENCED: {short_names(late, run)}.", *advice]


def describe_undone(run: Run) -> list[str]:
    """Return the postponed work that keeps the recovery from being finished, and the hosts that are left out."""
    lines = []
    for work in run.current_diagnosis.plan(Postponed).beside_etcd:
        place = "the control node" if work.host == CONTROL_NODE else short_names([work.host], run)
        lines.append(f"Left undone on {place}: {work.reason}")
    return [*lines, *_describe_left_out(run), _THEN_RERUN] if lines else []


def _describe_left_out(run: Run) -> list[str]:
    diagnosis = run.current_diagnosis
    postponed = diagnosis.plan(Postponed)
    reason_by_host = describe_by_host(diagnosis.left_out)
    for work in postponed.work:
        # Once a host has a known fault, the further steps that fail there would only repeat it.
        if work.subject in (JOIN, FENCE):
            reason_by_host.setdefault(work.host, work.reason)
    hosts_by_reason: dict[str, list[str]] = {}
    for host, reason in reason_by_host.items():
        if may_join(run.inventory, host):
            hosts_by_reason.setdefault(reason, []).append(host)
    lines = [introduce(f"Left out {short_names(names, run)}:", reason) for reason, names in hosts_by_reason.items()]
    if unfenced := unique(postponed.hosts(FENCE)):
        lines.append(f"etcd is stopped but NOT FENCED on {short_names(unfenced, run)}. Do not start it there by hand.")
    return lines


def describe_awaited(run: Run, final: Diagnosis, missing: Sequence[str]) -> list[str]:
    """Return what the missing members and the unreachable client-only hosts are waiting for."""
    if back := [name for name in missing if name in final.joiners]:
        return [f"{short_names(back, run)} {_is_or_are(back)} back. {RERUN}"]
    rejoin = run.inventory.etcd.rejoin
    excluded = [name for name in missing if rejoin is not None and name not in rejoin]
    explained = {*excluded, *(name for name in left_out_hosts(run.current_diagnosis) if may_join(run.inventory, name))}
    if isinstance(final, HostDiagnosis):
        explained.update(host.name for host in final.inaccessible)  # See `describe_unfenced`.
    lines = _describe_left_out(run)
    if lines:
        lines.append(_THEN_RERUN)
    away = []
    emptied = []
    reset = []
    lost = list(filter(run.inventory.consent.keeps_stopped, missing))
    for name in (*(name for name in missing if name not in explained), *run.unreachable_client_hosts):
        host = run.all_hosts.get(name)
        again = "the command without `--lost`" if name in lost else "the same command again"
        if name in run.inventory.decisions.retire and name in run.reached:
            continue  # Nobody waits for it.
        if name in lost and name in run.reached and name not in run.current_diagnosis.plan(Postponed).hosts(FENCE):
            lines.append(f"{short_names([name], run)} is declared lost and stays fenced. To let it join, run {again}.")
        elif isinstance(host, HostWithoutMember) and host.is_reset_node:
            reset.append(name)
        elif isinstance(host, EmptiedHost) and name not in lost:
            emptied.append(host)
        elif isinstance(host, HostWithoutMember) and host.folders:
            lines += [
                f"{short_names([name], run)} is NOT FENCED, and still has its old data in {', '.join(host.folders)}.",
                "Keep etcd from starting there, also at boot.",
                f"To let it join, restore or correct its definition of etcd, and run {again}.",
            ]
        elif isinstance(host, HostWithoutMember):
            lines += [
                f"{short_names([name], run)} is NOT FENCED. It {NO_MEMBER}: {sentence(host.reason)}",
                "Keep etcd from starting there, also at boot, because it could bootstrap an empty cluster.",
                host.advice,
                f"Then run {again}, so that the host joins.",
            ]
        elif isinstance(host, UnreachableHost) and host.alive:
            who = f"The jump host of {short_names([name], run)}" if host.jump else short_names([name], run)
            lines.append(f"{who} responds, but the host could not be inspected: {sentence(host.reason)}")
            lines += [sentence(host.advice), f"Then run {again}."]
        else:
            away.append(name)
    if reset:
        lines += [f"{short_names(reset, run)} {_is_or_are(reset)} no longer in the cluster.", KUBEADM_JOIN]
    if away:
        command = "the command without `--lost`" if set(away) & set(lost) else "the same command"
        lines.append(f"Run {command} when {short_names(away, run)} {_is_or_are(away)} back.")
    if excluded:
        lines.append(f"`rejoin` in the inventory excludes {short_names(excluded, run)}.")
    if emptied:
        lines += _describe_emptied(run, emptied)
    retired = set(final.missing) - explained - {host.name for host in emptied}
    if run.current_diagnosis.is_planned:
        retired -= set(run.current_diagnosis.retiring)  # Their step has left a task.
    # A degraded cluster may still list these hosts' members.
    if final.verdict is not Verdict.DEGRADED and (retirement := advise_retirement(run.inventory, retired)):
        lines.append(retirement)
    return lines


def _describe_emptied(run: Run, hosts: Sequence[EmptiedHost]) -> list[str]:
    names = [host.name for host in hosts]
    lines = [
        f"{short_names(names, run)} {_is_or_are(names)} left out and NOT FENCED, because etcd's settings are unknown.",
        "Keep etcd from starting there, also at boot, because it could bootstrap an empty cluster.",
    ]
    if run.acts:
        lines.append(f"A guard kills the member until its host joins or reboots, or you remove {GUARD}/guard.")
    if run.is_restoring:  # A restore makes no trial start.
        return [*lines, "To complete the cluster, run:", f"  {invocation.plain('recovery')}"]
    suggested = {host.name: Launching(settings=host.suggestions) for host in hosts}
    return [
        *lines,
        "Correct the start command or give the settings below, then run the same command again.",
        advise_completion(suggested.values()),
        advise_hosts_block(run.inventory, suggested),
    ]


def _is_or_are(names: Sequence[str]) -> str:
    return "is" if len(names) == 1 else "are"


def short_names(names: Sequence[str], run: Run) -> str:
    """Return a list of hosts, without their domains if the short names are unique."""
    short = [host.partition(".")[0] for host in run.inventory.all_names]
    is_unique = len(set(short)) == len(short)
    return ", ".join(name.partition(".")[0] if is_unique and not name[0].isdigit() else name for name in names)
