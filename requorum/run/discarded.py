"""Write the lists of discarded keys to a run's directory, and journal them. Hosts and StatefulSets share this.

Invariant: a list never fails a recovery. Whatever goes wrong is recorded in its place, and the journal keeps its room.
"""

import hashlib
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Protocol

from requorum.audit.journal.records import (
    DISCARDED,
    AssessedLoss,
    ForcedLog,
    KeysDiscarded,
    Noted,
    RunOutline,
    VerdictGiven,
)
from requorum.audit.report.discarded import describe_counts, merge_alike
from requorum.common import invocation
from requorum.common.consent import LossKind
from requorum.common.files import atomic_file
from requorum.common.parsing.utf8 import escape
from requorum.common.request import KEY_FILE
from requorum.common.text import plural, size
from requorum.common.wording import command, lines
from requorum.etcd.storage.keyless import AuthLoss
from requorum.offline.backups.format import SavedFile
from requorum.offline.local_disk import measure_locally
from requorum.offline.salvage.reading.sides import CHANGED, DELETED, ONLY_DISCARDED, Sides, explain_failure
from requorum.offline.salvage.reading.source import Source, open_remains, open_source
from requorum.run.base_run import BaseRun
from requorum.run.roles import CONTROL_NODE

KEYS_IN_REPORT = 200
"""How many keys of each kind the journal and the report have. The file has all of them."""
_NAME_LENGTH = 300
_RESERVE = 64 << 20
"""The bytes that are left free for the journal and the reports."""


class DiscardedData(Protocol):
    """Provides copies on the control node. The methods may fetch them, and may raise any error."""

    def kept(self) -> Path:
        """Return a copy of the data that the cluster has kept."""

    def copies(self, member: str) -> Sequence[Path]:
        """Return the copies of a member's old data in the run's `backup_folder`; none if it had no data."""


def list_discarded(run: BaseRun, members: Sequence[str], data: DiscardedData, altered: Collection[str] = ()) -> None:
    """List the keys of these members' old data that the cluster lacks. Raises only JournalError.

    `altered` has those of them that are replaced because their values differ from the majority's.
    """
    losses = _read_losses(run)
    is_lossless = bool(losses) and all(loss.extent == "none" for loss in losses)
    compare = partial(Sides, is_presumed_kept=is_lossless, forced=find_forced_log(run))
    records = []
    with closing(ExitStack()) as files:
        open_kept = cache(lambda: files.enter_context(open_source(data.kept(), ())))
        for member in members:
            try:
                for copy in data.copies(member):
                    record = _write_list(run, member, copy, open_kept, compare)
                    # A key that the majority lacks may be a write all the same.
                    is_altered = member in altered and bool(record.lost_keys) and not record.only_count
                    records.append(replace(record, is_altered=is_altered))
            except Exception as error:  # noqa: BLE001 (not even a bug in a reader may fail the recovery)
                records.append(KeysDiscarded((member,), doubt=explain_failure(error)))
    consent = run.inventory.consent
    is_chosen = consent.allows(LossKind.ORIGINAL_DATA) or consent.accepts_some_loss
    for record in records:
        run.journal.add(record)
    for record in merge_alike(records):
        text = _describe(record, run.folder)
        if is_chosen and record.has_loss:
            task = f"Review the lost writes. {text}"
            run.journal.add(Noted(run.step, CONTROL_NODE, task, "manual-task", is_lasting=True))
        else:
            run.journal.add(Noted(run.step, CONTROL_NODE, text))


def find_forced_log(run: BaseRun) -> ForcedLog | None:
    """Return what the recovery's last forced start has kept; None if there was none, or no journal shows it."""
    return next((loss.forced for loss in reversed(_read_losses(run)) if loss.forced), None)


def _read_losses(run: BaseRun) -> list[AssessedLoss]:
    """Return the losses that the runs of this recovery have stated, oldest first."""
    earlier = []
    own = []
    for entry in run.journal.entries():
        record = entry.record
        if isinstance(record, RunOutline):
            earlier.append(record.assessed_loss)
        elif isinstance(record, VerdictGiven):
            own = [record.assessed_loss]
    return [loss for loss in (*earlier, *own) if loss and not loss.is_restated]


def require_room(folder: Path, needed: int) -> None:
    """Raise OSError unless a directory can take this many bytes, and then still the reports."""
    if not measure_locally(folder).has_space_for(needed + _RESERVE):
        raise OSError(f"{folder} has less than {size(needed + _RESERVE)} free")


def _get_command(run: BaseRun, copy: Path, options: Sequence[str]) -> str:
    """Return the command that reads all keys of a fetched copy."""
    if run.copies.is_encrypted:
        # The encryption moves the copy, but it comes later and can fail. The run's directory leads to either place.
        copy = run.folder.absolute() / run.copies.name_of(copy)
        options = [*options, "--identity", KEY_FILE]
    return invocation.subcommand(invocation.join(["get", str(copy), "", "--prefix", *options]))


