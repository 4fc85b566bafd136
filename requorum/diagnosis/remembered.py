"""Record the operator's flags in the marker, and recall them in a resumed run.

Invariant: a remembered flag covers only what was known when it was given. It never accepts the loss of data that has
appeared since, and never applies to a member that has joined since. `--replace` takes effect once in a recovery, even if
it is typed again, because repeating a command must resume it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from requorum.decisions import Decisions
from requorum.diagnosis.verdict.lineage import host_of, own_id
from requorum.diagnosis.verdict.unreachable import (
    Survey,
    expected_host,
    is_name_of,
    known_members,
    name_for_flag,
    reached_hosts,
)
from requorum.etcd.storage.backend import DbMember
from requorum.facts.host import HostFacts
from requorum.facts.marker import Decided, HostSeen, Marker
from requorum.facts.state.api import Member
from requorum.inventory import Inventory
from requorum.inventory.decisions import resolve_decisions


@dataclass(frozen=True)
class Recalled:
    """The flags that apply to a run, and what the operator should know about their origin."""

    decisions: Decisions
    notes: tuple[str, ...] = ()


def record_decisions(inventory: Inventory, survey: Survey, survivor: str, markers: Sequence[Marker]) -> Decided | None:
    """Return the inventory's flags with the state that they apply to; None if this recovery has never had any."""
    decisions, replaced = inventory.decisions, _replaced(markers)
    if not (decisions or replaced):
        return None
    seen = _observe(inventory, survey, survivor)
    replaced = {name: seen[name].member for name in decisions.replace} | replaced
    members = (one for name in decisions.lost if name not in seen for one in _members_named(name, inventory, survey))
    return Decided(decisions.flags, (*seen.values(), *members), tuple(sorted(replaced.items())))


def recall_decisions(
    inventory: Inventory,
    survey: Survey,
    markers: Sequence[Marker],
    *,
    restores: bool = False,
    aborts: bool = False,
    once_lost: Sequence[str] = (),
) -> Recalled:
    """Return the inventory's own flags together with the recorded ones that still apply.

    Only the survivor's marker is trusted for a loss. It is written first, and a host that was away may have an older one.

    Args:
        markers: those of the unfinished recovery.
        restores: the run was given a snapshot.
        aborts: the run is an abort, which discards no data.
        once_lost: what `--lost` has named in earlier runs. It stays valid, so that a finished command can be repeated.

    Raises:
        DecisionError: `--lost` names neither a host nor a member without one.
    """
    typed = inventory.decisions
    if (words := set(typed.lost) - set(survey)) and reached_hosts(survey):
        earlier = (m.decided for f in reached_hosts(survey) for m in (f.marker, f.forced_by, f.restored_by) if m)
        valid = {name for one in earlier if one for name in Decisions.parse(one.flags).lost if name in words}
        valid |= {name for name in words if name in once_lost or _members_named(name, inventory, survey)}
        resolve_decisions(inventory, typed, valid | {name_for_flag(m, survey) for m in _hostless(inventory, survey)})
    if not any(marker.decided for marker in markers):
        return Recalled(typed)
    own = [f.marker for f in reached_hosts(survey) if f.marker and f.marker in markers and f.marker.survivor == f.name]
    marker = (own or markers)[0]
    now = _observe(inventory, survey, marker.survivor)
    decided = marker.decided if len(own) == 1 and marker.decided else Decided()
    recorded, before = Decisions.parse(decided.flags), {seen.host: seen for seen in decided.hosts}
    kept = Decisions(lost=tuple(name for name in recorded.lost if _is_still_lost(before.get(name), now.get(name))))
    members = {name: _members_named(name, inventory, survey) for name in recorded.lost if name not in now}
    kept |= Decisions(lost=tuple(name for name, found in members.items() if set(found) <= set(decided.hosts)))
    notes = []
    if aborts or restores == bool(marker.restore):
        survivor = typed.survivor or recorded.survivor or inventory.etcd.survivor
        has_same_survivor = survivor in (None, marker.survivor, recorded.survivor) and marker.survivor not in typed.lost
        changed = [] if aborts else [n for n in now if _has_new_loss(before.get(n), now[n], marker, survey)]
        kept |= Decisions(
            survivor=recorded.survivor if recorded.survivor in now else "",
            accept_loss=recorded.accept_loss and has_same_survivor and not changed,
            replace=tuple(name for name in recorded.replace if name in now),
            accept_failover=recorded.accept_failover,
            accept_no_auth=recorded.accept_no_auth,
            quota=recorded.quota,
        )
        if recorded.accept_loss and changed and not typed.accept_loss:
            notes.append(
                f"The earlier `--accept-loss` no longer applies: the data on {', '.join(changed)} has changed."
            )
    both = kept | typed
    done = [name for name, old in _replaced(markers).items() if name in both.replace and _is_replaced(now[name], old)]
    both = replace(both, replace=tuple(name for name in both.replace if name not in done))
    notes += [f"{name}: The member that `--replace` named has been removed. It is not replaced again." for name in done]
    if added := Decisions.parse(flag for flag in both.flags if flag not in typed.flags):
        notes.insert(0, f"Remembered from recovery {marker.recovery}: `{added}`.")
    return Recalled(both, tuple(notes))


