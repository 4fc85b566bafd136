"""Find the writes that only a member has which cannot start: its WAL or its database is damaged or missing.

Invariant: whatever can be read of such a member counts, even if its host is declared lost or the others have a quorum.
The recommended command salvages its writes. They are discarded only with `--accept-loss`, and after they were counted.
A change of users, roles or leases is a write too, although it does not raise the revision.

A member that lagged can get a quorum from one that has lost its data, so a quorum does not vouch for every write.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem
from requorum.common.text import plural
from requorum.common.wording import as_sentence, lines, rerun_with
from requorum.etcd.storage.keyless import USERS, find_lacking, lacks_users
from requorum.etcd.storage.membership import quorum_of, voter_ids_of
from requorum.etcd.storage.wal.fork import Fork, Writes
from requorum.etcd.survival.comparison import OneHistory
from requorum.etcd.survival.decision import Terms, decide
from requorum.etcd.survival.records import Contents, Record
from requorum.hosts.diagnosis.assessment.capabilities import Compare
from requorum.hosts.diagnosis.assessment.origins import find_blank_voters, revision_of
from requorum.hosts.diagnosis.assessment.survivor import Candidate
from requorum.hosts.diagnosis.wording import salvage_command
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.choices import describe_choice, describe_keyless, describe_writes

CODE = "damaged-member-ahead"


@dataclass(frozen=True)
class Kept:
    """The data with which the cluster would continue."""

    hosts: tuple[HostFacts, ...]
    """The members that serve, or else the best stopped one."""
    candidate: Candidate | None
    """That stopped member; None if there is a quorum."""
    has_every_commit: bool
    """Raft guarantees that an entry which they lack was never committed, unless its member knows that it was."""

    @property
    def best(self) -> HostFacts:
        """The member with the highest revision. On a tie, one that kept its data is preferred to one that lost it."""
        rejoined = find_blank_voters(self.hosts)
        return max(self.hosts, key=lambda facts: (revision_of(facts), facts not in rejoined))


@dataclass(frozen=True)
class Excess:
    """The writes of a member that cannot start, which the kept data lacks."""

    facts: HostFacts
    kept: HostFacts
    loss: str
    """What is lost with them, as list items."""
    opposite_loss: str
    """What a salvage would lose, as a list item; empty if no client has written to the kept data since."""
    fork: Fork | None
    is_accepted: bool = False
    """The operator or an unfinished recovery has accepted its loss."""
    is_chosen: bool = False
    """The operator has named it as the survivor, which calls for a salvage."""

    @property
    def host(self) -> str:
        return self.facts.name

    @property
    def is_recommended(self) -> bool:
        """Whether to salvage it. If that loses writes too, the revision only suggests where most was written."""
        return not self.opposite_loss or stored_revision(self.facts) > revision_of(self.kept)


def has_unusable_data(facts: HostFacts) -> bool:
    """Return whether a member has files that may contain writes, but cannot start on them."""
    data = facts.data
    if data is None or facts.machine.data_hidden:
        return bool(facts.db_only_revision)  # No WAL can be seen, but a database may be left.
    if data.unread or data.busy:
        return False  # Data that was not fetched, or was being written, is not known to be damaged.
    return data.is_damaged


def find_excess(
    inventory: Inventory,
    current: Sequence[HostFacts],
    sound: Sequence[Candidate],
    compare: Compare | None,
    begun: Collection[str] = (),
) -> list[Excess]:
    """Return what the members that cannot start have beyond the kept data, the one with the most data first.

    The facts alone decide that. `compare` only counts and names the keys. An unfinished recovery is already replacing
    the hosts in `begun`.
    """
    facts_of = {facts.name: facts for facts in current}
    records = [candidate.as_record(facts_of[candidate.name], is_eligible=True) for candidate in sound]
    for name, facts in facts_of.items():
        if facts.api.is_healthy:  # `selection` has settled any dispute.
            records.append(Record(name, facts, is_serving=True, is_eligible=True, is_damaged=False, is_disputed=False))
        if has_unusable_data(facts):
            damaged = Record(name, facts, is_serving=False, is_eligible=False, is_damaged=True)
            records.append(replace(damaged, is_loss_accepted=name in begun))
    comparison = _ExcessComparison(current, sound, compare)
    decision = decide(records, comparison, Terms(inventory.consent, forces=True))
    excess = []
    for record in decision.later:
        is_accepted = record not in decision.undecided
        excess.append(replace(comparison.found[record], is_accepted=is_accepted, is_chosen=record is decision.rescued))
    return sorted(excess, key=_extent, reverse=True)


@dataclass
class _ExcessComparison(OneHistory[HostFacts]):
    current: Sequence[HostFacts]
    sound: Sequence[Candidate]
    compare: Compare | None
    found: dict[Record[HostFacts], Excess] = field(default_factory=dict)

    def has_later_writes(self, record: Record[HostFacts], survivor: Record[HostFacts]) -> bool:
        if not record.is_damaged:
            return False  # It is weighed when a member is chosen for a forced start.
        facts = record.source
        kept = self._describe_kept(survivor)
        fork = _best_fork(facts, kept)
        in_wal = _find_writes_in_wal(fork, kept)
        is_database_ahead = _is_database_ahead(facts, kept, fork)
        loss = _describe_keyless_loss(facts, kept)
        # Comparing the keys means reading both databases, and shows nothing if the further writes are only in the WAL.
        if in_wal.count or is_database_ahead:
            loss = lines(_describe_loss(facts, kept.best, in_wal, self.compare if is_database_ahead else None), loss)
        if loss:
            opposite_loss = _describe_opposite_loss(facts, kept, fork, self.compare)
            opposite_loss = lines(opposite_loss, _describe_later_users(facts, kept.best))
            self.found[record] = Excess(facts, kept.best, loss, opposite_loss, fork)
        return bool(loss)

    def _describe_kept(self, survivor: Record[HostFacts]) -> Kept:
        if survivor.is_serving:
            healthy = tuple(facts for facts in self.current if facts.api.is_healthy)
            # A member that voted after it had lost its data may have elected a leader that lacks committed entries.
            return Kept(healthy, None, has_every_commit=not find_blank_voters(healthy))
        chosen = next(candidate for candidate in self.sound if candidate.name == survivor.name)
        # Every committed entry is on at least one member of any majority, unless a voter has lost its data in between.
        voters = voter_ids_of(chosen.members)
        sound_voters = voters & {candidate.node_id for candidate in self.sound}
        is_majority = len(sound_voters) >= quorum_of(len(voters))
        return Kept((survivor.source,), chosen, has_every_commit=is_majority and not find_blank_voters(self.current))


def describe_excess(excess: Sequence[Excess]) -> tuple[str, ...]:
    """Return what is lost with these members. Those that have the same writes share one text."""
    alike: dict[tuple[str, ...], list[Excess]] = {}
    for member in excess:
        without_name = tuple(member.loss.split(member.host))
        alike.setdefault(without_name, []).append(member)
    texts = []
    for first, *others in alike.values():
        names = ", ".join(member.host for member in others)
        texts.append(f"{first.loss} The same applies to {names}." if others else first.loss)
    return tuple(texts)


def ask_about_excess(excess: Sequence[Excess], inventory: Inventory) -> Problem:
    """Return the choice between a salvage and the loss of these writes."""
    newest = excess[0]
    kept = newest.kept.name
    salvage = flags_for(LossKind.ORIGINAL_DATA, newest.host)
    give_up = Decisions(survivor=kept, accept_loss=True)
    summary = lines(
        f"It cannot start, but it has writes that {kept} lacks. {_describe_damage(newest.facts)}",
        newest.opposite_loss and f"Clients have written to {kept} since, so only one of the two histories can be kept.",
        *describe_excess(excess),
        newest.opposite_loss,
    )
    keep = f"To keep the data of {newest.host}, {rerun_with(salvage)}. Requorum salvages it, and starts a new cluster."
    lose = f"To continue with the data of {kept} instead, {rerun_with(give_up)}. The other data is backed up."
    if any(member.is_chosen for member in excess):  # The salvage has failed.
        return Problem(CODE, newest.host, summary, evidence=Evidence.DAMAGED_DATA).offering(give_up, lose)
    if newest.facts.machine.data_hidden:  # `--survivor` would only ask for the disk again.
        reveal = (
            f"To keep the data of {newest.host}, mount its disk. If the disk is lost for good, remove the symlink to it "
            f"and its entry in /etc/fstab instead, and then {rerun_with(salvage)}."
        )
        return Problem(CODE, newest.host, summary, lines(reveal, lose), evidence=Evidence.DAMAGED_DATA)
    if inventory.consent.keeps_stopped(newest.host):  # As the survivor it would be started, so no flag is recommended.
        if newest.opposite_loss:
            keep = (
                f"To keep the data of {newest.host}, {rerun_with(salvage)} in place of `--lost`. The host then stays."
            )
        else:
            keep = lines("To keep that data, rebuild the cluster from it on the other hosts:", salvage_command())
        return Problem(CODE, newest.host, summary, lines(keep, lose), evidence=Evidence.DAMAGED_DATA)
    remedy = lines("Do not start etcd on the damaged data, and do not delete it.", keep, lose)
    recommended = salvage if newest.is_recommended else give_up
    return Problem(CODE, newest.host, summary, remedy, recommended, Evidence.DAMAGED_DATA)


def has_more_writes(damaged: HostFacts, member: HostFacts) -> bool:
    """Return whether a member that cannot start has committed writes that another lacks, and lacks none of the other's."""
    fork = damaged.forks.get(member.name)
    if fork:
        return bool(fork.committed.count) and not fork.other_writes.count
    # The WALs could not be compared, so the databases decide.
    if has_continued_without(member, damaged):
        return False
    return Contents(revision_of(member), member.keyless).lacks(Contents(stored_revision(damaged), damaged.keyless))


