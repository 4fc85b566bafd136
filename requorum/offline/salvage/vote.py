"""Keep a salvage from using a database whose keys the other members contradict, or from choosing between histories."""

from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from itertools import combinations

from requorum.common.consent import Consent
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.etcd.storage.ancestry import is_produced_by
from requorum.etcd.storage.descent import Relation, State, relate
from requorum.etcd.storage.errors import DataError
from requorum.etcd.survival.comparison import Comparison, Link
from requorum.etcd.survival.decision import Question, Terms, decide
from requorum.etcd.survival.records import Record
from requorum.offline.backups.snapshot_file import FileImage, SnapshotError, unreadable
from requorum.offline.salvage.agreement import Copy, Disagreement, compare_keys
from requorum.offline.salvage.bases import Base, Member
from requorum.offline.salvage.choice import SEVERAL_HISTORIES
from requorum.offline.salvage.provider import Provider
from requorum.offline.salvage.reach import may_continue


@dataclass
class _Conflicts(Comparison[Member]):
    pairs: Sequence[set[Member]]

    def find_conflict(self, history: Sequence[Record[Member]], record: Record[Member]) -> str:
        return SEVERAL_HISTORIES if any({kept.source, record.source} in self.pairs for kept in history) else ""

    def link(self, newer: Record[Member], older: Record[Member]) -> Link:
        return Link.SHOWN  # The comparison of each pair has already ruled out another history.


class Vote:
    """Compares the members' intact databases once. The methods raise SnapshotError and LocalDiskFullError."""

    def __init__(self, provider: Provider) -> None:
        self._provider = provider
        self._result: Disagreement | None = None
        self.discarded: list[str] = []
        """A sentence for each database that `require_one_history` has left out."""

    def require_one_history(self, target: int | str | None) -> None:
        """Refuse if the members have several histories, unless the operator or a recovery has chosen one."""
        if len(self._provider.members) < 2 or any(member.is_serving for member in self._provider.members):
            return
        try:
            conflicts = self._find_conflicts()
        except OSError as error:
            raise unreadable(str(error.filename or "A database"), error) from None
        involved = [member for member in self._provider.members if any(member in pair for pair in conflicts)]
        # A recovery has chosen against the members that contradict its own, unless the operator chooses again.
        recovered = [member for member in involved if member.is_recovered]
        if any(member.name == self._provider.preferred for member in involved):
            recovered = []
        records = []
        for member in involved:
            is_given_up = member not in recovered and any({member, other} in conflicts for other in recovered)
            record = Record(member.name, member, is_serving=False, is_eligible=False, is_damaged=False)
            records.append(replace(record, is_given_up=is_given_up))
        terms = Terms(Consent(Decisions(survivor=self._provider.preferred)), is_name_enough=True)
        decision = decide(records, _Conflicts(conflicts), terms)
        if decision.question is Question.HISTORY:
            choices = (command(self._provider.advice.keeping(member.name, target)) for member in involved)
            remedy = lines("To keep the history of one member, run its command:", *choices)
            raise SnapshotError(Problem("histories-differ", "", SEVERAL_HISTORIES, remedy), offers_command=True)
        losers = {record.source for record in decision.discarded}
        self._provider.wals.strangers |= losers
        for base in self._provider.bases.own:
            if base.owner in losers and not base.is_stranger:
                base.is_stranger = True
                base.is_outvoted = True
                base.fault = base.fault or f"{base.source} is not used."
                self.discarded.append(f"{base.source} belongs to another history. Its writes are discarded.")

    def _find_conflicts(self) -> list[set[Member]]:
        """Return the pairs of members whose WALs or, without those, whose databases are of different histories."""
        bases = self._newest_intact()
        log = self._provider.wals.read()
        conflicts = [{ours.member, theirs.member} for ours in log.members for theirs in log.strangers]
        with_wal = {wal.member for wal in (*log.members, *log.strangers)}
        states = {}
        with ExitStack() as files:
            for member, base in bases.items():
                if not member.is_copy:  # The histories of named copies are compared before a salvage begins.
                    file = files.enter_context(self._provider.bases.file_of(base).open("rb"))
                    states[member] = State.of(FileImage(file))
            for voter, other in combinations(states, 2):
                if not {voter, other} <= with_wal and relate(states[voter], states[other]) is Relation.DIFFERENT:
                    conflicts.append({voter, other})
        return conflicts

    def hold(self) -> Disagreement:
        """Return the keys that differ, and mark the outvoted databases as unusable."""
        if self._result is None:
            bases = self._newest_intact()
            disagreement = self._compare(bases)
            if disagreement and (refuted := [base for base in bases.values() if self._is_refuted(base)]):
                disagreement = self._compare({member: base for member, base in bases.items() if base not in refuted})
            outvoted = {base.owner for base in bases.values() if base.source in disagreement.outvoted}
            for base in self._provider.bases.own:
                if base.owner in outvoted:
                    base.is_outvoted = True
                    base.fault = base.fault or f"{base.source} is not used. {disagreement.describe()}"
            self._result = disagreement
        return self._result

    def require_majority(self, target: int | None) -> None:
        """Refuse if the members differ and the operator has to choose."""
        disagreement = self.hold()
        if disagreement and not disagreement.outvoted:
            choices = (
                command(self._provider.advice.keeping(base.owner.name, target))
                for base in self._provider.bases.own
                if base.owner and base.source in disagreement.involved
            )
            remedy = lines(
                "No majority shows which is right. To keep the keys of one member, run its command:", *choices
            )
            raise SnapshotError(Problem("members-differ", "", disagreement.describe(), remedy), offers_command=True)

    def _newest_intact(self) -> dict[Member, Base]:
        bases = self._provider.bases
        newest: dict[Member, Base] = {}
        for base in sorted(bases.own, key=lambda base: -base.index):
            is_wanted = base.owner not in newest and not base.is_in_use
            if base.owner and is_wanted and bases.verify(base) and base.revision > 1:
                newest[base.owner] = base
        return newest

    def _compare(self, bases: dict[Member, Base]) -> Disagreement:
        if len(bases) < 2:
            return Disagreement()
        log = self._provider.wals.read()
        ids = {
            wal.member: node for wal in log.members for stretch in wal.remains.stretches for node in stretch.node_ids
        }
        strangers = {wal.member for wal in log.strangers}
        try:
            with ExitStack() as files:
                copies = {
                    Copy(
                        base.source,
                        FileImage(files.enter_context(self._provider.bases.file_of(base).open("rb"))),
                        "" if member.is_snapshot else ids.get(member, member.name),
                    ): member
                    for member, base in bases.items()
                    if member not in strangers
                }

                def are_related(copy: Copy, other: Copy) -> bool:
                    share_wal = copies[copy] in ids and copies[other] in ids
                    if share_wal:
                        return True
                    return relate(State.of(copy.image), State.of(other.image)) in (Relation.SAME, Relation.RELATED)

                preferred = next((copy for copy in copies if copies[copy].name == self._provider.preferred), None)
                return compare_keys(list(copies), are_related, preferred)
        except OSError as error:
            raise unreadable(str(error.filename or "A database"), error) from None

    def _is_refuted(self, base: Base) -> bool:
        """Return whether the WAL contradicts a database. Its checksums outweigh any vote."""
        with suppress(DataError, OSError), self._provider.bases.file_of(base).open("rb") as file:
            for stretch in self._provider.wals.read().current:
                if may_continue(base, stretch) and is_produced_by(FileImage(file), stretch) is False:
                    base.fault = f"{base.source} has other writes than the WAL {stretch.label}."
        return bool(base.fault)
