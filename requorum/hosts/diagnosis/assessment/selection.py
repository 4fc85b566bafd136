"""Decide which history is kept, and compare every other one with it.

Invariant: a history is discarded only if the kept one is known to contain all of its writes, or if the operator has named
the survivor and accepted the loss. Keys that were left in the inventory never discard the original for a copy or a bootstrap.

This follows the grouping in `histories`. It chooses a group of hosts, within which `assessment.survivor` may later choose one.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import Routine, command, lines, rerun_with
from requorum.etcd.alarms import CORRUPT
from requorum.etcd.storage.keyless import find_lacking
from requorum.etcd.storage.membership import quorum_of
from requorum.hosts.diagnosis.assessment.capabilities import (
    HISTORIES,
    REPLACE,
    Capabilities,
    Compare,
    Shortfall,
    recorded_details,
)
from requorum.hosts.diagnosis.assessment.excess import has_more_writes, stored_index
from requorum.hosts.diagnosis.assessment.histories import (
    History,
    find_hosts_to_compare,
    group_by_history,
    has_history,
    identity,
    is_contained,
    is_damaged,
    voter_ids,
)
from requorum.hosts.diagnosis.assessment.origins import find_owner, forced_changes, is_restored, revision_of
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.diagnosis.preflight.capacity import has_alarm
from requorum.hosts.diagnosis.wording import acceptance, names_of
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.choices import describe_choice


@dataclass(frozen=True)
class Selection:
    """The history that is kept, and the hosts whose data is discarded for it."""

    kept: History | None = None
    others: tuple[tuple[History, Shortfall], ...] = ()
    """Each other history, with what the kept one lacks of it."""
    settled: tuple[HostFacts, ...] = ()
    """The hosts that an earlier step has compared for the last time. They are discarded too."""
    problems: tuple[Problem, ...] = ()
    alternatives: tuple[Selection, ...] = ()
    """The other choices. They are compared only while the operator has yet to decide."""

    @property
    def discarded(self) -> list[HostFacts]:
        hosts: list[HostFacts] = []
        for history, _ in self.others:
            hosts += history.hosts
        hosts += self.settled
        return sorted(hosts, key=lambda facts: facts.name)

    @property
    def losing(self) -> list[str]:
        """The hosts that have, or may have, writes that the kept history lacks."""
        names: list[str] = []
        for history, lacks in self.others:
            if lacks.is_loss:
                names += history.names
        return names

    @property
    def lost_keys(self) -> int:
        """The most keys that are known to be lost with one of the other histories."""
        return max((lacks.count for _, lacks in self.others), default=0)

    @property
    def bootstrapped(self) -> list[str]:
        """The hosts that have lost the kept data, and have then bootstrapped another cluster."""
        histories = [history for history, _ in self.others] + group_by_history(self.settled)
        names: list[str] = []
        for history in histories:
            if self.kept and history.is_younger(self.kept):
                names += history.names
        return names

    @property
    def in_mixed_quorum(self) -> list[HostFacts]:
        """The kept members that have a quorum only with discarded ones, because Raft mistakes them for one cluster."""
        if self.kept is None:
            return []
        voters_of_others: set[int] = set()
        for facts in self.discarded:
            if facts.api.is_healthy:
                voters_of_others |= voter_ids(facts)
        healthy = [facts for facts in self.kept.hosts if facts.api.is_healthy]
        in_mixed_quorum = []
        for facts in healthy:
            has_own_quorum = len(healthy) >= quorum_of(len(voter_ids(facts)))
            if own_id(facts) in voters_of_others and not has_own_quorum:
                in_mixed_quorum.append(facts)
        return in_mixed_quorum

    @property
    def exposed(self) -> list[str]:
        """The kept members that run without a quorum of their own. Another history's leader can send them entries."""
        if self.kept is None or not _can_have_leader(self.discarded):
            return []
        running = [facts for facts in self.kept.hosts if facts.unit.is_running or facts.processes]
        return [facts.name for facts in running if not facts.api.is_healthy or facts in self.in_mixed_quorum]

    def describe(self) -> tuple[str, ...]:
        """Return the table of the histories, what sets them apart, and what each choice loses. It shows no values."""
        if self.kept is None or not self.others:
            return ()
        histories = [self.kept, *(history for history, _ in self.others)]
        rows = [("", "host", "origin", "serving", "revision", "keys")]
        notes = []
        for number, history in enumerate(histories, 1):
            origin = _origin(history, histories)
            serving = "yes" if history.is_serving else "no"
            revision = str(revision_of(history.best))
            rows.append((str(number), history.names[0], origin, serving, revision, self._count_keys(history)))
            rows += [("", name, "", "", "", "") for name in history.names[1:]]
            notes.append(history.evidence)
            if history is not self.kept:
                notes += (f"History {number}{text}" for text in _describe_kubernetes(history))
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        table = (command("  ".join(map(str.ljust, row, widths)).rstrip()) for row in rows)
        heading = f"The hosts have {len(histories)} separate histories. A higher revision does not mean newer data."
        choices = lines(*dict.fromkeys(notes), *self._describe_choices())
        return (heading, Routine(lines(*table)), choices) if choices else (heading, lines(*table))

    def _describe_choices(self) -> list[str]:
        choices = []
        doubts = set()
        for kept, other, lacks in self._comparisons():
            choices.append(describe_choice(kept.best.name, other.best.name, replace(lacks.keys, doubt=lacks.doubt)))
            doubts.add("" if lacks.count else lacks.doubt)
        # If no choice has a counted loss, and all for the same reason, that reason is given only once.
        if self.alternatives and len(doubts) == 1 and all(doubts):
            return [f"Each choice may lose data. {doubts.pop()}"]
        return choices

    def _comparisons(self) -> Iterator[tuple[History, History, Shortfall]]:
        """Yield each history that could be kept, with another one and what it lacks of that."""
        for choice in (self, *self.alternatives):
            for other, lacks in choice.others:
                if choice.kept:
                    yield choice.kept, other, lacks

    def _count_keys(self, history: History) -> str:
        """Return the number of a history's keys, or a dash if no comparison has read them."""
        for kept, other, lacks in self._comparisons():
            for side, count in ((kept, lacks.keys.kept_count), (other, lacks.keys.discarded_count)):
                if side.best is history.best and count is not None:
                    return f"{count:,}"
        if history.is_serving and revision_of(history.best) == 1:  # The first write makes revision 2.
            return "0"
        return "-"

    def keeps_every_write(self, inventory: Inventory) -> bool:
        """Return whether it is established that nothing is lost with the other histories."""
        return not (self.settled or self.in_mixed_quorum or self._accepts_loss(inventory))

    def _accepts_loss(self, inventory: Inventory) -> bool:
        # A discarded member that is still running can accept writes until it is fenced.
        may_lose = self.settled or self.losing or any(facts.processes for facts in self.discarded)
        return bool(may_lose) and inventory.consent.allows(LossKind.OTHER_HISTORY)

    def describe_loss(self, inventory: Inventory) -> str:
        """Return what is lost with the other histories. It has no counts, since they change while clients write."""
        names = names_of(self.discarded)
        mixed = names_of(self.in_mixed_quorum)
        text = f"The survivor has every write that is on {names}."
        if self._accepts_loss(inventory):
            text = f"Any write that is only on {names} is lost, as {acceptance(inventory)} allows. It stays in the backups."
        elif self.settled:  # It was not compared again, and an earlier run may have accepted its loss.
            text = f"The data on {names} is discarded. It stays in the backups."
        elif all(history.is_blank for history, _ in self.others):
            text = f"The other cluster on {names} is discarded. No user has written to it."
        return lines(text, mixed and f"{mixed} is serving with that cluster, and keeps what it has received from it.")


