"""Make a snapshot from local files. Its alarms are cleared, because a restore keeps them and etcd then refuses writes."""

import shutil
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from requorum.common.consent import Consent, LossKind
from requorum.common.decisions import Decisions
from requorum.common.no_auth import AUTH_OFF, check_auth_kept
from requorum.common.problems import Problem
from requorum.common.text import plural, size
from requorum.common.wording import command, lines
from requorum.etcd.alarms import has_room, suggest_quota, warn_of_quota
from requorum.etcd.bump import choose_amount
from requorum.etcd.config.values import DEFAULT_QUOTA
from requorum.etcd.snapshot import RESCUE, Snapshot
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.detach import keeps_old_members, plan_emptying, plan_forgetting_members
from requorum.etcd.storage.wal.sandbox_log import may_change_data
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.versions import release_of
from requorum.offline.backups.snapshot_file import SnapshotError, read_local
from requorum.offline.salvage.advice import Advice
from requorum.offline.salvage.authentication import has_auth, has_later_auth
from requorum.offline.salvage.compaction import write_compacted
from requorum.offline.salvage.inputs import Input
from requorum.offline.salvage.inspection.member import find_start_damage
from requorum.offline.salvage.last_resort import summarize
from requorum.offline.salvage.local_etcd import LocalSandbox, edit_file
from requorum.offline.salvage.paths import PathProvider
from requorum.offline.salvage.sandbox import OF_ONE_BASE, require
from requorum.offline.salvage.sources import Replay, Sources, find_writer


@contextmanager
def open_sources(inputs: Sequence[Input], advice: Advice, version: str = "", preferred: str = "") -> Iterator[Sources]:
    """Yield the sources in some inputs. If a file changes while it is read, that is reported instead of its effects."""
    with closing(Sources(PathProvider(inputs, advice, version, preferred))) as sources:
        try:
            yield sources
        except SnapshotError, OSError:
            for given in inputs:
                given.require_unchanged()
            raise


@dataclass(frozen=True)
class Rebuilt:
    chosen: Replay
    database: Snapshot
    """The base itself, or a temporary file. It has no alarms."""
    tried_with: str
    """The version of the etcd that has loaded a copy and accepted a write; empty if none was available."""
    alarms: set[str]
    """The kinds of alarm that were cleared."""
    quota: int
    """The quota that the data needs; 0 if there is no reason to name one."""
    bump: int = 0
    """How far the revision in the database was raised."""


def rebuild(
    sources: Sources,
    target: int | None,
    etcd: LocalSandbox | None,
    advice: Advice,
    into: Path,
    decided: Decisions,
    *,
    rescue: bool,
    losses: Sequence[str] = (),
    prepared: Replay | None = None,
    bump_above: int | None = None,
) -> Rebuilt:
    """Return a database that works, as far as `etcd` can show that. Raises SnapshotError and LocalDiskFullError.

    Args:
        losses: What the result may lack for reasons that `sources` does not know.
        prepared: What `sources` has already chosen for this request, after its `write_base`.
        bump_above: If given, the result is bumped above this revision, and above any that the sources show.
    """
    consent = Consent(decided)
    chosen = prepared or (sources.rescue() if rescue else sources.choose(target))
    while True:
        chosen = replace(chosen, losses=(*chosen.losses, *sources.describe_unrelated(chosen), *losses))
        if needed := consent.ask_for(list_losses(chosen)):
            raise _undecided(chosen, consent, f"{advice.command(RESCUE if rescue else target)} {needed}")
        if prepared is None:
            chosen = sources.write_base(chosen)
        if has_later_auth(chosen, sources.provider) and not has_auth(chosen, sources.provider.version):
            _require_auth_consent(decided, advice.command(RESCUE if rescue else target))
            chosen = replace(chosen, losses=(*chosen.losses, AUTH_OFF))
        if bump_above is not None:
            bump_above = max(bump_above, sources.highest_revision)
        try:
            return _carry_out(chosen, find_writer(chosen, sources.provider), etcd, advice, into, bump_above)
        except SnapshotError as error:
            if error.problem.code not in OF_ONE_BASE:
                raise
            if chosen.rescue:
                remedy = lines(error.problem.remedy, chosen.alternative)
                raise SnapshotError(replace(error.problem, remedy=remedy)) from None
            chosen = sources.choose_other(chosen, target, error)
            prepared = None


def _require_auth_consent(decided: Decisions, start: str) -> None:
    """Raise SnapshotError unless the operator accepts an open cluster. `start` is the command without its flags."""
    for problem in check_auth_kept(Consent(decided), is_enabled=False, was_enabled=True, has_credentials=False):
        remedy = lines("To accept that, run:", command(f"{start} {decided | problem.decisions}"))
        raise SnapshotError(replace(problem, remedy=remedy))


