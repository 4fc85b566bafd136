"""When an undelete acts, and when it refuses. The hosts and their keys are fakes."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.changes.keys import TOO_LARGE, CreateKeys
from requorum.engine.replay import old_keys
from requorum.engine.run import Run
from requorum.engine.survey.authentication import LoginCheck
from requorum.etcd.undelete import UNDELETE_OPTION, UndeleteRequest
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.marker import Marker
from requorum.facts.state.transactions import Pair
from requorum.procedures import inspection
from requorum.procedures.undelete import KEY_LIST, Undelete
from requorum.remote import Remote
from tests.unit.builders import emptied, inventory, leaderless, stopped, survey
from tests.unit.diagnosis.test_space import FULL, HEALTHY, codes, with_quota

KEYS = {7: [Pair(b"/a/1", bytes(10**6)), Pair(b"/a/2", b"old"), Pair(b"/b", b"")], 0: [Pair(b"/a/2", b"new")]}
Examine = Callable[..., Run]


@pytest.fixture
def examine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Examine:
    def fake_read(remote: Remote, start: bytes, end: bytes, revision: int, *, values: bool) -> list[Pair]:
        return [one for one in KEYS[revision] if start <= one.key < end]

    monkeypatch.setattr(old_keys, "read_range", fake_read)
    monkeypatch.setattr(Remote, "_connected", lambda _: pytest.fail("a made-up host was contacted"))
    monkeypatch.setattr(Run, "inspect_hosts", lambda _: None)
    monkeypatch.setattr(LoginCheck, "run", lambda _: (False, []))

    def examined(hosts: list[HostFacts], *prefixes: str, namespaces: tuple[str, ...] = ()) -> Run:
        run = Run("plan", inventory(), tmp_path, "run", "ada@desk", os.getpid(), (), survey(*hosts))
        run.local_state[UNDELETE_OPTION] = UndeleteRequest(prefixes, namespaces, revision=7)
        inspection.examine(run)
        return run

    return examined


@pytest.mark.parametrize("third", [HEALTHY[2], stopped(2), emptied(2)], ids=["healthy", "stopped", "emptied"])
def test_a_quorum_is_enough_and_no_member_is_repaired(examine: Examine, third: HostFacts) -> None:
    run = examine([*HEALTHY[:2], third], "/a/", "/a/1")
    assert run.acts
    assert run.current_diagnosis.joiners == run.current_diagnosis.to_start == ()
    assert (run.folder / KEY_LIST).read_text() == '"/a/1"\tmissing\n"/a/2"\tkeys that exist now\n'


def test_an_unreachable_host_need_not_be_declared_lost(examine: Examine) -> None:
    assert examine([*HEALTHY[:2], UnreachableHost(HEALTHY[2].name, "no response", "")], "/a/").acts


def test_there_is_nothing_to_do_if_no_key_is_missing(examine: Examine) -> None:
    run = examine(HEALTHY, "/a/2")
    assert (run.acts, codes(run)) == (False, [])


def test_every_prefix_must_match(examine: Examine) -> None:
    assert codes(examine(HEALTHY, "/a/", "/c")) == ["undelete-no-match"]


def test_the_keys_must_fit_the_smallest_quota(examine: Examine) -> None:
    hosts = [*HEALTHY[:2], with_quota(2, HEALTHY[2], 10**6)]
    assert codes(examine(hosts, "/a/")) == ["undelete-no-space"]
    assert examine(hosts, "/b").acts


def test_a_cluster_that_needs_a_recovery_is_refused(examine: Examine) -> None:
    marked = replace(HEALTHY[0], marker=Marker("earlier", "prod", HEALTHY[0].name, "ada@desk", "earlier"))
    for hosts in (FULL, [leaderless(0), emptied(1), emptied(2)], [marked, *HEALTHY[1:]]):
        assert codes(examine(hosts, "/a/")) == ["undelete-not-writable"]


def test_a_key_that_etcd_rejects_fails_the_step(examine: Examine) -> None:
    undelete = Undelete(examine(HEALTHY, "/a/", "/a/1"))
    [change] = undelete.create_keys(HEALTHY[0].name)
    assert isinstance(change, CreateKeys)
    assert change.pairs == KEYS[7][:1]
    change.outcomes[b"/a/1"] = TOO_LARGE
    assert [one.code for one in undelete.check_written()] == ["undelete-too-large"]


def test_a_volume_is_written_after_its_claim(examine: Examine, monkeypatch: pytest.MonkeyPatch) -> None:
    names = "storageclasses/fast", "namespaces/shop", "persistentvolumeclaims/shop/data", "persistentvolumes/disk"
    keys = [f"/registry/{name}" for name in names]
    monkeypatch.setitem(KEYS, 7, [Pair(key.encode(), b'{"metadata": {}}') for key in keys])
    [change] = Undelete(examine(HEALTHY, keys[-1], keys[0], namespaces=("shop",))).create_keys(HEALTHY[0].name)
    assert isinstance(change, CreateKeys)
    assert change.pairs == KEYS[7]