def select_history(inventory: Inventory, reached: Sequence[HostFacts], capabilities: Capabilities) -> Selection:
    """Return the history of the named survivor, or else the recommended one, and any decision that is missing."""
    discarded = _find_discarded_earlier(inventory, reached, capabilities)
    histories = _group_undecided(inventory, reached, discarded, can_compare=capabilities.compare is not None)
    if not histories:
        return Selection(settled=tuple(discarded))

    keeping = partial(compare_histories, histories=histories, compare=capabilities.compare)
    named = _find_named_history(inventory, histories)
    kept = named or _recommend(inventory, _find_originals(histories), keeping)

    # A database without a WAL is in no history, but accepting the loss of the others would give it up too.
    database = None if named else _find_newer_database(inventory, reached, kept)
    if database:
        kept = _find_history_of(database, histories) or kept
        if database.name == inventory.consent.survivor_for(LossKind.ORIGINAL_DATA):
            named = kept
    selection = keeping(kept)

    # These two questions are not asked again about data that was discarded earlier. Only its loss still counts.
    needs_choice = _needs_choice(inventory, kept, selection)
    strangers = _unnamed_foreign_hosts(inventory, kept, selection)
    if _is_discard_final(discarded, reached, capabilities):
        selection = replace(selection, settled=tuple(discarded))
    else:
        compared_again = compare_histories(kept, group_by_history(discarded), capabilities.compare)
        selection = replace(selection, others=selection.others + compared_again.others)

    if not strangers and _is_decided(inventory, selection, is_named=named is not None, needs_choice=needs_choice):
        return selection

    # A decision is missing. The flags that are offered keep a survivor that the operator has already named.
    survivor = database.name if database else _propose_survivor(kept)
    if named and inventory.etcd.survivor:
        survivor = inventory.etcd.survivor
    flags = Decisions(survivor=survivor, replace=strangers)
    if selection.losing:
        flags |= flags_for(LossKind.OTHER_HISTORY, survivor)
    advice = _describe_recommendation(inventory, histories, keeping, kept, survivor)
    if database:
        advice = (
            f"The recommended survivor is {survivor}. It has lost its WAL, but its database is at revision "
            f"{database.db_only_revision} and can be salvaged."
        )
    problem = ask_for_choice(selection, flags, "" if discarded else advice)
    return replace(selection, alternatives=_compare_alternatives(kept, histories, keeping), problems=(problem,))


