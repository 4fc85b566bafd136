"""Describe the members that could be forced, ask `decide` for the survivor, and word the result.

Invariant: a member on which a forced start would panic, or would keep wrong entries, is never eligible.

What a forced start keeps follows `restartAsStandaloneNode` in etcd's etcdserver/raft.go. The *tail* of a WAL is its
entries above the commit index on disk; some of them may have been acknowledged (docs/design/wal.md).
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import Routine, command, lines, rerun_with
from requorum.etcd.api.responses import Member
from requorum.etcd.snapshot import LATEST
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.uncommitted import Tail
from requorum.etcd.survival.comparison import OneHistory
from requorum.etcd.survival.decision import Question, Terms, decide
from requorum.etcd.survival.records import Contents, Record, Source
from requorum.hosts.diagnosis.lineage import is_half_forced, last_committed
from requorum.hosts.diagnosis.wording import acceptance, selection
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.loss import Loss, Unread


@dataclass(frozen=True)
class Candidate:
    """A member with readable data. Entries that an interrupted forced start appended count in none of the fields."""

    name: str
    """The member's host."""
    node_id: int
    cluster_id: int
    members: tuple[Member, ...]
    last: tuple[int, int]
    """The term and index of the last WAL entry."""
    commit: int
    consistent_index: int
    """The last index that was applied to the database."""
    revision: int
    committed: int
    """The last index that is known to be committed."""
    committed_by_cluster: int
    """Like `committed`, but without entries that a recovery committed here alone, if other WALs may contradict them."""
    last_keepable: tuple[int, int]
    """The term and index of the last entry that a forced start can keep. It stops before the member's own removal."""
    keep_tail: bool
    half_forced: bool
    """A forced start began on this data but never elected a leader."""
    has_stale_entries: bool
    """The WAL has outdated entries above a snapshot that the member received."""
    tail: Tail | None
    is_marked: bool
    """An unfinished recovery has chosen it. A fenced peer saves its commit index, which must not change that choice."""
    fault: str = ""
    """Why the member has to be replaced. Its WAL still shows what another survivor would lose."""

    @property
    def refusal(self) -> str:
        """Why this member must not be the survivor; empty if it may."""
        own = next((member for member in self.members if member.id == self.node_id), None)
        if self.fault:
            return self.fault
        if own is None:
            return "It was removed and is not in its own member list, so etcd would panic."
        if own.is_learner:
            return "It is a learner, so etcd would panic."
        if self.has_stale_entries:
            return "Its WAL contains stale entries above a snapshot that it received."
        if self.keep_tail and self.tail is not None and self.tail.unread:
            return f"Its uncommitted WAL entries cannot be read ({self.tail.unread}). `keep_tail: false` discards them."
        return ""

    @property
    def last_kept(self) -> int:
        """The index of the last entry that a forced start will keep."""
        return self.last_keepable[1] if self.keep_tail else self.committed

    @property
    def extent(self) -> tuple[int, ...]:
        """How far the data goes that a forced start keeps. A greater extent includes everything in a lesser one.

        This is Raft's term and index of the last keepable entry, or the committed index if the tail is discarded. Equal
        extents mean equal data, because two logs that share an entry are identical up to it.
        """
        return self.last_keepable if self.keep_tail else (self.committed_by_cluster,)

    @property
    def rank(self) -> tuple[int, ...]:
        return self.as_record(self, is_eligible=not self.refusal).rank

    def as_record(self, source: Source, *, is_eligible: bool) -> Record[Source]:
        return Record(
            self.name,
            source,
            stored=Contents(self.revision),
            last=self.last,
            committed=self.committed,
            keepable=self.extent,
            is_serving=False,
            is_eligible=is_eligible,
            is_damaged=False,
            was_chosen=self.is_marked,
        )

    @property
    def max_revision(self) -> int:
        """The highest revision that the whole WAL can produce. Each entry adds at most one."""
        return self.revision + max(0, self.last[1] - self.consistent_index)

    @property
    def description(self) -> str:
        ignored = " (ignoring an interrupted forced start)" if self.half_forced else ""
        return (
            f"{self.name}: last entry {self.last[1]} of term {self.last[0]}{ignored}, commit index {self.commit}, "
            f"consistent index {self.consistent_index}, revision {self.revision}"
        )


