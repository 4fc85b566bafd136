"""The digests of a real member's database, with and without the rest of its WAL."""

import pytest

from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.key_digests import digest, read_digests
from tests.unit.etcd.request_writer import deletion, entries, put
from tests.unit.hosts.facts.samples import VERSIONS, Sample


@pytest.mark.parametrize("version", VERSIONS)
def test_each_revision_has_the_keys_that_etcd_listed(version: str) -> None:
    sample = Sample(version)
    for revision, keys in sample.keys().items():
        found = read_digests(sample.db("m0"), [], version, revision)
        assert found is not None
        assert found.values.keys() == keys.keys()


def test_unapplied_entries_count_up_to_the_revision() -> None:
    image = Sample("3.4.23").db("m0")
    db = read_image(image)
    wal = entries(put(b"x", b"1"), deletion(b"x"), put(b"x", b"2"), first=(db.consistent_index or 0) + 1)
    states = [read_digests(image, wal, "", at) for at in (db.revision, db.revision + 1, db.revision + 2, 0)]
    assert [one.values.get(b"x") for one in states if one] == [None, digest(b"1"), None, digest(b"2")]
    with pytest.raises(DataError, match="expected the entry"):
        read_digests(image, wal[1:], "")
