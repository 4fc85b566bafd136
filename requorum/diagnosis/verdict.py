"""From facts to a verdict with its proof in words, the survivor, and who plays which role. Pure.

Source: the chapter's introduction; PROCEDURE.md, stage 1.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import Enum

from requorum.audit.records import NEVER_WRITTEN
from requorum.diagnosis.data_loss import SINCE_FORCED, UNKNOWN, loss_with_quorum, lost_after_force, undeclared_losses
from requorum.diagnosis.endpoints import pending_client_work
from requorum.diagnosis.hazards.blockers import (
    find_blockers,
    other_recovery,
    quorum_dependency_advice,
    quorum_seen_by_v2,
    removed_elsewhere,
    undeclared_hosts_advice,
)
from requorum.diagnosis.hazards.cloned_member import find_cloned_members
from requorum.diagnosis.hazards.deleted_data import (
    advice_before_join,
    deleted_data_warning,
    find_active_writers,
    find_deleted_data,
)
from requorum.diagnosis.hazards.foreign_cluster import foreign_cluster_on_disk, foreign_cluster_with_quorum
from requorum.diagnosis.hazards.misplaced_data import describe_uninspected, misplaced_data_advice
from requorum.diagnosis.hazards.stale_copies import drop_stale_copies
from requorum.diagnosis.keep_stopped import ONLY_THEN, emptied_voters_advice, stale_members_advice, stays_stopped
from requorum.diagnosis.lineage import (
    ONE_OF_TWO,
    can_follow,
    describe_stale_member,
    find_stale_members,
    forced_here,
    host_of,
    left_fenced,
    uncommitted_voter_advice,
    unfinished_join_rollback,
)
from requorum.diagnosis.pending import pending_on_hosts
from requorum.diagnosis.runtime import pending_probes, runtime_conflicts
from requorum.diagnosis.start_failures import (
    GONE,
    NOSPACE_REMEDY,
    damaged_data_advice,
    describe_unusable_data,
    down_reasons,
    hosts_with_alarm,
    start_advice,
    start_command,
)
from requorum.diagnosis.survivor import (
    Candidate,
    best,
    candidates,
    describe_loss,
    describe_shortfall,
    describe_uncommitted,
    describe_unkeepable,
    no_candidate_advice,
    survivor_options,
)
from requorum.diagnosis.unreachable import (
    Survey,
    addresses_of_member,
    declare_member_advice,
    expected_host,
    is_declared_lost,
    listening_urls,
    shows_signs_of_life,
    unreachable_advice,
    unread_data,
)
from requorum.facts.api import Member
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.v2_api import V3_DOWN_ADVICE
from requorum.inventory import Inventory
from requorum.problems import Problem


class Verdict(str, Enum):
    """What a survey proves about the cluster."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    RESTARTABLE = "restartable"
    UNFINISHED = "unfinished"
    LOST = "lost"
    UNPROVEN = "unproven"


@dataclass(frozen=True)
class Diagnosis:
    """The verdict and everything that follows from it.

    `path` is False where the runbook refuses to go on; `advice` then says what to do. `settling`: enough members run to
    elect a leader by themselves, and may be about to. `down`: nobody answers, not even the `members`. `removals` are members
    that a living quorum is to remove. The other tuples name hosts, in the inventory's order: `members` those in the cluster,
    `others` those to keep stopped meanwhile, `old_peers` those of them whose member was removed and whose data is still there,
    `unfenced` the old peers whose etcd runs or can start, `joiners` those to take in, `missing` those that cannot be had now.
    `strangers` are members by name, whose hosts the inventory does not have.
    """

    verdict: Verdict
    proof: tuple[str, ...]
    advice: tuple[str, ...] = ()
    survivor: str = ""
    loss: str = ""
    members: tuple[str, ...] = ()
    others: tuple[str, ...] = ()
    stale_members: tuple[str, ...] = ()
    unfenced: tuple[str, ...] = ()
    joiners: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    strangers: tuple[str, ...] = ()
    removals: tuple[Member, ...] = ()
    path: bool = True
    settling: bool = False
    down: bool = False
    problems: tuple[Problem, ...] = ()
    never_written: bool = False

    @property
    def acts(self) -> bool:
        """There is something to do, and it may be done."""
        return self.path and self.verdict in (Verdict.LOST, Verdict.UNFINISHED, Verdict.DEGRADED)


