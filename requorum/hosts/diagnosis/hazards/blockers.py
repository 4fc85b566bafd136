"""Conditions that prevent any verdict, whatever the members' data says. The run stops before it changes anything."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.parsing.secrets import redact_value
from requorum.common.parsing.urls import host_of
from requorum.common.problems import ETCD_GUIDE, Evidence, Problem
from requorum.common.wording import RERUN, command, lines, rerun_with, set_lost
from requorum.etcd.config.values import split_urls
from requorum.etcd.versions import release_of
from requorum.hosts.diagnosis.assessment.survivor import candidates
from requorum.hosts.diagnosis.endpoints import host_addresses
from requorum.hosts.diagnosis.hazards.other_process import find_other_processes, member_processes, other_processes
from requorum.hosts.diagnosis.preflight.authentication import denial
from requorum.hosts.diagnosis.unreachable import (
    Survey,
    addresses_of_host,
    describe_listeners,
    is_declared_lost,
    is_listening,
    reached_hosts,
    unreachable_member_problem,
    with_login_advice,
)
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.v2_api import MANUAL_V2_ADVICE
from requorum.hosts.facts.without_member import describe_absence
from requorum.inventory import Inventory, match_host_name
from requorum.run.unknown import UnreachableHost

_ACCESS_SETTINGS = (
    "advertise-client-urls", "listen-client-urls", "cert-file", "trusted-ca-file", "peer-cert-file", "client-cert-auth",
)  # fmt: skip


def find_blockers(reached: Sequence[HostFacts], inventory: Inventory) -> list[Problem]:
    problems = duplicate_machines(reached, (), inventory.all_names)
    for facts in reached:
        problems += [*_unsupported(facts, inventory), *_unreliable_settings(facts), *check_process_is_current(facts)]
    return problems


def duplicate_machines(hosts: Sequence[AnyFacts], earlier: Sequence[AnyFacts], names: Sequence[str]) -> list[Problem]:
    """Return the hosts whose address leads to the wrong machine.

    They are also compared with `earlier`, which were already checked. `names` are those of all hosts of the inventory.
    """
    problems = [
        Problem(
            "duplicate-machine",
            "",
            f"{other.name} and {facts.name} lead to the same machine, whose host name is {facts.machine.hostname}.",
            f"Correct the address of {other.name} or {facts.name} in the inventory or in ssh_config.",
        )
        for position, facts in enumerate(hosts)
        for other in (*earlier, *hosts[:position])
        if other.machine.identity == facts.machine.identity
    ]
    return problems + [
        Problem(
            "hostname-mismatch",
            facts.name,
            f"Its address leads to a machine whose host name is {facts.machine.hostname}.",
            f"Check whether the addresses of {' and '.join(sorted((facts.name, owner)))} are swapped, "
            "and correct them in the inventory.",
        )
        for facts in hosts
        if (owner := match_host_name(facts.machine.hostname, names)) not in ("", facts.name)
    ]


def _unsupported(facts: HostFacts, inventory: Inventory) -> Iterator[Problem]:
    if facts.marker is not None and facts.marker.cluster != inventory.cluster:
        other = facts.marker.cluster
        yield Problem(
            "marker-of-other-cluster",
            facts.name,
            f"Its recovery marker belongs to cluster {other}, but the inventory describes {inventory.cluster}.",
            f"Use the inventory of {other}. If this is the same cluster under another name, set `cluster: {other}`.",
        )
    if () < release_of(facts.machine.etcd_version) < (3, 0):
        summary = f"etcd is version {facts.machine.etcd_version}, which has only the v2 API."
        yield Problem("etcd-v2-only", facts.name, summary, MANUAL_V2_ADVICE)
    if facts.api.denied:
        yield denial(facts, inventory.etcd.auth, facts.api.error)


def _unreliable_settings(facts: HostFacts) -> Iterator[Problem]:
    """Yield a problem if the settings that were read may not say where the member's data, names and certificates are."""
    conf = facts.conf
    if not (conf.data_dir or facts.processes):  # its data would appear to be gone
        yield Problem(
            "data-dir-unset",
            facts.name,
            f"{conf.place} does not set {conf.spell('data-dir')}, and no running etcd shows the data directory.",
            lines(
                f"Set {conf.locate('data-dir')} to the directory that contains `member`, or will contain it.",
                "That is usually /var/lib/etcd. The unit may specify another:",
                command(facts.advisor.definition_command(facts)),
            ),
        )
    yield from find_other_processes(facts)
    instead = [p for p in facts.processes if not p.uses_data_of(conf) and p not in other_processes(facts)]
    # If the source includes etcd's command, flags and further files are among the settings already.
    unread = () if conf.launch else (*facts.unit.overrides, *(f"{f} in ExecStart" for f in facts.unit.overriding_flags))
    running = [
        f"process {p.pid} has data directory {p.data_dir}, the file has {conf.data_dir or 'none'}" for p in instead
    ]
    if unread or running:
        yield Problem(
            "settings-overridden",
            facts.name,
            f"etcd is started with settings that differ from {conf.place}: {'; '.join([*unread, *running])}.",
            lines(
                f"Requorum cannot read settings that are given in this way. Follow {ETCD_GUIDE}." if unread else "",
                f"If that process is the member, correct {conf.locate('data-dir')}, so that its next start finds its "
                "data. Do not restart etcd.\nIf it is not a member of this cluster, stop it instead."
                if running
                else "",
            ),
        )


