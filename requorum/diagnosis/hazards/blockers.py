"""What stands in the way of any verdict, whatever the members' data says. Pure; the run stops before any change."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from requorum.diagnosis.endpoints import host_addresses
from requorum.diagnosis.unreachable import (
    Survey,
    addresses_of_host,
    declare_host_advice,
    is_declared_lost,
    listening_urls,
    login_advice,
)
from requorum.etcd.config import env_file
from requorum.facts import marker
from requorum.facts.api import Member, MemberList
from requorum.facts.client_host import AnyFacts
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.machine import release_of
from requorum.facts.process import Process
from requorum.facts.v2_api import MANUAL_V2_ADVICE
from requorum.inventory import Inventory, owner_of
from requorum.parsing.urls import host_of

_NO_USERS = (
    "this version of Requorum cannot log in to etcd, and could not prove what it does: where a quorum answers, "
    "`ETCDCTL_API=3 etcdctl --user root auth disable` until the recovery has ended; where none does, recover by hand"
)

_NEW = "; or, if no member has ever lived there (a new host), take it out of the inventory until it is ready"


def quorum_seen_by_v2(reached: Sequence[HostFacts]) -> str:
    """Where no host answers the v3 API: which of them say by the v2 API that a quorum is there; empty where none does."""
    spoken = ", ".join(facts.name for facts in reached if facts.v2.has_quorum)
    return f"no host answers the v3 API, and the v2 API of {spoken} says that a member is healthy" if spoken else ""


def quorum_dependency_advice(listed: MemberList, answering: int, removals: Collection[Member]) -> list[str]:
    """That one of those to be removed may be what the quorum rests on, and what to do; empty where enough others answer.

    A member with a slow disk votes, and does not answer the survey in time.
    """
    quorum = len(listed.voters) // 2 + 1
    if answering >= quorum or all(member.is_learner for member in removals):
        return []
    names = ", ".join(member.name or member.hex_id for member in removals)
    return [
        f"a quorum is {quorum}, and {answering} answer: another member votes, and was not heard in time (a slow disk, as etcd's "
        f"log says?). Do not stop or remove anybody meanwhile ({names}): see that it answers, then run the same command again"
    ]


def find_blockers(reached: Sequence[HostFacts], inventory: Inventory) -> tuple[list[str], list[str]]:
    """What stands in the way of any verdict on these hosts, and what to do about it; empty where nothing does."""
    proof, advice = duplicate_machines(reached, (), inventory.all_names)
    for facts in reached:
        if facts.marker is not None and facts.marker.cluster != inventory.cluster:
            of = facts.marker.cluster
            proof.append(f"the mark on {facts.name} is of the cluster {of}, and the inventory of {inventory.cluster}")
            advice.append(f"use the inventory of {of}; if this one has another name for it, write `cluster: {of}`")
        if () < release_of(facts.machine.etcd_version) < (3, 0):
            proof.append(f"{facts.name}: etcd is {facts.machine.etcd_version}, which has no other API than v2")
            advice.append(MANUAL_V2_ADVICE)
        on_disk = facts.data is not None and facts.data.db is not None and facts.data.db.auth_enabled
        if on_disk or facts.api.denied:
            proof.append(
                f"{facts.name}: etcd's users and roles are switched on: {facts.api.error or 'in its database'}"
            )
            advice.append(_NO_USERS)
        if not (facts.conf.data_dir or facts.processes):  # its data would look as if it were gone
            proof.append(f"{facts.name}: {env_file.PATH} does not set ETCD_DATA_DIR, and no etcd lives that tells it")
            advice.append(
                f"{facts.name}: write ETCD_DATA_DIR there, the folder in which `member` is or is to be (usually "
                "/var/lib/etcd; `systemctl cat etcd` may name another)"
            )
        apart = [p for p in facts.processes if p.data_dir not in ("", facts.conf.data_dir)]
        beside = apart if len(apart) < len(facts.processes) else []  # where the member lives, too
        if beside:
            said = ", ".join(f"{process.pid} (data directory {process.data_dir})" for process in beside)
            proof.append(f"{facts.name}: beside the member another etcd lives: process {said}")
            advice.append(
                f"{facts.name}: is that another cluster's, or a test's? `systemctl status {beside[0].pid}` says what "
                "started it; end it until the recovery has ended"
            )
        instead = [] if beside else apart
        if elsewhere := _elsewhere(facts, instead):
            end_it = "; or, if that process is no member of this cluster, end it" * bool(instead)
            proof.append(f"{facts.name}: etcd is not started with what {env_file.PATH} says: {'; '.join(elsewhere)}")
            advice.append(
                f"{facts.name}: write these values into {env_file.PATH}, take them away where they are, and run "
                f"`systemctl daemon-reload`; do not restart etcd for it{end_it}"
            )
    return proof, list(dict.fromkeys(advice))


def duplicate_machines(
    hosts: Sequence[AnyFacts], earlier: Sequence[AnyFacts], names: Sequence[str]
) -> tuple[list[str], list[str]]:
    """Which hosts lead to a machine that is another's of them, or of the `earlier` ones, and what to do; `names`: of all."""
    proof, advice = [], []
    for number, facts in enumerate(hosts):
        for other in (*earlier, *hosts[:number]):
            if other.machine.identity == facts.machine.identity:
                called = facts.machine.hostname
                proof.append(f"{other.name} and {facts.name} lead to the same machine, which calls itself {called}")
                advice.append(
                    f"correct the address of {other.name} or of {facts.name} in the inventory (or in ssh_config)"
                )
    for facts in hosts:
        owner = owner_of(facts.machine.hostname, names)
        if owner not in ("", facts.name):
            proof.append(f"the machine that {facts.name} leads to calls itself {facts.machine.hostname}")
            advice.append(f"are the addresses of {facts.name} and {owner} exchanged? Correct them in the inventory")
    return proof, advice


