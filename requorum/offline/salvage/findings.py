"""Say what a replay loses, or why there is none and what can be reached instead. No I/O."""

from collections.abc import Iterator, Mapping, Sequence

from requorum.common.problems import Problem
from requorum.common.text import plural
from requorum.common.wording import lines
from requorum.etcd.storage.membership import quorum_of
from requorum.offline.salvage.advice import RECOVERY, Advice
from requorum.offline.salvage.bases import Base, Member
from requorum.offline.salvage.reach import Reach, shares_members
from requorum.offline.salvage.voters import Voters
from requorum.offline.salvage.wals import ClusterLog, Wal

OLD_COPY = "This revision comes from an old copy of the data. All writes since that copy was made are discarded."
_OFFERED = 4


class _TooFewWals(str):
    """The loss of what a quorum may have written without the members that were read."""

    __slots__ = ()


def lacks_only_voters(losses: Sequence[str]) -> bool:
    """Return whether a replay has everything in its WALs, but other voters may have had more."""
    return bool(losses) and all(isinstance(loss, _TooFewWals) for loss in losses)


def describe_losses(
    reach: Reach,
    revision: int,
    log: ClusterLog,
    own: Sequence[Base],
    members: Sequence[Member],
    memberships: Sequence[Voters],
    *,
    is_in_log: bool,
) -> Iterator[str]:
    """Yield a sentence for each kind of write that a replay up to a revision does or may leave out.

    A restore begins the Raft indexes again. They therefore bound the loss only if the result `is_in_log`.
    """
    last = reach.timeline.last_revision
    if revision < last:
        yield f"The writes of {_span('revision', 'revisions', revision + 1, last)} are discarded."
    if not reach.is_current:
        yield OLD_COPY
        return
    for wal in log.strangers:
        yield f"The WAL {wal.label} belongs to another history. Its writes are discarded."
    if log.last_index > reach.last_index and not is_in_log:
        yield (
            f"The WAL, which ends at entry {log.last_index}, is not known to continue this data and cannot be replayed. "
            "An unknown number of writes is lost."
        )
    elif log.last_index > reach.last_index:
        missing = _span("entry", "entries", reach.last_index + 1, log.last_index)
        count = log.last_index - reach.last_index
        yield f"WAL {missing} cannot be replayed. This loses up to {count:,} of the writes after revision {last}."
    if any(member.is_serving for member in members):
        yield "The cluster still accepts writes. Any that it accepts from now on are discarded."
        return
    strangers = {wal.member for wal in log.strangers}
    related = [base for base in own if base.owner not in strangers and not base.is_stranger]
    newest = max(related, key=lambda base: base.revision, default=reach.base)
    if newest.revision > last:
        yield (
            f"{newest.source} had reached revision {newest.revision}, but cannot be used. "
            f"Its writes after revision {last} are lost."
        )
    if reach.last_index > log.last_index > 0:
        yield f"The WALs end before the database does, so an unknown number of writes after revision {last} may be lost."
    elif not memberships:
        yield f"The list of members is lost, so another member may have writes after revision {last}."
    elif shortage := _describe_too_few_wals(memberships, own):
        yield _TooFewWals(f"{shortage}, so an unknown number of writes after revision {last} may be lost.")


def _describe_too_few_wals(memberships: Sequence[Voters], own: Sequence[Base]) -> str:
    """Return how many voters have a complete WAL, if the others are a quorum. Otherwise return an empty string."""
    for voters in memberships:
        complete = sum(_is_complete(wal, own) for wal in voters.wals)
        if voters.count - complete < quorum_of(voters.count):
            continue
        subject = f"Only {complete} of {voters.count} WALs" if complete else "No voter's WAL"
        if len(voters.wals) == voters.count:
            return f"{subject} can be read to the end"
        verb = "are" if complete > 1 else "is"
        if len(voters.wals) == complete:
            return f"{subject} {verb} available"
        return f"{subject} {verb} both available and complete"
    return ""


def _is_complete(wal: Wal, own: Sequence[Base]) -> bool:
    is_behind_database = any(base.owner == wal.member and base.index > wal.last_index for base in own)
    return wal.remains.has_end and not is_behind_database


def describe_damage(log: ClusterLog, bases: Sequence[Base], mismatches: Mapping[Base, str]) -> list[str]:
    applied = {base.source: base.index for base in bases}
    damage = {}
    for wal in log.members:
        if not wal.member.is_serving and (clause := wal.remains.find_damage(applied.get(f"{wal.snap_label}/db", 0))):
            damage[wal.label] = f"The WAL {wal.label} is damaged: {clause}."
    for base in bases:
        if not base.is_in_use and (fault := base.fault or mismatches.get(base)):
            damage[base.source] = fault
    return _say_once(damage)


