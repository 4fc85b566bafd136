"""Diagnose stopped members that have their data."""

from dataclasses import replace
from pathlib import Path

from requorum.hosts.diagnosis.preflight.stopped import START
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.procedures.registry import capabilities_of
from requorum.hosts.procedures.start.procedure import StartRepair
from requorum.hosts.recovery.run import Run
from requorum.run.diagnosis import RepairWork
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import inventory, names, recovery_marker, survey


def run_for(*hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> Run:
    run = Run("plan", inventory(len(hosts), lost=lost), Path("unused"), "20261125T000000Z", "ada@desk", 1, ())
    run.survey, repair = survey(*hosts), StartRepair(run)
    run.adopt_recovery()
    run.diagnosis = repair.diagnose(diagnose(run.inventory, run.survey, capabilities=capabilities_of(run)))
    return run


def diagnosed(*hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> HostDiagnosis:
    return run_for(*hosts, lost=lost).current_diagnosis


def codes(found: HostDiagnosis) -> list[str]:
    return [problem.code for problem in found.problems]


def with_machine(facts: HostFacts, **values: object) -> HostFacts:
    return replace(facts, machine=replace(facts.machine, **values))  # type: ignore[arg-type]


def start_marker(*details: tuple[str, str]) -> Marker:
    return replace(recovery_marker(), forces=False, repairs=(RepairWork(START, names(1), details),))
