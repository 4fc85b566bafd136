"""Choose where a run keeps the copies that it fetches, and encrypt them when the recovery has finished.

Invariant: no copy is in the run's directory, and a recovery needs neither `backup.to` nor the encryption to work. A run uses
unencrypted copies, because it has no private key. They stay so until a run finishes, because a resumed one may need them.
"""

import os
import secrets
import shutil
import tempfile
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path

from requorum.common import invocation
from requorum.common.fetched import (
    POINTER,
    RUNS,
    CopyPlaces,
    add_encrypted_suffix,
    hide_from_git,
    list_copies,
    read_places,
)
from requorum.common.files import atomic_file
from requorum.common.parsing.backup_names import ENCRYPTED, NEWEST_COPY, SUMS
from requorum.common.threads import map_concurrently, start_daemon
from requorum.common.wording import command, lines
from requorum.inventory import Inventory
from requorum.offline.backups.format import DEFAULT_DIRECTORY
from requorum.offline.local_disk import measure_locally

VARIABLE = "REQUORUM_FETCH_DIR"
OTHER_DIRECTORY = f"You can instead set {VARIABLE} to a directory on another disk."
PROBE_SECONDS = 3.0
"""How long a directory may take to respond. It may be on a file server that the outage has taken down."""

_RESUME_RECORDS = ("ansible-inventory.json", ".undelete-*")
"""The files beside the runs' directories that name a copy which a later run has to read."""


def list_places(inventory: Inventory, run: str) -> list[Path]:
    """Return the directories that may take a run's copies, the best one first."""
    backup = inventory.backup
    parents = [backup.to] if isinstance(backup.to, Path) and not backup.to_fault else []
    if chosen := os.environ.get(VARIABLE):
        parents.append(Path(chosen))
    else:
        temporary = Path(os.environ.get("TMPDIR") or "/var/tmp", f"requorum-{secrets.token_hex(6)}")
        parents += [DEFAULT_DIRECTORY, Path(os.path.expanduser("~/.local/state/requorum")), temporary]
    return [Path(os.path.abspath(parent), RUNS, inventory.cluster, run) for parent in parents]


def choose_places(inventory: Inventory, run: str, needed: int) -> CopyPlaces:
    """Return the best places that can take this many bytes. Nothing is created."""
    candidates = list_places(inventory, run)
    is_encrypted = bool(inventory.backup.encrypt_to)
    final = _find_usable(candidates, needed)
    if final is None:
        local = candidates[1:] if _is_configured(inventory, candidates[0]) else candidates
        final = _find_usable(candidates, 0) or local[0]  # The check of the room names it, and refuses.
    working = final
    if is_encrypted and _is_configured(inventory, final):
        # Others may read that directory, so it gets no unencrypted file while there is any other.
        working = _find_usable(candidates[1:], needed) or final
    return CopyPlaces(working, final, is_encrypted)


def find_existing(directory: Path) -> Path:
    """Return a directory, or the nearest of its parents that exists."""
    return next(filter(os.path.exists, (directory, *directory.parents)))


def create_place(place: Path) -> None:
    """Create a private directory for a run's copies, which Git ignores. Raises OSError."""
    for directory in reversed([path for path in (place, *place.parents) if not path.exists()]):
        directory.mkdir(mode=0o700, exist_ok=True)  # `parents=True` would ignore the mode.
    hide_from_git(place.parents[1])


def settle_copies(folder: Path, inventory: Inventory, *, is_finished: bool) -> str:
    """Encrypt the copies of the run in `folder` and of those before it, if the recovery is finished. Never raises OSError.

    Returns:
        Where the copies are, in sentences; empty if there are none.
    """
    recipients = inventory.backup.encrypt_to
    sentences = []
    for run in sorted(pointer.parent for pointer in folder.parent.glob(f"*/{POINTER}")):
        places = read_places(run)
        if places is None:
            continue
        if places.is_encrypted and recipients and is_finished:
            sentences.append(_encrypt_run(run, places, inventory, is_own=run == folder))
        elif run == folder and not _remove_if_empty(run, places):
            later = " They are not encrypted until a run finishes." if places.is_encrypted else ""
            sentences.append(f"{_describe_place(places.working, inventory)}{later}")
    return "\n".join(filter(None, sentences))


def _is_configured(inventory: Inventory, place: Path) -> bool:
    to = inventory.backup.to
    return isinstance(to, Path) and place.parents[2] == Path(os.path.abspath(to))


def _find_usable(places: Sequence[Path], needed: int) -> Path | None:
    for place in places:
        probe = start_daemon(_has_room, place, needed)
        with suppress(Exception):  # It has failed or hangs. The type of the timeout depends on the version of Python.
            if probe.result(PROBE_SECONDS):
                return place
    return None


