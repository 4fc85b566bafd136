"""Make a snapshot from local files."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

from requorum.backups.snapshot_file import SnapshotError
from requorum.decisions import Decisions
from requorum.diagnosis.wording import command, lines
from requorum.etcd.snapshot import RESCUE, Snapshot
from requorum.etcd.storage.wal.sandbox_log import may_change_data
from requorum.etcd.versions import release_of
from requorum.problems import Problem
from requorum.salvage.advice import Advice
from requorum.salvage.inputs import Input
from requorum.salvage.last_resort import summarize
from requorum.salvage.paths import PathProvider
from requorum.salvage.sandbox import OF_ONE_BASE, Sandbox
from requorum.salvage.sources import Replay, Sources


@contextmanager
def open_sources(inputs: Sequence[Input], advice: Advice, version: str = "", preferred: str = "") -> Iterator[Sources]:
    """Yield the sources in some inputs. If a file changes while it is read, that is reported instead of its effects."""
    with closing(Sources(PathProvider(inputs, advice, version, preferred))) as sources:
        try:
            yield sources
        except (SnapshotError, OSError):
            for one in inputs:
                one.require_unchanged()
            raise


def rebuild(
    sources: Sources,
    target: int | None,
    etcd: Sandbox | None,
    advice: Advice,
    into: Path,
    decided: Decisions,
    *,
    rescue: bool,
) -> tuple[Replay, Snapshot]:
    """Return what was replayed and the resulting database, which is the base itself or a file in `into`.

    Raises SnapshotError and LocalDiskFullError.
    """
    chosen = sources.rescue() if rescue else sources.choose(target)
    while True:
        chosen = replace(chosen, losses=(*chosen.losses, *sources.describe_unrelated(chosen)))
        needed = decisions_for(chosen)
        if (decided | needed) != decided:
            raise _undecided(chosen, decided, f"{advice.command(RESCUE if rescue else target)} {needed}")
        chosen = sources.write_rescue(chosen)
        if chosen.base and not any(map(may_change_data, chosen.entries)):
            return chosen if chosen.rescue else replace(chosen, wal_label=""), chosen.base
        wrote = chosen.base.etcd_version if chosen.base else ""
        if etcd is None:
            summary = f"The WAL {chosen.wal_label} must be replayed, and no working `etcd` was found in PATH."
            remedy = f"Install etcd {wrote or 'in the version that the cluster ran'}, or name it with `--etcd PROGRAM`."
            raise SnapshotError(Problem("etcd-missing", "", summary, remedy))
        try:
            result = etcd.replay(chosen.base, chosen.entries, chosen.revision, into, chosen.key_count)
        except SnapshotError as error:
            if error.problem.code not in OF_ONE_BASE:
                raise
            chosen = sources.choose_other(chosen, target, error)
            continue
        if wrote and release_of(wrote) != release_of(etcd.version):
            note = f"etcd {etcd.version} replayed data of etcd {wrote}. To stay on {wrote}, name it with `--etcd`."
            chosen = replace(chosen, notes=(*chosen.notes, note))
        return chosen, result


def decisions_for(chosen: Replay) -> Decisions:
    """Return the flags without which a result is refused."""
    return Decisions(
        accept_loss=chosen.may_lose, accept_no_auth=bool(chosen.rescue and chosen.rescue.auth == "unknown")
    )


def _undecided(chosen: Replay, decided: Decisions, accepting: str) -> SnapshotError:
    headline = f"A snapshot at revision {chosen.revision} can be {'rescued' if chosen.rescue else 'made'}, but it may lack data."
    figures = summarize(chosen.rescue).describe() if chosen.rescue else ()
    summary = lines(headline, *figures, *chosen.losses, *chosen.notes)
    remedy = lines(
        "If you have other members' files or a newer snapshot, add their paths. To accept the loss, run:",
        command(accepting),
        chosen.alternative,
    )
    if decided.accept_loss or not chosen.may_lose:
        return SnapshotError(Problem("rescue-auth-unknown", "", summary, remedy))
    return SnapshotError(Problem("replay-would-lose-data", "", summary, remedy))