def _elsewhere(facts: HostFacts, instead: Sequence[Process]) -> list[str]:
    """What says otherwise than etcd.conf where a member's data, names and certificates are; empty where nothing does.

    `instead`: the processes with another data directory, where none has the one of etcd.conf.
    """
    said = facts.conf.data_dir or "nothing"
    return [
        *facts.unit.overrides,
        *(f"{flag} in ExecStart" for flag in facts.unit.overriding_flags),
        *(f"the living etcd {p.pid} has the data directory {p.data_dir}, the file says {said}" for p in instead),
    ]


def other_recovery(inventory: Inventory, survey: Survey, members: Collection[str] = ()) -> tuple[list[str], list[str]]:
    """Why what an unfinished recovery has done cannot be known, and what to do about it; empty where it can.

    The survivor that a mark names may have been forced, and have taken writes since: unless its data says what it is, no
    other data may be started or forced, nor another quorum gone on with. `members`: the hosts of the quorum that answers;
    of a survivor that it lists it is judged as of any member. A recovery beside a quorum has forced nobody.
    """
    marks = [
        (facts.name, facts.marker)
        for facts in survey.values()
        if isinstance(facts, HostFacts)
        and facts.marker
        and facts.marker.forces
        and facts.marker.survivor not in members
    ]
    if len({found.survivor for _, found in marks}) > 1 and len({found.recovery for _, found in marks}) > 1:
        said = [
            f"{name} bears the mark of recovery {found.recovery} by {found.operator}, survivor {found.survivor}"
            for name, found in marks
        ]
        return said, [
            "find out which recovery forced its survivor last (its operator's reports say so): that survivor's data is "
            f"the cluster's; on the hosts that bear the other mark: rm {marker.PATH}"
        ]
    proof, advice = [], []
    for survivor, found in sorted({found.survivor: found for _, found in marks}.items()):
        why = _unread(survivor, inventory, survey)
        if why:
            proof.append(
                f"recovery {found.recovery} by {found.operator} is unfinished, and may have forced its survivor "
                f"{survivor}, which {why}"
            )
            advice.append(bring_up_advice(survivor, inventory, survey))
    return proof, advice