def diagnose(inventory: Inventory, survey: Survey) -> Diagnosis:
    """The verdict on a cluster, from what was read on each host of the inventory."""
    reached = [facts for facts in survey.values() if isinstance(facts, HostFacts)]
    if not reached:
        return _unproven(("no host of the inventory could be reached",), unreachable_advice(survey))
    old = find_stale_members(reached)
    current = [facts for facts in reached if facts.name not in old]
    # What only a living process holds comes first: what the others say to do about a host, would end it.
    standing = (
        runtime_conflicts(reached, inventory.etcd.runtime),
        find_blockers(reached, inventory),
        find_deleted_data(survey),
    )
    fenced = removed_elsewhere(inventory, survey, left_fenced(current))
    gone = lost_after_force(inventory, survey, current)
    for proof, advice in (
        *standing,
        find_cloned_members(current),
        unread_data(reached),
        fenced,
        undeclared_losses(gone, inventory, survey),
    ):
        if proof:
            return _unproven(tuple(proof), tuple(advice))
    answering = [facts for facts in current if facts.api.is_healthy]
    found = (
        _with_quorum(inventory, survey, reached, answering, old)
        if answering
        else _without_quorum(inventory, survey, current)
    )
    peers = [f for f in reached if f.name in old]
    told = [f"{f.name} {describe_stale_member(f, old[f.name])}" for f in peers]
    return replace(
        found,
        stale_members=_ordered(inventory, set(old)),
        unfenced=tuple(f.name for f in peers if not stays_stopped(f)),
        proof=(*found.proof, *told, *(f"given up: {lost}" for lost in gone.values())),
        loss="; beyond that ".join((*gone.values(), *filter(None, [found.loss]))),
        # A run that may act fences them in step 11; this one stops before.
        advice=found.advice if found.path else (*stale_members_advice(peers), *found.advice),
    )


def _unproven(proof: tuple[str, ...], advice: tuple[str, ...]) -> Diagnosis:
    return Diagnosis(Verdict.UNPROVEN, proof, advice, path=False)


def _ordered(inventory: Inventory, names: set[str]) -> tuple[str, ...]:
    return tuple(host.name for host in inventory.etcd.hosts if host.name in names)


def _may_join(inventory: Inventory, name: str) -> bool:
    return inventory.etcd.rejoin is None or name in inventory.etcd.rejoin