def has_continued_without(member: HostFacts, damaged: HostFacts) -> bool:
    """Return whether a member serves, or has entries where those of a damaged member are, so that the two cannot be combined."""
    if member.api.is_healthy or member.name in damaged.unrelated_to:
        return True
    fork = damaged.forks.get(member.name)
    if fork:
        return fork.is_conflict
    data = member.data
    if data is None or data.is_damaged:
        return False  # Nothing reliable shows how far this member got.
    # This member has committed entries of its own at every index that the damaged database has applied.
    # An index of 0 means that the database is unreadable, which shows nothing.
    return 0 < stored_index(damaged) <= data.last_committed


def stored_revision(facts: HostFacts) -> int:
    """Return the revision of the database of a member that does not serve; 0 if it is unreadable."""
    if facts.data and facts.data.revision:
        return facts.data.revision
    return facts.db_only_revision


def stored_index(facts: HostFacts) -> int:
    """Return the consistent index of the database of a member that does not serve; 0 if it is unreadable."""
    if facts.data and facts.data.consistent_index:
        return facts.data.consistent_index
    return facts.db_only_index


def _extent(excess: Excess) -> tuple[int, int]:
    """Return a sort key that is greater for more data."""
    last_index = excess.fork.last[1] if excess.fork else 0
    return max(last_index, stored_index(excess.facts)), stored_revision(excess.facts)


