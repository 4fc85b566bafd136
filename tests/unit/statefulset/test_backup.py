"""Which record explains why a StatefulSet's cluster differs from its backups."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from requorum.etcd.identity import initial_cluster_id, initial_member_id
from requorum.run.backup.continuity import RecordedRestore
from requorum.statefulset.backup import describe_cluster
from requorum.statefulset.facts.lineage import LINEAGE, Lineage
from requorum.statefulset.facts.marker import LAST_RESTORE, PLAIN_RESTORE, describe_restore
from tests.unit.statefulset.builders import serving, survey, workload

NO_SESSION: Any = None
RESTORED = describe_restore(f"{PLAIN_RESTORE} sha", "c1") + " at revision 9"


def find_restore(cluster_id: int, annotations: dict[str, str], runs: Path) -> RecordedRestore | None:
    replica = serving(0)
    replica = replace(replica, members=replace(replica.members, cluster_id=cluster_id))
    surveyed = survey(replica, of=workload(metadata={"annotations": annotations}))
    return describe_cluster(surveyed, NO_SESSION, runs).restore


@pytest.mark.parametrize(
    ("annotations", "expected"),
    [
        ({LAST_RESTORE: RESTORED}, RecordedRestore("sha")),
        ({LINEAGE: Lineage("c1").text()}, RecordedRestore()),
        ({LINEAGE: Lineage("c1", salvaged_up_to=7).text()}, RecordedRestore(salvaged_up_to=7)),
    ],
)
def test_an_annotation_counts_only_for_its_cluster_id(
    tmp_path: Path, annotations: dict[str, str], expected: RecordedRestore
) -> None:
    assert find_restore(0xC1, annotations, tmp_path) == expected
    assert find_restore(0xC2, annotations, tmp_path) is None


def test_a_salvage_without_an_annotation_is_recognized_by_its_run(tmp_path: Path) -> None:
    members = serving(0).members.members
    cluster_id = initial_cluster_id(initial_member_id(member.peer_urls, "requorum-run") for member in members)
    assert find_restore(cluster_id, {}, tmp_path) is None
    (tmp_path / "run").mkdir()
    assert find_restore(cluster_id, {}, tmp_path) == RecordedRestore()