def _with_quorum(
    inventory: Inventory, survey: Survey, reached: list[HostFacts], answering: list[HostFacts], old: Mapping[str, str]
) -> Diagnosis:
    views = {f.name: f.api.members for f in answering if f.api.members is not None}
    lists = {(v.cluster_id, frozenset(m.id for m in v.members)) for v in views.values()}
    if len(lists) > 1:
        said = [f"{name} says cluster {v.cluster_id:x}: {_names(v.members)}" for name, v in views.items()]
        said += [f"{f.name} is at revision {f.api.status.revision}" for f in answering if f.api.status is not None]
        return _unproven(
            ("the members that answer do not agree on who is in the cluster", *said),
            ("do not go on by hand either: find out which of them your clients write to, and stop the others",),
        )
    survivors = [f for f in answering if f.own_marker] or [f for f in answering if f.forced_by]
    anchor = next(iter(survivors), None) or _leader(answering)
    listed = views[anchor.name]
    places = {m.id: host_of(m, inventory, survey) for m in listed.members}
    failed = [m for m in listed.members if places[m.id] not in {f.name for f in answering}]
    count = f"{len(answering)} of {len(listed.voters)} voting members"
    proof: tuple[str, ...] = (f"{count} answer a linearizable read: {', '.join(f.name for f in answering)}",)
    named = inventory.etcd.survivor
    if named and named not in places.values():
        return _unproven(
            (*proof, f"the inventory names {named} as the survivor, and it is no member of the cluster that answers"),
            (
                f"if the cluster that answers is yours, write `survivor: auto`; if {named} holds your data, stop the others",
            ),
        )
    elsewhere = other_recovery(inventory, survey, members={name for name in places.values() if name})
    for doubted, cure in (foreign_cluster_with_quorum(anchor, listed, reached, old), elsewhere):
        if doubted:
            return _unproven((*proof, *doubted), tuple(cure))
    proof += tuple(f"{f.name}: {words}" for f in answering for words in f.v2.differences(f.api.members))
    proof += tuple(f"{danger}: {cure}" for danger, cure in map(deleted_data_warning, answering) if danger)
    written = anchor.api.status is None or anchor.api.status.revision > 1
    if not written:
        proof += (NEVER_WRITTEN,)

    marked = any(f.marker for f in reached)
    removals: list[Member] = []
    joining: set[str] = set()
    advice: list[str] = []
    for member in failed:
        name = places[member.id]
        facts = survey.get(name)
        if isinstance(facts, HostFacts):
            intact = can_follow(facts, member, listed, written=written)
            if not member.client_urls or (intact and (marked or member.is_learner or facts.unit.fenced)):
                joining.add(name)
            elif intact:
                advice += [*down_reasons(facts), f"{name} has its data: {start_command(facts)}"]
            elif (words := damaged_data_advice(facts, inventory)) and not member.is_learner:
                advice.append(words)
            else:
                removals.append(member)
        elif name and is_declared_lost(name, inventory, survey, member):
            removals.append(member)
        else:
            advice.append(declare_member_advice(member, name, survey))
    in_list = {name for name in places.values() if name}
    absent = {f.name for f in reached if f.name not in in_list or f.name in {places[m.id] for m in removals}} | {*old}
    joining |= {name for name in absent if _may_join(inventory, name)}
    advice += advice_before_join(anchor, _leader(answering), answering) if failed or joining else ()
    advice += quorum_dependency_advice(listed, len(answering), removals)
    healthy = {f.name for f in answering}
    missing = {h.name for h in inventory.etcd.hosts} - healthy - joining
    owed = pending_on_hosts(reached, joining, in_list, listed)
    owed += pending_client_work(inventory, survey, listed, whole=not missing)
    owed += [f"{f.name} is to be fenced" for f in reached if f.name in old and not f.fenced and f.name not in joining]
    owed += [f"{f.name} remembers that it was forced" for f in reached if f.has_removable_force_marker and not missing]
    owed += [] if missing else pending_probes(reached)
    begun = marked or any(f.forced_by for f in reached) or not all(m.is_learner for m in removals)
    strange = [places[m.id] for m in removals if m.name and not m.client_urls]
    roles = Diagnosis(
        verdict=Verdict.UNFINISHED if owed else Verdict.HEALTHY,
        proof=proof + tuple(owed),
        advice=tuple(advice),
        survivor=anchor.name,
        loss=loss_with_quorum(anchor, listed, reached, unwritten=not written and begun, strange=strange),
        members=_ordered(inventory, healthy),
        others=_ordered(inventory, absent),
        joiners=_ordered(inventory, joining),
        missing=_ordered(inventory, missing),
        strangers=tuple(m.name or m.hex_id for m in failed if not places[m.id]),
        removals=tuple(removals),
        path=not advice,
    )
    lifted = anchor.forced or anchor.needs_verification  # by step 44, of the run that carries the recovery on
    if (full := hosts_with_alarm(answering, "NOSPACE")) and not lifted:
        quota = f"etcd refuses every write: NOSPACE is raised (seen by {', '.join(full)})"
        return replace(roles, verdict=Verdict.RESTARTABLE, proof=(*proof, quota), advice=(NOSPACE_REMEDY,), path=False)
    if corrupt := hosts_with_alarm(answering, "CORRUPT"):
        differ = f"etcd says that members hold different data: CORRUPT is raised (seen by {', '.join(corrupt)})"
        return _unproven((*proof, differ), ("find out which members hold your data before anything is started again",))
    voters_failed = [m for m in failed if not m.is_learner and m.client_urls]
    if voters_failed and not (marked and not removals and not advice):
        quiet = (f"the member {m.name} on {places[m.id] or 'an unknown host'} does not answer" for m in voters_failed)
        return replace(roles, verdict=Verdict.DEGRADED, proof=(*proof, *quiet))
    return roles


def _leader(answering: list[HostFacts]) -> HostFacts:
    return next((f for f in answering if f.api.status and f.api.status.leader == f.api.status.member_id), answering[0])


