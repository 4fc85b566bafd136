"""Predict the snapshot that a restore needs, and judge the one that `--restore` names."""

import shutil
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from requorum.common import invocation
from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.problems import Evidence, Problem, RefusalError
from requorum.common.request import identity_arguments
from requorum.common.text import plural
from requorum.common.wording import command, lines
from requorum.etcd.bump import MARGIN, find_unbumped, revision_by_clock
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage import ancestry
from requorum.etcd.storage.descent import Relation
from requorum.etcd.storage.wal.sandbox_log import may_change_data
from requorum.etcd.survival.records import Contents
from requorum.k3s.copies import Copies, Copy
from requorum.k3s.histories import plan_command
from requorum.k3s.work import Salvage
from requorum.offline.backups.snapshot_file import SnapshotError, read_file
from requorum.offline.salvage.advice import PathAdvice, find_unused_output
from requorum.offline.salvage.choice import Choice
from requorum.offline.salvage.findings import lacks_only_voters
from requorum.offline.salvage.inputs import open_inputs
from requorum.offline.salvage.inspection.histories import Histories, History, has_known_writes
from requorum.offline.salvage.inspection.member import Inspection, inspect_input
from requorum.offline.salvage.rebuild import open_sources
from requorum.offline.salvage.sources import find_writer
from requorum.run.loss import Loss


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
        # A bump raises the revision without writing a key. The next write closes that gap.
        return ancestry.is_bumped(self.snapshot.revision, self.snapshot.last_record)

    def is_bumped_above(self, revision: int, now: datetime) -> bool:
        """Return whether the bump clears this revision, and is recent. An old file may have been restored before."""
        is_recent = self.snapshot.revision + MARGIN > revision_by_clock(now)
        return self.is_bumped and is_recent and self.snapshot.revision > revision

    @property
    def unbumped_revision(self) -> int:
        """The revision to compare with the servers' data. The bump would hide that they have later writes."""
        snapshot = self.snapshot
        return find_unbumped(snapshot.revision, snapshot.last_record) if self.is_bumped else snapshot.revision


def open_given(path: Path, identities: Sequence[Path], cleanup: ExitStack) -> Given:
    """Read the file that `--restore` names. Raises SnapshotError and RefusalError."""
    sources = cleanup.enter_context(open_inputs([path], identities))
    source = sources[0]
    # A reset takes one database. It would ignore the writes in a member's WAL.
    if len(sources) > 1 or source.database is None or source.kind == "member":
        salvage = invocation.subcommand(
            invocation.join(["salvage", str(path), "-o", str(find_unused_output()), "--bump"])
        )
        remedy = lines("To make a snapshot from it, run:", command(salvage))
        raise RefusalError([Problem("snapshot-not-a-database", "", f"{path} is not a single snapshot.", remedy)])
    snapshot = read_file(source.database, str(path))
    inspection = inspect_input(source, cleanup)
    has_alarm = bool(inspection.database.summary and inspection.database.summary.alarms)
    # A compressed or encrypted snapshot has been unpacked into another file.
    is_plain = snapshot.has_checksum and source.database.samefile(path) and not has_alarm
    return Given(snapshot, inspection, is_plain)


def require_no_loss(given: Given, copies: Copies, consent: Consent) -> Loss:
    """Return what the restore loses. Raises RefusalError unless the operator has accepted that."""
    written = [copy.inspection for copy in (*copies.members, *copies.spares) if has_known_writes(copy.inspection)]
    relations = Histories([given.inspection, *written])
    histories = Histories(written).choices if written else ()
    ahead = [history.newest.source.label for history in histories if _has_other_writes(history, given, relations)]
    if not ahead:
        return Loss("No server that was read has a write that the snapshot lacks.")
    loss = f"{given.snapshot.label} lacks writes that are in the data on {', '.join(ahead)}."
    if consent.allows(LossKind.REBUILD):
        return Loss(loss, extent="some")
    flags = flags_for(LossKind.REBUILD)
    remedy = lines(
        "To keep those writes, plan without a snapshot:",
        command(invocation.command("plan", restore="")),
        "To lose them, run:",
        plan_command(flags),
    )
    raise RefusalError([Problem("restore-would-lose-data", "", loss, remedy, flags, Evidence.OPERATOR_REQUEST)])


def _has_other_writes(history: History, given: Given, relations: Histories) -> bool:
    """Return whether the servers' data of one history has writes that the snapshot lacks."""
    # Another history is lost whatever its revision is. A bump keeps the records by which that is recognized.
    if relations.relation(given.inspection, history.newest) is Relation.DIFFERENT:
        return True
    restored = Contents(given.unbumped_revision, given.inspection.keyless)
    revision = _find_last_revision(history)
    for inspection in history.kept:
        if inspection in history.before_restore:  # The newest WAL does not continue this database.
            continue
        if restored.lacks(Contents(revision, inspection.keyless_after(history.newest.stretches))):
            return True
    return False


def _find_last_revision(history: History) -> int:
    """Return the revision that a salvage would reach. Without one, count every entry that may be a write."""
    # A WAL alone gives only an upper bound, by which the plan would refuse the snapshot that it has just asked for.
    with suppress(SnapshotError), open_sources(history.inputs, PathAdvice(())) as sources:
        return sources.choose(None).revision
    return max(inspection.highest_revision for inspection in history.kept)


def prepare_given(given: Given, identities: Sequence[Path], *, bumps: bool) -> Salvage | None:
    """Return how to make the snapshot fit for a restore; None if it already is."""
    if given.is_plain and not bumps:
        return None
    output = str(find_unused_output())
    arguments = [given.snapshot.label, "-o", output, *identity_arguments(identities)]
    if bumps:
        arguments.append("--bump")
    return Salvage(tuple(arguments), output, given.snapshot.revision)


def predict_salvage(copies: Copies, newest: Copy, *, bumps: bool) -> Salvage:
    """Return how to make the snapshot from the servers, and what it may lack. Raises SnapshotError."""
    request = invocation.current()
    output = str(find_unused_output())
    arguments = ["-i", request.inventory, *request.password_arguments, "-o", output]
    if bumps:
        arguments.append("--bump")
    histories = Histories([copy.inspection for copy in (*copies.members, *copies.spares)])
    choice = Choice.of(histories.select(newest.label) or histories.choices[0])
    preferred = choice.preferred
    # Two serving groups differ even if their files look related, so the salvage has to be told which was chosen.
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
    if newest.is_serving and newest.inspection.database.damage:  # No finding names a server that serves.
        remarks.insert(0, f"No other server may copy the data of {newest.label}. {newest.inspection.database.damage}")
    if losses:
        arguments.append(str(flags_for(LossKind.REBUILD)))
        remarks.append("With `--accept-loss`, you accept the possible data loss that is shown here.")
    # The salvage replays the WAL with etcd on the control node. The operator must know that before stopping the
    # servers.
    if not shutil.which("etcd"):
        writes = "Some writes are only in the WAL." if needs_etcd else "The last writes may be only in the WAL."
        remarks.append(f"{writes} To keep them, this machine needs etcd {release or '3'}, and PATH has no `etcd`.")
    if newest.path and newest.path == newest.server.snapshot:  # No WAL continues this snapshot.
        losses += (f"Every write after {newest.label} was taken is lost.",)
    losses += tuple(choice.left_out)
    return Salvage(tuple(arguments), output, chosen.revision, tuple(remarks), lines(*losses), lacks_only_voters(losses))
