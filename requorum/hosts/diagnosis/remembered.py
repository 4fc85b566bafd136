"""Record the operator's flags in the marker, and recall them in a resumed run.

Invariant: a remembered flag covers only what was known when it was given. It never accepts the loss of data that has
appeared since, and never applies to a member that has joined since. `--replace` takes effect once in a recovery, even if
it is typed again, because repeating a command must resume it.
"""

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
    decisions = inventory.decisions
    replaced_earlier = _replaced(markers)
    if not decisions and not replaced_earlier:
        return None
    hosts = _observe(inventory, survey, survivor)
    # The earlier record wins. Otherwise a repeated `--replace` would come to mean the member that has joined since.
    replaced = {name: hosts[name].member for name in decisions.replace} | replaced_earlier
    seen = list(hosts.values())
    for name in decisions.lost:
        if name not in hosts:  # It names a member whose host is not in the inventory.
            seen += _members_named(name, inventory, survey)
    return Decided(decisions.flags, tuple(seen), tuple(sorted(replaced.items())))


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
    remembered |= Decisions(skip_step=record.flags.skip_step)
    notes: list[str] = []
    # A restore does not resume an ordinary recovery, or the reverse. The other flags do not carry over between them.
    if aborts or restores == bool(record.marker.restore):
        acceptance = _recall_accepted_loss(record, inventory, survey, aborts=aborts)
        remembered |= _recall_choices(record, accept_loss=acceptance.decisions.accept_loss)
        remembered |= _recall_retired(markers, survey, typed)
        notes += acceptance.notes

    pending = _drop_finished_replacements(remembered | typed, record, markers)
    notes += pending.notes
    added = Decisions.parse(flag for flag in pending.decisions.flags if flag not in typed.flags)
    if added:
        notes.insert(0, f"Remembered from recovery {record.marker.recovery}: `{added}`.")
    return Recalled(pending.decisions, tuple(notes))


def _check_lost_names(inventory: Inventory, survey: Survey, once_lost: Sequence[str]) -> None:
    """Refuse a mistyped `--lost`. The flag may name a member without a host, which only a reached host can confirm."""
    names = set(inventory.decisions.lost) - set(survey)
    if not names or not reached_hosts(survey):
        return
    # An earlier run may have removed the member. Its name stays valid, so that the command can be repeated.
    lost_earlier = find_lost_in_markers(survey) | set(once_lost)
    valid = {name_for_flag(member, survey) for member in _hostless(inventory, survey)}
    for name in names:
        if name in lost_earlier or _members_named(name, inventory, survey):
            valid.add(name)
    resolve_decisions(inventory, inventory.decisions, valid)


def find_lost_in_markers(survey: Survey) -> set[str]:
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


def _recall_retired(markers: Sequence[Marker], survey: Survey, typed: Decisions) -> Decisions:
    """Keep `--retire` and its `--accept-ca-loss` from any marker, because the survivor itself may have been retired."""
    recorded = Decisions()
    for marker in markers:
        if marker.decided:
            recorded |= Decisions.parse(marker.decided.flags)
    names = tuple(name for name in recorded.retire if name in survey)
    # The operator has not decided about the keys of a host that only this run retires.
    accepts_ca_loss = recorded.accept_ca_loss and set(typed.retire) <= set(names)
    return Decisions(retire=names, accept_ca_loss=accepts_ca_loss)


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
    members = known_members(reached)
    moved_hosts = {facts.name for facts in reached if facts.move and facts.move.old}
    # A member's data has been copied if some host has it, but no host advertises the member's URL.
    copied_ids = {own_id(facts) for facts in reached}
    for member in members:
        if any(set(member.peer_urls) & set(facts.conf.peer_urls) for facts in reached):
            copied_ids.discard(member.id)

    hostless = []
    for member in members:
        host = host_of(member, inventory, survey)
        # `host_of` follows the data. The machine at the listed address is then another one, which `--lost` may name.
        is_copy_of_unlisted = member.id in copied_ids and not expected_host(member, inventory)
        if not host or host in moved_hosts or is_copy_of_unlisted:
            hostless.append(member)
    return hostless


def _members_named(name: str, inventory: Inventory, survey: Survey) -> list[HostSeen]:
    """Return the members without a host that a value of `--lost` stands for."""
    member_ids = {member.id for member in _hostless(inventory, survey) if is_name_of(member, name)}
    return [HostSeen(name, member_id) for member_id in sorted(member_ids)]