def _hostless(inventory: Inventory, survey: Survey) -> list[Member | DbMember]:
    """Return the members whose listed hosts are not in the inventory, even if their data has been brought to one that is."""
    reached = reached_hosts(survey)
    moved = ("", *(facts.name for facts in reached if facts.move and facts.move.old))
    copied = {own_id(f) for f in reached} - {
        one.id for one in known_members(reached) for f in reached if set(one.peer_urls) & set(f.conf.peer_urls)
    }
    return [
        one
        for one in known_members(reached)
        if host_of(one, inventory, survey) in moved or (one.id in copied and not expected_host(one, inventory))
    ]


def _members_named(name: str, inventory: Inventory, survey: Survey) -> list[HostSeen]:
    return [HostSeen(name, id_) for id_ in sorted({m.id for m in _hostless(inventory, survey) if is_name_of(m, name)})]


def _replaced(markers: Sequence[Marker]) -> dict[str, int]:
    return {name: old for marker in markers if marker.decided for name, old in marker.decided.replaced}


def _observe(inventory: Inventory, survey: Survey, survivor: str) -> dict[str, HostSeen]:
    """Return the state of each host. The member list is the survivor's, or else that of a healthy member."""
    sources = [facts for facts in reached_hosts(survey) if facts.name == survivor]
    sources += [facts for facts in reached_hosts(survey) if facts.api.is_healthy]
    lists = (f.api.members.members if f.api.members else f.data.members if f.data else () for f in sources)
    listed = {host_of(member, inventory, survey): member.id for member in next(filter(None, lists), ())}
    seen = {name: HostSeen(name, listed.get(name, 0)) for name in survey}
    for facts in reached_hosts(survey):
        data, status = facts.data, facts.api.status
        seen[facts.name] = replace(
            seen[facts.name],
            reached=True,
            data_of=0 if data and data.unwritten else own_id(facts) or 0,
            revision=max(status.revision if status else 0, (data.revision or 0) if data else 0),
            last_index=data.last[1] if data and data.last else 0,
        )
    return seen


def _has_rejoined(before: HostSeen, now: HostSeen) -> bool:
    return now.member not in (0, before.member)


def _has_more_data(before: HostSeen, now: HostSeen) -> bool:
    """Compare the WALs if both were read. A database may have caught up with its WAL in between."""
    if now.data_of not in (0, before.data_of):
        return True
    if before.last_index and now.last_index:
        return bool(now.data_of) and now.last_index > before.last_index
    return now.revision > max(1, before.revision)


def _is_still_lost(before: HostSeen | None, now: HostSeen | None) -> bool:
    if before is None or now is None:
        return False
    return before.reached == now.reached and not _has_rejoined(before, now) and not _has_more_data(before, now)


def _is_replaced(now: HostSeen, old: int) -> bool:
    return (now.member or now.data_of) != old


def _has_new_loss(before: HostSeen | None, now: HostSeen, marker: Marker, survey: Survey) -> bool:
    """Return whether the data to be discarded on a host has grown, or the survivor's has shrunk."""
    facts, survivor = survey[now.host], survey.get(marker.survivor)
    before = before or HostSeen(now.host)
    if not isinstance(facts, HostFacts):
        return False
    if marker.restore:
        return facts.cluster_id != marker.restore.cluster_id and _has_more_data(before, now)
    if facts is survivor:
        return 0 < now.revision < before.revision
    if isinstance(survivor, HostFacts) and survivor.api.is_healthy and now.data_of == now.member:
        is_following = facts.api.is_healthy and {m.id for m in facts.members} == {m.id for m in survivor.members}
        if is_following or _has_rejoined(before, now):
            return False
    return _has_more_data(before, now)
