"""When an undelete acts, and when it refuses. The hosts and their keys are fakes."""

import os
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.audit import plan_legacy
from requorum.common.request import Request, UndeleteRequest
from requorum.etcd.api.client import Pair
from requorum.hosts.changes.etcd_client import HostClient
from requorum.hosts.clients.kubernetes.facts import API, MANAGER
from requorum.hosts.clients.registry import platforms_for
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.undelete.procedure import Undelete
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.authentication import LoginCheck
from requorum.remote import Remote
from requorum.run.executor import Executor
from requorum.run.undelete.base import KEY_LIST, UndeletePlan
from requorum.run.undelete.changes import DELETED, EXISTS, OTHER_SECRET, RETIRED, TOO_LARGE, WRITTEN, CreateKeys
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import emptied, inventory, leaderless, stopped, survey
from tests.unit.etcd.stored_objects import ENCRYPTED, stored
from tests.unit.hosts.clients.kubernetes.hosts import LOOPBACK
from tests.unit.hosts.clients.kubernetes.planned_steps import stacked, state
from tests.unit.hosts.procedures.quota.full_members import FULL, HEALTHY, codes, with_quota

KEYS = {7: [Pair(b"/a/1", bytes(10**6)), Pair(b"/a/2", b"old"), Pair(b"/b", b"")], 0: [Pair(b"/a/2", b"new")]}
Examine = Callable[..., Run]


@pytest.fixture
def examine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Examine:
    def fake_read(_: HostClient, start: bytes, end: bytes, revision: int = 0, *, values: bool) -> list[Pair]:
        return [one if values else replace(one, value=b"") for one in KEYS[revision] if start <= one.key < end]

    monkeypatch.setattr(HostClient, "read_range", fake_read)
    monkeypatch.setattr(Remote, "_connected", lambda _: pytest.fail("a made-up host was contacted"))
    monkeypatch.setattr(Run, "inspect_hosts", lambda _: None)
    monkeypatch.setattr(LoginCheck, "run", lambda _: (False, []))

    def examined(
        hosts: list[HostFacts],
        *prefixes: str,
        namespaces: tuple[str, ...] = (),
        keys: tuple[str, ...] = (),
        **more: object,
    ) -> Run:
        run = Run("plan", inventory(), tmp_path, "run", "ada@desk", os.getpid(), (), survey(*hosts), **more)
        run.platforms = platforms_for(inventory(), is_undelete=True)
        run.request = Request(undelete=UndeleteRequest(prefixes, namespaces, revision=7, keys=keys))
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


def test_a_compaction_neither_voids_a_plan_nor_forgets_the_first_backup(examine: Examine) -> None:
    run = examine(HEALTHY, "/a/")
    arguments = HEALTHY[0].name, PurePosixPath("/backup/snapshot.db")
    [planned] = Undelete(run).remember_backup(*arguments)
    run.current_diagnosis.plan(UndeletePlan).source = "the backup of an interrupted run"
    assert Undelete(run).remember_backup(*arguments) == []
    run.approved_changes = (planned.compared,)
    [resumed] = Undelete(run).remember_backup(*arguments)
    assert (resumed.compared, resumed.test()) == (planned.compared, "true")


def test_a_key_is_not_taken_for_a_prefix(examine: Examine) -> None:
    assert codes(examine(HEALTHY, keys=("/a/",))) == ["undelete-no-match"]
    run = examine(HEALTHY, keys=("/a/1",))
    assert (run.folder / KEY_LIST).read_text() == '"/a/1"\tmissing\n'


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
    names = "persistentvolumeclaims/shop/data", "storageclasses/fast", "namespaces/shop", "persistentvolumes/disk"
    keys = [f"/registry/{name}" for name in names]
    monkeypatch.setitem(KEYS, 7, [Pair(key.encode(), b'{"metadata": {}}') for key in keys])
    [change] = Undelete(examine(HEALTHY, keys[-1], keys[1], namespaces=("shop",))).create_keys(HEALTHY[0].name)
    assert isinstance(change, CreateKeys)
    assert change.pairs == KEYS[7]


PLANE = [stacked(facts) for facts in HEALTHY]
DATABASE = Pair(b"/registry/a.io/databases/shop/db", stored("Database/db"))
PASSWORD = Pair(b"/registry/secrets/shop/password", stored("old", "Database/db"))
PAUSED = ["StopComponents"] * 3 + ["CreateKeys"] + ["RestoreManifests"] * 3 + ["StartComponents"] * 3


