"""What a plan compares of a change."""

import importlib
import pkgutil
from dataclasses import fields, replace

import pytest

import requorum
from requorum.audit.journal.records import PROMOTION, ChangeValues
from requorum.audit.plan_file import as_planned
from requorum.hosts.changes.base import ChangeSequence
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.changes.membership import PromoteMember, RemoveMember
from requorum.hosts.changes.wal import Append, CommitWal
from requorum.hosts.clients.ansible.changes import WriteLocalCopy
from requorum.hosts.procedures.restore.changes import StageRestore
from requorum.hosts.runtimes.static_pod.changes import AwaitPod
from requorum.run.change import Change
from requorum.run.executor import RunCommand

RESTORE = StageRestore(
    "a", "/snapshot.db", "/staging", "m0", ("http://a:2380",), "m0=http://a:2380", "t", "3.6.0", bump=7
)
COMMIT = CommitWal("a", "/wal", Append("0-0.wal", 4096, 8192, "ab", b"x"), "/aside")
MARKER = WriteFile("a", "/recovery.json", "ada", is_generated=True, describes_run=True)


def edit(cluster: str) -> WriteFile:
    return WriteFile("a", "/etc/etcd/etcd.conf", f"ETCD_INITIAL_CLUSTER={cluster}\n", "")


@pytest.mark.parametrize(
    ("planned", "now"),
    [
        (RESTORE, replace(RESTORE, bump=8, size=9)),
        (COMMIT, replace(COMMIT, append=Append("0-1.wal", 4128, 8192, "cd", b"y"))),
        (MARKER, replace(MARKER, content="grace")),
        (AwaitPod("a", 17, 1), AwaitPod("a", 4711, 2)),
        (edit("a=http://a:1,b=http://b:1"), edit("b=http://b:1,a=http://a:1")),
    ],
)
def test_what_may_differ_between_a_plan_and_its_run(planned: Change, now: Change) -> None:
    assert planned.compared == now.compared


@pytest.mark.parametrize(
    ("planned", "now"),
    [
        (RESTORE, replace(RESTORE, bump=0)),
        (RESTORE, replace(RESTORE, peer_urls=("http://b:2380",))),
        (COMMIT, replace(COMMIT, wal_dir="/other")),
        (MARKER, replace(MARKER, path="/forced.json")),
        (edit("a=http://a:1,b=http://b:1"), edit("a=http://b:1,b=http://a:1")),
        (RemoveMember("a", "m1", (), 1), RemoveMember("a", "m1", (), 2)),
        (ChangeSequence("a", (RemoveFile("a", "/x"),)), ChangeSequence("a", (RemoveFile("a", "/y"),))),
    ],
)
def test_what_may_not(planned: Change, now: Change) -> None:
    assert planned.compared != now.compared


@pytest.mark.parametrize(
    "make",
    [
        lambda secret: WriteFile("a", "/etc/x", f"OTHER={secret}\n", "OTHER=old\n"),
        lambda secret: ChangeSequence("a", (WriteFile("a", "/x.yaml", f"other: {secret}\n"),)),
        lambda secret: WriteLocalCopy("a", "/copy", secret),
        lambda secret: RunCommand("a", f"tool --password {secret}", 5),
    ],
)
def test_the_values_do_not_depend_on_a_secret(make) -> None:
    assert make("hunter2").compared == make("hunter3").compared


def test_the_names_of_a_run_are_replaced_in_values() -> None:
    compared = ChangeValues("CopyTree", {"to": "/b/etcd-data-2.38-20260314T021500Z", "id": "20260314021500ab"})
    _, planned = as_planned("", compared, [("20260314T021500Z", "<recovery>")])
    assert planned.values == {"to": "/b/etcd-data-<recovery>", "id": "20260314021500ab"}


def test_each_declaration_names_something_that_exists() -> None:
    for module in pkgutil.walk_packages(requorum.__path__, "requorum."):
        if "changes" in module.name:
            importlib.import_module(module.name)
    classes = [Change]
    for kind in classes:
        classes += kind.__subclasses__()
        assert set(kind.not_planned) <= {field.name for field in fields(kind)}, kind
        assert kind.planned_as in ("", *(base.__name__ for base in kind.__mro__)), kind
    assert PromoteMember.__name__ == PROMOTION
