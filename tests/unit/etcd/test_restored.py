"""The membership after `etcdctl snapshot restore`. Up to 3.4, the restored database also lists the old members.

`record_restored.py` recorded the data together with etcd's own member list.
"""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.data_dir import DataDir, inspect_data
from tests.unit.hosts.facts.samples import RECORDED, VERSIONS, segments, unpack

pytestmark = pytest.mark.slow

KEEPS_THE_OLD = ("3.2.32", "3.3.25", "3.4.23")
RAN = ("ran", "scaled")


def folder(version: str, how: str) -> Path:
    return RECORDED / "restored" / version / how


def read(version: str, how: str) -> DataDir:
    where = folder(version, how)
    return inspect_data(segments(where), read_image(unpack(where / "db.xz")))


def said(version: str, how: str) -> Any:
    return json.loads((folder(version, how) / "said.json").read_text())["members"]


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("how", RAN)
def test_members_are_as_etcd_lists_them(version: str, how: str) -> None:
    data = read(version, how)
    assert data.error == ""
    assert data.log is not None
    assert data.log.is_restored
    found = {m.id: (list(m.peer_urls), m.is_learner) for m in data.members}
    assert found == {m["ID"]: (m["peerURLs"], False) for m in said(version, how)}
    assert data.eventual_members == data.members


@pytest.mark.parametrize("version", VERSIONS)
def test_before_its_first_start_it_has_the_initial_members(version: str) -> None:
    found = {m.id: m.peer_urls for m in read(version, "restored").members}
    assert found == {m["ID"]: tuple(m["peerURLs"]) for m in said(version, "ran")}


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("how", ["restored", *RAN])
def test_restored_database_is_recognized_by_its_revision_until_it_has_run(version: str, how: str) -> None:
    assert read(version, how).is_freshly_restored is (how == "restored")


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("how", ["restored", *RAN])
def test_only_up_to_3_4_the_old_list_stays_in_the_database(version: str, how: str) -> None:
    data = read(version, how)
    assert data.db is not None
    listed, members = {m.id for m in data.db.members}, {m.id for m in data.members}
    assert bool(listed - members) == bool(data.db.removed) == (version in KEEPS_THE_OLD)


@pytest.mark.parametrize("version", KEEPS_THE_OLD)
def test_initial_member_removed_before_the_restore_is_a_member(version: str) -> None:
    """Its ID is a hash of its URL and the cluster token, so the same values produce it again."""
    data = read(version, "ran")
    assert data.db is not None
    again = replace(data, db=replace(data.db, removed=(*data.db.removed, *(m.id for m in data.members))))
    assert again.members == data.members
    gone = replace(again, db=replace(data.db, members=(), removed=tuple(m.id for m in data.members)))
    assert {m.id for m in gone.members} == {m.id for m in data.members}