def _best_fork(facts: HostFacts, kept: Kept) -> Fork | None:
    """Return the comparison with the kept member whose WAL reaches back furthest. One that has rejoined has only its end."""
    forks = [facts.forks[member.name] for member in kept.hosts if member.name in facts.forks]
    return max(forks, key=lambda fork: fork.common_index, default=None)


def _find_writes_in_wal(fork: Fork | None, kept: Kept) -> Writes:
    """Return the writes that may have been acknowledged. The commit index on disk lags behind, so it is no limit."""
    if fork is None:
        return Writes()
    if kept.has_every_commit:
        return fork.committed  # The other entries never reached a majority, so they were never acknowledged.
    candidate = kept.candidate
    if candidate is None:
        return fork.written  # This quorum has an emptied voter, so it may lack even acknowledged writes.
    if not candidate.keep_tail:
        return fork.committed  # With `keep_tail: false`, the operator has chosen to discard uncommitted entries.
    if fork.last <= candidate.last:
        return fork.committed  # The kept WAL is at least as new in Raft's order, so it would overwrite the rest.
    return fork.written


def _is_database_ahead(facts: HostFacts, kept: Kept, fork: Fork | None) -> bool:
    """Return whether the database of a member that cannot start may have keys that the kept data lacks."""
    revision = stored_revision(facts)
    index = stored_index(facts)
    if revision <= 1:
        return False  # It is unreadable or empty. The first write makes revision 2.
    if _is_unrelated(facts, kept):
        return True  # Between separate histories, a lower revision does not mean that the writes are contained.
    if fork and 0 < fork.common_index < index and fork.committed.count:
        return True  # It has applied entries after the two WALs parted, and writes were committed there.
    if revision <= revision_of(kept.best):
        return False
    if kept.candidate is None:
        return True  # A quorum has applied all that it has committed, and is still behind.
    # The stopped member's WAL may have the writes that its database lacks. It must then reach this database's index,
    # and have enough entries to produce its revision.
    is_in_kept_wal = 0 < index <= kept.candidate.last_kept and revision <= kept.candidate.max_revision
    return not is_in_kept_wal


def _is_unrelated(facts: HostFacts, kept: Kept) -> bool:
    """Return whether a member has no WAL entry and no database record in common with one of the kept members."""
    return any(member.name in facts.unrelated_to for member in kept.hosts)


