"""Choose where a run keeps the copies that it fetches, and encrypt them when it ends.

Invariant: no copy is in the run's directory, and a recovery needs neither `backup.to` nor the encryption to work. A run uses
unencrypted copies, because it has no private key. It encrypts them however it ends. Only a killed run leaves any, and
the next command encrypts those.
"""

import fcntl
import os
import secrets
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

from requorum.common import invocation
from requorum.common.fetched import (
    POINTER,
    RUNS,
    CopyPlaces,
    add_encrypted_suffix,
    hide_from_git,
    list_copies,
    locate,
    read_places,
)
from requorum.common.files import atomic_file, is_present, list_directory
from requorum.common.parsing.backup_names import ENCRYPTED, NEWEST_COPY, SUMS
from requorum.common.threads import map_concurrently, start_daemon
from requorum.common.wording import command, lines
from requorum.inventory import Inventory
from requorum.offline.backups.format import DEFAULT_DIRECTORY
from requorum.offline.local_disk import measure_locally
from requorum.remote.control_lock import try_lock
lazy from requorum.offline.backups.encryption import IdentityError, encrypted_blocks, parse_recipients
lazy from requorum.run.snapshots.search import record_newest_copy

VARIABLE = "REQUORUM_FETCH_DIR"
OTHER_DIRECTORY = f"You can instead set {VARIABLE} to a directory on another disk."
PROBE_SECONDS = 3.0
"""How long a directory may take to respond. It may be on a file server that the outage has taken down."""

LOCK = ".lock"
"""The file beside the runs' directories that a run holds while it may change the cluster."""

_ANSIBLE_RECORD = "ansible-inventory.json"
"""The file beside the runs' directories that names the original of an edited inventory, which a later run has to read."""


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
    if is_encrypted:
        # Others may read the backups' directory, so it gets no unencrypted file while there is any other.
        private = [place for place in candidates if not _is_among_backups(inventory, place)]
        working = _find_usable(private, needed) or final
    return CopyPlaces(working, final, is_encrypted)


def find_existing(directory: Path) -> Path:
    """Return a directory, or the nearest of its parents that exists."""
    return next(filter(os.path.exists, (directory, *directory.parents)))


def create_place(place: Path) -> None:
    """Create a private directory for a run's copies, which Git ignores. Raises OSError."""
    for directory in reversed([path for path in (place, *place.parents) if not path.exists()]):
        directory.mkdir(mode=0o700, exist_ok=True)  # `parents=True` would ignore the mode.
    hide_from_git(place.parents[1])


def settle_copies(folder: Path, inventory: Inventory) -> str:
    """Encrypt the copies of the run in `folder`, which is ending, if it has recipients. Never raises OSError.

    Returns:
        Where the copies are, in sentences; empty if there are none.
    """
    try:
        places = read_places(folder)
        if places is None or _remove_if_empty(folder, places):
            return ""
        if places.is_encrypted:
            return _encrypt_run(folder, places, inventory)
        return _describe_place(places.working, inventory)
    except OSError as error:
        return _describe_unread(error, inventory)


def encrypt_leftovers(runs: Path, inventory: Inventory, *, has_lock: bool = False, in_use: str = "") -> str:
    """Encrypt the copies that killed runs have left unencrypted. Never raises OSError.

    Args:
        runs: The directory that contains this cluster's runs.
        has_lock: This process holds the cluster's lock, so no other run is in progress.
        in_use: The value of `--restore`. The copies that it names are left readable, as the key may not be at hand.

    Returns:
        What was done and what could not be, in sentences; empty if nothing was left.
    """
    if not inventory.backup.encrypt_to:
        return ""
    sentences: list[str] = []
    try:
        # The lock is tested after the search, so that a run which has begun meanwhile is not taken for a killed one.
        leftovers = start_daemon(_find_leftovers, runs, inventory, sentences).result(PROBE_SECONDS)
        if leftovers and not has_lock and _is_run_in_progress(runs):
            return ""
    except TimeoutError:
        return f"The fetched copies of the runs in {runs} were not checked, because their disk does not respond."
    except OSError as error:
        return _describe_unread(error, inventory)
    for run, places in leftovers.items():
        try:
            if in_use and locate(Path(in_use)).resolve().is_relative_to(places.working.resolve()):
                continue
            with _claiming(run) as is_claimed:
                if is_claimed:
                    sentences.append(f"Run {run.name} left unencrypted copies. {_encrypt_run(run, places, inventory)}")
        except OSError as error:
            sentences.append(_describe_unread(error, inventory))
    return lines(*sentences)


