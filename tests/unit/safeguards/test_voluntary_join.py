"""On etcd 3.5.1 to 3.5.19, a join leaves an obstacle to 3.6. Voluntary work says so before it begins."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.hosts.plugin.exercises import assume_outage
from requorum.hosts.procedures.registry import Procedures
from tests.unit.builders import emptied, healthy, members, names
from tests.unit.hosts.procedures.quota.full_members import HEALTHY
from tests.unit.hosts.procedures.quota.full_members import examine as examine
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import EMPTIED, serving
from tests.unit.safeguards.outcome import Result
from tests.unit.safeguards.situation import Situation

TWO = [healthy(number, members(0, 1)) for number in (0, 1)]


def is_warned(procedures) -> bool:
    items = [item for procedure in procedures.active for item in (*procedure.inputs(), *procedure.consequences())]
    return any(label.lower() == "warning" and "obstacle to etcd 3.6" in text for label, text in items)


def with_version(facts, version):
    machine = replace(facts.machine, etcd_version=version, etcdctl_version=version)
    status = facts.api.status and replace(facts.api.status, version=version)
    return replace(facts, machine=machine, api=replace(facts.api, status=status))


@pytest.mark.parametrize("deployment", ["service", "statefulset", "k3s"])
@pytest.mark.parametrize(("third", "expected"), [(serving(), True), (EMPTIED, False)], ids=["voluntary", "failed"])
def test_only_a_voluntary_replacement_is_warned_of(deployment, third, expected, tmp_path, monkeypatch):
    situation = Situation((serving(), serving(), third), flags=Decisions(replace=("etcd-2",)))
    with FAKES[deployment](situation, tmp_path, monkeypatch)._examine("plan", situation.flags, Result()) as managed:
        assert is_warned(managed.procedures) is expected


@pytest.mark.parametrize(("version", "expected"), [("3.4.23", False), ("3.5.16", True), ("3.5.20", False)])
@pytest.mark.parametrize("work", ["drill", "growth", "move"])
def test_a_drill_and_planned_work_warn_on_the_affected_versions(examine, work, version, expected):
    hosts = HEALTHY if work == "drill" else [*TWO, emptied(2)]
    run = examine(*(with_version(facts, version) for facts in hosts), retire=names(0) if work == "move" else ())
    if work == "drill":
        run.request = replace(run.request, drill=True)
        assume_outage(run)
    assert is_warned(Procedures(run)) is expected


def test_a_retirement_without_a_join_leaves_no_obstacle(examine):
    run = examine(*(with_version(facts, "3.5.16") for facts in HEALTHY), retire=names(2))
    assert not is_warned(Procedures(run))
