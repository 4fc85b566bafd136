"""Today's code reads the annotations and labels that a release has left on a StatefulSet and its pods."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from requorum.statefulset.access.lock import LockState
from requorum.statefulset.facts.marker import LAST_RESTORE, PLAIN_RESTORE, describe_restore, parse_marker
from requorum.statefulset.facts.objects import OWNER_LABEL, PURPOSE_LABEL
from tests.releases import RELEASES, SEVENTH, SIXTH, check_out
from tests.unit.compat.stored_values import assert_keeps
from tests.unit.statefulset.builders import workload

pytestmark = pytest.mark.slow

# The release runs this. No field has its default, so a field that is no longer read makes a difference.
WRITER = """
import json, os, typing
from requorum.statefulset.access import lock
from requorum.statefulset.facts import marker, objects

assert marker.__file__.startswith(os.getcwd())
request = f"{marker.PLAIN_RESTORE} ab"
restored = marker.Restored("c1", 1400, 12, (7, 8), "digest", 4096, 1000)
replacement = marker.Replacement("etcd-2", "its volume is empty", "a2", True)
stages = []
for stage in typing.get_args(marker.Stage):
    rebuild = marker.Rebuild("run", ("etcd-0",), ("etcd-0",), ("etcd-1",), request, "loss", stage, ("uid",), restored)
    unfinished = marker.Marker("run", "ops", 3, 2, True, "plan", (replacement,), rebuild, True)
    stages.append({marker.MARKER: unfinished.text()})
print(json.dumps({
    "stages": stages,
    "token": rebuild.token,
    "lock": {lock.LOCK: "holder", lock.HEARTBEAT: "time"},
    "restore": {marker.LAST_RESTORE: marker.describe_restore(request, "c1")},
    "labels": [objects.OWNER_LABEL, objects.PURPOSE_LABEL],
}))
"""

FENCE_WRITER = """
import json, os
from requorum.statefulset.facts import fence, marker

assert marker.__file__.startswith(os.getcwd())
fenced = fence.Fence("run", ("etcd-1", "etcd-2"), 3, 1, True, "c1")
rebuild = marker.Rebuild("run", ("etcd-0",), old_ids=("c0",))
settings = {"etcd-0": {"data-dir": "/data"}}
unfinished = marker.Marker("run", "ops", 3, 2, rebuild=rebuild, fence=fenced, settings=settings, template="etcd-7d")
print(json.dumps({fence.FENCE: fenced.text(), marker.MARKER: unfinished.text()}))
"""


@pytest.fixture(scope="module", params=RELEASES[RELEASES.index(SIXTH) :])
def stored(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    checkout = check_out(request.param, tmp_path_factory.mktemp("released"), "requorum")
    return json.loads(subprocess.check_output([sys.executable, "-c", WRITER], cwd=checkout))


def test_the_marker_is_read_whole_at_every_stage(stored: dict[str, Any]) -> None:
    assert len(stored["stages"]) >= 4
    for written in stored["stages"]:
        [text] = written.values()
        marker = parse_marker(workload(metadata={"annotations": written}))
        assert_keeps(json.loads(marker.text()), json.loads(text))
        assert marker.rebuild.token == stored["token"]


def test_the_lock_is_seen(stored: dict[str, Any]) -> None:
    state = LockState.of(workload(metadata={"annotations": stored["lock"]}))
    assert (state.holder, state.heartbeat) == ("holder", "time")


def test_a_finished_restore_has_the_same_record(stored: dict[str, Any]) -> None:
    assert stored["restore"] == {LAST_RESTORE: describe_restore(f"{PLAIN_RESTORE} ab", "c1")}


def test_the_pods_have_the_same_labels(stored: dict[str, Any]) -> None:
    assert stored["labels"] == [OWNER_LABEL, PURPOSE_LABEL]


@pytest.mark.parametrize("commit", RELEASES[RELEASES.index(SEVENTH) :])
def test_the_fence_of_lost_pods_is_read_whole(commit: str, tmp_path: Path) -> None:
    checkout = check_out(commit, tmp_path, "requorum")
    written = json.loads(subprocess.check_output([sys.executable, "-c", FENCE_WRITER], cwd=checkout))
    statefulset = workload(metadata={"annotations": written})
    assert_keeps(json.loads(statefulset.fence.text()), json.loads(written["requorum/fence"]))
    assert_keeps(json.loads(parse_marker(statefulset).text()), json.loads(written["requorum/recovery"]))