def _has_room(place: Path, needed: int) -> bool:
    """Raises OSError if nothing can be written there."""
    existing = find_existing(place)
    with tempfile.TemporaryFile(dir=existing):
        return measure_locally(existing).has_space_for(needed)


def _remove_if_empty(run: Path, places: CopyPlaces) -> bool:
    """Leave no trace if a run has fetched nothing, and return whether that is so."""
    if list_copies([places.working]):
        return False
    with suppress(OSError):
        (run / POINTER).unlink()
        places.working.rmdir()
    return True


def _describe_place(place: Path, inventory: Inventory, state: str = "") -> str:
    text = f"The fetched copies are {state}in {place}."
    to = inventory.backup.to
    if to is None or _is_configured(inventory, place):
        return text
    if not isinstance(to, Path):
        return f"{text} They are not uploaded to S3."
    if inventory.backup.encrypt_to and not state:
        return text  # They are only working copies so far.
    return f"{text} They could not be stored in {to}."


def _encrypt_run(run: Path, places: CopyPlaces, inventory: Inventory, *, is_own: bool) -> str:
    """Encrypt what a run has left unencrypted, and return what the operator should know."""
    # These are slow to import, and most runs encrypt nothing.
    from requorum.offline.backups.encryption import IdentityError, parse_recipients
    from requorum.run.snapshots.search import record_newest_copy

    if is_own and _remove_if_empty(run, places):
        return ""
    copies = list_copies([places.working]).values()
    plain = [path for path in copies if not path.is_dir() or path.is_symlink()]
    plain = [path for path in plain if not path.name.endswith(ENCRYPTED)]
    needed = [path for path in plain if _is_needed_later(path, run.parent)]
    files = [path for path in plain if path not in needed]
    sentences = [f"{path} is not encrypted, because a later run needs it." for path in needed]
    if all(path.name in (SUMS, NEWEST_COPY) for path in files):
        return "\n".join(sentences)

    failure = ""
    for place in dict.fromkeys((places.final, places.working)):
        try:
            recipients = parse_recipients(inventory.backup.encrypt_to)
            create_place(place)
            record_newest_copy(places.working, place)
            _encrypt_all(files, places.working, place, recipients)
        except IdentityError as error:
            failure = str(error)
        except OSError as error:
            failure = error.strerror or str(error)
        else:
            is_expected = place == places.final and not is_own
            where = [] if is_expected else [_describe_place(place, inventory, "encrypted, ")]
            return "\n".join([*where, *sentences])
    return lines(
        f"The fetched copies in {places.working} are NOT encrypted: {failure}. Correct that. This then encrypts them:",
        command(invocation.command("recovery", restore="")),
    )


def _is_needed_later(copy: Path, runs: Path) -> bool:
    for pattern in _RESUME_RECORDS:
        for record in runs.glob(pattern):
            with suppress(OSError):
                if f"/{copy.parent.name}/{copy.name}" in record.read_text(errors="replace"):
                    return True
    return False


def _encrypt_all(files: Sequence[Path], working: Path, place: Path, recipients: Sequence[str]) -> None:
    """Replace the files in `working` with encrypted ones in `place`. If that raises OSError, none was removed yet."""
    written: list[Path] = []

    def store(file: Path) -> None:
        to = place / file.relative_to(working)
        if to.name not in (SUMS, NEWEST_COPY):  # These have no secrets, and the seal and the search need them.
            to = add_encrypted_suffix(to)
        if to != file:
            written.append(to)
            _store(file, to, recipients)

    # What a killed transfer has left begins with a dot.
    unfinished = [file for file in files if file.name.startswith(".")]
    try:
        map_concurrently(store, [file for file in files if file not in unfinished])
    except OSError:
        for file in written:
            with suppress(OSError):
                file.unlink()
        raise
    for file in files:
        if place != working or file.name not in (SUMS, NEWEST_COPY):
            file.unlink(missing_ok=True)
    for directory, _, _ in os.walk(working, topdown=False):
        with suppress(OSError):  # It is not empty.
            os.rmdir(directory)


def _store(file: Path, to: Path, recipients: Sequence[str]) -> None:
    from requorum.offline.backups.encryption import encrypted_blocks

    to.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    if file.is_symlink():
        to.unlink(missing_ok=True)
        to.symlink_to(os.readlink(file) + ENCRYPTED)
    elif to.name.endswith(ENCRYPTED):
        with atomic_file(to) as output, closing(encrypted_blocks(file, recipients)) as blocks:
            output.writelines(blocks)
    else:
        shutil.copy(file, to)