@dataclass(frozen=True)
class Choice:
    """The result of choosing a survivor: either `survivor` or `problems` is set."""

    evidence: tuple[str, ...]
    survivor: Candidate | None = None
    loss: Loss = field(default_factory=Loss)
    problems: tuple[Problem, ...] = ()


def candidates(reached: Sequence[HostFacts], *, keep_tail: bool) -> list[Candidate]:
    """Return a candidate for every host with readable member data, best first."""
    readable = []
    for facts in reached:
        candidate = _make_candidate(facts, reached, keep_tail=keep_tail)
        if candidate is not None:
            readable.append(candidate)
    return sorted(readable, key=lambda candidate: candidate.rank, reverse=True)


def _make_candidate(facts: HostFacts, reached: Sequence[HostFacts], *, keep_tail: bool) -> Candidate | None:
    """Return a host's member as a candidate; None unless both its WAL and its database could be read."""
    data = facts.data
    if data is None or data.error or data.log is None or data.db is None:
        return None
    # The entries that an interrupted forced start has appended must not outrank a client's write on another member.
    # Neither must a recovery's own deletions, which `before_removal` leaves out.
    half_forced = is_half_forced(facts)
    end = data.before_force if half_forced else data.last
    if end is None:
        return None  # It cannot be ranked without the term of its last entry.
    term, index = end
    last = (term, data.before_removal(index))
    commit = data.before_removal(data.log.commit)

    if half_forced:
        # The forced start has cut off the tail. The database may have applied its removals, so only the WAL counts.
        last_keepable = last
        committed = commit
        committed_by_cluster = commit
    else:
        last_keepable = (data.last_keepable_term, data.before_removal(data.last_keepable_index))
        committed = data.before_removal(data.last_committed)
        committed_by_cluster = committed
        if _may_lack_committed_entries(data, reached):
            # Entries that only a recovery has committed here must not outrank those that a later leader has committed.
            committed_by_cluster = last_committed(facts, data)

    return Candidate(
        name=facts.name,
        node_id=data.log.node_id,
        cluster_id=data.log.cluster_id,
        members=tuple(
            Member(member.id, member.name, member.peer_urls, member.client_urls, member.is_learner)
            for member in data.members
        ),
        last=last,
        commit=commit,
        consistent_index=data.db.consistent_index or 0,
        revision=data.db.revision,
        committed=committed,
        committed_by_cluster=committed_by_cluster,
        last_keepable=last_keepable,
        keep_tail=keep_tail,
        half_forced=half_forced,
        has_stale_entries=data.log.stale,
        tail=data.tail,
        is_marked=facts.own_marker is not None,
    )


def _may_lack_committed_entries(data: DataDir, reached: Sequence[HostFacts]) -> bool:
    """Return whether another WAL has committed an entry in a later term than the one in which this WAL ends.

    If none has, Raft's election rule guarantees that this WAL contains everything committed up to its end. The database
    alone cannot show that, because v2 writes do not advance its consistent index.
    """
    for facts in reached:
        other = facts.data
        if other is None or other.error or other.log is None:
            continue  # A host that is no candidate must not change the order of the others.
        term = other.log.commit_term
        if other.last_committed != other.log.commit:
            term = (
                other.log.last_term
            )  # Its database is ahead of the commit index, so any later entry may be committed.
        if term is None or term > data.last_term:  # An unknown term may be a later one.
            return True
    return False


def _best(among: Sequence[Candidate]) -> Candidate:
    """Return the candidate of the highest rank; on a tie, the first in the inventory."""
    return max(among, key=lambda candidate: candidate.rank)


