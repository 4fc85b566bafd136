"""Choose the base and the WAL entries that lead to a revision. Changes nothing.

The search widens only as far as it must: the newest segments of the members' WALs, then all of them, then old copies. Old
copies of a WAL are used only for a revision that is given by number, because "latest" means the members' own history.
S3 is asked last, and only if a backup there could improve the result. If that still loses writes and a database is
damaged, a rescue of its pages is compared with it. A revision that no WAL leads to is taken from the past of a later base.
"""

import math
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from functools import cached_property, partial

from requorum.common.problems import Problem
from requorum.common.wording import Routine, command, lines
from requorum.etcd.api.client import PROBE
from requorum.etcd.snapshot import RESCUE, Snapshot
from requorum.etcd.storage.deletions import group_deletions
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.timeline import Timeline
from requorum.etcd.storage.wal.fork import find_writes
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.storage.writer import read_releases
from requorum.etcd.versions import OLDEST, release_of, shown
from requorum.offline.backups.snapshot_file import SnapshotError, damaged, read_file
from requorum.offline.salvage import findings, last_resort, rewind
from requorum.offline.salvage.advice import Advice
from requorum.offline.salvage.bases import Base
from requorum.offline.salvage.provider import Provider
from requorum.offline.salvage.reach import Linker, Reach, may_continue, shares_members
from requorum.offline.salvage.rescue.result import Rescue
from requorum.offline.salvage.vote import Vote
from requorum.offline.salvage.wals import ClusterLog
from requorum.remote import LocalDiskFullError, temp_directory

_WITHOUT_BASE = ("nothing-to-replay", "wal-gap", "wal-other-history")
"""The refusals that a rescue may overcome."""


@dataclass(frozen=True)
class Replay:
    """What to replay, and the predicted result. Its files are valid until its `Sources` is closed."""

    base: Snapshot | None
    """None if the entries begin with the first one of an empty cluster."""
    wal_label: str
    host: str
    """A host that has the entries or the base."""
    entries: Stretch
    """The entries to apply. If there are none, the base is the result."""
    last_index: int
    revision: int
    key_count: int
    losses: tuple[str, ...] = ()
    """What is or may be lost, in sentences."""
    notes: tuple[str, ...] = ()
    """Which files are damaged or were left out, in sentences."""
    is_current: bool = True
    """This is the members' history, and not one that a restore has replaced."""
    rescue: Rescue | None = None
    """If this is set, there are no entries, and no base until `Sources.write_base` has made it."""
    alternative: str = ""
    """If there is a choice between a rescue and intact data, the one that was not taken, with its command."""
    is_rewound: bool = False
    """The revision is in the past of the base. `Sources.write_base` replaces the base with that revision."""

    @property
    def loss_summary(self) -> tuple[str, ...]:
        """What a return to this revision loses, without the numbers that change while clients write."""
        later = f"Every write after revision {self.revision} is lost."
        return (later,) if self.is_current else (later, findings.OLD_COPY)

    @property
    def may_lose(self) -> bool:
        return bool(self.losses)