def _without_quorum(inventory: Inventory, survey: Survey, reached: list[HostFacts]) -> Diagnosis:
    if said := quorum_seen_by_v2(reached):
        return replace(_unproven((said,), (V3_DOWN_ADVICE,)), settling=True)
    for proof, advice in (
        find_active_writers(reached),
        other_recovery(inventory, survey),
        foreign_cluster_on_disk(reached),
    ):
        if proof:
            return _unproven(tuple(proof), tuple(advice))
    begun = unfinished_join_rollback(reached)
    if begun is not None:
        dropped, name = begun.dropped, host_of(begun.dropped, inventory, survey)
        words = f"no host answers a linearizable read; {begun.survivor} began to take the way back, and drops {dropped.name}"
        if shows_signs_of_life(name, dropped, survey):
            return _unproven((words,), (declare_member_advice(dropped, name or dropped.name, survey),))
        return _roles(inventory, survey, Verdict.LOST, begun.survivor, f"{ONE_OF_TWO}; {UNKNOWN}", [words])
    unwritten = {f.name for f in reached if f.data is not None and f.data.unwritten}
    ranked = [c for c in candidates(reached, keep_tail=inventory.etcd.keep_tail) if c.name not in unwritten]
    if not ranked:
        unread = tuple(f"{f.name}: {worth}" for f in reached if (worth := describe_unusable_data(f)) != GONE)
        restore = "bring up a host that has data, or restore the cluster from a snapshot"
        new = "if this cluster is new and never held anything, start etcd on its hosts by hand"
        return _unproven(
            ("no reached host holds readable data of a member", *unread),
            (
                *misplaced_data_advice(reached, inventory, 0),
                restore,
                *([new] if unwritten else []),
                *unreachable_advice(survey),
            ),
        )
    begun_force = {c.name for c in ranked if c.half_forced}
    newest = max([c for c in ranked if c.name not in begun_force] or ranked, key=lambda c: c.last)
    survey, copies = (survey, []) if newest.refusal else drop_stale_copies(survey, newest)
    voters = tuple(m for m in newest.members if not m.is_learner)
    quorum = len(voters) // 2 + 1
    by_id = {c.node_id: c for c in ranked}
    intact = {by_id[m.id].name for m in voters if m.id in by_id}
    half = intact & begun_force
    proof = [f"no host answers a linearizable read; the member list in the newest log ({newest.name}) has "
             f"{len(voters)} voting members: {_names(voters)}; a quorum is {quorum}"]  # fmt: skip
    open_: list[str] = []
    emptied: list[HostFacts] = []
    for member in voters:
        called = member.name or member.hex_id  # one that was added, and never started, has no name
        name = host_of(member, inventory, survey)
        facts = survey.get(name)
        if name in half:
            proof.append(f"{called}: a forced start was begun on {name} and did not elect: it can only be forced again")
        elif name in intact:
            proof.append(f"{called}: its data is intact on {name} (etcd is {_unit(facts)})")
        elif isinstance(facts, HostFacts):
            if not damaged_data_advice(facts, inventory) or facts.unit.is_running:
                emptied.append(facts)
            proof.append(f"{called}: {describe_unusable_data(facts)} on {name} (etcd is {_unit(facts)})")
        elif name and is_declared_lost(name, inventory, survey, member):
            proof.append(f"{called}: {name} is silent, and declared lost")
        else:
            open_.append(declare_member_advice(member, name, survey))
            where = name or "a host that the inventory does not have"
            listens = listening_urls(addresses_of_member(member), survey)
            alive = f"alive, whatever is declared ({listens})" if listens else "possibly alive"
            proof.append(f"{called}: {where} is silent: {alive}")
    proof += copies
    mend = tuple(words for f in reached if (words := damaged_data_advice(f, inventory)))
    sound = intact - half
    if len(sound) >= quorum:
        enough = _enough_data(inventory, survey, newest, sound, quorum, proof)
        first = (*emptied_voters_advice(emptied), *mend)
        return replace(enough, advice=(*first, *[ONLY_THEN] * bool(first), *enough.advice)) if enough.advice else enough
    at = {host_of(member, inventory, survey) for member in voters}  # elsewhere a member may live that joined later
    bare = [*emptied, *(f for f in survey.values() if isinstance(f, HostFacts) and f.name not in at)]
    mend += misplaced_data_advice(bare, inventory, max(c.revision for c in ranked), max(c.most for c in ranked))
    late = uncommitted_voter_advice(survey[newest.name], voters, inventory, survey)
    quiet = [*undeclared_hosts_advice(at | late.keys(), inventory, survey), *late.values()]
    if len(sound) + len(open_) >= quorum:
        proof.append(f"{len(sound)} intact and {len(open_)} possibly alive could still be a quorum of {quorum}")
    elif mend or open_ or quiet:
        proof.append(
            "what data that cannot be read, lies elsewhere, or is on a silent host, holds may be nowhere else: nothing is forced "
            "beside it without the operator's word"
        )
    if mend or open_ or quiet:
        # Whoever is brought up, or mended, must not meet them.
        return _unproven(tuple(proof), (*emptied_voters_advice(emptied), *mend, *open_, *quiet))
    if half and len(voters) == 1:  # its database lists it alone; where others have come back with data, theirs counts
        proof.append(f"the forced start of {newest.name} did not come to its election: it is to be forced again")
    else:
        proof.append(f"at most {len(sound)} of the {quorum} members that a quorum needs can ever answer")
    return _lost(inventory, survey, ranked, intact, proof)


