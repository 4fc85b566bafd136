"""Runs on hosts whose etcd is a static pod."""

from pathlib import Path

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.run import Run
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import inventory, survey


def run_on(tmp_path: Path, *hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> Run:
    declared = inventory(len(hosts), lost=lost)
    run = Run("recovery", declared, tmp_path, "r3", "eve@desk", 1, ())
    run.survey = survey(*hosts)
    run.diagnosis = diagnose(declared, run.survey)
    return run
