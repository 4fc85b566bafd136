"""Choose the database and the WAL entries from which the keys in a path are read.

Invariant: the entries up to `commit` are known to be committed. Whatever is damaged, guessed or left out is reported.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from requorum.common.text import plural
from requorum.etcd.storage.ancestry import count_writes
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.membership import quorum_of, voter_ids_of
from requorum.etcd.storage.mvcc import KeyRange
from requorum.etcd.storage.requests import possible_writes, read_request
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.offline.backups.database_file import FileImage
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.advice import PathAdvice
from requorum.offline.salvage.choice import Choice, describe_input
from requorum.offline.salvage.input_files import refusal
from requorum.offline.salvage.inputs import Input, describe_unopened, open_inputs
from requorum.offline.salvage.inspection.comparison import compare
from requorum.offline.salvage.inspection.histories import Histories, History
from requorum.offline.salvage.inspection.member import Inspection, inspect_input
lazy from requorum.offline.salvage.rebuild import open_sources
lazy from requorum.offline.salvage.sources import find_writer

_UNCOMMITTED = "a write to it in the WAL may not have been committed"


@dataclass
class Source:
    label: str
    cluster_id: int
    member_id: int
    term: int
    """Like the IDs, this is 0 if the files do not record it."""
    version: str
    inputs: Sequence[Input]
    advice: PathAdvice
    commit: int
    image: FileImage | None = None
    """None if the entries begin with the first one of an empty cluster."""
    entries: Stretch = field(default_factory=Stretch)
    is_rescued: bool = False
    has_only_wal: bool = False
    """No database could be read, so only the keys that the entries write are known."""
    may_have_more_revisions: bool = True
    """The inputs may have another base, from which other revisions can be reached."""
    damage: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    uncertain: dict[bytes, str] = field(default_factory=dict)
    """The reason for each key whose value or absence is in doubt."""
    member: Inspection | None = None
    """The files that were read, if they are a single copy."""

    def list_uncertain(self, keys: KeyRange) -> list[bytes]:
        return sorted(key for key in self.uncertain if key in keys)


@contextmanager
def open_source(path: Path, identities: Sequence[Path]) -> Iterator[Source]:
    """Yield the newest data in a path. Raises SnapshotError, LocalDiskFullError and OSError."""
    with open_inputs([path], identities, with_old_copies=False) as inputs, closing(ExitStack()) as files:
        for given in inputs:  # also after an error, which a changing file explains better
            files.callback(given.require_unchanged)
        histories = Histories([inspect_input(given, files) for given in inputs])
        history = _find_own_history(path, histories)
        choice = Choice.of(history)
        copies = history.kept
        comparison = compare(histories, history)
        if comparison.disagreement and not comparison.disagreement.outvoted:
            raise refusal("members-differ", comparison.disagreement.describe(), _ask_for_one(copies))
        newest = max(comparison.newest or copies, key=lambda copy: (_is_usable(copy), not copy.damage, copy.applied))
        commit = _find_commit(newest, next(group for group in comparison.histories if newest in group))
        source = Source(
            label=newest.source.label,
            cluster_id=newest.cluster_id,
            member_id=newest.member_id,
            term=newest.last[0],
            version=newest.database.etcd_version,
            inputs=choice.inputs,
            advice=_advice_for(path, choice.preferred),
            commit=commit,
            damage=describe_unopened(inputs),
            notes=[*choice.left_out, *choice.notes],
            member=newest if len(copies) == 1 else None,
        )
        for other in history.left_out:
            source.notes += other.source.notes
        for copy in copies:
            source.damage += (f"{copy.source.label}: {sentence}" for sentence in copy.damage)
            source.notes += copy.notes if copy is newest and copy.may_have_lost_keys else copy.source.notes
        if _is_usable(newest):
            source.image = newest.database.image
            source.entries = _find_continuation(newest)
            source.may_have_more_revisions = len(copies) > 1 or any(part.needs_no_base for part in newest.stretches)
            if len(copies) > 1:
                source.notes.append(f"{source.label} was read, as the newest of {len(copies)} copies.")
        else:
            try:
                source.entries = _salvage(source, copies, files)
            except SnapshotError as error:
                if not history.left_out:
                    raise
                summary = "\n".join([error.problem.summary, *choice.left_out])
                remedy = _ask_for_one(history.left_out)
                raise SnapshotError(replace(error.problem, summary=summary, remedy=remedy)) from None
        if source.is_rescued:
            _doubt_uncommitted(source, newest, commit)
        yield source


@contextmanager
def open_remains(path: Path) -> Iterator[Source]:
    """Yield the newest data in a path, or else a WAL that has lost its database. Raises like `open_source`."""
    with ExitStack() as files:
        try:
            source = files.enter_context(open_source(path, ()))
        except SnapshotError:
            inputs = files.enter_context(open_inputs([path], (), with_old_copies=False))
            copies = [inspect_input(given, files) for given in inputs]
            with_wal = [copy for copy in copies if copy.stretches]
            if len(with_wal) != 1:
                raise  # Of several WALs, the one with the highest index need not be the one that etcd used.
            [member] = with_wal
            source = Source(
                label=member.source.label,
                cluster_id=member.cluster_id,
                member_id=member.member_id,
                term=member.last[0],
                version="",
                inputs=inputs,
                advice=_advice_for(path, ""),
                commit=member.stretches[-1].commit,
                entries=Stretch(tuple(part for stretch in member.stretches for part in stretch.parts)),
                has_only_wal=True,
            )
        yield source


def describe_writes(entries: Stretch) -> str:
    """Return a text such as `3 writes`; empty if no entry can change a key."""
    try:
        count = count_writes(entries)
    except DataError:
        return f"up to {plural(len(entries), 'write', grouped=True)}"
    return plural(count, "write", grouped=True) if count else ""


def _find_own_history(path: Path, histories: Histories) -> History:
    if histories.own is None:
        summary = (
            f"The copies in {path} may be from different clusters or histories, so none is known to be the newest."
        )
        raise refusal("snapshot-not-found", summary, _ask_for_one(histories.inputs))
    return histories.own


def _ask_for_one(inputs: Sequence[Inspection]) -> str:
    return "\n  ".join(["Give only one of these. Unpack an archive first.", *map(describe_input, inputs)])


def _find_continuation(member: Inspection) -> Stretch:
    """Return the entries that follow a member's database without a gap."""
    following = (part for part in member.stretches if part.first <= member.applied + 1 <= part.last)
    return next((part.between(member.applied + 1, part.last) for part in following), Stretch())