def removed_elsewhere(inventory: Inventory, survey: Survey, fenced: Sequence[HostFacts]) -> tuple[list[str], list[str]]:
    """Why members on these hosts (`lineage.left_fenced`) may be neither started nor forced; empty where they may.

    The cluster that they were removed from may live, and have taken writes since, wherever the data is not known.
    """
    if not fenced:
        return [], []
    names, known = ", ".join(facts.name for facts in fenced), host_addresses(inventory, survey)
    here = {f.data.node_id for f in survey.values() if isinstance(f, HostFacts) and f.data}
    found, advice = [], []
    for host in inventory.etcd.hosts:
        if why := _unread(host.name, inventory, survey):
            found.append(f"{host.name}, which {why}")
            advice.append(bring_up_advice(host.name, inventory, survey))
    for member in {m.id: m for f in fenced if f.data for m in f.data.members if m.id not in here}.values():
        if not any(host_of(url) in known for url in member.peer_urls):
            found.append(
                f"the host of {member.name} ({', '.join(member.peer_urls)}), which the inventory does not have"
            )
            advice.append(
                f"put the host of {member.name} back under etcd.hosts in the inventory, with `lost: true` if it will not "
                "come back"
            )
    if not found:
        return [], []
    said = f"a recovery has fenced {names}, and left no mark: the cluster that has removed their members may live on"
    return [f"{said} {place}" for place in found], [*advice, f"do not start etcd on {names}: that is the old cluster"]


def undeclared_hosts_advice(voters: Collection[str], inventory: Inventory, survey: Survey) -> list[str]:
    """What to do about silent hosts that nobody has given up, and that are none of these `voters`.

    The newest log that is read may be older than their members, and than what they hold.
    """
    found = []
    for name, facts in survey.items():
        if isinstance(facts, UnreachableHost) and name not in voters and not is_declared_lost(name, inventory, survey):
            heard = _heard(name, inventory, survey)
            found.append(declare_host_advice(facts, heard) + _NEW * (not heard))
    return found


def bring_up_advice(survivor: str, inventory: Inventory, survey: Survey) -> str:
    """What to do about a host that may have been forced, and whose data is not known."""
    if survivor in survey and _heard(survivor, inventory, survey):
        return f"mend SSH on {survivor}, or take the host's power, and run the same command again"
    facts = survey.get(survivor)
    if isinstance(facts, UnreachableHost) and facts.alive:
        return f"{survivor} {facts.answers} and lets nobody in: {login_advice(facts)}; and run the same command again"
    if facts is None:
        return (
            f"put {survivor} back under etcd.hosts in the inventory: if that host has another name there now, write the old one "
            "again; if it will not come back, add `lost: true`: writes that it took since it was forced are lost then"
        )
    return (
        f"bring up {survivor} with its data, and run the same command again; or, if it will not come back, "
        "write `lost: true` for it under etcd.hosts: writes that it took since it was forced are lost then"
    )


def _unread(name: str, inventory: Inventory, survey: Survey) -> str:
    """Why the data of a recovery's survivor is not known; empty where it is, or is known to be gone."""
    if name not in survey:
        return "the inventory does not have"
    facts = survey[name]
    if isinstance(facts, UnreachableHost):
        heard = _heard(name, inventory, survey)
        alive = f", and whose etcd lives: {heard}" if heard else ""
        return "" if is_declared_lost(name, inventory, survey) else f"is silent ({facts.reason}){alive}"
    if facts.data is not None and facts.data.error and not inventory.host(name).lost:
        return f"has data that cannot be read ({facts.data.error})"
    return ""


def _heard(name: str, inventory: Inventory, survey: Survey) -> str:
    return listening_urls(addresses_of_host(name, inventory, survey), survey)