def _find_discarded_earlier(
    inventory: Inventory, reached: Sequence[HostFacts], capabilities: Capabilities
) -> list[HostFacts]:
    """Return the hosts that still have data which this recovery has already decided to discard.

    A resumed run keeps that choice, even if the other history has more data by now. The record covers only the data that
    it identifies. By naming one of these hosts as the survivor, the operator chooses again.
    """
    recorded = recorded_details(reached, HISTORIES) | dict(capabilities.discarded)
    discarded = [facts for facts in reached if facts.has_data and recorded.get(facts.name) == identity(facts)]
    if any(facts.name == inventory.etcd.survivor for facts in discarded):
        return []
    return discarded


def _group_undecided(
    inventory: Inventory, reached: Sequence[HostFacts], discarded: Sequence[HostFacts], *, can_compare: bool
) -> list[History]:
    """Return the histories that there are to choose from."""
    hosts = _undecided_hosts(inventory, [facts for facts in reached if facts not in discarded])
    chosen = inventory.consent.survivor_for(LossKind.ORIGINAL_DATA)
    owners = {}
    together = []
    alone = []
    for facts in hosts:
        # Once this recovery has begun to force the data, it counts as the host's own, even if it was a copy.
        if not facts.forced_by_marker:
            owners[facts.name] = find_owner(facts, reached, inventory)
        # Members that differ from each other cannot stand for a stopped one that the operator has chosen.
        if facts.name == chosen and not facts.api.is_healthy and any(map(_is_disputed, hosts)):
            alone.append(facts)
        else:
            together.append(facts)
    return group_by_history(together, owners, can_compare=can_compare) + group_by_history(alone, owners)


def _is_disputed(facts: HostFacts) -> bool:
    """Return whether a member serves although etcd or the survey has found that the members' data differs."""
    if not facts.api.is_healthy:
        return False
    return has_alarm(facts, CORRUPT) or bool(facts.agreement and facts.agreement.differences)


def _find_originals(histories: Sequence[History]) -> Sequence[History]:
    """Leave out the clusters that emptied hosts have bootstrapped. They lack the old data, whatever their revision."""
    originals = [history for history in histories if not any(map(history.is_younger, histories))]
    return originals or histories


def _find_named_history(inventory: Inventory, histories: Sequence[History]) -> History | None:
    """Return the history of the survivor that the operator has named; None if there is none that may be chosen.

    A copy or a bootstrapped cluster takes more consent, and cannot be chosen at all if no user has written to it.
    """
    originals = _find_originals(histories)
    for history in histories:
        if inventory.etcd.survivor not in history.names:
            continue
        if history in originals and not history.is_copy:
            return history
        if inventory.consent.allows(LossKind.ORIGINAL_DATA) and not history.is_blank:
            return history
    return None


