"""Keep the fetched WAL segments and their parsed state, so that a run transfers and parses each byte once.

Invariant: nothing is reused unless the host has just confirmed it, by the file's ctime or by a SHA-256 of the bytes.

The copies are temporary files without a name, so they disappear with the process however it ends.
"""

import hashlib
import io
import os
import pickle
import sys
import tempfile
import threading
import weakref
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from mmap import ACCESS_READ
from typing import IO

from requorum.etcd.storage.data_dir import WalScan
from requorum.etcd.storage.wal.decode import Content, Padded
from requorum.hosts.facts.state import wal_files
from requorum.hosts.facts.state.abridged_wal import BEGINNING, Abridgement, FailedProofError, receive_abridged
from requorum.hosts.facts.state.wal_files import NO_STAMP, Header, Known
from requorum.hosts.storage.spool import Spool
from requorum.remote import Remote, RemoteError, temp_directory, transfer
from requorum.remote.watch import watch_read

STALL_SECONDS = 300
"""How long a transfer may make no progress."""
SEGMENT_BYTES = 64_000_000
ABRIDGED_BYTES = 2 << 20
"""A member that has written less than this sends its WAL as it is."""
DIRECTORIES = 8

_BLOCK = 1 << 20


class Segment:
    def __init__(self, name: str) -> None:
        self.file = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115  # closed with this object
        weakref.finalize(self, self.file.close)
        self.header = Header(name, 0, 0, 0, NO_STAMP)
        self.stable = 0
        """The number of leading bytes that etcd would not write again."""
        self.abridgement: Abridgement | None = None
        self._digest, self._hashed = hashlib.sha256(), 0

    @classmethod
    def receive_abridged(cls, stream: IO[bytes]) -> Segment:
        """Return a segment with its beginning. Raises FailedProofError, ValueError and OSError."""
        segment = cls("")
        segment.abridgement = receive_abridged(stream, segment._write)
        segment.header = segment.header._replace(used=segment.abridgement.length)
        return segment

    def lacks_entries_above(self, index: int) -> bool:
        """Return whether any entry above an index was left out. With the index 0, any record counts."""
        if self.abridgement is None or not self.abridgement.omitted:
            return False
        return not index or self.abridgement.highest_index > index

    def known(self, *, is_closed: bool = False) -> Known:
        """Return what the host needs to tell which bytes are new.

        etcd never appends to a closed segment, so its stamp is enough. If that changes, the host sends all of it again.
        """
        if is_closed and self.header.stamp != NO_STAMP:
            return Known(self.header.name, self.header.stamp, self.header.used, length=0, sha256="")
        if self.abridgement:
            return Known(
                self.header.name, self.header.stamp, self.header.used, self.abridgement.length, self.abridgement.sha256
            )
        return Known(self.header.name, self.header.stamp, self.header.used, self.stable, self.hash_stable_bytes())

    def hash_stable_bytes(self) -> str:
        if self._hashed > self.stable:
            self._digest, self._hashed = hashlib.sha256(), 0
        while block := os.pread(self.file.fileno(), min(_BLOCK, self.stable - self._hashed), self._hashed):
            self._digest.update(block)
            self._hashed += len(block)
        return self._digest.hexdigest()

    def _write(self, block: bytes, at: int) -> None:
        while block:
            written = os.pwrite(self.file.fileno(), block, at)
            at, block = at + written, block[written:]

    def update(self, header: Header, stream: IO[bytes]) -> None:
        """Replace everything after `header.same` with the bytes in `stream`, and zeros. Raises ValueError and OSError."""
        if header.same > self.header.used:
            raise ValueError(f"expected {header.name} from byte {self.header.used} or before, found {header.same}")
        if header.same < self._hashed:
            self._digest, self._hashed = hashlib.sha256(), 0
        if self.abridgement and header.same < self.abridgement.length:
            self.abridgement = None
        self.file.truncate(header.same)
        at = header.same
        while at < header.used and (block := stream.read(min(header.used - at, _BLOCK))):
            self._write(block, at)
            at += len(block)
        if at < header.used:
            raise ValueError(f"expected {header.used} of {header.size} bytes of {header.name}, found {at}")
        self.file.truncate(header.size)
        if header.size and sys.platform == "linux":
            # Leave no hole: reading one through mmap on a full tmpfs kills Python with SIGBUS.
            os.posix_fallocate(self.file.fileno(), 0, header.size)
        self.header, self.stable = header, header.used


@dataclass
class WalCopy:
    files: dict[str, Segment] = field(default_factory=dict)
    scans: dict[tuple[str, ...], WalScan] = field(default_factory=dict)
    """What has been parsed, by the names of the segments that were read together."""
    lock: threading.Lock = field(default_factory=threading.Lock)

    def known(self) -> list[Known]:
        newest = max(self.files, default="")
        return [segment.known(is_closed=name != newest) for name, segment in self.files.items()]

    def forget(self, name: str) -> None:
        self.files.pop(name, None)
        self.scans = {read: scan for read, scan in self.scans.items() if name not in read}

    def receive(self, stream: IO[bytes]) -> tuple[str, ...]:
        """Apply the output of `wal_files.command`, and return the names of its segments.

        Raises FailedProofError, ValueError and OSError.
        """
        names: list[str] = []
        while line := stream.readline(wal_files.LINE):
            abridged = Segment.receive_abridged(stream) if line == BEGINNING else None
            header = wal_files.parse_line(stream.readline(wal_files.LINE) if abridged else line)
            names.append(header.name)
            if abridged:
                self.forget(header.name)
                self.files[header.name] = abridged
            segment = self.files.pop(header.name, None) or Segment(header.name)  # a failed update must not be kept
            old = segment.header
            if (header.size, header.same, header.used) == (old.size, old.used, old.used):
                segment.header = header
            else:
                self.scans = {
                    read: scan
                    for read, scan in self.scans.items()
                    if header.name not in read or (header.name == read[-1] and header.same >= scan.offset)
                }
                segment.update(header, stream)
            self.files[header.name] = segment
        return tuple(names)