class Sources:
    """The databases and WALs from which a cluster can be rebuilt. Nothing is read until it is needed.

    Args:
        given: The snapshot that the operator named. No other base is then chosen.
    """

    def __init__(self, provider: Provider, given: Snapshot | None = None) -> None:
        self.provider, self._members = provider, provider.members
        self._bases, self._wals, self._advice = provider.bases, provider.wals, provider.advice
        self._given, self._empty = Base.of(given) if given else None, Base()
        self._cleanup = ExitStack()
        self._unlinked = ""
        """Why no WAL continues the given snapshot, if `reachable` has found that."""
        self._linker = Linker(self._bases, self._wals, provider.version)
        self._vote = Vote(provider)
        self.highest_revision = max((member.revision for member in self._members), default=0)
        """The highest revision that the files allow clients to have seen. `choose` raises it."""

    def close(self) -> None:
        self._cleanup.close()
        self.provider.close()

    def choose(self, target: int | None) -> Replay:
        """Return the replay that leads to a revision, or to the latest one. Raises SnapshotError and LocalDiskFullError."""
        if target is not None or self._given:
            return self._choose_intact(target)
        try:
            chosen = self._choose_intact(None)
        except SnapshotError as error:
            if error.problem.code not in _WITHOUT_BASE:
                raise
            return self._rescue_instead_of(error)
        rescued = self._try_rescue() if chosen.may_lose else None
        if rescued is None or rescued.rescue is None:
            return chosen
        if last_resort.keeps_more(
            rescued.rescue, chosen.base.label if chosen.base else "", chosen.revision, chosen.key_count
        ):
            return replace(rescued, alternative=self._offer(chosen))
        has_more = rescued.revision > chosen.revision or rescued.key_count > chosen.key_count
        return replace(chosen, alternative=self._offer(rescued)) if has_more else chosen

    def rescue(self) -> Replay:
        """Return a rescue, even if the databases look intact. Raises SnapshotError and LocalDiskFullError."""
        for base in self._bases.own:
            self._bases.file_of(base)  # before the WAL, which then has what a running etcd wrote during the copy
        log = self._wals.read()
        self._vote.require_one_history(RESCUE)
        differing = self._vote.hold()
        rescue = last_resort.plan_from(self.provider, [self._given] if self._given else self._backups(log))
        revision, index = rescue.revision, rescue.last_index
        timeline = Timeline(revision, revision, [index], [rescue.key_count], (), ())
        self.highest_revision = max(
            self.highest_revision, rescue.highest_revision, revision + max(0, log.last_index - index)
        )
        notes = [*findings.describe_damage(log, self._known(), {}), *rescue.notes, *self._describe_unread()]
        tie = [f"{differing.describe()} No majority decides."] if differing and not differing.outvoted else []
        owner = next((base.owner for base in self._bases.own if base.source == rescue.used[0]), None)
        entries = Stretch(holders=frozenset({rescue.wal_label} - {""}))
        reach = Reach(Base(index=index, owner=owner), entries, timeline)
        return Replay(
            base=None,
            wal_label=rescue.wal_label,
            host="",
            entries=Stretch(),
            last_index=index,
            revision=revision,
            key_count=rescue.key_count,
            losses=(*rescue.losses, *tie, *self._losses(reach, revision, log)),
            notes=tuple(notes),
            rescue=rescue,
        )

    def write_base(self, chosen: Replay) -> Replay:
        """Return a rescue or a rewind with its verified result as the base, and any other replay as it is.

        Raises like `choose`.
        """
        if chosen.rescue:
            write, label = chosen.rescue.write, ", ".join(chosen.rescue.used)
        elif chosen.base and chosen.is_rewound:
            write, label = partial(rewind.write_rewound, chosen.base, chosen.revision), chosen.base.label
        else:
            return chosen
        with ExitStack() as copy:
            path = copy.enter_context(temp_directory()) / "written.db"
            try:
                write(path)
            except DataError as error:
                failure = last_resort.failure(error, self._advice) if chosen.rescue else damaged(label, str(error))
                raise failure from None
            result = read_file(path, f"made from {label}")
            self._cleanup.push(copy.pop_all())
        return replace(chosen, base=replace(result, label=label, modified_at=None))

    def _backups(self, log: ClusterLog) -> list[Base]:
        self._bases.add_bucket()
        return [base for base in _usable(self._bases.copies) if _may_belong(base, log)]

    def _try_rescue(self) -> Replay | None:
        """Return a rescue if no member serves, a database was found damaged, and some keys are readable."""
        is_damaged = any(base.fault or base in self._linker.mismatches for base in self._bases.own)
        if not is_damaged or any(member.is_serving for member in self._members):
            return None
        try:
            return self.rescue()
        except SnapshotError as error:
            if error.problem.code != "nothing-to-rescue":
                raise
            return None

    def _rescue_instead_of(self, refusal: SnapshotError) -> Replay:
        """Return a rescue if it keeps more than the newest backup. Otherwise raise the refusal, with any offer."""
        for base in _usable(self._bases.own):
            self._bases.verify(base)
        rescued = self._try_rescue()
        if rescued is None or rescued.rescue is None:
            raise refusal
        verified = (base.snapshot for base in self._backups(self._wals.read()) if base.snapshot)
        backup = max(verified, key=lambda snapshot: snapshot.revision, default=Snapshot("", 0, "", 0, 0))
        if not last_resort.keeps_more(rescued.rescue, backup.label, backup.revision, backup.key_count):
            remedy = lines(self._offer(rescued), refusal.problem.remedy)
            raise SnapshotError(replace(refusal.problem, remedy=remedy), offers_command=True)
        if not backup.label:
            return rescued
        restore = self._advice.command(None, backup.label, accept_loss=True)
        return replace(
            rescued, alternative=findings.offer_instead(backup.label, backup.revision, backup.key_count, restore)
        )

    def _offer(self, other: Replay) -> str:
        files = " and ".join(filter(None, (other.base.label if other.base else "", other.wal_label)))
        what = "a rescue of the damaged data" if other.rescue else f"only the intact data in {files}"
        line = self._advice.command(RESCUE if other.rescue else other.revision, accept_loss=True)
        return findings.offer_instead(what, other.revision, other.key_count, line)

    def _choose_intact(self, target: int | None) -> Replay:
        if target is None and self._given is None:
            self._require_member_data()
        if self._given is None:
            self._vote.require_one_history(target)
            self._vote.require_majority(target)
        try:
            chosen = self._choose(target)
        except SnapshotError:
            if self._given or not self._bases.add_bucket():
                raise
        else:
            is_best = chosen.is_current and not chosen.is_rewound and (target is not None or not chosen.may_lose)
            if is_best or self._given or not self._bases.add_bucket():
                return chosen
        return self._choose(target)

    def describe_skipped(self) -> list[str]:
        """Return a sentence for each place or file that the search for a base could not use."""
        faults = [self._unlinked] if self._given else [base.fault for base in (*self._bases.copies, *self._serving)]
        return [*dict.fromkeys(filter(None, faults)), *self._describe_unread()]

    def describe_damage(self) -> list[str]:
        log = self._wals.read()
        strangers = [f"The WAL {wal.label} belongs to another history, and is not used." for wal in log.strangers]
        return findings.describe_damage(log, self._known(), self._linker.mismatches) + strangers

    def describe_unrelated(self, chosen: Replay) -> list[str]:
        """Return a sentence for each member's database whose members do not fit a replay."""
        if chosen.rescue:
            unused = (base for base in _usable(self._bases.own) if base.source not in chosen.rescue.used)
            return [
                f"{base.source} is not known to share the rescued history. Its data is not used." for base in unused
            ]
        ids = chosen.entries.node_ids.union(
            (change.node_id for change in chosen.entries.changes), chosen.base.member_ids if chosen.base else ()
        )

        def is_unrelated(base: Base) -> bool:
            return bool(base.member_ids) and ids.isdisjoint(base.member_ids) and not base.is_before_restore

        return [
            f"{base.source} is from another cluster, or a restore lies between the two. Its data is not used."
            for base in self._bases.own
            if base.revision > 1 and is_unrelated(base)
        ]

    def _describe_unread(self) -> list[str]:
        return [*findings.describe_unread(self._bases.unread), *filter(None, [self._bases.bucket_failure])]

    def _choose(self, target: int | None) -> Replay:
        bases = [base for base in self._candidates() if target is None or base.revision <= target]
        # A member's database has no checksum, so it is compared with all of the WAL, as `inspect` does.
        needs_all = any(base.owner for base in bases)
        log = self._wals.read(0 if needs_all else max((base.index for base in bases), default=0))
        reach = self._search(log, bases, target)
        # Fetching is slow, so more is read only if needed: all of the members' own WALs, and then old copies.
        if reach is None or not reach.is_current or (target is None and reach.last_index < log.last_index):
            log = self._wals.read()
            reach = self._search(log, bases, target)
        if reach is None and target is not None:
            log = self._wals.read(with_old=True)
            reach = self._search(log, bases, target)
        if target is not None and not (reach and reach.is_current):
            # A newer database still has that revision in its history, unless it was compacted.
            later = [base for base in self._candidates() if base.revision > target] + self._serving
            past = self._search(log, [base for base in later if base.compacted <= target], target, in_past=True)
            if reach is None or (past and past.is_current and _undoes_deletion(past, target)):
                reach = past
        if reach is None:
            raise self._refusal(log, target, reach)
        if target is None:
            if self._newer_copy(log, reach):
                raise self._refusal(log, target, reach)  # A snapshot may have more than this replay.
            return self._replay(reach, reach.timeline.last_revision, log)
        chosen = self._replay(reach, target, log)
        if self._may_be_ambiguous(reach, target, log):
            return replace(chosen, notes=(*chosen.notes, findings.describe_ambiguity(target, self._advice)))
        return chosen

    def choose_other(self, failed: Replay, target: int | None, error: SnapshotError) -> Replay:
        """Return another way to the same revision after etcd has failed, or raise that error with more advice.

        The fault may be the machine's, so an earlier revision is only offered.
        """
        if failed.base is None or self._given:
            raise error
        self.exclude(failed.base, f"etcd failed on {failed.base.label} in a sandbox.")
        try:
            other = self.choose(target)
        except SnapshotError as refusal:
            offer = refusal.problem.remedy
            offers_command = refusal.offers_command
        else:
            if other.revision == failed.revision and not (other.rescue and other.may_lose):
                return other
            earlier = self._advice.command(RESCUE if other.rescue else other.revision)
            offer = lines(f"Without {failed.base.label}, revision {other.revision} can be reached:", command(earlier))
            offers_command = True
        remedy = lines(error.problem.remedy, offer)
        raise SnapshotError(replace(error.problem, remedy=remedy), offers_command=offers_command)

    def exclude(self, snapshot: Snapshot, reason: str) -> None:
        """Never choose this base again, for example because etcd has failed on it. `reason` is a sentence."""
        for base in self._known():
            if base.snapshot and base.snapshot.label == snapshot.label:
                base.fault = reason

    def reachable(self) -> list[Reach]:
        """Return the ranges of revisions that can be reached, those of the members' own history first.

        Raises SnapshotError and LocalDiskFullError.
        """
        if self._given is None:
            self._bases.add_bucket()
        bases = self._candidates() + self._serving
        log = self._wals.read(self._given.index if self._given else 0, with_old=True)
        reaches = self._widest(log, bases)
        if self._given and not reaches:
            problem = findings.explain_unlinked(self._given, log, self._linker.mismatches.get(self._given, ""))
            self._unlinked = problem.summary
            return self._link_given(is_current=problem.code == "wal-gap", with_past=True)
        return reaches

    def later_writes(self) -> tuple[str, int] | None:
        """Return a WAL that continues the given snapshot, and how many later writes it has; None if none is found."""
        if (base := self._given) is None:
            return None
        with suppress(SnapshotError, DataError, LocalDiskFullError):  # a restore does not depend on this hint
            for stretch in self._wals.read(base.index).current:
                later = stretch.between(base.index + 1, stretch.last)
                count = find_writes([stretch], base.index, stretch.last).count if may_continue(base, stretch) else 0
                if count and not self._linker.find_mismatch(base, stretch):
                    return later.label, count
        return None

    def _known(self) -> list[Base]:
        return [self._given, *self._bases.own] if self._given else self._discovered()

    def _discovered(self) -> list[Base]:
        return [self._empty, *self._bases.own, *self._bases.copies]

    def _candidates(self) -> list[Base]:
        return [self._given] if self._given else _usable(self._discovered())

    @cached_property
    def _serving(self) -> list[Base]:
        """The database of the first member that serves, if it may be used. Only its past is, because it keeps changing."""
        own = [] if self._given else self._bases.own
        return [base for base in own if base.is_in_use and not base.fault and base.source.endswith("/db")][:1]

    def _link_given(self, *, is_current: bool = False, with_past: bool) -> list[Reach]:
        """Return what the given snapshot reaches without a WAL."""
        base = self._given
        reach = base and self._linker.link(base, Stretch(), (), is_current=is_current, with_past=with_past)
        return [reach] if reach else []

    def _require_member_data(self) -> None:
        if not any(base.revision > 1 for base in self._bases.own) and not self._wals.read(math.inf).members:
            raise nothing_to_replay(self._advice, [base.fault for base in self._bases.own])

    def _pairs(self, log: ClusterLog, bases: Sequence[Base]) -> Iterator[tuple[Base, Stretch]]:
        """Yield the bases with the stretches that may continue them, best first. A member's database may stand alone."""
        newest = sorted(bases, key=lambda base: (not (base.owner and base.owner.has_crashed), base.index), reverse=True)
        at_rest = [base for base in newest if not (base.is_in_use or base.is_before_restore)]
        pairs = [(base, stretch) for stretch in log.current for base in at_rest if may_continue(base, stretch)]
        strangers = {wal.member.name for wal in log.strangers}
        alone = [base for base in newest if base.owner and base.owner.name not in strangers and base.revision > 1]
        pairs += [(base, Stretch()) for base in alone if base.is_in_use or _may_belong(base, log)]
        pairs.sort(key=lambda pair: pair[1].last if pair[1] else pair[0].index, reverse=True)
        yield from sorted(pairs, key=lambda pair: not pair[1] and any(map(pair[0].precedes_restore_of, alone)))
        yield from ((base, stretch) for stretch in log.former for base in at_rest if may_continue(base, stretch))

    def _search(
        self, log: ClusterLog, bases: Sequence[Base], target: int | None, *, in_past: bool = False
    ) -> Reach | None:
        too_short: set[Stretch] = set()
        before_bump: list[Reach] = []
        pairs = list(self._pairs(log, bases))
        if in_past:  # The oldest base of a WAL has the longest past, and the users and leases that are closest to it.
            pairs.sort(key=lambda pair: (pair[1] in log.former, not pair[1], pair[0].index if pair[1] else 0))
        for base, stretch in pairs:
            highest = base.revision + (stretch.last - base.index if stretch else 0)
            if stretch in too_short or (target is not None and target > highest):
                continue
            is_current = stretch not in log.former
            reach = self._linker.link(base, stretch, self._known(), is_current=is_current, with_past=in_past)
            if reach is None or reach.timeline.last_revision == 1:
                continue
            is_whole = not stretch or reach.last_index == stretch.last
            is_enough = is_whole if target is None else target in reach.timeline
            if is_enough:
                return max([reach, *before_bump], key=lambda candidate: candidate.last_index)
            if is_whole:
                too_short.add(stretch)
            elif target is None:
                before_bump.append(reach)
        if self._given in bases and target is not None:
            return next((reach for reach in self._link_given(with_past=in_past) if target in reach.timeline), None)
        return max(before_bump, key=lambda reach: reach.last_index, default=None)

    def _widest(self, log: ClusterLog, bases: Sequence[Base]) -> list[Reach]:
        """Return what each stretch reaches from its oldest base, and any later database that stands alone."""
        by_stretch: dict[Stretch, list[Base]] = {}
        for base, stretch in self._pairs(log, bases):
            by_stretch.setdefault(stretch, []).append(base)
        reaches: list[Reach] = []
        for stretch, some in by_stretch.items():
            covered, at = -1, len(reaches)
            for base in sorted(some, key=lambda base: base.index):
                if base.index <= covered or (not stretch and any(_covers(known, base) for known in reaches)):
                    continue
                is_current = stretch not in log.former
                if reach := self._linker.link(base, stretch, self._known(), is_current=is_current, with_past=True):
                    if not reach.is_current and any(_overlap(reach, known) for known in reaches[:at]):
                        reach = replace(reach, selector=self._find_selector(reach, stretch, some, log))
                    reaches.insert(at, reach)
                    covered = reach.last_index
        return [reach for reach in reaches if reach.timeline.last_revision > 1]

    def _find_selector(self, reach: Reach, stretch: Stretch, bases: Sequence[Base], log: ClusterLog) -> Base | None:
        """Return the oldest base in a reach that its stretch continues, and that no preferred stretch does."""
        preferred = [*log.current, *log.former[: log.former.index(stretch)]]
        for base in sorted(bases, key=lambda base: base.index):
            is_ours = base.source and base.revision in reach.timeline and self._linker.is_continued(base, stretch)
            if is_ours and not any(self._linker.is_continued(base, rival) for rival in preferred):
                return base
        return None

    def _may_be_ambiguous(self, reach: Reach, target: int, log: ClusterLog) -> bool:
        """Return whether data from before a restore had reached a revision that is now taken from the present history."""
        is_restored = any(stretch.may_be_restored for stretch in log.current) or any(
            member.is_restored for member in self._members
        )
        if self._given or not reach.is_current or not is_restored:
            return False
        return any(base.revision >= target and not _may_belong(base, log) for base in self._bases.copies)

    def _newer_copy(self, log: ClusterLog, reach: Reach | None) -> Base | None:
        """Return a snapshot that may have more of the members' history than a replay, although no WAL continues it."""
        if self._given or (reach and not self._losses(reach, reach.timeline.last_revision, log)):
            return None
        newer = [base for base in _usable(self._bases.copies) if _may_belong(base, log)]
        if reach is not None:
            ids, revision = reach.base.member_ids, reach.timeline.last_revision
            related = (base for base in newer if not ids or ids & base.member_ids)
            newer = [base for base in related if base.index > reach.last_index and base.revision > revision]
        return max(newer, key=lambda base: base.revision, default=None)

    def _losses(self, reach: Reach, revision: int, log: ClusterLog) -> tuple[str, ...]:
        memberships = self.provider.find_voters(log)
        is_in_log = self._is_in_log(reach, log)
        own = self._bases.own
        losses = findings.describe_losses(reach, revision, log, own, self._members, memberships, is_in_log=is_in_log)
        return (*losses, *self._vote.discarded)

    def _is_in_log(self, reach: Reach, log: ClusterLog) -> bool:
        """Return whether a result is known to be a state of the members' log, so that their indexes can be compared."""
        if reach.entries.holders:
            return True
        return reach.base not in self._linker.mismatches and any(wal.member == reach.base.owner for wal in log.members)

    def _replay(self, reach: Reach, revision: int, log: ClusterLog) -> Replay:
        timeline, base = reach.timeline, reach.base
        entries = reach.entries.between(0, timeline.index_at(revision))
        ends = [(own.revision, own.index) for own in self._bases.own if own.index]
        for reached, index in [*ends, (timeline.last_revision, reach.last_index)]:  # an entry adds at most one
            self.highest_revision = max(self.highest_revision, reached + max(0, log.last_index - index))
        hosts = [*(wal.member for wal in self._wals.holders_of(entries)), *filter(None, [base.owner]), *self._members]
        losses = self._losses(reach, revision, log)
        if base in self._linker.mismatches:
            losses += ("The WAL does not match the database, so the writes that only the WAL has are lost.",)
        notes = findings.describe_damage(log, self._known(), self._linker.mismatches)
        notes += base.repairs
        if base.snapshot and not base.snapshot.has_checksum:
            notes.append(Routine(f"{base.source} has no checksum, so a damaged value in it may go unnoticed."))
        if losses and revision == timeline.last_revision:
            notes += self._describe_unread()
        if is_rewound := revision < base.revision or base.is_in_use:
            notes.append(rewind.NOT_REWOUND)
        return Replay(
            base=base.snapshot,
            wal_label=entries.label,
            host=hosts[0].name if hosts else "",
            entries=entries,
            last_index=0 if is_rewound else timeline.index_at(revision),
            revision=revision,
            key_count=timeline.keys_at(revision),
            losses=losses,
            notes=tuple(notes),
            is_current=reach.is_current,
            is_rewound=is_rewound,
        )

    def _refusal(self, log: ClusterLog, target: int | None, reach: Reach | None) -> SnapshotError:
        mismatches = dict(self._linker.mismatches)
        damage = findings.describe_damage(log, self._known(), mismatches)
        if target is None and not (self._given or log.current or reach):
            return nothing_to_replay(self._advice, damage)
        everything = self._wals.read(with_old=True)
        reaches = self._widest(everything, self._candidates() + (self._serving if target else []))
        damage += (base.fault for base in self._serving if base.fault)
        if self._given and target and target < self._given.revision:
            reaches = reaches or self._link_given(with_past=True)
        alone = self._given or self._newer_copy(log, reach)
        if target is not None and reaches:
            start = f" from {self._given.source}" if self._given else ""
            problem, alone = Problem("revision-unreachable", "", f"Revision {target} cannot be reached{start}."), None
        elif alone is not None:
            problem = findings.explain_unlinked(alone, log, (self._linker.mismatches | mismatches).get(alone, ""))
        elif log.current:
            latest = log.current[0]
            summary = (
                f"The WAL {latest.label} has the entries {latest.first} to {latest.last}, "
                "but no usable database or snapshot was found that they continue."
            )
            problem = Problem("wal-gap", "", summary)
        else:
            return nothing_to_replay(self._advice, damage)
        if self._given and (not reaches or (target is not None and target < self._given.revision)):
            reaches += self._widest(everything, _usable(self._discovered()))
        summary = lines(*dict.fromkeys([problem.summary, *damage, *self._describe_unread()]))
        remedy = findings.offer(reaches, alone, self._given, target, self._advice)
        return SnapshotError(replace(problem, summary=summary, remedy=remedy), offers_command=bool(reaches or alone))


