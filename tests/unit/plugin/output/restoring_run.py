"""A run that restores a snapshot."""

from dataclasses import replace
from pathlib import Path
from typing import Any

from requorum.common.request import Request
from requorum.etcd.snapshot import Snapshot
from requorum.hosts.diagnosis.restores import RestorePlan
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.restore.procedure import RestoreProcedure
from requorum.hosts.procedures.restore.rules import diagnose_restore
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import THREE, emptied, healthy, inventory, members, survey

SNAPSHOT = Snapshot("/b/snapshot.db", 2_500_000, "ab" * 32, revision=7, key_count=1200)
EMPTIED = (emptied(0), emptied(1), emptied(2))
HEALTHY = tuple(healthy(n, members(*THREE)) for n in THREE)


def with_snapshot(found, snapshot):
    return found.with_plan(replace(found.plan(RestorePlan), snapshot=snapshot))


def restoring(
    folder: Path,
    *hosts: HostFacts | UnreachableHost,
    chosen: Inventory | None = None,
    run_name: str = "r1",
    **more: Any,
) -> Run:
    run = Run("recovery", chosen or inventory(), folder, run_name, "ada@desk", 1, (), recovery=run_name)
    run.request, snapshot = Request(restore=SNAPSHOT.label), replace(SNAPSHOT, **more)
    run.survey = survey(*(hosts or EMPTIED))
    found = with_snapshot(diagnose_restore(run.inventory, run.survey, snapshot), snapshot)
    run.diagnosis = RestoreProcedure(run).conclude(found)
    return run