def _find_newer_database(inventory: Inventory, reached: Sequence[HostFacts], history: History) -> HostFacts | None:
    """Return the named or else the newest host that has only a database, if that has more data than a history."""
    newer = []
    for facts in reached:
        # The WAL may be on a disk that is not mounted. That disk has to be mounted rather than the database salvaged.
        is_available = facts.db_only_revision and not facts.machine.data_hidden
        if is_available and _is_database_newer(facts, history.best):
            newer.append(facts)
    chosen = inventory.consent.survivor_for(LossKind.ORIGINAL_DATA)
    return max(
        newer, key=lambda facts: (facts.name == chosen, facts.db_only_revision, facts.db_only_index), default=None
    )


def _is_database_newer(facts: HostFacts, member: HostFacts) -> bool:
    data = member.data
    last_index = data.last[1] if data and data.last and not data.is_damaged else 0
    if stored_index(member) < facts.db_only_index <= last_index:
        return False  # The member's WAL has the entries that its database lacks.
    if facts.db_only_revision != revision_of(member):
        return facts.db_only_revision > revision_of(member)
    # A change of users, roles or leases does not raise the revision.
    return bool(find_lacking(member.keyless, facts.keyless))


def _find_history_of(database: HostFacts, histories: Sequence[History]) -> History | None:
    """Return a history whose members a database without a WAL lists. Their WALs may continue it."""
    listed = database.keyless.member_ids if database.keyless else frozenset()
    for history in _find_originals(histories):
        if own_id(history.best) in listed and database.unrelated_to.isdisjoint(history.names):
            return history
    return None


def _is_discard_final(discarded: Sequence[HostFacts], reached: Sequence[HostFacts], capabilities: Capabilities) -> bool:
    """Return whether the discarded data has been compared for the last time.

    Clients can write to it until it is fenced, so it is compared once more after the fence. Either this run has done that,
    or the recovery is past that step and the fences are still in place.
    """
    if capabilities.discarded:
        return True
    has_continued = any(facts.forced_by_marker or facts.moved_aside for facts in reached)
    return has_continued and all(facts.fenced for facts in discarded)


def _is_decided(inventory: Inventory, selection: Selection, *, is_named: bool, needs_choice: bool) -> bool:
    """Return whether the operator has decided enough. A possible loss needs both a named survivor and its acceptance."""
    if selection.losing:
        return is_named and inventory.consent.allows(LossKind.OTHER_HISTORY)
    return is_named or not needs_choice


def _propose_survivor(history: History) -> str:
    """Return the host to name for a history. A voter is preferred, because only a voter can be forced.

    Naming it accepts the loss of what damaged data has beyond it, so such data comes first.
    """
    for facts in history.hosts:
        if history.voter and is_damaged(facts) and has_more_writes(facts, history.voter):
            return facts.name
    return (history.voter or history.best).name


def _describe_recommendation(
    inventory: Inventory, histories: Sequence[History], keeping: partial[Selection], kept: History, survivor: str
) -> str:
    """Say which survivor is recommended and why. The operator may have named a host of another history."""
    recommended = _recommend(inventory, _find_originals(histories), keeping)
    if recommended is not kept:
        survivor = _propose_survivor(recommended)
    if keeping(recommended).losing:
        return f"The recommended survivor is {survivor}."
    return f"The recommended survivor is {survivor}. It has every write of the others."


def _compare_alternatives(
    kept: History, histories: Sequence[History], keeping: partial[Selection]
) -> tuple[Selection, ...]:
    """Return the result of keeping each other undamaged history, so that the operator sees what every choice loses."""
    return tuple(keeping(other) for other in histories if other is not kept and not is_damaged(other.best))


def compare_histories(kept: History, histories: Sequence[History], compare: Compare | None) -> Selection:
    """Compare one history with the rest."""
    others = []
    for history in histories:
        if history is kept:
            continue
        for part in _split_off_damaged(history):
            others.append((part, _find_shortfall(kept, part, compare)))
    return Selection(kept, tuple(others))


def _split_off_damaged(history: History) -> Iterator[History]:
    """Yield the undamaged hosts together, and each damaged one alone. It may have keys that its peers never received."""
    undamaged = tuple(facts for facts in history.hosts if not is_damaged(facts))
    if undamaged:
        yield replace(history, hosts=undamaged)
    for facts in filter(is_damaged, history.hosts):
        yield replace(history, hosts=(facts,))