def _carry_out(
    chosen: Replay, wrote: str, etcd: LocalSandbox | None, advice: Advice, into: Path, bump_above: int | None
) -> Rebuilt:
    notes = list(chosen.notes)
    if chosen.base and not any(map(may_change_data, chosen.entries)):
        result = chosen.base
        chosen = chosen if chosen.rescue else replace(chosen, wal_label="")
    elif etcd is None:
        summary = f"The WAL {chosen.wal_label} must be replayed, and no working `etcd` was found in PATH."
        remedy = f"Install etcd {wrote or 'in the version that the cluster ran'}, or name it with `--etcd PROGRAM`."
        if chosen.base and chosen.base.revision > 1:
            lost = plural(chosen.revision - chosen.base.revision, "revision", grouped=True)
            alone = advice.command(chosen.base.revision, accept_loss=True)
            if has_auth(chosen, wrote) and not has_auth(replace(chosen, entries=Stretch()), wrote):
                lost += ", and turns authentication OFF"
                alone += f" {Decisions(accept_no_auth=True)}"
            offer = f"Without etcd, the snapshot can only have the database. That loses the last {lost}:"
            remedy = lines(remedy, offer, command(alone))
        raise SnapshotError(Problem("etcd-missing", "", summary, remedy))
    else:
        require(etcd.check_release(wrote))
        result = etcd.replay(chosen.base, chosen.entries, chosen.revision, into, chosen.key_count)
        if wrote and release_of(wrote) != release_of(etcd.version):
            notes.append(
                f"etcd {etcd.version} replayed data of etcd {wrote}. To stay on {wrote}, name it with `--etcd`."
            )
    result, alarms = clear_old_state(replace(result, etcd_version=wrote), into)
    alarms.update(chosen.rescue.alarms if chosen.rescue else ())
    bump = 0
    if bump_above is not None:
        bump = choose_amount(result.revision, bump_above, datetime.now(UTC))
        result = replace(write_compacted(result, into / "bumped.db", bump), etcd_version=wrote)
    quota, tried_with = find_quota(result, alarms), ""
    notes += describe_alarms(alarms, quota)
    if etcd and not etcd.is_older_than(wrote):
        etcd.verify_snapshot(result)
        tried_with = etcd.version
    return Rebuilt(replace(chosen, notes=tuple(notes)), result, tried_with, alarms, quota, bump)


def clear_old_state(result: Snapshot, into: Path) -> tuple[Snapshot, set[str]]:
    """Drop what a restore would wrongly keep: the alarms and, with the tools before etcd 3.5, the old members.

    Returns the database, and the kinds of alarm that it had. Only a file in `into` is changed. Raises OSError.
    """
    path = Path(result.local_path)
    kinds = {alarm.kind for alarm in read_local(path, read_db()).alarms}
    plans = [plan_emptying(b"alarm")] if kinds else []
    if keeps_old_members(result.etcd_version):
        plans.append(plan_forgetting_members())
    if plans and path.parent != into.absolute():
        path = shutil.copyfile(path, into / "cleared.db")
    for plan in plans:
        edit_file(path, plan)
    return replace(result, local_path=str(path)), kinds


def find_quota(result: Snapshot, alarms: Collection[str]) -> int:
    """Return the quota that a database needs; 0 if it had no NOSPACE alarm, and fits etcd's default."""
    used = read_local(result.local_path, read_db()).size
    return suggest_quota(used) if "NOSPACE" in alarms or not has_room(used, DEFAULT_QUOTA) else 0


def describe_alarms(alarms: Collection[str], quota: int) -> list[str]:
    notes = [f"The data had a {kind} alarm, which makes etcd refuse writes. It was cleared." for kind in sorted(alarms)]
    if "CORRUPT" in alarms:
        notes.append(
            "CORRUPT means that the members' keys differed. Give every member's files, so that they are compared."
        )
    if quota:
        default = "is enough" if quota <= DEFAULT_QUOTA else "is too small"
        notes.append(
            f"To leave room for writes, the data needs a `--quota-backend-bytes` of {quota} ({size(quota)}) or more. "
            f"etcd's default quota {default}. {warn_of_quota(quota)}".rstrip()
        )
    return notes


def describe_inputs(inputs: Sequence[Input], sources: Sources) -> list[str]:
    """Return the remarks about the inputs, and the damage that stops etcd's start but not a salvage."""
    logs = {wal.member.name: wal.remains.log for wal in sources.provider.wals.read().members}
    notes = [note for given in inputs for note in given.notes]
    affected: dict[str, list[str]] = {}
    for member in inputs:
        if log := logs.get(member.label):
            for sentence in find_start_damage(member, log):
                affected.setdefault(sentence, []).append(member.label)
    return notes + [f"{', '.join(labels)}: {sentence}" for sentence, labels in affected.items()]


def list_losses(chosen: Replay) -> frozenset[LossKind]:
    """Return the losses of a result, to which the operator has to consent."""
    kinds = {LossKind.REBUILD} if chosen.may_lose else set()
    if chosen.rescue and chosen.rescue.auth == "unknown":
        kinds.add(LossKind.AUTHENTICATION)
    return frozenset(kinds)


def _undecided(chosen: Replay, consent: Consent, accepting: str) -> SnapshotError:
    headline = f"A snapshot at revision {chosen.revision} can be {'rescued' if chosen.rescue else 'made'}, but it may lack data."
    figures = summarize(chosen.rescue).describe() if chosen.rescue else ()
    summary = lines(headline, *figures, *chosen.losses, *chosen.notes)
    remedy = lines(
        "If you have other members' files or a newer snapshot, add their paths. To accept the loss, run:",
        command(accepting),
        chosen.alternative,
    )
    if consent.allows(LossKind.REBUILD) or not chosen.may_lose:
        return SnapshotError(Problem("rescue-auth-unknown", "", summary, remedy))
    return SnapshotError(Problem("replay-would-lose-data", "", summary, remedy))