@pytest.fixture
def shop(examine: Examine, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Undelete]:
    def undelete(hosts=PLANE, old=(DATABASE, PASSWORD), now=(), **more) -> Undelete:
        monkeypatch.setitem(KEYS, 7, list(old))
        monkeypatch.setitem(KEYS, 0, list(now))
        return Undelete(examine(hosts, *(one.key.decode() for one in old), **more))

    return undelete


def changes_of(undelete: Undelete) -> list[str]:
    return [type(change).__name__ for change in undelete.create_keys(HEALTHY[0].name)]


def write_of(undelete: Undelete) -> CreateKeys:
    return next(change for change in undelete.create_keys(HEALTHY[0].name) if isinstance(change, CreateKeys))


def test_every_controller_manager_is_stopped_while_the_data_is_written_first(shop) -> None:
    undelete = shop()
    assert changes_of(undelete)[:10] == PAUSED
    assert write_of(undelete).pairs == [PASSWORD, DATABASE]
    assert dict(undelete.consequences()).keys() == {"Undelete", "Pause", "Unchanged", "Backup"}
    assert undelete.run.planned_client_changes() == []
    undelete.run.executor("step").apply(changes := undelete.create_keys(HEALTHY[0].name))
    assert {getattr(change, "components", (MANAGER,)) for change in changes} == {(MANAGER,)}
    assert [facts.clients for facts in undelete.run.model.facts.values()] == [facts.clients for facts in PLANE]


def test_a_secret_without_an_owner_needs_no_pause(shop) -> None:
    undelete = shop(old=[replace(PASSWORD, value=stored("old"))])
    assert changes_of(undelete) == ["CreateKeys"]
    assert dict(undelete.consequences()).keys() == {"Undelete", "Unchanged", "Backup"}


@pytest.mark.parametrize(
    ("given", "stopped", "remedy"),
    [
        ({"hosts": HEALTHY}, 0, "under `masters`"),
        ({"approved_plan": "of an earlier release"}, 0, "make a new plan"),
        ({"hosts": [*PLANE[:2], UnreachableHost(HEALTHY[2].name, "no response", "")]}, 2, "reachable"),
        ({"now": [Pair(b"/registry/masterleases/%d" % n, b"") for n in range(4)]}, 3, "under `masters`"),
    ],
)
def test_owners_come_first_and_the_risk_is_named_if_a_collector_may_run(shop, given, stopped, remedy) -> None:
    undelete = shop(**given)
    assert changes_of(undelete).count("StopComponents") == stopped
    assert write_of(undelete).pairs == [DATABASE, PASSWORD]
    assert remedy in dict(undelete.consequences())["Risk"]


@pytest.mark.parametrize("has_values", [True, False], ids=["values", "an earlier release's text"])
def test_a_repeat_starts_a_stopped_controller_manager_under_the_same_plan(shop, *, has_values: bool) -> None:
    planned = shop().create_keys(HEALTHY[0].name)
    values = [change.compared if has_values else plan_legacy.values_of(change.describe()) for change in planned]
    approved = {"approved_plan": "hash", "approved_changes": tuple(values)}
    assert changes_of(shop(**approved))[:10] == PAUSED
    hosts = [with_clients(HEALTHY[0], state(LOOPBACK).stopped((MANAGER,))), *PLANE[1:]]
    undelete = shop(hosts, now=(DATABASE, PASSWORD), **approved)
    assert undelete.run.acts
    assert [change.compared for change in undelete.create_keys(HEALTHY[0].name)] == [
        change.compared for change in planned
    ]


def test_a_control_plane_that_waits_for_its_member_is_not_started(shop) -> None:
    hosts = [*PLANE[:2], with_clients(stopped(2), state(LOOPBACK).stopped((API, MANAGER)))]
    assert HEALTHY[2].name not in {change.host for change in shop(hosts).create_keys(HEALTHY[0].name)}


def test_a_failure_ends_the_pause_on_every_host_that_responds(shop, monkeypatch: pytest.MonkeyPatch) -> None:
    undelete, tried = shop(), []

    def attempt(_, changes) -> str:
        tried.extend(change.host for change in changes)
        return "no response" if len(tried) == 1 else ""

    monkeypatch.setattr(Executor, "attempt", attempt)
    [task] = undelete.end_pause(undelete.run.executor("step"))
    assert tried == [facts.name for facts in HEALTHY]
    assert f"stopped on {tried[0]}" in task