def _find_shortfall(kept: History, other: History, compare: Compare | None) -> Shortfall:
    if other.is_blank or is_contained(other.best, kept.best):
        return Shortfall()  # The WALs already show that nothing is lost, so no key has to be read.
    if not compare:
        return Shortfall(doubt="Its keys were not compared.")
    return compare(kept.best, other.best)


def _can_have_leader(hosts: Sequence[HostFacts]) -> bool:
    """Return whether one of these members serves, or whether enough of them run to elect a leader at any moment."""
    if any(facts.api.is_healthy for facts in hosts):
        return True
    running = [facts for facts in hosts if facts.processes]
    running_ids = {own_id(facts) for facts in running}
    return any(len(voters & running_ids) >= quorum_of(len(voters)) for voters in map(voter_ids, running))


def ask_for_choice(selection: Selection, flags: Decisions, advice: str = "") -> Problem:
    """Return the refusal that asks the operator to choose a history, and that offers these flags."""
    code = "split-history"
    if flags.replace:
        code = "foreign-cluster"
    elif selection.bootstrapped:
        code = "other-cluster-bootstrapped"
    elif any(history.is_copy for history, _ in selection.others):
        code = "cloned-member"
    losing = ", ".join(selection.losing)
    strangers = ", ".join(flags.replace)
    summary = lines(
        "Only one history can be kept.",
        losing and f"The data on {losing} has, or may have, writes that {flags.survivor} lacks.",
        strangers and f"The cluster on {strangers} has no ID or address in common with it.",
    )
    remedy = lines(
        "Do not start or restart etcd on any host. One history could overwrite another.",
        *(
            f"Decide soon: etcd is running on {name}, and the other leader can send it entries."
            for name in selection.exposed
        ),
        strangers and "If these are two clusters of yours, give each its own inventory.",
        advice,
        f"To keep the data of {flags.survivor}, {rerun_with(flags)}.",
        f"The data on {names_of(selection.discarded)} is then moved aside, not merged.",
        "If clients depend on another history, name its host instead.",
    )
    return Problem(code, "", summary, remedy, flags, Evidence.CONFLICTING_DATA)


def _undecided_hosts(inventory: Inventory, reached: Sequence[HostFacts]) -> list[HostFacts]:
    """Return the hosts whose data no earlier decision has discarded. `--survivor` overrules such a decision."""
    # A replacement relies on the quorum for the member's writes. Once that quorum is gone, its data counts again.
    has_quorum = any(facts.api.is_healthy for facts in reached)
    replaced = recorded_details(reached, REPLACE) if has_quorum else {}
    names = set()
    for facts in find_hosts_to_compare(reached):
        if f"{own_id(facts) or 0:x}" in replaced:
            continue
        if facts.machine.data_hidden:
            continue  # Data on a disk that is not mounted would be discarded with a history, without having been seen.
        if facts.data and facts.data.error and inventory.consent.gives_up_unreadable(facts.name):
            continue  # It cannot be compared, and the operator has decided to do without it.
        names.add(facts.name)
    chosen = inventory.consent.survivor_for(LossKind.ORIGINAL_DATA)
    return [facts for facts in reached if facts.name in names or (facts.name == chosen and has_history(facts))]


def _recommend(inventory: Inventory, histories: Sequence[History], keeping: partial[Selection]) -> History:
    """Return a history that contains the others, the working quorum's if possible, or else the one with the most data."""
    undamaged = [history for history in histories if not is_damaged(history.best)] or histories
    ranked = sorted(undamaged, key=partial(_rank, inventory))
    damaged = [history for history in histories if history not in undamaged]  # Keeping one takes a salvage.
    for history in (*ranked, *damaged):
        if not keeping(history).losing:
            return history

    # Every choice loses writes, so the operator has to decide. The revision only suggests where most was written.
    # That is not enough to advise a salvage, which must also lose fewer keys than any other choice.
    fewest = min(keeping(history).lost_keys for history in ranked)
    # A count of 0 means here that the keys could not be compared.
    worth_salvaging = [history for history in damaged if 0 < keeping(history).lost_keys < fewest]
    wanted = [history for history in ranked + worth_salvaging if not _is_unwanted(inventory, history)] or ranked
    return max(
        wanted, key=lambda history: (revision_of(history.best), history.is_serving, -len(keeping(history).losing))
    )


