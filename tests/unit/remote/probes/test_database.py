"""Reading a database on a host again takes one round trip, and never shows old content."""

from pathlib import Path

import pytest

from requorum.etcd.storage.backend import read_db, read_image
from requorum.etcd.storage.bolt_pages import newest_meta
from requorum.etcd.storage.errors import ConcurrentWriteError, DataError
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.remote import RemoteError
from requorum.remote.probes.database import read_database, read_stored_members
from tests.fuzz.mutations import PAGE
from tests.fuzz.seeds import make_database
from tests.unit.local_shell import LocalShell

pytestmark = pytest.mark.quick


def read(directory: Path, content: bytes) -> int:
    """Put the content in place, verify what is read, and return the number of round trips."""
    (directory / "db").write_bytes(content)
    shell = LocalShell()
    assert read_database(shell, str(directory), read_db()) == read_image(content)
    return len(shell.asked)


def test_an_unchanged_database_is_read_again_in_one_round_trip(tmp_path: Path) -> None:
    assert read(tmp_path, make_database()) > 1
    assert read(tmp_path, make_database()) == 1


@pytest.mark.parametrize("count", [3, 300], ids=["one page", "a branch"])
def test_the_list_of_buckets_is_copied_in_one_round_trip(tmp_path: Path, count: int) -> None:
    write_database(tmp_path / "db", {b"bucket-%03d" % number: () for number in range(count)}, checksum=False)
    shell = LocalShell()
    assert read_stored_members(shell, str(tmp_path)) == ()
    assert len(shell.asked) == 1


def test_a_changed_database_is_read_as_it_is_now(tmp_path: Path) -> None:
    plain, with_auth = make_database(), make_database(has_auth=True)
    assert read_image(plain) != read_image(with_auth)
    for content in (plain, with_auth, plain):
        read(tmp_path, content)


@pytest.mark.parametrize(
    ("dd", "error", "text"),
    [
        ('/bin/dd "$@" | head -c -1', RemoteError, "from `dd`"),
        ("echo 'dd: invalid input flag' >&2; exit 1", RemoteError, "invalid input flag"),
        ("echo 'dd: Input/output error' >&2; exit 1", DataError, "Input/output error"),
    ],
)
def test_a_fault_of_dd_is_no_damage(tmp_path: Path, dd: str, error: type[Exception], text: str) -> None:
    (tmp_path / "db").write_bytes(make_database())
    (tmp_path / "dd").write_text(f"#!/bin/bash\n{dd}\n")
    (tmp_path / "dd").chmod(0o755)
    with pytest.raises(error, match=text):
        read_database(LocalShell(stands_in=tmp_path), str(tmp_path), read_db())


@pytest.mark.parametrize("is_missing", [False, True])
def test_a_short_or_missing_file_is_damage(tmp_path: Path, is_missing: bool) -> None:
    if not is_missing:
        (tmp_path / "db").write_bytes(make_database()[: 2 * PAGE])
    with pytest.raises(DataError):
        read_database(LocalShell(), str(tmp_path), read_db())


def test_a_write_during_the_single_round_trip_is_detected(tmp_path: Path) -> None:
    content = make_database()
    read(tmp_path, content)
    with_one_meta_page = (bytes(PAGE) + content[PAGE:], content[:PAGE] + bytes(PAGE) + content[2 * PAGE :])
    older = next(one for one in with_one_meta_page if newest_meta(one) != newest_meta(content))
    (tmp_path / "next").write_bytes(older)
    (tmp_path / "dd").write_text(f'#!/bin/bash\n/bin/dd "$@" && cp {tmp_path}/next {tmp_path}/db\n')
    (tmp_path / "dd").chmod(0o755)
    with pytest.raises(ConcurrentWriteError):
        read_database(LocalShell(stands_in=tmp_path), str(tmp_path), read_db())