def _write_list(
    run: BaseRun, member: str, copy: Path, open_kept: Callable[[], Source], compare: Callable[[Source, Source], Sides]
) -> KeysDiscarded:
    name = f"{DISCARDED}/{copy.name.removesuffix('.tar.gz')}.txt"
    (run.folder / DISCARDED).mkdir(mode=0o700, exist_ok=True)
    names = hashlib.sha256()
    counts = Counter[str]()
    first: dict[str, list[str]] = {ONLY_DISCARDED: [], CHANGED: [], DELETED: []}
    with atomic_file(run.folder / name) as file:
        with open_remains(copy) as discarded:
            # Data without a write has lost nothing, whatever is kept. So the kept data, which may be large, is not read.
            is_unwritten = _is_unwritten(discarded)
            sides = compare(discarded if is_unwritten else open_kept(), discarded)
            for sign, key in sides.differences():
                if sign not in first:
                    continue
                text = escape(key)
                line = f"{sign} {text}\n".encode()
                file.write(line)
                names.update(line)
                counts[sign] += 1
                if counts[sign] <= KEYS_IN_REPORT:
                    first[sign].append(text[:_NAME_LENGTH] + "…" * (len(text) > _NAME_LENGTH))
            auth_loss = sides.compare_users()
            doubt = _describe_doubt(sides, auth_loss)
            voters = (sides.voter,) if sides.is_conclusive and not doubt else ()
            has_later_revisions = sides.has_later_revisions
        users = _escape_names(auth_loss.users if auth_loss else ())
        roles = _escape_names(auth_loss.roles if auth_loss else ())
        for kind, differing in (("Users", users), ("Roles", roles)):
            if differing:
                file.write(f"# {kind} that differ: {', '.join(differing)}\n".encode())
        get = _get_command(run, copy, sides.get_options)
        file.write(
            f"# {counts[ONLY_DISCARDED]} only in the old data of {member} ({ONLY_DISCARDED}), "
            f"{counts[CHANGED]} with another value there ({CHANGED}), "
            f"{counts[DELETED]} deleted there ({DELETED}). {doubt}".rstrip().encode()
        )
        if discarded.has_only_wal:
            get = ""  # `get` needs a database.
        reading = f"# To read that data, or with a prefix in place of '' a part of it:\n#   {get}\n" if get else ""
        file.write(f"\n{reading}".encode())
        require_room(run.folder, 0)
    return KeysDiscarded(
        hosts=(member,),
        file=name,
        sha256=SavedFile.of(run.folder / name).sha256,
        names_sha256=names.hexdigest(),
        command=get if counts else "",
        key_count=sides.discarded.key_count,
        revision=sides.discarded.wal.last_revision,
        kept_key_count=sides.kept.key_count,
        kept_revision=0 if is_unwritten else sides.kept.wal.last_revision,
        only_count=counts[ONLY_DISCARDED],
        only=tuple(first[ONLY_DISCARDED]),
        changed_count=counts[CHANGED],
        changed=tuple(first[CHANGED]),
        doubt=doubt,
        deleted_count=counts[DELETED],
        deleted=tuple(first[DELETED]),
        users=users,
        roles=roles,
        voters=voters,
        has_later_revisions=has_later_revisions,
    )


def _is_unwritten(source: Source) -> bool:
    """Return whether intact data has never had a key, and has no user, role or lease."""
    member = source.member
    if member is None or source.damage:
        return False
    if member.revision != 1 or member.unapplied_writes != 0:
        return False
    return member.last_keyless is not None and member.last_keyless.is_empty


def _escape_names(names: Sequence[str]) -> tuple[str, ...]:
    return tuple(escape(name.encode(errors="surrogateescape")) for name in names)


def _describe_doubt(sides: Sides, auth_loss: AuthLoss | None) -> str:
    doubts = [sides.doubt]
    if sides.may_hide_deletions:
        doubts.append("It was compacted, so some of its deletions may not be listed.")
    if auth_loss and not (auth_loss.users or auth_loss.roles):
        doubts.append("It may have changes of authentication that cannot be listed, such as a new password.")
    return " ".join(filter(None, doubts))


def _describe(record: KeysDiscarded, folder: Path) -> str:
    subject = f"The old data of {', '.join(record.hosts)}"
    if not record.file:
        return f"{subject} has no list of discarded keys. {record.doubt}"
    if record.is_altered and not record.has_loss:
        keys = plural(record.changed_count + record.deleted_count, "key", grouped=True)
        return lines(
            f"{subject} differs from the majority's in {keys}. That was the fault, and no write is lost with it.",
            "To see their names:",
            command(invocation.join(["cat", str(folder.absolute() / record.file)])),
        )
    if not record.has_loss:
        return f"{subject} shows no key or value that the kept data lacks. {record.doubt}".rstrip()
    return lines(
        describe_counts(subject, record),
        record.doubt,
        "To see their names, and to read that data:" if record.command else "To see their names:",
        command(invocation.join(["cat", str(folder.absolute() / record.file)])),
        record.command and command(record.command),
    )
