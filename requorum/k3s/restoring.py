"""Predict the snapshot that a restore needs, and judge the one that `--restore` names."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from requorum.common import invocation
from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.problems import Evidence, Problem, RefusalError
from requorum.common.request import identity_arguments
from requorum.common.text import plural
from requorum.common.wording import command, lines
from requorum.etcd.bump import MARGIN
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.descent import Relation
from requorum.etcd.storage.keyless import find_lacking
from requorum.etcd.storage.wal.sandbox_log import may_change_data
from requorum.k3s.copies import Copies, Copy
from requorum.k3s.histories import plan_command
from requorum.k3s.work import Salvage
from requorum.offline.backups.snapshot_file import SnapshotError, read_file
from requorum.offline.salvage.advice import PathAdvice, find_unused_output
from requorum.offline.salvage.choice import Choice
from requorum.offline.salvage.inputs import open_inputs
from requorum.offline.salvage.inspection.histories import Histories, History, has_known_writes
from requorum.offline.salvage.inspection.member import Inspection, inspect_input
from requorum.offline.salvage.rebuild import open_sources
from requorum.offline.salvage.sources import find_writer


@dataclass(frozen=True)
class Given:
    """The file that `--restore` names."""

    snapshot: Snapshot
    inspection: Inspection
    is_plain: bool
    """It is an uncompressed snapshot with its checksum. It has no alarm, on which a reset would hang."""

    @property
    def is_bumped(self) -> bool:
        """Nothing was written to it since its revision was bumped."""
        return self.snapshot.revision - self.snapshot.last_record > MARGIN // 2

    def is_bumped_above(self, revision: int) -> bool:
        return self.is_bumped and self.snapshot.revision - revision > MARGIN // 2

    @property
    def unbumped_revision(self) -> int:
        return self.snapshot.revision - MARGIN if self.is_bumped else self.snapshot.revision


def open_given(path: Path, identities: Sequence[Path], cleanup: ExitStack) -> Given:
    """Raises SnapshotError and RefusalError."""
    sources = cleanup.enter_context(open_inputs([path], identities))
    source = sources[0]
    if len(sources) > 1 or source.database is None or source.kind == "member":
        salvage = invocation.subcommand(
            invocation.join(["salvage", str(path), "-o", str(find_unused_output()), "--bump"])
        )
        remedy = lines("To make a snapshot from it, run:", command(salvage))
        raise RefusalError([Problem("snapshot-not-a-database", "", f"{path} is not a single snapshot.", remedy)])
    snapshot = read_file(source.database, str(path))
    inspection = inspect_input(source, cleanup)
    has_alarm = bool(inspection.database.summary and inspection.database.summary.alarms)
    return Given(snapshot, inspection, snapshot.has_checksum and source.database.samefile(path) and not has_alarm)


def require_no_loss(given: Given, copies: Copies, consent: Consent) -> str:
    """Return what the restore loses. Raises RefusalError unless the operator has accepted that."""
    written = [copy.inspection for copy in (*copies.members, *copies.spares) if has_known_writes(copy.inspection)]
    relations = Histories([given.inspection, *written])
    ahead = []
    for history in Histories(written).choices if written else ():
        is_unrelated = (
            not given.is_bumped and relations.relation(given.inspection, history.newest) is Relation.DIFFERENT
        )
        if is_unrelated or _find_last_revision(history) > given.unbumped_revision or _has_later_keyless(history, given):
            ahead.append(history.newest.source.label)
    if not ahead:
        return "No server that was read has a write that the snapshot lacks."
    loss = f"{given.snapshot.label} lacks writes that are in the data on {', '.join(ahead)}."
    if consent.allows(LossKind.REBUILD):
        return loss
    flags = flags_for(LossKind.REBUILD)
    remedy = lines(
        "To keep those writes, plan without a snapshot:",
        command(invocation.command("plan", restore="")),
        "To lose them, run:",
        plan_command(flags),
    )
    raise RefusalError([Problem("restore-would-lose-data", "", loss, remedy, flags, Evidence.OPERATOR_REQUEST)])


def _has_later_keyless(history: History, given: Given) -> bool:
    """Return whether the snapshot lacks users, roles or leases that a database has after the newest WAL."""
    for inspection in history.kept:
        if inspection in history.before_restore:
            continue
        if find_lacking(given.inspection.keyless, inspection.keyless_after(history.newest.stretches)):
            return True
    return False


def _find_last_revision(history: History) -> int:
    """Return the revision that a salvage would reach. Without one, count every entry that may be a write."""
    with suppress(SnapshotError), open_sources(history.inputs, PathAdvice(())) as sources:
        return sources.choose(None).revision
    return max(inspection.highest_revision for inspection in history.kept)


def prepare_given(given: Given, identities: Sequence[Path], *, bumps: bool) -> Salvage | None:
    """Return how to make the snapshot fit for a restore; None if it already is."""
    if given.is_plain and not bumps:
        return None
    output = str(find_unused_output())
    arguments = [given.snapshot.label, "-o", output, *identity_arguments(identities), *(["--bump"] if bumps else [])]
    return Salvage(tuple(arguments), output, given.snapshot.revision)


def predict_salvage(copies: Copies, newest: Copy, *, bumps: bool) -> Salvage:
    """Return how to make the snapshot from the servers, and what it may lack. Raises SnapshotError."""
    request = invocation.current()
    output = str(find_unused_output())
    arguments = ["-i", request.inventory, *request.password_arguments, "-o", output, *(["--bump"] if bumps else [])]
    histories = Histories([copy.inspection for copy in (*copies.members, *copies.spares)])
    choice = Choice.of(histories.select(newest.label))
    preferred = choice.preferred
    if sum(copy.is_serving for copy in copies.members) > 1:
        preferred = newest.label
    if preferred:
        arguments.append(f"--prefer={preferred}")
    with open_sources(choice.inputs, PathAdvice(arguments), preferred=preferred) as sources:
        chosen = sources.choose(None)
        losses = (*chosen.losses, *sources.describe_unrelated(chosen))
        release = find_writer(chosen, sources.provider)
        needs_etcd = any(map(may_change_data, chosen.entries))
    remarks = [f"The data now has {plural(chosen.key_count, 'key', grouped=True)} at revision {chosen.revision}."]
    if losses:
        arguments.append(str(flags_for(LossKind.REBUILD)))
        remarks.append("With `--accept-loss`, you accept the possible data loss that is shown here.")
    if not shutil.which("etcd"):
        writes = "Some writes are only in the WAL." if needs_etcd else "The last writes may be only in the WAL."
        remarks.append(f"{writes} To keep them, this machine needs etcd {release or '3'}, and PATH has no `etcd`.")
    if newest.path == newest.server.snapshot and newest.path:
        losses += (f"Every write after {newest.label} was taken is lost.",)
    return Salvage(tuple(arguments), output, chosen.revision, tuple(remarks), lines(*losses, *choice.left_out))
