"""Damage that a rescue must not copy into its result. `tests/fuzz` searches for more."""

from pathlib import Path

import pytest

from requorum.etcd.storage.backend import Db, read_image
from requorum.etcd.storage.wal.remains import read_remains
from requorum.offline.salvage.rescue.plan import plan_rescue
from requorum.offline.salvage.rescue.result import Database, Rescue
from tests.fuzz import seeds
from tests.fuzz.mutations import PAGE
from tests.unit.etcd.request_writer import put
from tests.unit.etcd.wal_writer import FIRST, Writer


def rescue(directory: Path, image: bytes, wal: bytes = b"") -> tuple[Rescue, Db]:
    (directory / "db").write_bytes(image)
    planned = plan_rescue([Database("db", directory / "db")], read_remains("m0", [(FIRST, wal)]).stretches[::-1])
    planned.write(directory / "rescued")
    return planned, read_image((directory / "rescued").read_bytes())


@pytest.mark.parametrize(("old", "new"), [(b'"voters"', b"'voters'"), (b"3.5.0", b"3/5.0")])
def test_malformed_setting_is_left_out(tmp_path: Path, old: bytes, new: bytes) -> None:
    rescue(tmp_path, seeds.make_database().replace(old, new))
    assert new not in (tmp_path / "rescued").read_bytes()


def test_flipped_bit_in_the_name_of_the_switch_does_not_turn_authentication_off(tmp_path: Path) -> None:
    image = seeds.make_database(has_auth=True).replace(b"authEnabled", b"authEnablee")
    assert rescue(tmp_path, image)[0].auth == "unknown"


@pytest.mark.parametrize(("index", "key", "added"), [(0, b"new", 1), (seeds.INDEX + 1, b"", 0)])
def test_entry_that_etcd_would_not_write(tmp_path: Path, index: int, key: bytes, added: int) -> None:
    writer, without_root = Writer(), seeds.make_database()[: 7 * PAGE]
    writer.entry(index, 2, put(key))
    planned, _ = rescue(tmp_path, without_root, writer.content + bytes(64))
    assert planned.key_count == len(seeds.STORED) - 1 + added