_copies: dict[tuple[str, str], WalCopy] = {}
"""By host and WAL directory, the most recently used last."""
_inherited: dict[tuple[str, str], bytes] = {}
_lock = threading.Lock()


@contextmanager
def segments(
    remote: Remote, wal_dir: str, newest: int, written: int = 0, *, is_private: bool = False, applied: int = 0
) -> Iterator[tuple[list[tuple[str, Content]], WalScan]]:
    """Bring the copy of the newest segments up to date. Yield their names and contents, and the scan to continue.

    Args:
        written: An estimate of how many bytes the member has ever written, to choose the transport.
        is_private: The copy is not shared with the surveys, so it can stay open while they run.
        applied: The caller reads the segments with a `LogReader`, and needs no write up to this index but the samples.

    Raises:
        RemoteError: The segments cannot be fetched.
    """
    copy = WalCopy() if is_private else _copy_of((remote.name, wal_dir))
    with copy.lock, ExitStack() as opened:
        if not is_private and (state := _inherited.pop((remote.name, wal_dir), None)):
            _adopt(copy, state)
        for name in [name for name, segment in copy.files.items() if segment.lacks_entries_above(applied)]:
            copy.forget(name)
        size = min(written, max(0, newest - len(copy.files)) * SEGMENT_BYTES)
        try:
            names = _update(copy, remote, wal_dir, newest, size, applied if written >= ABRIDGED_BYTES else 0)
        except FailedProofError:
            names = _update(copy, remote, wal_dir, newest, size, 0)
        files = [copy.files[name] for name in names]
        scan = copy.scans.setdefault(names, WalScan())
        yield [(segment.header.name, opened.enter_context(_mapped(segment))) for segment in files], scan
        if files and scan.offset:  # etcd appends here, over zeros or a torn record
            files[-1].stable = min(scan.offset, files[-1].header.used)


def _update(copy: WalCopy, remote: Remote, wal_dir: str, newest: int, size: int, abridge_up_to: int) -> tuple[str, ...]:
    """Fetch what the copy lacks, and return the names of the segments. Raises FailedProofError and RemoteError."""
    with temp_directory() as directory, Spool(directory) as sent:
        command = wal_files.command(wal_dir, newest, copy.known(), abridge_up_to)
        # Unlike `Remote.fetch`, this computes no SHA-256, because each WAL record has a checksum.
        script = watch_read("Read the WAL", 0, command)
        remote.stream(script, sent.emptied, seconds=STALL_SECONDS, size=size, to=directory)
        try:
            return copy.receive(transfer.received(io.BufferedReader(sent)))
        except BaseException as error:
            copy.scans.clear()
            if not isinstance(error, transfer.MALFORMED):
                raise
            raise RemoteError(
                remote.name,
                expected=f"the newest {newest} WAL segments in {wal_dir}",
                found=str(error),
                advice="Check that no login script prints anything, and that `dd` and `head` work there. Then rerun.",
            ) from None


def forget_all() -> None:
    """Give back the room of every shared copy. A later read fetches its segments again."""
    with _lock:
        _copies.clear()


def _copy_of(key: tuple[str, str]) -> WalCopy:
    with _lock:
        copy = _copies[key] = _copies.pop(key) if key in _copies else WalCopy()
        for old in list(_copies)[:-DIRECTORIES]:
            del _copies[old]
        return copy


def export() -> bytes:
    """Return what a child process passes to `inherit` to start with this process's copies."""
    states = {}
    with _lock:
        copies = dict(_copies)
    for key, copy in copies.items():
        if copy.lock.acquire(blocking=False):  # a read that hangs has been given up on
            try:
                files = []
                for segment in copy.files.values():
                    path = f"/proc/{os.getpid()}/fd/{segment.file.fileno()}"
                    header = segment.header._replace(same=0, used=segment.stable, stamp=NO_STAMP)
                    files.append((path, header, segment.hash_stable_bytes(), segment.abridgement))
                states[key] = pickle.dumps((files, copy.scans))
            finally:
                copy.lock.release()
    return pickle.dumps(states)


def inherit(state: bytes) -> None:
    """Take over the parent process's `export`. Its files are copied when they are first needed."""
    _inherited.update(pickle.loads(state))


def _adopt(copy: WalCopy, state: bytes) -> None:
    """Copy the parent's files. Without /proc, or if they have changed since, the segments are fetched again."""
    files, scans = pickle.loads(state)
    adopted: dict[str, Segment] = {}
    with suppress(OSError, ValueError):
        for path, header, sha256, abridgement in files:
            segment = adopted[header.name] = Segment(header.name)
            with open(path, "rb") as file:  # only the bytes that the checksum covers
                segment.update(header, file)
            if segment.hash_stable_bytes() != sha256:
                return
            segment.abridgement = abridgement
        copy.files, copy.scans = adopted, scans


@contextmanager
def _mapped(segment: Segment) -> Iterator[Content]:
    if not segment.header.size:
        yield b""
        return
    with Padded(segment.file.fileno(), 0, access=ACCESS_READ) as content:
        content.zeros_from = segment.header.used
        if segment.abridgement:
            content.omitted = segment.abridgement.omitted
        yield content