def _enough_data(
    inventory: Inventory, survey: Survey, newest: Candidate, intact: set[str], quorum: int, proof: list[str]
) -> Diagnosis:
    only = next(iter(intact))  # a learner may have the newest log, too
    facts = survey[only]
    if isinstance(facts, HostFacts) and len(intact) == 1 and (forced := forced_here(facts, survey)):
        proof.append(f"{only} was forced by recovery {forced} and is to be started again")
        return _roles(inventory, survey, Verdict.UNFINISHED, only, SINCE_FORCED, proof)
    have = "1 member has its" if len(intact) == 1 else f"{len(intact)} members have their"
    proof.append(f"{have} data, enough for a quorum once they run; never force")
    found = [f for name in _ordered(inventory, intact) if isinstance(f := survey[name], HostFacts)]
    settling = len([f for f in found if f.processes and not f.forced]) >= quorum
    members = {m.id: m for m in newest.members}
    owners = {f.name: expected_host(members[f.data.node_id], inventory) for f in found if f.data and f.data.node_id}
    advice = start_advice(found, owners, quorum)
    return Diagnosis(Verdict.RESTARTABLE, tuple(proof), advice, path=False, settling=settling)


def _lost(
    inventory: Inventory, survey: Survey, ranked: list[Candidate], intact: set[str], proof: list[str]
) -> Diagnosis:
    able = [c for c in ranked if c.name in intact and not c.refusal]
    refused = [f"{c.name} cannot be the survivor: {c.refusal}" for c in ranked if c.refusal]
    if not able:
        return _unproven((*proof, *refused), (no_candidate_advice(best(ranked)),))
    chosen, most = best(able), best(ranked)
    named = inventory.etcd.survivor
    if named is not None:
        found = [c for c in able if c.name == named]
        if not found:
            why = f"etcd.survivor names {named}, which is no candidate"
            names = ", ".join(c.name for c in able)
            return _unproven((*proof, *refused), (f"{why}; write `survivor: auto` or one of: {names}",))
        chosen = found[0]
    loss, why = describe_loss(chosen), "no candidate holds more"
    if beyond := describe_unkeepable(chosen, ranked):
        loss, why = f"{beyond}; {loss}", "no candidate can keep more"
    if chosen.end < most.end:
        less = describe_shortfall(chosen, most)
        if not inventory.etcd.accept_loss:
            who = f"etcd.survivor names {chosen.name}" if named else f"{chosen.name} is the best that can be forced"
            more = f"{who}, but {most.name} holds more: {less}; {most.description}; {chosen.description}"
            lost = inventory.host(chosen.name).lost
            ways = survivor_options(chosen, able, ranked, named=named is not None, given_up=lost)
            return _unproven((*proof, *refused, more), ways)
        loss, why = f"{less} (accepted: accept_loss); {loss}", f"the inventory names it and accepts that {less}"
    proof += [f"candidate {c.description}" for c in able] + refused
    proof.append(f"the survivor is {chosen.name}: {why}")
    proof += describe_uncommitted(chosen)
    loss += describe_uninspected([f for f in survey.values() if isinstance(f, HostFacts)], inventory, chosen.revision)
    return _roles(inventory, survey, Verdict.LOST, chosen.name, loss, proof)


def _roles(
    inventory: Inventory, survey: Survey, verdict: Verdict, survivor: str, loss: str, proof: list[str]
) -> Diagnosis:
    reached = {name for name, facts in survey.items() if isinstance(facts, HostFacts)}
    joiners = {name for name in reached - {survivor} if _may_join(inventory, name)}
    return Diagnosis(
        verdict=verdict,
        proof=tuple(proof),
        survivor=survivor,
        loss=loss,
        members=(survivor,),
        others=_ordered(inventory, reached - {survivor}),
        joiners=_ordered(inventory, joiners),
        missing=_ordered(inventory, {h.name for h in inventory.etcd.hosts} - joiners - {survivor}),
        down=True,
    )


def _unit(facts: HostFacts | UnreachableHost | None) -> str:
    return facts.unit.state if isinstance(facts, HostFacts) else "unknown"


def _names(members: tuple[Member, ...]) -> str:
    return ", ".join(m.name or m.hex_id for m in members)
