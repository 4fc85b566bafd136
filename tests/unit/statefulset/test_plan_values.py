"""What a plan compares of a StatefulSet's changes."""

import inspect
from dataclasses import MISSING, fields, replace
from pathlib import Path

import pytest

from requorum.statefulset.changes import fence, files, marker, members, pods
from requorum.statefulset.changes.base import ClusterChange
from requorum.statefulset.facts.marker import Rebuild
from requorum.statefulset.undelete import changes as undelete
from tests.unit.statefulset import builders

PODS = ("etcd-0", "etcd-1", "etcd-2")
FIELDS = {
    "host": "etcd-0",
    "workload": builders.workload(),
    "marker": builders.marker(),
    "rebuild": Rebuild("run", PODS),
    "directories": files.Directories("/data", "/data/member/wal", "/data/requorum-run", "/data/requorum-run"),
    "voters": PODS,
    "names": PODS,
    "verb": "install",
    "stage": "stopping",
    "task": "defrag",
    "fence": None,
    "make": None,
    **dict.fromkeys(("size", "replicas", "database_size"), 3),
    **dict.fromkeys(("to", "earlier", "snapshot", "file"), Path("/reports/file")),
}
KINDS = [
    kind
    for module in (fence, files, marker, members, pods, undelete)
    for _, kind in inspect.getmembers(module, inspect.isclass)
    if issubclass(kind, ClusterChange) and kind.__module__ == module.__name__ and not inspect.isabstract(kind)
]


def build(kind: type[ClusterChange]) -> ClusterChange:
    return kind(**{field.name: FIELDS[field.name] for field in fields(kind) if field.default is MISSING})


@pytest.mark.parametrize("kind", KINDS)
def test_the_values_leave_out_the_state_of_the_run(kind: type[ClusterChange]) -> None:
    values = build(kind).compared.values
    assert values["statefulset"] == builders.workload().name
    assert not {name.partition(".")[0] for name in values} & {
        "workload",
        "marker",
        "rebuild",
        "voters",
        "database_size",
    }


@pytest.mark.parametrize(
    ("kind", "other"),
    [
        (fence.SetRange, {"size": 2}),
        (files.MoveFiles, {"verb": "withdraw"}),
        (files.StageSnapshot, {"rebuild": Rebuild("run", PODS[:1])}),
        (members.RemoveMember, {"member_id": 7}),
        (pods.Scale, {"replicas": 0}),
    ],
)
def test_another_value_is_another_change(kind: type[ClusterChange], other: dict[str, object]) -> None:
    assert replace(build(kind), **other).compared != build(kind).compared
