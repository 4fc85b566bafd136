"""Checks for what can be wrong in a cluster that looks healthy."""

from collections.abc import Collection, Sequence

from requorum.common import invocation
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.etcd.api.responses import Member
from requorum.hosts.diagnosis.advice import advise_edit, format_member_list
from requorum.hosts.diagnosis.endpoints import HostAddresses, host_of_url, hosts_of
from requorum.hosts.diagnosis.preflight.hosts import DUPLICATE_NAME, check_joinable, check_name_is_free
from requorum.hosts.diagnosis.unknown_facts import check_all_known
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts import marker
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki import certificate_requests
from requorum.hosts.facts.without_member import EMPTIED, KUBEADM_JOIN, NO_MEMBER, EmptiedHost, HostWithoutMember
from requorum.hosts.launchers.containers import manifest
from requorum.inventory import Inventory
from requorum.inventory.amend import advise_retirement
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict

_CLEAR_BOOT_STATES = ("enabled", "disabled", "masked", "masked-runtime")
"""The values of systemd's `UnitFileState` that show whether a unit starts at boot."""


def reachability(
    facts: AnyFacts | UnreachableHost, *, lost: bool, is_left_behind: bool = False, retirement: str = ""
) -> list[Problem]:
    """Return a problem if a host could not be fully surveyed.

    Args:
        lost: The inventory declares it lost.
        is_left_behind: It is among `find_left_behind`.
        retirement: How to finish without it; empty if it may still have a member.
    """
    if isinstance(facts, HostFacts):
        return check_all_known(facts)  # Otherwise a check would pass although it has not seen the certificates.
    if not isinstance(facts, UnreachableHost):
        return []
    if isinstance(facts, EmptiedHost):
        remedy = f"A recovery learns them, and lets the host join:\n  {invocation.command('recovery')}"
        return [Problem("settings-unknown", facts.name, f"The host {EMPTIED}.", remedy)]
    if isinstance(facts, HostWithoutMember):
        summary = f"The host is declared lost, and is not fenced. It {NO_MEMBER}: {facts.reason.rstrip('.')}."
        remedy = f"{facts.advice}\nThen run `{invocation.command('recovery')}` to make it a member again."
        if facts.is_reset_node and retirement:
            remedy = KUBEADM_JOIN
        return [Problem("check-host-lost", facts.name, summary, lines(remedy, retirement))]
    summary = f"{_describe_failure(facts)}: {facts.reason.rstrip('.')}."
    if is_left_behind and not facts.alive and not lost:
        summary += " A recovery has removed its member. If such hosts return with their old data, they can form a second cluster."
        remedy = lines(retirement, f"As soon as a missing host is up, run:\n  {invocation.plain('recovery')}")
        return [Problem("check-host-unreachable", facts.name, summary, remedy)]
    if not lost:
        remedy = facts.advice
        if not facts.alive:
            remedy += "\nBring the host up, or correct its entry in the inventory."
        return [Problem("check-host-unreachable", facts.name, summary, lines(remedy, retirement))]
    summary += " It is declared lost, so the cluster runs with less redundancy."
    remedy = (
        "Bring the host up, empty or reprovisioned under the same name.\n"
        f"Then run `{invocation.command('recovery')}` to make it a member again."
    )
    if facts.alive:
        summary += f" It {facts.responder}, but could not be surveyed."
        remedy = f"{facts.advice}\n{remedy}"
    return [Problem("check-host-lost", facts.name, summary, lines(remedy, retirement))]


def advise_if_removed(name: str, inventory: Inventory, diagnosis: HostDiagnosis) -> str:
    """Return how to retire a host without a member. The text is the same for all such hosts, so it is shown once."""
    has_all_members = diagnosis.verdict in (Verdict.HEALTHY, Verdict.UNFINISHED)
    return advise_retirement(inventory, diagnosis.missing) if has_all_members and name in diagnosis.missing else ""


def find_left_behind(diagnosis: HostDiagnosis, reached: Sequence[HostFacts]) -> tuple[str, ...]:
    """Return the hosts without which a recovery or a restore has started a new cluster, and that have not joined since."""
    is_new_cluster = any(facts.forced_by or facts.restored_by for facts in reached)
    return diagnosis.missing if is_new_cluster and diagnosis.verdict is Verdict.HEALTHY else ()