def choose_survivor(
    inventory: Inventory, ranked: Sequence[Candidate], intact: Collection[str], *, is_behind: bool
) -> Choice:
    """Choose among `ranked`, which must not be empty. Only the hosts in `intact`, those of voters, are eligible.

    `is_behind` says that damaged data has more writes, whose loss the operator has accepted.
    """
    eligible = [candidate for candidate in ranked if candidate.name in intact and not candidate.refusal]
    records = [candidate.as_record(candidate, is_eligible=candidate in eligible) for candidate in ranked]
    decision = decide(records, _ByExtent(), Terms(inventory.consent, forces=True))
    chosen = decision.survivor.source if decision.survivor else ranked[0]
    if decision.subject is None:
        return _explain_choice(
            inventory, chosen, eligible, ranked, is_behind=is_behind, lacks_entries=bool(decision.later)
        )

    subject = decision.subject.source
    if decision.question is Question.NOT_FORCEABLE:
        problem = ask_for_salvage("no-eligible-survivor", "The newest data cannot be forced safely.", subject)
    elif decision.question is Question.NOT_ELIGIBLE:
        problem = _survivor_not_eligible(inventory, eligible)
    elif decision.question is Question.BEHIND:
        rivals = [rival for rival in ranked if rival is subject or not inventory.consent.keeps_stopped(rival.name)]
        problem = _survivor_behind(inventory, chosen, eligible, rivals)
    else:
        problem = _ask_about_lost_host(subject, eligible)
    return Choice(_describe_refusals(ranked), problems=(problem,))


class _ByExtent(OneHistory[Candidate]):
    def has_later_writes(self, record: Record[Candidate], survivor: Record[Candidate]) -> bool:
        if record.source.fault and _adds_only_an_election(record.source, survivor.source):
            return False  # That entry contains no write.
        return record.keepable > survivor.keepable


def _ask_about_lost_host(newest: Candidate, eligible: Sequence[Candidate]) -> Problem:
    """Ask about the data of a host that `--lost` names, and that has more than any member that can be forced."""
    replay = command(invocation.command("recovery", to_revision=LATEST))
    keep = lines("To keep that data, rebuild the cluster from it on the other hosts:", replay)
    if not eligible:
        summary = "It is declared lost, but no other host has data from which a new cluster can be forced."
        return Problem("no-eligible-survivor", newest.name, summary, keep, evidence=Evidence.OPERATOR_REQUEST)
    summary = f"It is declared lost, but its data still counts. {_describe_shortfall(_best(eligible), newest)}"
    lose = f"To continue without it, {rerun_with(flags_for(LossKind.DAMAGED_MEMBER))}. The files stay on that host."
    return Problem("damaged-member-ahead", newest.name, summary, lines(keep, lose), evidence=Evidence.OPERATOR_REQUEST)


def _explain_choice(
    inventory: Inventory,
    chosen: Candidate,
    eligible: Sequence[Candidate],
    ranked: Sequence[Candidate],
    *,
    is_behind: bool,
    lacks_entries: bool,
) -> Choice:
    """Return the choice of this survivor, with the evidence for it and what it loses."""
    lacks = _describe_unkeepable(chosen, ranked)
    if lacks_entries:
        shortfall = _describe_shortfall(chosen, _best(ranked))
        lacks = lines(shortfall, f"They are lost, as {acceptance(inventory)} allows.", lacks)
        reason = f"The operator has selected it and accepts the loss. {shortfall}"
    elif is_behind:
        reason = "Only damaged data has more writes, and the operator accepts their loss."
    elif lacks:
        reason = "No candidate can keep more data."
    else:
        reason = "No candidate has more data."
    evidence = (
        *(Routine(f"Candidate {candidate.description}.") for candidate in eligible),
        *_describe_refusals(ranked),
        Routine(f"The survivor is {chosen.name}. {reason}"),
        *describe_uncommitted(chosen),
    )
    loss = loss_if_forced(chosen, lacks)
    if lacks_entries and chosen.revision < _best(ranked).revision:
        loss = replace(loss, extent="some")
    return Choice(evidence, chosen, loss)


