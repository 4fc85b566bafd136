"""Fetching WAL segments. The command runs under bash in a temporary directory."""

import io
import lzma
import os
from pathlib import Path

import pytest

from requorum.hosts.facts.state.wal_files import FIRST, command
from requorum.hosts.storage.wal_cache import Segment, WalCopy
from requorum.remote.transfer import received
from tests.unit.local_shell import LocalShell, stand_in

pytestmark = pytest.mark.always


def sent(folder: Path, newest: int = 2) -> bytes:
    target = folder.parent / "sent"
    LocalShell().fetch(command(str(folder), newest), target, seconds=60)
    return target.read_bytes()


def unpack(output: bytes) -> list[Segment]:
    copy = WalCopy()
    return [copy.files[name] for name in copy.receive(received(io.BytesIO(output)))]


def parse(output: bytes) -> list[tuple[str, bytes]]:
    return [(one.header.name, os.pread(one.file.fileno(), 1 << 27, 0)) for one in unpack(output)]


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    made = tmp_path / "it's a wal"
    made.mkdir()
    return made


def test_recorded_segments_arrive_intact(folder: Path) -> None:
    samples = sorted((Path(__file__).parents[1] / "recorded/3.4.23-segments").glob("*.wal.xz"))
    recorded = [(path.stem, lzma.decompress(path.read_bytes())) for path in samples]
    for name, content in recorded:
        (folder / name).write_bytes(content)
    (folder / "0.tmp").write_bytes(bytes(100))
    (folder / "0000000000000001-0000000000000009.wal.broken").write_bytes(b"x")
    assert parse(sent(folder)) == recorded[-2:]
    assert parse(sent(folder, newest=1)) == recorded[-1:]


@pytest.mark.parametrize("size", [0, 1, FIRST - 1, FIRST, FIRST + 1, 5 * FIRST])
@pytest.mark.parametrize("at", [None, 0, FIRST - 1, FIRST, 2 * FIRST, 5 * FIRST - 1])
def test_every_byte_that_is_not_zero_arrives(folder: Path, size: int, at: int | None) -> None:
    content = bytearray(size)
    if at is not None and at < size:
        content[at] = 7
    (folder / "a-0.wal").write_bytes(content)
    assert parse(sent(folder)) == [("a-0.wal", bytes(content))]


def test_trailing_zeros_are_not_sent(folder: Path) -> None:
    (folder / "a-0.wal").write_bytes(b"x" * 100 + bytes(64_000_000))
    assert len(sent(folder)) < FIRST + 300


def test_space_for_the_zeros_is_allocated_before_reading() -> None:
    """Reading a hole through a mapping on a full tmpfs kills Python with SIGBUS."""
    [segment] = unpack(b"pa-0.wal 8000000 0 1 -\nx")
    found = os.fstat(segment.file.fileno())
    assert found.st_size == 8_000_000 <= found.st_blocks * 512


def test_file_system_without_fallocate(monkeypatch: pytest.MonkeyPatch) -> None:
    """On NFS before 4.2, glibc emulates it by reading each block and rewriting those that are zeros."""
    monkeypatch.setattr(os, "posix_fallocate", lambda file, at, _: os.pread(file, 1, at))
    assert parse(b"pa-0.wal 3 0 1 -\nx") == [("a-0.wal", b"x\0\0")]


def test_zeros_begin_where_the_sent_bytes_end() -> None:
    """The reader stops there. Any stray bytes after zeros, which indicate a torn write, lie before that offset."""
    [segment] = unpack(b"pa-0.wal 8000000 0 4 -\nx\0\0y")
    assert (segment.header.used, os.pread(segment.file.fileno(), 1 << 23, 0).rstrip(b"\0")) == (4, b"x\0\0y")


def test_directory_without_segments_sends_nothing(folder: Path) -> None:
    assert parse(sent(folder)) == []


def test_read_error_is_not_taken_for_zeros(folder: Path) -> None:
    """With a bad sector after the first bytes, cmp reports an error and not a difference."""
    (folder / "a-0.wal").write_bytes(bytes(2 * FIRST))
    bad_disk = LocalShell(stand_in(folder.parent / "bin", "cmp", "exit 2"))
    script = f"{{ {command(str(folder), 2)}; }} > /dev/null"
    assert bad_disk.run(script, seconds=60).exit == 1
    assert LocalShell().run(script, seconds=60).exit == 0


@pytest.mark.parametrize(
    "output",
    [
        b"x",
        b"a.wal 10\n",
        b"a.wal 10 0 20 -\n" + bytes(20),
        b"a.wal 10 0 5 -\n1234",
        b"a.wal 10 5 5 -\n",
        b"a.wal 1 0 1 $(x)\nx",
        b"a b c\n",
        b"../a.wal 1 0 1 -\nx",
        b"a/b.wal 1 0 1 -\nx",
    ],
)
def test_malformed_output_is_an_error(output: bytes) -> None:
    with pytest.raises(ValueError, match="expected"):
        parse(output)