def _describe_failure(facts: UnreachableHost) -> str:
    if facts.is_local:
        return "This machine cannot be inspected"
    if facts.runs_commands:
        return "The login works, but the survey fails"
    if facts.accepts_login:
        return "Requorum cannot run commands on the host"
    if facts.alive:
        return "The login fails"
    return "The host is unreachable over SSH"


def check_not_declared_lost(facts: AnyFacts | UnreachableHost, members: Sequence[str], *, lost: bool) -> list[Problem]:
    """Return a problem if a host is a member although the inventory declares it lost."""
    if not lost or facts.name not in members:
        return []
    summary = "The host is a member, but is still declared lost. A recovery would go on without it whenever it is unreachable."
    remedy = "Remove its `lost: true` from the inventory."
    return [Problem("member-declared-lost", facts.name, summary, remedy)]


def inventory_cleanup_notes(inventory: Inventory, members: Collection[str]) -> list[str]:
    """Describe the inventory settings that were meant for one recovery, and would apply to the next one unnoticed."""
    etcd = inventory.written
    notes = [
        f"{host.name} is a member again. Remove its `lost: true` from the inventory. "
        "Otherwise a later recovery would go on without it whenever it is unreachable."
        for host in etcd.hosts
        if host.lost and host.name in members
    ]
    if etcd.accept_loss:
        notes.append(
            "Remove `accept_loss: true` from the inventory. "
            "Otherwise a later recovery could use a survivor or a snapshot that is behind another member."
        )
    if not etcd.keep_tail:
        notes.append(
            "Remove `keep_tail: false` from the inventory. Otherwise a later recovery could discard acknowledged writes."
        )
    return notes


def check_no_leftovers(facts: HostFacts) -> list[Problem]:
    """Return what an earlier recovery, by Requorum or by hand, has left on a host."""
    unit = facts.unit
    summaries = []
    if unit.fenced:
        summaries.append(f"etcd is fenced by {unit.runtime.fence}.")
    if facts.forced:
        summaries.append("The running etcd was started with --force-new-cluster.")
    if unit.forced:
        summaries.append(f"A recovery has left --force-new-cluster set in {facts.advisor.force_path(facts)}.")
    summaries += [f"{path} sets --force-new-cluster for the next start." for path in unit.forces]
    if facts.marker:
        summaries.append(
            f"The marker of recovery {facts.marker.recovery}, started by {facts.marker.operator}, is in {marker.PATH}."
        )
    if facts.issuing.there:
        summaries.append(f"A recovery has left keys and certificate requests in {certificate_requests.FOLDER}.")
    if unit.probe_removed:
        summaries.append(
            f"A recovery has removed etcd's liveness probe. The original manifest is {manifest.SAVED_MANIFEST}."
        )
    leftovers = [Problem("recovery-leftover", facts.name, summary, _finish_recovery()) for summary in summaries]
    return leftovers + check_no_pending_restarts(facts)


def check_no_pending_restarts(facts: AnyFacts) -> list[Problem]:
    """Return the restarts of clients that a recovery has left pending on a host."""
    problems = []
    for client in facts.clients.values():
        for process in client.pending_restarts:
            summary = f"A restart of {client.describe_process(process)} is pending ({client.restart_files[process]})."
            problems.append(Problem("client-restart-pending", facts.name, summary, _finish_recovery()))
    return problems


def check_starts_at_boot(facts: HostFacts) -> list[Problem]:
    """Return a problem if etcd does not start at boot. If that is unknown, `boot_state_note` says so."""
    return facts.advisor.boot_problems(facts)


def boot_state_note(facts: HostFacts) -> str:
    """Return a note if it is unknown whether etcd starts at boot; otherwise an empty string.

    A unit that is `static`, `linked` or `enabled-runtime` may be started by another unit, a timer or a cluster manager.
    """
    state = facts.unit.file_state
    unit = facts.unit.runtime.short
    # Where Requorum changes only data, etcd may have no unit about which systemd could be asked.
    was_not_asked = not state and not facts.advisor.edits_settings
    if was_not_asked or state in _CLEAR_BOOT_STATES or facts.advisor.is_enabled_by_generator(facts):
        return facts.advisor.boot_note(facts)
    return (
        f"Requorum cannot verify that etcd starts at boot: `systemctl is-enabled {unit}` reports {state or 'nothing'}. "
        "Make sure that something starts it, such as another unit or a cluster manager."
    )