def _is_usable(copy: Inspection) -> bool:
    """Return whether a database is intact, and its WAL leads from it to the last readable entry."""
    has_lost_keys = copy.may_have_lost_keys and copy.damage
    return not (copy.database.damage or has_lost_keys) and copy.applied + len(_find_continuation(copy)) >= copy.last[1]


def _find_commit(newest: Inspection, members: Sequence[Inspection]) -> int:
    """Return the last entry that is known to be committed.

    The commit index on disk lags behind. By Raft's rule, an entry is also committed if a majority has it in its own term.
    """
    stretches = [part for member in members for part in member.stretches]
    commit = max((part.commit for part in stretches), default=0)
    if not newest.log or any(change.index > commit for part in stretches for change in part.changes):
        return commit
    voters = voter_ids_of(newest.members)
    term = newest.last[0]
    ends = {
        member.member_id: member.last[1] for member in members if member.member_id in voters and member.last[0] == term
    }
    shared = sorted(ends.values(), reverse=True)[quorum_of(len(voters)) - 1 :]
    return max([commit, *shared[:1]])


def _advice_for(path: Path, preferred: str) -> PathAdvice:
    options = [f"--prefer={preferred}"] if preferred else []
    advice = PathAdvice([str(path), "-o", "salvaged.db", *options])
    advice.naming = "as another path of `requorum salvage`"  # A source has only one path.
    advice.without_data = "Give another member's data directory, or a snapshot or backup."
    return advice


def _salvage(source: Source, copies: Sequence[Inspection], files: ExitStack) -> Stretch:
    """Give the source the database that `requorum salvage` would choose or rescue. Return the entries after it."""
    sources = files.enter_context(open_sources(source.inputs, source.advice))
    has_lost_keys = any(copy.may_have_lost_keys and copy.damage for copy in copies)
    chosen = sources.write_base(sources.rescue() if has_lost_keys else sources.choose(None))
    if chosen.base:
        database = Path(chosen.base.local_path)
        source.image = FileImage(files.enter_context(database.open("rb")))
    source.version = find_writer(chosen, sources.provider)
    used = " and ".join(filter(None, (chosen.base.label if chosen.base else "", chosen.wal_label)))
    source.notes.append(f"The keys were {'rescued' if chosen.rescue else 'read'} from {used}.")
    source.damage += (*chosen.losses, *sources.describe_unrelated(chosen))
    if chosen.rescue:
        source.is_rescued = True
        source.uncertain = {doubt.key: doubt.reason for doubt in chosen.rescue.uncertain_keys}
        source.damage.append("Values have no checksums of their own, so any value from a damaged file may be wrong.")
    return chosen.entries


def _doubt_uncommitted(source: Source, newest: Inspection, commit: int) -> None:
    """Report the entries above the commit index, which a rescue has applied like the others."""
    for entries in (part.between(commit + 1, part.last) for part in newest.stretches):
        if writes := describe_writes(entries):
            source.notes.append(f"The rescue includes {writes} that the cluster may or may not have committed.")
            requests = (read_request(entry.data) for entry in entries if not entry.type)
            with suppress(DataError):  # The rescue has reported that, and has not used these entries.
                for write in (write for request in requests for write in possible_writes(request) if write.key):
                    source.uncertain.setdefault(write.key, _UNCOMMITTED)