def other_recovery(
    inventory: Inventory, survey: Survey, kept: Sequence[HostFacts], members: Collection[str] = ()
) -> list[Problem]:
    """Return the unfinished recoveries whose effect cannot be determined.

    The survivor in a marker may have been forced and have accepted writes since. Until its data is known, no other data
    may be started or forced, and no other quorum may be continued. A recovery of a cluster with quorum has forced no
    member and is ignored.

    Args:
        kept: The reached hosts whose history is not discarded.
        members: The hosts of the running cluster. A survivor among them is judged like any other member.
    """
    markers = {
        facts.name: facts.marker
        for facts in reached_hosts(survey)
        if facts.marker and facts.marker.forces and facts.marker.survivor not in members
    }
    by_survivor = {marker.survivor: marker for marker in markers.values()}
    was_forced = any(facts.forced_by for facts in reached_hosts(survey))
    loss = LossKind.OTHER_FORCED_RECOVERY if was_forced else LossKind.OTHER_RECOVERY
    is_decided = inventory.consent.allows(loss)
    if len(by_survivor) > 1 and len({marker.recovery for marker in markers.values()}) > 1 and not is_decided:
        summary = lines(
            "The hosts have markers of different recoveries.",
            *(f"{name}: recovery {m.recovery} by {m.operator}, survivor {m.survivor}." for name, m in markers.items()),
        )
        latest = max(markers.values(), key=lambda marker: marker.recovery).survivor
        usable = sorted(members) or [c.name for c in candidates(kept, keep_tail=True) if not c.refusal]
        if name := inventory.etcd.survivor or (latest if latest in usable else next(iter(usable), "")):
            keep = flags_for(loss, name)
            remedy = f"To keep the data of {name}, {rerun_with(keep)}."
            return [Problem("conflicting-recoveries", "", summary, remedy, keep, Evidence.OPERATOR_REQUEST)]
    return [
        forced_data_unavailable(
            survivor,
            f"The unfinished recovery {marker.recovery} by {marker.operator} may have forced this host. {reason}",
            inventory,
            survey,
        )
        for survivor, marker in sorted(by_survivor.items())
        if (reason := _why_data_is_unknown(survivor, inventory, survey, kept))
    ]


def removed_elsewhere(
    inventory: Inventory, survey: Survey, kept: Sequence[HostFacts], fenced: Sequence[HostFacts]
) -> list[Problem]:
    """Return why the members on `fenced` (see `lineage.fenced_without_marker`) may be neither started nor forced.

    The cluster that removed them may be running, and accepting writes, on any host whose data is not known.
    """
    if not fenced:
        return []
    problems = [
        forced_data_unavailable(host.name, f"The recovered cluster may be on this host. {reason}", inventory, survey)
        for host in inventory.etcd.hosts
        if (reason := _why_data_is_unknown(host.name, inventory, survey, kept))
    ]
    known = host_addresses(inventory, survey)
    present = {f.data.node_id for f in kept if f.data}
    absent = {m.id: m for f in fenced if f.data for m in f.data.members if m.id not in present}
    problems += [
        replace(
            unreachable_member_problem(member, "", survey),
            summary=f"The recovered cluster may be on the host of {member.name} ({', '.join(member.peer_urls)}), "
            "which is not in the inventory.",
        )
        for member in absent.values()
        if not any(host_of(url) in known for url in member.peer_urls)
        if not is_declared_lost("", inventory, survey, member)
    ]
    if not problems:
        return []
    fence = Problem(
        "fenced-without-marker",
        "",
        f"A recovery has fenced {names_of(fenced)} and left no marker. "
        "The cluster that removed their members may be running elsewhere.",
        f"Do not start etcd on {names_of(fenced)}: that is the old cluster.",
    )
    return [fence, *problems]