def member_lists(reached: Sequence[HostFacts]) -> dict[str, str]:
    """Return the cluster ID and the members that each responding host reports, as a text that can be compared."""
    lists = {}
    for facts in reached:
        listed = facts.api.members
        if listed is not None:
            members = sorted(f"{member.hex_id} {member.name}" for member in listed.members)
            lists[facts.name] = f"cluster {listed.cluster_id:x}: {', '.join(members)}"
    return lists


def check_same_member_list(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return a problem if the responding members report different cluster IDs or member lists."""
    lists = member_lists(reached)
    if len(set(lists.values())) <= 1:
        return []
    reports = "\n".join(f"{name} reports {listed}" for name, listed in lists.items())
    summary = f"The members report different member lists.\n{reports}"
    remedy = f"To compare their data and choose which to keep, run `{invocation.command('plan')}`."
    return [Problem("check-member-lists-differ", "", summary, remedy)]


def loopback_note(facts: HostFacts, listed: Collection[Member]) -> str:
    """Return a note if a member of a cluster with several hosts advertises only loopback URLs; otherwise empty."""
    own_id = facts.api.status.member_id if facts.api.status else None
    urls = [url for member in listed if member.id == own_id for url in member.client_urls]
    if len(listed) < 2 or not urls or not all(host_of(url) in THIS_MACHINE for url in urls):
        return ""
    return (
        f"The member advertises only {', '.join(urls)} to clients. A client on another host that takes its endpoints from "
        "the member list cannot reach it."
    )


def check_no_extra_initial_members(facts: HostFacts, listed: Collection[Member], known: HostAddresses) -> list[Problem]:
    """Return the entries of a member's `initial-cluster` that are not members, if a recovery would have removed them."""
    return _extra_initial_members(facts, listed, known) if facts.advisor.edits_settings else []


def _extra_initial_members(facts: HostFacts, listed: Collection[Member], known: HostAddresses) -> list[Problem]:
    member_hosts = hosts_of(listed, known)
    edit = {"initial-cluster": format_member_list(listed)}
    remedy = advise_edit(facts, edit, needs_restart=False) if facts.advisor.edits_settings else ""
    problems = []
    for name, url in facts.conf.initial_cluster:
        if any(url in member.peer_urls for member in listed):
            continue
        if host_of_url(url, facts.name, known) in member_hosts:
            continue  # It is another spelling of a member's URL.
        summary = f"{facts.conf.locate('initial-cluster')} lists {name} ({url}), which is not a member."
        problems.append(Problem("initial-cluster-extra", facts.name, summary, remedy))
    return problems


def check_no_missing_initial_members(
    facts: HostFacts, listed: Collection[Member], known: HostAddresses
) -> list[Problem]:
    """Return the members that are missing from a member's `initial-cluster`, if that is set.

    This deserves a note, not a failure: installers do not update existing members when they add new ones.
    So do the extra entries in settings that Requorum cannot edit, which are included.
    """
    urls = {url for _, url in facts.conf.initial_cluster}
    if not urls:
        return []
    hosts = {host_of_url(url, facts.name, known) for url in urls}
    problems = [] if facts.advisor.edits_settings else _extra_initial_members(facts, listed, known)
    for member in listed:
        if urls & set(member.peer_urls):
            continue
        if hosts & hosts_of([member], known):
            continue  # The setting has another spelling of its URL.
        summary = (
            f"{facts.conf.locate('initial-cluster')} does not list the member {member.name or member.hex_id} "
            f"({', '.join(member.peer_urls)}), which may have joined later. This is harmless while this host has its data."
        )
        problems.append(Problem("initial-cluster-incomplete", facts.name, summary))
    return problems


def check_compatible(facts: HostFacts, others: Sequence[HostFacts]) -> list[Problem]:
    """Return what would prevent a host from joining the others: its version, name, machine ID or clock."""
    problems: list[Problem] = []
    for other in others:
        if other is not facts:
            # Of two members with the same name, only one needs a new name.
            problems += [problem for problem in check_joinable(facts, other, ()) if problem.code != DUPLICATE_NAME]
    return [*dict.fromkeys(problems), *check_name_is_free(facts, others)]


def _finish_recovery() -> str:
    return (
        f"If a recovery is unfinished, finish it with `{invocation.command('recovery')}`.\n"
        f"For a preview that changes nothing, run `{invocation.command('plan')}`."
    )
