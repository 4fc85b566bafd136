"""Record the operator's flags in the marker, and recall them in a resumed run.

Invariant: a remembered flag covers only what was known when it was given. It never accepts the loss of data that has
appeared since, and never applies to a member that has joined since. `--replace` takes effect once in a recovery, even if
it is typed again, because repeating a command must resume it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from requorum.common.decisions import Decisions
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.backend import DbMember
from requorum.hosts.diagnosis.lineage import host_of, own_id
from requorum.hosts.diagnosis.unreachable import (
    Survey,
    expected_host,
    is_name_of,
    known_members,
    name_for_flag,
    reached_hosts,
)
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Decided, HostSeen, Marker
from requorum.inventory import Inventory
from requorum.inventory.decisions import resolve_decisions


@dataclass(frozen=True)
class Recalled:
    """The flags that apply to a run, and what the operator should know about their origin."""

    decisions: Decisions
    notes: tuple[str, ...] = ()


@dataclass(frozen=True)
class _Record:
    """The flags that a marker records, with the state of the hosts then and now."""

    marker: Marker
    flags: Decisions
    seen: tuple[HostSeen, ...]
    """The hosts, and the lost members without a host, as they were when the flags were recorded."""
    now: dict[str, HostSeen]

    @property
    def before(self) -> dict[str, HostSeen]:
        return {seen.host: seen for seen in self.seen}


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
    _check_lost_names(inventory, survey, once_lost)
    if not any(marker.decided for marker in markers):
        return Recalled(typed)

    record = _read_record(inventory, survey, markers)
    remembered = _recall_lost_hosts(record) | _recall_lost_members(record, inventory, survey)
    notes: list[str] = []
    # A restore does not resume an ordinary recovery, or the reverse. Only `--lost` carries over between them.
    if aborts or restores == bool(record.marker.restore):
        acceptance = _recall_accepted_loss(record, inventory, survey, aborts=aborts)
        remembered |= _recall_choices(record, accept_loss=acceptance.decisions.accept_loss)
        notes += acceptance.notes

    pending = _drop_finished_replacements(remembered | typed, record, markers)
    notes += pending.notes
    if added := Decisions.parse(flag for flag in pending.decisions.flags if flag not in typed.flags):
        notes.insert(0, f"Remembered from recovery {record.marker.recovery}: `{added}`.")
    return Recalled(pending.decisions, tuple(notes))


def _check_lost_names(inventory: Inventory, survey: Survey, once_lost: Sequence[str]) -> None:
    """Refuse a mistyped `--lost`. The flag may name a member without a host, which only a reached host can confirm."""
    names = set(inventory.decisions.lost) - set(survey)
    if not names or not reached_hosts(survey):
        return
    # An earlier run may have removed the member. Its name stays valid, so that the command can be repeated.
    lost_earlier = _find_lost_in_markers(survey) | set(once_lost)
    valid = {name_for_flag(member, survey) for member in _hostless(inventory, survey)}
    for name in names:
        if name in lost_earlier or _members_named(name, inventory, survey):
            valid.add(name)
    resolve_decisions(inventory, inventory.decisions, valid)


def _find_lost_in_markers(survey: Survey) -> set[str]:
    """Return what `--lost` has named in any recovery or restore that the hosts have a record of."""
    names: set[str] = set()
    for facts in reached_hosts(survey):
        for marker in (facts.marker, facts.forced_by, facts.restored_by):
            if marker and marker.decided:
                names.update(Decisions.parse(marker.decided.flags).lost)
    return names


def _read_record(inventory: Inventory, survey: Survey, markers: Sequence[Marker]) -> _Record:
    """Return what the survivor's marker records. It has no flags unless exactly one host is marked as the survivor."""
    on_survivors = []
    for facts in reached_hosts(survey):
        if facts.marker and facts.marker in markers and facts.marker.survivor == facts.name:
            on_survivors.append(facts.marker)
    marker = (on_survivors or markers)[0]
    decided = Decided()
    if len(on_survivors) == 1 and marker.decided:
        decided = marker.decided
    now = _observe(inventory, survey, marker.survivor)
    return _Record(marker, Decisions.parse(decided.flags), decided.hosts, now)


def _recall_lost_hosts(record: _Record) -> Decisions:
    """Keep `--lost` for the hosts that are as the operator saw them. One that has returned may have newer data."""
    lost = []
    for name in record.flags.lost:
        if _is_still_lost(record.before.get(name), record.now.get(name)):
            lost.append(name)
    return Decisions(lost=tuple(lost))


def _recall_lost_members(record: _Record, inventory: Inventory, survey: Survey) -> Decisions:
    """Keep `--lost` for members without a host, unless the name now stands for a member that it did not cover."""
    lost = []
    for name in record.flags.lost:
        is_host = name in record.now
        if not is_host and set(_members_named(name, inventory, survey)) <= set(record.seen):
            lost.append(name)
    return Decisions(lost=tuple(lost))


def _recall_accepted_loss(record: _Record, inventory: Inventory, survey: Survey, *, aborts: bool) -> Recalled:
    """Keep `--accept-loss` only while the loss is the one that was accepted: the same survivor, and no more data."""
    if not record.flags.accept_loss:
        return Recalled(Decisions())
    changed = []
    if not aborts:  # An abort discards no data.
        for name, now in record.now.items():
            if _has_new_loss(record.before.get(name), now, record.marker, survey):
                changed.append(name)
    if not changed:
        return Recalled(Decisions(accept_loss=_has_same_survivor(record, inventory)))
    if inventory.decisions.accept_loss:  # The operator has typed it again, and needs no note.
        return Recalled(Decisions())
    note = f"The earlier `--accept-loss` no longer applies: the data on {', '.join(changed)} has changed."
    return Recalled(Decisions(), (note,))


def _has_same_survivor(record: _Record, inventory: Inventory) -> bool:
    """Return whether the operator has neither named another survivor nor declared the recorded one lost."""
    typed = inventory.decisions
    if record.marker.survivor in typed.lost:
        return False
    survivor = typed.survivor or record.flags.survivor or inventory.etcd.survivor
    return survivor in (None, record.marker.survivor, record.flags.survivor)


def _recall_choices(record: _Record, *, accept_loss: bool) -> Decisions:
    """Keep the flags that say how to recover, except for hosts that are no longer in the inventory."""
    flags = record.flags
    return Decisions(
        survivor=flags.survivor if flags.survivor in record.now else "",
        accept_loss=accept_loss,
        replace=tuple(name for name in flags.replace if name in record.now),
        accept_failover=flags.accept_failover,
        accept_no_auth=flags.accept_no_auth,
        quota=flags.quota,
    )


def _drop_finished_replacements(decisions: Decisions, record: _Record, markers: Sequence[Marker]) -> Recalled:
    """Drop `--replace` where the old member is gone. A repeated command would otherwise replace the new one too."""
    finished = []
    notes = []
    for name, old_member in _replaced(markers).items():
        if name in decisions.replace and _is_replaced(record.now[name], old_member):
            finished.append(name)
            notes.append(f"{name}: The member that `--replace` named has been removed. It is not replaced again.")
    pending = tuple(name for name in decisions.replace if name not in finished)
    return Recalled(replace(decisions, replace=pending), tuple(notes))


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