def _describe_refusals(ranked: Sequence[Candidate]) -> tuple[str, ...]:
    refused = [candidate for candidate in ranked if candidate.refusal]
    return tuple(f"{candidate.name} cannot be the survivor. {candidate.refusal}" for candidate in refused)


def _survivor_not_eligible(inventory: Inventory, eligible: Sequence[Candidate]) -> Problem:
    best = Decisions(survivor=_best(eligible).name)
    names = ", ".join(candidate.name for candidate in eligible)
    return Problem(
        "survivor-not-eligible",
        "",
        f"{selection(inventory)}, but that host is not a candidate.",
        f"The candidates are: {names}. To use the best one, {rerun_with(best)}.",
        best,
        Evidence.OPERATOR_REQUEST,
    )


def _adds_only_an_election(other: Candidate, chosen: Candidate) -> bool:
    """Return whether all that `chosen` lacks of another WAL is the empty entry with which a leader begins its term.

    A new leader has every committed entry. So if the WAL of `chosen` is committed to its end, a next entry of a later
    term is the first of that term.
    """
    term, index = chosen.last
    other_term, other_index = other.last
    if other_term <= term or other_index != index + 1:
        return False
    if chosen.committed_by_cluster != index:
        return False  # The new term may have begun earlier, so the further entry may be a write.
    return other.revision <= chosen.revision  # A higher revision shows a write, whatever the WALs suggest.


def ask_for_salvage(code: str, summary: str, newest: Candidate) -> Problem:
    """Return the problem that only a salvage can keep this data. A learner or removed member may still beat a snapshot."""
    flags = flags_for(LossKind.SALVAGE_INSTEAD_OF_FORCE, newest.name)
    remedy = lines(
        f"{newest.name} may have the newest data (revision {newest.revision}). Leave its data as it is.",
        "Restore the cluster from a snapshot if you have one at a higher revision.",
        f"To salvage that data instead, {rerun_with(flags)}.",
    )
    return Problem(code, "", summary, remedy, flags, Evidence.DAMAGED_DATA)


def _survivor_behind(
    inventory: Inventory, chosen: Candidate, eligible: Sequence[Candidate], ranked: Sequence[Candidate]
) -> Problem:
    """Return the refusal of a survivor that lacks data. It lists the options, and recommends the flags that lose least."""
    is_named = inventory.etcd.survivor is not None
    best_eligible = _best(eligible)
    newest = _best(ranked)
    anyway = flags_for(LossKind.NEWER_WAL, chosen.name)
    recommended = anyway
    options = []
    # An unreadable tail need not cost the entries below it. This is offered only if that member would then be chosen.
    best_without_tail = _best([replace(candidate, keep_tail=False) for candidate in ranked])
    if newest.refusal and best_without_tail.name == newest.name and not best_without_tail.refusal:
        select = f", and {rerun_with(Decisions(survivor=newest.name))}" if is_named else ""
        options.append(
            f"To make {newest.name} the survivor, set `keep_tail: false` under `etcd:` in the inventory{select}. "
            f"Its WAL entries above {newest.committed} are then lost."
        )
    if chosen.extent < best_eligible.extent:
        complete = best_eligible.extent >= newest.extent
        gain = "That avoids this loss." if complete else "It has the most data of the members that can be forced."
        recommended = Decisions(survivor=best_eligible.name, accept_loss=not complete)
        options.append(f"To use {best_eligible.name}, {rerun_with(recommended)}. {gain}")
    # Only a salvage keeps data that cannot be forced. It is not offered if the further entries have changed no key.
    if newest.refusal and chosen.revision < newest.revision:
        salvage = flags_for(LossKind.SALVAGE_INSTEAD_OF_FORCE, newest.name)
        options.append(
            f"To keep the data of {newest.name} (revision {newest.revision}) by a salvage, {rerun_with(salvage)}."
        )
        if best_eligible.revision < newest.revision:  # At the same revision, a forced start is the milder action.
            recommended = salvage
    options.append(
        f"To use {chosen.name} anyway, {rerun_with(anyway)}. "
        "What it lacks is then lost. The data of the other members is moved aside and kept."
    )
    why = selection(inventory) if is_named else f"{chosen.name} is the best member that can be forced"
    summary = lines(
        f"{why}, but {newest.name} has more data.",
        _describe_shortfall(chosen, newest),
        f"{newest.description}.",
        f"{chosen.description}.",
    )
    evidence = Evidence.OPERATOR_REQUEST if is_named else Evidence.DAMAGED_DATA
    return Problem("survivor-behind", "", summary, lines(*options), recommended, evidence)


