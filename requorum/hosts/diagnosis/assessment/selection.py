"""Ask `decide` which history of the hosts is kept, and word the result."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from requorum.common.consent import LossKind
from requorum.common.decisions import Decisions
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.problems import Evidence, Problem
from requorum.common.text import align
from requorum.common.wording import Routine, command, lines, rerun_with
from requorum.etcd.storage.membership import quorum_of
from requorum.etcd.survival.comparison import Shortfall, has_common_address
from requorum.etcd.survival.decision import Decision, Keeping, Terms, decide, propose_survivor, weigh
from requorum.etcd.survival.histories import is_younger
from requorum.etcd.survival.records import Contents, History, Record
from requorum.hosts.diagnosis.assessment.capabilities import HISTORIES, REPLACE, Capabilities, Compare, recorded_details
from requorum.hosts.diagnosis.assessment.excess import has_more_writes, stored_index
from requorum.hosts.diagnosis.assessment.histories import (
    HostComparison,
    find_hosts_to_compare,
    group_by_history,
    has_history,
    identity,
    record_host,
    voter_ids,
)
from requorum.hosts.diagnosis.assessment.origins import find_owner, forced_changes, is_restored
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.diagnosis.wording import acceptance, names_of
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.choices import describe_choice


@dataclass(frozen=True)
class Selection(Keeping[HostFacts]):
    """The history that is kept, and the hosts whose data is discarded for it."""

    settled: tuple[HostFacts, ...] = ()
    """The hosts that an earlier step has compared for the last time. They are discarded too."""
    problems: tuple[Problem, ...] = ()
    alternatives: tuple[Keeping[HostFacts], ...] = ()
    """The other choices. They are compared only while the operator has yet to decide."""

    @property
    def discarded(self) -> list[HostFacts]:
        hosts: list[HostFacts] = []
        for history, _ in self.others:
            hosts += history.sources
        hosts += self.settled
        return sorted(hosts, key=lambda facts: facts.name)

    @property
    def bootstrapped(self) -> list[str]:
        """The hosts that have lost the kept data, and have then bootstrapped another cluster."""
        histories = [history for history, _ in self.others] + group_by_history(self.settled)
        names: list[str] = []
        for history in histories:
            if self.kept and is_younger(history, self.kept, HostComparison()):
                names += history.names
        return names

    @property
    def in_mixed_quorum(self) -> list[HostFacts]:
        """The kept members that have a quorum only with discarded ones, because Raft mistakes them for one cluster."""
        return _find_mixed_quorum(self.kept.sources, self.discarded) if self.kept else []

    @property
    def exposed(self) -> list[str]:
        """The kept members that run without a quorum of their own. Another history's leader can send them entries."""
        if self.kept is None or not _can_have_leader(self.discarded):
            return []
        running = [facts for facts in self.kept.sources if facts.unit.is_running or facts.processes]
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
            revision = str(history.best.stored.revision)
            rows.append((str(number), history.names[0], origin, serving, revision, self._count_keys(history)))
            rows += [("", name, "", "", "", "") for name in history.names[1:]]
            copied = f"{history.newest.name} has the data of the member of {history.newest.owner}."
            notes.append(copied if history.is_copy else history.evidence)
            if history is not self.kept:
                notes += (f"History {number}{text}" for text in _describe_kubernetes(history))
        table = map(command, align(rows))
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

    def _comparisons(self) -> Iterator[tuple[History[HostFacts], History[HostFacts], Shortfall]]:
        """Yield each history that could be kept, with another one and what it lacks of that."""
        for choice in (self, *self.alternatives):
            for other, lacks in choice.others:
                if choice.kept:
                    yield choice.kept, other, lacks

    def _count_keys(self, history: History[HostFacts]) -> str:
        """Return the number of a history's keys, or a dash if no comparison has read them."""
        for kept, other, lacks in self._comparisons():
            for side, count in ((kept, lacks.keys.kept_count), (other, lacks.keys.discarded_count)):
                if side.best is history.best and count is not None:
                    return f"{count:,}"
        if history.is_serving and history.best.stored.revision == 1:  # The first write makes revision 2.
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
    is_final = _is_discard_final(discarded, reached, capabilities)
    records = _list_records(inventory, reached, discarded)
    records += [replace(record_host(facts), is_given_up=True, may_have_changed=not is_final) for facts in discarded]
    compare = _Rivals(capabilities.compare, can_compare=capabilities.compare is not None)
    decision = decide(records, compare, Terms(inventory.consent, shares_past=False))

    settled = tuple(discarded) if is_final or decision.kept is None else ()
    selection = Selection(decision.kept, decision.others, settled, alternatives=decision.alternatives)
    if decision.recommended is None or decision.subject is None:
        return selection
    advice = "" if discarded else _describe_recommendation(decision, decision.recommended, decision.flags.survivor)
    return replace(selection, problems=(ask_for_choice(selection, decision.flags, advice),))


def _list_records(
    inventory: Inventory, reached: Sequence[HostFacts], discarded: Sequence[HostFacts]
) -> list[Record[HostFacts]]:
    """Return the data that there is to choose from."""
    records = []
    for facts in _undecided_hosts(inventory, [facts for facts in reached if facts not in discarded]):
        # Once this recovery has begun to force the data, it counts as the host's own, even if it was a copy.
        owner = "" if facts.forced_by_marker else find_owner(facts, reached, inventory)
        is_replaced = inventory.host(facts.name).replace
        is_unwanted = is_replaced or inventory.consent.is_lost(facts.name)
        records.append(replace(record_host(facts), owner=owner, is_replaced=is_replaced, is_unwanted=is_unwanted))
    for facts in reached:
        # The WAL may be on a disk that is not mounted. That disk has to be mounted rather than the database salvaged.
        if facts.db_only_revision and not facts.machine.data_hidden:
            stored = Contents(facts.db_only_revision, facts.keyless)
            loose = Record(facts.name, facts, is_serving=False, is_eligible=False, is_damaged=True, is_loose=True)
            records.append(replace(loose, stored=stored, last=(0, facts.db_only_index)))
    return records