def find_writer(chosen: Replay, provider: Provider) -> str:
    """Return the release of etcd that wrote the base and the entries, such as `3.5`; empty if it is unknown.

    The other files count only if these record no version, because the cluster may have been upgraded later.
    """
    recorded, needed = read_releases(chosen.entries)
    recorded = max(recorded, release_of(chosen.base.etcd_version if chosen.base else ""))
    if recorded < OLDEST:  # A new cluster has the version 3.0 until all of its members have answered.
        in_wal = (max(read_releases(stretch)) for stretch in provider.wals.read().current)
        recorded = max([recorded, *in_wal, *(release_of(member.cluster_version) for member in provider.members)])
    return shown(release) if (release := max(recorded, needed)) >= OLDEST else ""


def _usable(bases: Sequence[Base]) -> list[Base]:
    return [base for base in bases if not base.fault and not base.is_in_use]


def _covers(reach: Reach, base: Base) -> bool:
    return max(1, base.compacted) in reach.timeline and base.revision in reach.timeline


def _undoes_deletion(reach: Reach, revision: int) -> bool:
    """Return whether `history` offers this revision. Any other number that old data has too is taken to mean that data."""
    groups = group_deletions(reach.timeline)
    return any(group.before == revision and not group.common_prefix.startswith(PROBE.encode()) for group in groups)


def _overlap(reach: Reach, other: Reach) -> bool:
    return reach.timeline.first_revision in other.timeline or other.timeline.first_revision in reach.timeline


def _may_belong(base: Base, log: ClusterLog) -> bool:
    return not log.current or any(shares_members(base, stretch) for stretch in log.current)


def nothing_to_replay(advice: Advice, damage: Sequence[str]) -> SnapshotError:
    summary = lines("No member has a usable WAL or database.", *damage)
    return SnapshotError(Problem("nothing-to-replay", "", summary, advice.without_data))
