"""Every kind of rebuild of a StatefulSet finds Patroni's keys, and a real etcd removes them from its snapshot."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.snapshot import RESCUE
from requorum.offline.backups.snapshot_file import open_store, read_file
from requorum.offline.salvage.advice import RECOVERY
from requorum.offline.salvage.local_etcd import find_etcd
from requorum.statefulset.data.copies import Copies
from requorum.statefulset.data.snapshot import Ingredients
from tests.real_etcd.rescue_member import copy_when_committed, single_member
from tests.real_etcd.tail_cluster import Etcd, b64

KEYS = {b"/pg/members/a": b'{"conn_url":"","api_url":""}', b"/pg/leader": b"a", b"/pg/leader2": b"", b"/pg/sync": b"{}"}


@pytest.fixture(scope="module")
def folder(etcds: list[Etcd], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A stopped member `m0`, and its database as `given.db`."""
    with single_member(etcds[-1], tmp_path_factory.mktemp("patroni")) as cluster:
        [member] = cluster.members
        for key, value in KEYS.items():
            member.client(30).call("kv/put", key=b64(key), value=b64(value))
        copy_when_committed(member, 1 + len(KEYS), cluster.folder / "given.db")
        member.kill()
        yield cluster.folder


@pytest.mark.parametrize(("is_given", "to_revision"), [(True, ""), (False, ""), (False, "4"), (False, RESCUE)])
def test_the_outdated_keys_are_removed(etcds, folder, tmp_path, is_given, to_revision):
    sandbox = find_etcd(str(etcds[-1].folder / "etcd"), RECOVERY)
    given = read_file(folder / "given.db", "given.db") if is_given else None
    with closing(Copies(folder)) as copies:
        volumes = {"m0": copies.inspect("m0")}
        ingredients = Ingredients(copies, volumes, given, to_revision, Decisions(accept_loss=True), sandbox.version)
        forecast = ingredients.forecast(is_serving=False)
        snapshot = ingredients.write(sandbox, forecast, tmp_path / "snapshot.db", forecast.patroni)
    with open_store(snapshot) as store:
        assert [pair.key for pair in store.between()] == [b"/pg/leader2", b"/pg/members/a"]
    assert snapshot.revision == forecast.revision + 1