def _find_leftovers(runs: Path, inventory: Inventory, faults: list[str]) -> dict[Path, CopyPlaces]:
    """Return the runs that have files to encrypt, and add those that cannot be read to `faults`. Raises OSError."""
    leftovers = {}
    for run in list_directory(runs):
        try:
            places = read_places(run)
            if places and places.is_encrypted and _has_secrets(_list_plain(places, _list_needed(places, runs))):
                leftovers[run] = places
        except OSError as error:
            faults.append(_describe_unread(error, inventory))
    return leftovers


def _is_run_in_progress(runs: Path) -> bool:
    """Test the cluster's lock without keeping it, so that a recovery can begin during the encryption. Raises OSError."""
    with (runs / LOCK).open("a") as lock:
        return not try_lock(lock, fcntl.LOCK_EX)


@contextmanager
def _claiming(run: Path) -> Iterator[bool]:
    """Yield whether this is the only process that works on a run. Of two, each would remove the other's files."""
    with ExitStack() as cleanup:
        descriptor = os.open(run, os.O_RDONLY | os.O_DIRECTORY)
        cleanup.callback(os.close, descriptor)
        is_claimed = True
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            is_claimed = False
        except OSError:
            pass  # Not every file system can lock a directory.
        yield is_claimed


def _describe_unread(error: OSError, inventory: Inventory) -> str:
    cause = f"{error.filename} cannot be read: {error.strerror}."
    if not inventory.backup.encrypt_to:
        return f"The fetched copies were not checked, because {cause}"
    return f"Fetched copies may NOT be encrypted, because {cause} Correct that. The next command then encrypts them."


def _is_among_backups(inventory: Inventory, place: Path) -> bool:
    """Return whether a place is in the directory to which `requorum backup` writes, under whatever name."""
    to = inventory.backup.to or DEFAULT_DIRECTORY
    if not isinstance(to, Path):
        return False
    with suppress(TimeoutError):  # Resolving a path reads from its file system, which may hang.
        return start_daemon(lambda: place.resolve().is_relative_to(to.resolve())).result(PROBE_SECONDS)
    return place.is_relative_to(os.path.abspath(to))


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
    return f"{text} They could not be stored in {to}."


def _encrypt_run(run: Path, places: CopyPlaces, inventory: Inventory) -> str:
    """Encrypt what a run has left unencrypted, and return what the operator should know.

    Raises OSError if the copies cannot be listed.
    """
    needed = _list_needed(places, run.parent)
    files = _list_plain(places, needed)
    sentences = [f"{path} is not encrypted, because a later run needs it." for path in needed]
    if not _has_secrets(files):
        return lines(*sentences)

    failure = ""
    # The final place may be on a file server that has gone down since the run chose it.
    for place in dict.fromkeys((_find_usable([places.final], 0) or places.working, places.working)):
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
            return lines(_describe_place(place, inventory, "encrypted, "), *sentences)
    return lines(
        f"The fetched copies in {places.working} are NOT encrypted: {failure}. Correct that. This then encrypts them:",
        command(invocation.command("checks", restore="")),
    )


def _list_plain(places: CopyPlaces, spared: Sequence[Path]) -> list[Path]:
    """Return a run's unencrypted files. Raises OSError."""
    plain = []
    for path in list_copies([places.working]).values():
        is_file = path.is_symlink() or not path.is_dir()
        if is_file and not path.name.endswith(ENCRYPTED) and path not in spared:
            plain.append(path)
    return plain


def _has_secrets(files: Sequence[Path]) -> bool:
    return any(path.name not in (SUMS, NEWEST_COPY) for path in files)


def _list_needed(places: CopyPlaces, runs: Path) -> list[Path]:
    """Return those of a run's copies that a later run has to read without a key. Raises OSError."""
    record = runs / _ANSIBLE_RECORD
    if not is_present(record):
        return []
    text = record.read_text(errors="replace")
    return [copy for copy in list_copies([places.working]).values() if f"/{copy.parent.name}/{copy.name}" in text]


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
    to.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    if file.is_symlink():
        to.unlink(missing_ok=True)
        to.symlink_to(os.readlink(file) + ENCRYPTED)
    elif to.name.endswith(ENCRYPTED):
        with atomic_file(to) as output, closing(encrypted_blocks(file, recipients)) as blocks:
            output.writelines(blocks)
    else:
        shutil.copy(file, to)
