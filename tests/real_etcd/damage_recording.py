"""Record the life of a real member: its files at several moments, and the keys that it served after each request."""

import pickle
import random
import shutil
import struct
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from tests.real_etcd.damage_etcd import PATIENCE, Keys, Record, get_etcd, read_keys, running
from tests.real_etcd.damage_pages import PAGE, Pages, read_page
from tests.real_etcd.rescue_member import Load
from tests.real_etcd.tail_cluster import Client, Member, b64, until

WHOLE, PURGED, SEGMENTS = LAYOUTS = ("whole", "purged", "segments")
"""The WAL begins with the first entry, or its first segment is purged and one or two are left."""
_OBJECTS, _MOMENTS = 100, 5


@dataclass(frozen=True)
class File:
    """A file's content, which is followed by zeros up to its size."""

    content: bytes
    size: int

    def write(self, path: Path) -> None:
        with path.open("wb") as file:
            file.write(self.content)
            file.truncate(self.size)


@dataclass(frozen=True)
class Moment:
    """The files at a moment when the database and the WAL both had every write."""

    database: File
    raft_snapshots: dict[str, bytes]
    segments: dict[str, tuple[int, int]]
    """The end of the records and the file's size, for each segment that is not purged."""
    state: int
    """The position of its keys in `Recording.states`."""
    next_end: int = 0
    """The end of the newest segment's records after one more request."""


@dataclass
class Recording:
    """A member's history. Because a WAL only grows, its final segments serve for every moment."""

    version: str
    wal: Path
    states: list[Keys] = field(default_factory=list)
    moments: dict[str, list[Moment]] = field(default_factory=dict)
    """For each layout, moments that are a few requests apart."""
    databases: list[Moment] = field(default_factory=list)
    """Every moment in order, including those between the layouts."""

    def read_segment(self, name: str, end: int) -> bytes:
        with (self.wal / name).open("rb") as file:
            return file.read(end)


def load_recording(folder: Path) -> Recording:
    found: Recording = pickle.loads((folder / "recording.pickle").read_bytes())
    return found


def record(version: str, folder: Path, seed: str) -> None:
    """Record a member, unless the folder has one. The seed fixes the requests, but the pages also depend on timing."""
    if (folder / "recording.pickle").exists():
        return
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    etcd, data = get_etcd(version), folder / "data"
    recording, rng = Recording(version, data / "member/wal"), random.Random(seed)
    with running(etcd, data) as member:
        recorder = _Recorder(recording, member, rng)
        recorder.load.fill()
        recorder.work()
        recorder.record_layout(WHOLE)
        recorder.finish_segment()
    # Raft snapshots are written in the background, so they get a run of their own, in which no file is copied.
    with running(etcd, data, "--snapshot-count=100") as member:
        recorder.connect(member)
        recorder.load.work(100)
        assert member.process
        member.process.terminate()
        member.process.wait(PATIENCE)
    with running(etcd, data) as member:
        recorder.connect(member)
        recorder.purged = min(path.name for path in recording.wal.glob("*.wal"))
        recorder.work()
        recorder.record_layout(PURGED)
        recorder.finish_segment()
        recorder.record_layout(SEGMENTS)
    (folder / "recording.pickle").write_bytes(pickle.dumps(recording))


class _WatchingClient(Client):
    """Reads all keys after each request."""

    def __init__(self, member: Member, states: list[Keys]) -> None:
        super().__init__(member.etcd, member.client_port, PATIENCE)
        self._reader, self._states = member.client(PATIENCE), states
        self._shared: dict[Record, Record] = {}

    def call(self, path: str, **body: Any) -> dict[str, Any]:
        reply = super().call(path, **body)
        self._states.append(frozenset(self._shared.setdefault(one, one) for one in read_keys(self._reader)))
        return reply


class _Recorder:
    def __init__(self, recording: Recording, member: Member, rng: random.Random) -> None:
        self._recording, self._member, self._rng = recording, member, rng
        self.load, self.purged = Load(member.client(PATIENCE), rng, _OBJECTS, compressible=False), ""

    def connect(self, member: Member) -> None:
        self._member, self.load.client = member, member.client(PATIENCE)

    def work(self) -> None:
        for _ in range(2):
            self._take_moment()
            self.load.work(50)
            self._compact()

    def record_layout(self, layout: str) -> None:
        self.load.client = _WatchingClient(self._member, self._recording.states)
        moments, compaction = [], self._rng.randrange(_MOMENTS)
        for number in range(_MOMENTS):
            self.load.work(4)
            if number == compaction:
                self._compact()
            moment = self._take_moment()
            self._put(self._rng.choice((300, 2000, 6000)))
            self._member.wait_for_wal()
            moments.append(replace(moment, next_end=_find_end(self._recording.wal / max(moment.segments))))
        self._recording.moments[layout] = moments
        self.connect(self._member)

    def finish_segment(self) -> None:
        """Fill the newest segment. A put with an unknown lease is logged, but changes no key."""
        wal, filler = self._recording.wal, b64(b"x" * 1_400_000)
        count = len(list(wal.glob("*.wal")))

        def has_new_segment() -> bool:
            with suppress(ValueError):
                self.load.client.call("kv/put", key=b64(b"filler"), value=filler, lease=1)
            self._member.wait_for_wal()
            return len(list(wal.glob("*.wal"))) > count

        until("a new WAL segment", has_new_segment, 300)

    def _compact(self) -> None:
        # Each compaction must be later than the last one, which may be only four writes ago.
        self.load.client.call("kv/compaction", revision=self.load.revision - 1, physical=True)

    def _put(self, size: int) -> bytes:
        value = self._rng.randbytes(size)
        reply = self.load.client.call("kv/put", key=b64(b"/plain/%d" % self._rng.randrange(8)), value=b64(value))
        self.load.revision = int(reply["header"]["revision"])
        return value

    def _take_moment(self) -> Moment:
        marker, copy = self._put(64), self._member.folder / "copy.db"

        def is_committed() -> bool:
            self._member.copy_database(copy)
            content = copy.read_bytes()
            return marker in b"".join(read_page(content, number) for number in Pages.read(content).tree)

        until("etcd to commit its database", is_committed)
        self._member.wait_for_wal()
        content = copy.read_bytes()
        database = File(content[: Pages.read(content).count * PAGE], len(content))
        snapshots = {path.name: path.read_bytes() for path in self._member.data.glob("member/snap/*.snap")}
        paths = [path for path in sorted(self._recording.wal.glob("*.wal")) if path.name != self.purged]
        segments = {path.name: (_find_end(path), path.stat().st_size) for path in paths}
        moment = Moment(database, snapshots, segments, len(self._recording.states) - 1)
        self._recording.databases.append(moment)
        return moment


def _find_end(segment: Path) -> int:
    """Return the offset after a segment's last record."""
    end = 0
    with segment.open("rb") as file:
        while frame := struct.unpack("<Q", file.read(8).ljust(8, b"\0"))[0]:
            end = file.seek(end + 8 + (frame & (1 << 56) - 1) + (frame >> 56 & 7))
    return end