def loss_if_forced(survivor: Candidate, lacks: str = "") -> Loss:
    """Return what is lost if this member is forced. `lacks` says what it lacks of other members' data."""
    name = survivor.name
    discarded = survivor.last[1] - survivor.last_kept
    if not discarded:
        known = f"Every acknowledged write in the WAL of {name} is kept."
    elif survivor.keep_tail:
        known = f"The last {discarded} WAL entries of {name} are lost. The first of them removes it from the cluster."
    else:
        entries = survivor.tail.description if survivor.tail else f"{discarded} entries"
        known = f"The uncommitted WAL entries of {name} are lost, because of `keep_tail: false`: {entries}."
    return Loss(lines(lacks, known), Unread.UNKNOWN, extent="unknown" if lacks or discarded else "none")


def _describe_unkeepable(survivor: Candidate, ranked: Sequence[Candidate]) -> str:
    """Return what longer WALs contain that no forced start can keep; empty if there is nothing."""
    sentences = []
    for other in ranked:
        term, index = other.last
        if other.last <= survivor.last:
            continue
        if other.last_kept >= index:
            continue  # Forcing that member would keep its whole WAL, so `_describe_shortfall` covers it.
        if other.keep_tail:
            reason = f"entry {other.last_kept + 1} removes {other.name} from the cluster"
        else:
            reason = f"`keep_tail: false` discards its entries above {other.last_kept}"
        sentences.append(f"The WAL of {other.name} continues to entry {index} of term {term}, but {reason}.")
        sentences.append(f"Those of its entries that {survivor.name} lacks are lost.")
    return lines(*sentences)


def _describe_shortfall(chosen: Candidate, newest: Candidate) -> str:
    """Return how far one candidate is behind another. The revisions are those of the databases on disk."""
    revisions = max(0, newest.revision - chosen.revision)
    entries = max(0, newest.extent[-1] - chosen.extent[-1])
    text = f"{chosen.name} lacks {revisions} revisions and {entries} WAL entries that {newest.name} has."
    if chosen.last[0] < newest.last[0]:
        text += f" Its WAL ends in term {chosen.last[0]}, the other in term {newest.last[0]}."
    return text


def describe_uncommitted(survivor: Candidate) -> tuple[str, ...]:
    """Return what happens to the survivor's WAL entries above its commit index; empty if there are none."""
    notes: list[str] = []
    if survivor.committed > survivor.commit:
        notes.append(
            Routine(
                f"The database of {survivor.name} is at index {survivor.consistent_index}, ahead of its commit index "
                f"{survivor.commit}. The commit index will be raised, or joiners would lack those entries."
            )
        )
    if survivor.tail is not None and survivor.tail.count:
        fate = "are kept" if survivor.keep_tail else "are discarded (`keep_tail: false`)"
        note = f"The uncommitted WAL entries of {survivor.name} {fate}: {survivor.tail.description}."
        notes.append(Routine(note) if survivor.keep_tail else note)
    if survivor.keep_tail and survivor.last_kept > survivor.commit:
        notes.append(Routine("Writes that timed out for their clients, or that a later leader overwrote, may appear."))
    return tuple(notes)