def _rank(inventory: Inventory, history: History) -> tuple[int, ...]:
    """Return the order of preference among histories that lose nothing. The lowest comes first."""
    return (
        _is_unwanted(inventory, history),  # The operator means to do without these hosts.
        not history.voter,  # A new cluster can be forced only on a voter.
        history.is_copy,  # A copy has the ID of another host's member.
        not history.is_serving,  # Keeping a working quorum spares its clients an outage.
        -revision_of(history.best),
        -len(history.hosts),  # Fewer members have to be replaced.
    )


def _is_unwanted(inventory: Inventory, history: History) -> bool:
    """Return whether all of its hosts are declared lost or to be replaced, perhaps before their data was known."""
    return all(inventory.consent.is_lost(name) or inventory.host(name).replace for name in history.names)


def _needs_choice(inventory: Inventory, kept: History, selection: Selection) -> bool:
    """Return whether the operator has to name the survivor even if no write is lost."""
    if selection.in_mixed_quorum:
        return True  # The kept members serve clients, and would lose their quorum with the discarded ones.
    return any(_may_be_wanted(inventory, history, kept) for history, _ in selection.others)


def _may_be_wanted(inventory: Inventory, history: History, kept: History) -> bool:
    """Return whether the operator may prefer a history to the kept one."""
    if history.is_blank:
        return False  # No user has written to it, so it cannot be chosen at all.
    if history.is_serving:
        return True  # Clients may depend on it.
    if _is_unwanted(inventory, kept):
        return True  # The operator meant to do without the very hosts that would be kept.
    if is_damaged(kept.best) and not is_damaged(history.best) and not history.is_younger(kept):
        return True  # The kept data needs a salvage, and the other could simply start.
    for facts in history.hosts:
        if facts.own_marker:
            return True  # An earlier recovery chose this host.
        listening = facts.urls_of_members.intersection(facts.listening_peer_urls)
        if listening - kept.best.urls_of_members:
            return True  # Its members on unreachable hosts may be serving clients.
    if kept.is_serving:
        return False  # The remaining reasons are too weak to question a working quorum.
    # Someone restored the other history on purpose, or etcd itself doubts the kept one.
    return any(map(is_restored, history.hosts)) or has_alarm(kept.best, CORRUPT)


def _unnamed_foreign_hosts(inventory: Inventory, kept: History, selection: Selection) -> tuple[str, ...]:
    """Return the hosts of unrelated clusters that no decision names. They may be in the inventory by mistake."""
    kept_urls = _known_urls(kept)
    # A forced member lists only itself, so it may be linked to the kept history only through a third one.
    related_urls = set(kept_urls)
    for history, _ in selection.others:
        urls = _known_urls(history)
        if urls & kept_urls:
            related_urls |= urls

    strangers = []
    for history, lacks in selection.others:
        if not lacks.is_loss:
            continue  # Discarding it loses nothing, even if it is another cluster's.
        if history.best.cluster_id == kept.best.cluster_id or _known_urls(history) & related_urls:
            continue  # It has split from the kept cluster.
        # A common key or `--accept-loss` is enough for a stopped cluster. A running one may serve another application.
        is_dispensable = lacks.has_common_key or inventory.consent.allows(LossKind.UNRELATED_CLUSTER)
        if is_dispensable and not history.best.processes:
            continue
        strangers += [name for name in history.names if not inventory.host(name).replace]
    return tuple(strangers)


def _known_urls(history: History) -> set[str]:
    """Return the URLs in a history's member lists and settings, except loopback URLs, which any two clusters can share."""
    urls: set[str] = set()
    for facts in history.hosts:
        urls.update(facts.urls_of_members, facts.conf.peer_urls)
        urls.update(url for _, url in facts.conf.initial_cluster)
    return {url for url in urls if host_of(url) not in THIS_MACHINE}


def _origin(history: History, histories: Sequence[History]) -> str:
    if any(map(history.is_younger, histories)):
        return "bootstrapped"
    if history.is_copy:
        return "copied"
    if any(facts.forced or forced_changes(facts) for facts in history.hosts):
        return "forced"
    if any(map(is_restored, history.hosts)):
        return "restored"
    return "-"


def _describe_kubernetes(history: History) -> Iterator[str]:
    data = history.best.on_disk
    if data is not None and data.is_bare_control_plane:
        yield " contains only what Kubernetes creates by itself."
    elif data is not None and data.is_kubernetes and data.user_keys:
        yield f": A user may have written to it: {', '.join(data.user_keys)}."
