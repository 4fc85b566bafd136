"""A repeated `--rescue` changes nothing, unless a later recovery has printed it for new damage."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.request import Request
from requorum.common.rescued import Rescued
from requorum.etcd.snapshot import RESCUE, Replayed
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.procedures.restore.salvage.procedure import SalvageProcedure
from requorum.hosts.recovery.run import Run
from tests.unit.builders import THREE, healthy, inventory, recovery_marker, survey
from tests.unit.hosts.procedures.restore.restores import ALL, marker_of

NOTHING_LOST = Rescued(
    from_pages=1,
    from_wal=0,
    uncertain=0,
    listed=0,
    missing=(),
    missing_ranges=0,
    leases=0,
    users=0,
    roles=0,
    auth="off",
)


@pytest.mark.parametrize(("damage", "rescues"), [("", 0), ("A value is wrong.", 1)])
def test_a_rescued_cluster_is_rescued_again_only_for_new_damage(
    damage: str, rescues: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rescued = replace(ALL, replayed=Replayed(RESCUE, "", "", rescued=NOTHING_LOST))
    later = replace(recovery_marker(), recovery="20990101T000000Z", damage=damage)
    hosts = [healthy(number, cluster=rescued.cluster_id, marker=later) for number in THREE]
    run = Run("recovery", inventory(), tmp_path, "r1", "eve@desk", 1, ())
    run.request = Request(to_revision=RESCUE)
    run.survey = survey(*(replace(facts, restored_by=marker_of(rescued)) for facts in hosts))
    begun = []
    monkeypatch.setattr(SalvageProcedure, "_begin", lambda self, ordinary, asked, given: begun.append(asked))
    SalvageProcedure(run).give_own_verdict(lambda: diagnose(run.inventory, run.survey))
    assert len(begun) == rescues