@pytest.mark.parametrize(
    ("old", "now", "is_other"),
    [
        (stored("a"), stored("b"), True),
        (stored("a"), stored("a", x=1), False),
        (ENCRYPTED, ENCRYPTED + b"x", True),
        (ENCRYPTED, ENCRYPTED, False),
    ],
)
def test_a_secret_that_exists_again_is_the_first_warning(shop, old: bytes, now: bytes, is_other: bool) -> None:
    undelete = shop(old=[replace(PASSWORD, value=old)], now=[replace(PASSWORD, value=now)])
    warnings = [text for label, text in undelete.listing() if label == "warning"]
    assert [PASSWORD.key.decode() in text for text in warnings] == [True] * is_other


REPLICAS = Pair(b"/registry/replicasets/shop/a", stored("a", "Deployment/a"))


@pytest.mark.parametrize(
    ("old", "first", "now", "outcome"),
    [
        (Pair(b"/a", b"old"), WRITTEN, b"new", WRITTEN),
        (Pair(b"/a", b"old"), WRITTEN, None, DELETED),
        (Pair(b"/a", b"old", lease=5), WRITTEN, None, RETIRED),
        (Pair(b"/a", b"old", lease=6), WRITTEN, None, DELETED),
        (DATABASE, WRITTEN, stored("Database/db", x=1), WRITTEN),
        (DATABASE, WRITTEN, stored("Database/db", is_ending=True), DELETED),
        (DATABASE, WRITTEN, stored("new"), DELETED),
        (REPLICAS, WRITTEN, None, RETIRED),
        (replace(REPLICAS, value=stored("a")), WRITTEN, None, DELETED),
        (PASSWORD, EXISTS, stored("new"), OTHER_SECRET),
    ],
)
def test_a_key_that_a_client_deletes_again_fails_the_step(shop, monkeypatch, old, first, now, outcome) -> None:
    monkeypatch.setattr(HostClient, "find_ended_leases", lambda *_: set())
    undelete = shop(HEALTHY, old=[old])
    undelete.run.mode = "recovery"
    monkeypatch.setattr(HostClient, "find_ended_leases", lambda _, leases: leases & {5})
    monkeypatch.setattr(time, "sleep", lambda _: KEYS[0].extend([replace(old, value=now)] if now else []))
    write_of(undelete).outcomes[old.key] = first
    problems = [(one.code, old.key.decode() in one.summary) for one in undelete.check_written()]
    assert problems == [("undelete-deleted-again", True)] * (outcome == DELETED)
    assert (undelete.run.folder / KEY_LIST).read_text() == f'"{old.key.decode()}"\t{outcome}\n'


@pytest.mark.parametrize(("version", "outcome"), [(1, DELETED), (2, OTHER_SECRET)], ids=["created again", "updated"])
def test_an_encrypted_secret_that_changes_during_the_watch(shop, monkeypatch, version, outcome) -> None:
    old = replace(PASSWORD, value=b"k8s:enc:aescbc:v1:key:old")
    now = replace(old, value=b"k8s:enc:aescbc:v1:key:new", version=version)
    undelete = shop(HEALTHY, old=[old])
    undelete.run.mode = "recovery"
    monkeypatch.setattr(time, "sleep", lambda _: KEYS[0].append(now))
    write_of(undelete).outcomes[old.key] = WRITTEN
    assert [one.code for one in undelete.check_written()] == ["undelete-deleted-again"] * (outcome == DELETED)
    assert write_of(undelete).outcomes[old.key] == outcome


def test_a_namespace_that_is_still_terminating_is_refused(examine: Examine, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its controller would delete every object that comes back."""
    namespace = b"/registry/namespaces/shop"
    monkeypatch.setitem(KEYS, 7, [Pair(namespace, stored()), Pair(b"/registry/secrets/shop/login", stored())])
    monkeypatch.setitem(KEYS, 0, [Pair(namespace, stored(is_ending=True))])
    run = examine(HEALTHY, namespaces=("shop",))
    assert codes(run) == ["namespace-terminating"]
    assert not run.acts