class _Rivals(HostComparison):
    """Adds the evidence that only a choice between histories needs."""

    def has_later_writes(self, record: Record[HostFacts], survivor: Record[HostFacts]) -> bool:
        if not record.is_loose:
            return record.is_damaged and has_more_writes(record.source, survivor.source)
        last_index = 0 if survivor.is_serving or survivor.is_damaged else survivor.last[1]
        if stored_index(survivor.source) < record.last[1] <= last_index:
            return False  # The member's WAL has the entries that its database lacks.
        return record.stored.is_ahead_of(survivor.stored)

    def may_continue(self, history: History[HostFacts], loose: Record[HostFacts]) -> bool:
        database = loose.source
        listed = database.keyless.member_ids if database.keyless else frozenset()
        return own_id(history.best.source) in listed and database.unrelated_to.isdisjoint(history.names)

    def may_serve_elsewhere(self, record: Record[HostFacts], kept: Record[HostFacts]) -> bool:
        listening = record.source.urls_of_members.intersection(record.source.listening_peer_urls)
        return bool(listening - kept.source.urls_of_members)

    def is_quorum_borrowed(self, kept: History[HostFacts], others: Sequence[History[HostFacts]]) -> bool:
        return bool(_find_mixed_quorum(kept.sources, [facts for history in others for facts in history.sources]))

    def is_unrelated(
        self, other: History[HostFacts], kept: History[HostFacts], others: Sequence[History[HostFacts]]
    ) -> bool:
        if other.best.source.cluster_id == kept.best.source.cluster_id:
            return False
        return not has_common_address(_known_urls(other), _known_urls(kept), map(_known_urls, others))


def _find_mixed_quorum(kept: Sequence[HostFacts], discarded: Sequence[HostFacts]) -> list[HostFacts]:
    voters_of_others: set[int] = set()
    for facts in discarded:
        if facts.api.is_healthy:
            voters_of_others |= voter_ids(facts)
    healthy = [facts for facts in kept if facts.api.is_healthy]
    in_mixed_quorum = []
    for facts in healthy:
        has_own_quorum = len(healthy) >= quorum_of(len(voter_ids(facts)))
        if own_id(facts) in voters_of_others and not has_own_quorum:
            in_mixed_quorum.append(facts)
    return in_mixed_quorum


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


def _is_discard_final(discarded: Sequence[HostFacts], reached: Sequence[HostFacts], capabilities: Capabilities) -> bool:
    """Return whether the discarded data has been compared for the last time.

    Clients can write to it until it is fenced, so it is compared once more after the fence. Either this run has done that,
    or the recovery is past that step and the fences are still in place.
    """
    if capabilities.discarded:
        return True
    has_continued = any(facts.forced_by_marker or facts.moved_aside for facts in reached)
    return has_continued and all(facts.fenced for facts in discarded)


def _describe_recommendation(decision: Decision[HostFacts], recommended: Keeping[HostFacts], survivor: str) -> str:
    """Say which survivor is recommended and why. The operator may have named a host of another history."""
    if decision.subject and decision.subject.is_loose:
        return (
            f"The recommended survivor is {survivor}. It has lost its WAL, but its database is at revision "
            f"{decision.subject.stored.revision} and can be salvaged."
        )
    if recommended.kept and recommended.kept is not decision.kept:
        survivor = propose_survivor(recommended.kept, _Rivals()).name
    if recommended.losing:
        return f"The recommended survivor is {survivor}."
    return f"The recommended survivor is {survivor}. It has every write of the others."


def compare_histories(
    kept: History[HostFacts], histories: Sequence[History[HostFacts]], compare: Compare | None
) -> Selection:
    """Compare a history that was chosen earlier with the rest."""
    return Selection(kept, weigh(kept, histories, HostComparison(compare)).others)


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


def _known_urls(history: History[HostFacts]) -> set[str]:
    """Return the URLs in a history's member lists and settings, except loopback URLs, which any two clusters can share."""
    urls: set[str] = set()
    for facts in history.sources:
        urls.update(facts.urls_of_members, facts.conf.peer_urls)
        urls.update(url for _, url in facts.conf.initial_cluster)
    return {url for url in urls if host_of(url) not in THIS_MACHINE}


def _origin(history: History[HostFacts], histories: Sequence[History[HostFacts]]) -> str:
    if any(is_younger(history, other, HostComparison()) for other in histories):
        return "bootstrapped"
    if history.is_copy:
        return "copied"
    if any(facts.forced or forced_changes(facts) for facts in history.sources):
        return "forced"
    if any(map(is_restored, history.sources)):
        return "restored"
    return "-"


def _describe_kubernetes(history: History[HostFacts]) -> Iterator[str]:
    data = history.best.source.on_disk
    if data is not None and data.is_bare_control_plane:
        yield " contains only what Kubernetes creates by itself."
    elif data is not None and data.is_kubernetes and data.user_keys:
        yield f": A user may have written to it: {', '.join(data.user_keys)}."