def forced_data_unavailable(name: str, summary: str, inventory: Inventory, survey: Survey) -> Problem:
    """Return the problem of a host that may have been forced and whose data is not known.

    It offers `--lost` as its decision only for a host of the inventory on which nothing responds.
    """
    facts = survey.get(name)
    lost = Decisions(lost=(name,))
    evidence = Evidence.DAMAGED_DATA if isinstance(facts, HostFacts) else Evidence.UNREACHABLE_HOST
    problem = Problem("forced-data-unavailable", name, summary, evidence=evidence)
    consequence = "The writes that it accepted since the forced start are then lost."
    if facts is None:
        remedy = "Put the host back under etcd.hosts in the inventory. If it was renamed there, restore its old name."
        if_gone = f"If it will not come back, then {set_lost(name)}. {consequence}"
        return replace(problem, remedy=remedy).offering(lost, if_gone)
    if is_listening(addresses_of_host(name, inventory, survey), survey):
        return replace(problem, remedy=f"Fix SSH on the host, or power it off. {RERUN}")
    if isinstance(facts, UnreachableHost) and facts.alive:
        return with_login_advice(problem, facts)
    remedy = f"Bring the host up with its data. {RERUN}\nIf it will not come back, {set_lost(name)}. {consequence}"
    return replace(problem, remedy=remedy, decisions=lost)


def _why_data_is_unknown(name: str, inventory: Inventory, survey: Survey, kept: Sequence[HostFacts]) -> str:
    """Return why a host's data is not known; empty if it was read or discarded, or is known to be gone."""
    if name not in survey:
        return "It is not in the inventory."
    facts = survey[name]
    if isinstance(facts, UnreachableHost):
        if is_declared_lost(name, inventory, survey):
            return ""
        listeners = describe_listeners(addresses_of_host(name, inventory, survey), survey)
        return f"It {describe_absence(facts)} ({facts.reason})." + (
            f" Its etcd is still running: {listeners}" if listeners else ""
        )
    if facts in kept and facts.data is not None and facts.data.error and not inventory.consent.is_lost(name):
        return f"Its data cannot be read ({facts.data.error})."
    return ""


def check_process_is_current(facts: HostFacts) -> list[Problem]:
    """Return a problem if a member that does not respond was started with other access settings than its files have.

    Requorum queries a member with the URLs and certificates in its files. If the process still has others, a member that
    serves in a quorum looks as if it did not respond, and the cluster as if it had to be forced.
    """
    conf = facts.conf
    if not facts.advisor.edits_settings:  # Its settings were taken from the process.
        return []
    if conf.launch is None or facts.move or facts.api.status is not None or facts.unit.active != "active":
        return []
    differences = [
        f"{conf.locate(name)} is {redact_value(conf.get(name)) or 'not set'}, "
        f"but process {process.pid} has {redact_value(process.setting(name)) or 'none'}"
        for process in member_processes(facts)
        if process.has_arguments and not process.config_file
        for name in _ACCESS_SETTINGS
        if split_urls(process.setting(name)) != split_urls(conf.get(name))
    ]
    if not differences:
        return []
    summary = (
        f"etcd does not respond, and its settings have changed since it started: {'; '.join(differences)}. "
        "It may still be serving in a quorum."
    )
    remedy = lines(
        "If the running process is right, put its values back and leave it running.",
        "If the files are right, restart etcd, on one host at a time:",
        command(facts.advisor.apply_command(facts)),
    )
    return [Problem("settings-not-applied", facts.name, summary, remedy)]