def _replaced(markers: Sequence[Marker]) -> dict[str, int]:
    """Return the ID of the member that `--replace` meant when it was first given, by host."""
    replaced: dict[str, int] = {}
    for marker in markers:
        if marker.decided:
            replaced.update(marker.decided.replaced)
    return replaced


def _observe(inventory: Inventory, survey: Survey, survivor: str) -> dict[str, HostSeen]:
    """Return the state of each host."""
    reached = reached_hosts(survey)
    listed = {host_of(member, inventory, survey): member.id for member in _find_member_list(reached, survivor)}
    seen = {name: HostSeen(name, listed.get(name, 0)) for name in survey}
    for facts in reached:
        seen[facts.name] = _observe_host(facts, listed.get(facts.name, 0))
    return seen


def _find_member_list(reached: Sequence[HostFacts], survivor: str) -> Sequence[Member | DbMember]:
    """Return the survivor's member list, or else that of a healthy member."""
    sources = [facts for facts in reached if facts.name == survivor]
    sources += [facts for facts in reached if facts.api.is_healthy]
    for facts in sources:
        listed = facts.api.members or facts.data
        if listed and listed.members:
            return listed.members
    return ()


def _observe_host(facts: HostFacts, member_id: int) -> HostSeen:
    data_of = own_id(facts) or 0
    revision = facts.api.status.revision if facts.api.status else 0
    last_index = 0
    data = facts.data
    if data:
        revision = max(revision, data.revision or 0)
        if data.last:
            _, last_index = data.last
        if data.unwritten:
            data_of = 0  # What etcd creates when it starts on an emptied host must not count as data that has appeared.
    return HostSeen(facts.name, member_id, reached=True, data_of=data_of, revision=revision, last_index=last_index)


def _has_rejoined(before: HostSeen, now: HostSeen) -> bool:
    """Return whether the member list has a new member for this host."""
    return now.member not in (0, before.member)


def _has_more_data(before: HostSeen, now: HostSeen) -> bool:
    """Return whether a host has data that it did not have when the operator decided."""
    if now.data_of not in (0, before.data_of):
        return True  # The operator has not seen this member's data here at all.
    if before.last_index and now.last_index:
        # The WALs decide if both were read, because a database may have caught up with its WAL in between.
        return bool(now.data_of) and now.last_index > before.last_index
    return now.revision > max(1, before.revision)  # An empty database is at revision 1.


def _is_still_lost(before: HostSeen | None, now: HostSeen | None) -> bool:
    if before is None or now is None:
        return False  # The name was not that of a host then, or is not now.
    if before.reached != now.reached:
        return False  # The host has returned or has gone since, which the operator could not know.
    if _has_rejoined(before, now):
        return False  # The flag was meant for the old member.
    if before.data_of and now.data_of == before.data_of:
        return True  # Its member has run until it was fenced. The diagnosis asks if that has left writes behind.
    return not _has_more_data(before, now)


def _is_replaced(now: HostSeen, old: int) -> bool:
    """Return whether the member with the ID `old` is gone. If the list has none for the host, its data decides."""
    return (now.member or now.data_of) != old


def _has_new_loss(before: HostSeen | None, now: HostSeen, marker: Marker, survey: Survey) -> bool:
    """Return whether the data to be discarded on a host has grown, or the survivor's has shrunk."""
    facts = survey[now.host]
    survivor = survey.get(marker.survivor)
    before = before or HostSeen(now.host)  # All data counts as new on a host that was added to the inventory since.
    if not isinstance(facts, HostFacts):
        return False  # Nothing is discarded on an unreachable host.
    if marker.restore:
        # The restored data is new too, but it is what the run keeps.
        return facts.cluster_id != marker.restore.cluster_id and _has_more_data(before, now)
    if facts is survivor:
        return 0 < now.revision < before.revision  # A revision of 0 was not read.
    has_data_of_listed_member = now.data_of == now.member
    if isinstance(survivor, HostFacts) and survivor.api.is_healthy and has_data_of_listed_member:
        if _is_following(facts, survivor):
            return False  # Its new writes are those of the survivor's cluster, and are kept.
        if _has_rejoined(before, now):
            return False  # A new member has all of its data from the survivor, even if it is stopped now.
    return _has_more_data(before, now)


def _is_following(facts: HostFacts, survivor: HostFacts) -> bool:
    """Return whether a member serves in the survivor's cluster, rather than in one of its own."""
    if not facts.api.is_healthy:
        return False
    return {member.id for member in facts.members} == {member.id for member in survivor.members}