def _say_once(sentences: Mapping[str, str]) -> list[str]:
    """Return the sentences about some files, by their labels. Those that differ only in the label are merged."""
    alike: dict[str, list[str]] = {}
    for label, sentence in sentences.items():
        alike.setdefault(sentence.replace(label, ""), []).append(label)
    merged = []
    for first, *others in alike.values():
        sentence = sentences[first]
        if named := [label for label in others if sentences[label] != sentence]:
            sentence += f" The same is true of {', '.join(named)}."
        merged.append(sentence)
    return merged


def describe_unread(sources: Sequence[str]) -> list[str]:
    return [
        f"{source} was skipped, because it is a large archive or could not be read quickly. "
        "To try it as the base, name it with `--restore` and give `--to-revision`."
        for source in sources[:_OFFERED]
    ]


def describe_ambiguity(revision: int, advice: Advice = RECOVERY) -> str:
    return (
        f"This is revision {revision} of the present cluster. The data from before its restore may have a different "
        f"revision {revision}. To select that one, name an earlier snapshot of that data {advice.selecting}."
    )


def explain_unlinked(base: Base, log: ClusterLog, mismatch: str) -> Problem:
    if mismatch:
        return Problem("wal-other-history", "", mismatch)
    if not log.current:
        return Problem("wal-gap", "", f"No member has a WAL with writes that could be added to {base.source}.")
    latest = log.current[0]
    if not any(shares_members(base, stretch) for stretch in log.current):
        summary = (
            f"{base.source} has other members than the WAL {latest.label}. "
            "It is from another cluster, or the cluster has been restored since."
        )
        return Problem("wal-other-history", "", summary)
    ends = f"{base.source} ends at entry {base.index} (revision {base.revision})"
    if following := [stretch for stretch in log.current if stretch.first > base.index + 1]:
        missing = _span("entry", "entries", base.index + 1, following[-1].first - 1)
        return Problem(
            "wal-gap", "", f"{ends}, and no WAL has {missing}. Later writes cannot be added across this gap."
        )
    summary = f"{ends}, and the WAL {latest.label}, which ends at entry {latest.last}, does not continue it."
    return Problem("wal-other-history", "", summary)


def offer(
    reaches: Sequence[Reach], alone: Base | None, given: Base | None, target: int | None, advice: Advice = RECOVERY
) -> str:
    """Return what can be reached instead of a target, with the commands."""
    ranges: dict[tuple[int, int], int] = {}
    for at, reach in enumerate(reaches):
        ranges.setdefault((reach.timeline.first_revision, reach.timeline.last_revision), at)
    text = []
    for (first, last), at in list(ranges.items())[:_OFFERED]:
        reach = reaches[at]
        nearest = last if target is None else min(last, max(first, target))
        files = " and ".join(filter(None, (reach.base.source, reach.entries.label)))
        # A command with the given snapshot does not compete with one without it.
        preferred = [earlier for earlier in reaches[:at] if (earlier.base is given) == (reach.base is given)]
        selector = reach.restore_for(nearest, preferred)
        if selector is None:
            text.append(
                f"The old data in {files} has {_span('revision', 'revisions', first, last)}, but a newer history has "
                f"revision {nearest} too. To select the old data, name a snapshot of it {advice.selecting}."
            )
            continue
        restore = None if reach.base is given else "" if reach.is_current else selector or reach.base.source
        text += [
            f"{_span('Revision', 'Revisions', first, last)} can be reached from {files}. For revision {nearest}, run:",
            f"  {advice.command(nearest, restore)}",
        ]
    if alone is not None:
        text += [
            f"To restore {alone.source} alone, at revision {alone.revision}, run:",
            f"  {advice.command(None, None if alone is given else alone.source)}",
        ]
    return lines(*text, f"If you have another snapshot of this cluster, name it {advice.naming}.")


def offer_instead(what: str, revision: int, key_count: int, command: str) -> str:
    keys = plural(key_count, "key", grouped=True)
    return lines(f"The other choice is {what}, with {keys} at revision {revision}:", f"  {command}")


def _span(singular: str, several: str, first: int, last: int) -> str:
    return f"{singular} {first}" if first == last else f"{several} {first} to {last}"