def _describe_keyless_loss(facts: HostFacts, kept: Kept) -> str:
    """Return a list item about the users, roles and leases that only a database has; empty if there are none."""
    if facts.keyless is None or _has_new_database(facts):
        return ""
    member = kept.best
    index = stored_index(facts)
    if kept.candidate and kept.candidate.consistent_index < index <= kept.candidate.last_kept:
        return ""  # The stopped member's WAL has the entries that its database lacks.
    if member.keyless is None:
        # Nothing can be compared, so any entry beyond those of the kept member may be such a change.
        if index <= _last_kept_index(kept):
            return ""
        return (
            f"- Keeping {member.name} may lose changes of users, roles or leases that only {facts.name} has. "
            f"Those of {member.name} could not be read."
        )
    # A leader that an emptied member has elected may have put other entries at the same indexes.
    may_have_parted = bool(find_blank_voters(kept.hosts))
    lacking = find_lacking(member.keyless, facts.keyless, may_have_parted=may_have_parted)
    return describe_keyless(member.name, facts.name, lacking)


def _has_new_database(facts: HostFacts) -> bool:
    """Return whether a member has only the empty database that etcd creates in place of a lost one."""
    return stored_revision(facts) <= 1 and facts.keyless is not None and facts.keyless.is_empty


def _last_kept_index(kept: Kept) -> int:
    if kept.candidate:
        return kept.candidate.last_kept
    return max(facts.api.status.raft_index for facts in kept.hosts if facts.api.status)


def _describe_later_users(facts: HostFacts, member: HostFacts) -> str:
    """Return a list item if a salvage would undo a member's changes of users or roles. Its leases change all the time."""
    if _has_new_database(facts):
        return ""  # A salvage takes the users from another database. The WALs show any later change of them.
    if facts.keyless and member.keyless and lacks_users(facts.keyless, member.keyless):
        return describe_keyless(facts.name, member.name, USERS)
    return ""


def _describe_loss(facts: HostFacts, kept: HostFacts, in_wal: Writes, compare: Compare | None) -> str:
    """Count the keys that only the database has, and the writes in the WAL if that tells more."""
    shortfall = compare(kept, facts) if compare else None
    revision = stored_revision(facts)
    in_database = ""
    if shortfall and shortfall.count:
        doubt = shortfall.doubt if revision < revision_of(kept) else ""  # Later writes may be among the differences.
        keys = replace(shortfall.keys, doubt=doubt)
        in_database = describe_choice(kept.name, facts.name, keys, may_hide_deletions=True)
        if in_wal.last_index <= stored_index(facts):
            return in_database  # The database has applied every write of the WAL, so they would be counted twice.
    if in_wal.count:
        return lines(in_database, describe_writes(kept.name, facts.name, in_wal))
    # Neither keys nor entries could be counted, so only the revisions are left.
    positions = (
        f"The database of {facts.name} is at revision {revision}, and that of {kept.name} at {revision_of(kept)}."
    )
    if revision <= revision_of(kept):
        return f"- Keeping {kept.name} loses an unknown number of writes. {positions} Their last records differ."
    return (
        f"- Keeping {kept.name} loses up to {plural(revision - revision_of(kept), 'write', grouped=True)}. {positions}"
    )


def _describe_opposite_loss(facts: HostFacts, kept: Kept, fork: Fork | None, compare: Compare | None) -> str:
    """Return a list item about the kept data's writes that a salvage of this member would lose; empty if none."""
    member = kept.best
    if fork and fork.common_index:
        # The WALs share an entry, so they show exactly what the kept member has committed since.
        if fork.other_writes.count:
            return describe_writes(facts.name, member.name, fork.other_writes)
        return ""
    is_unrelated = _is_unrelated(facts, kept)
    has_other_entries = fork is not None and fork.is_conflict
    if not (is_unrelated or member.api.is_healthy or has_other_entries):
        return ""  # The kept member has merely lagged, so a key that differs there is an older one.
    shortfall = compare(facts, member) if compare else None
    if shortfall and shortfall.count:
        return describe_choice(facts.name, member.name, replace(shortfall.keys, doubt=shortfall.doubt))
    # No keys could be counted, but a separate history or the WAL still shows that a salvage loses something.
    if is_unrelated or (fork and fork.other_writes.count):
        return f"- Keeping {facts.name} loses an unknown number of writes that only {member.name} has."
    return ""


def _describe_damage(facts: HostFacts) -> str:
    data = facts.data
    if data is None:
        return f"Its database has no WAL. If you can find that, put it back into {facts.conf.wal_dir}."
    return as_sentence(data.error or (data.crash.message if data.crash else ""))
