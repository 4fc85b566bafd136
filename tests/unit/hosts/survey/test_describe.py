"""How a host is described in the journal and the report."""

from dataclasses import replace

import pytest

from requorum.hosts.launchers.facts.runtime import PARKED
from requorum.hosts.launchers.facts.service import Unit
from requorum.hosts.survey.describe import describe_host
from tests.unit.builders import data, facts, members, node, peer, recovery_marker, stopped, unit
from tests.unit.pods import container_unit, pod_unit


@pytest.mark.parametrize(
    ("unit", "text"),
    [
        (
            unit(),
            "service: etcd.service runs it, and there is neither /etc/origin/node/pods/etcd.yaml nor etcd_container.service",
        ),
        (container_unit(), "container: etcd_container.service runs a container"),
        (pod_unit(), "static-pod: its manifest is /etc/origin/node/pods/etcd.yaml"),
        (pod_unit(PARKED), "static-pod: its manifest is /etc/origin/node/pods-stopped-requorum/etcd.yaml"),
    ],
    ids=["service", "container", "pod", "parked"],
)
def test_runtime_is_described_with_its_evidence(unit: Unit, text: str) -> None:
    assert ("runs as", text) in describe_host(facts(0, unit=unit))


@pytest.mark.parametrize(("removed", "label"), [((), "to be forced"), ((1, 2), "was forced")])
def test_force_is_reported_only_once_it_has_happened(removed: tuple[int, ...], label: str) -> None:
    """It is recorded beforehand, so a run that is killed in between has not forced anything."""
    left = tuple(member for member in members(0, 1, 2) if member.id not in map(node, removed))
    marker = replace(recovery_marker(), members=tuple(f"{node(n):x} {peer(n)}" for n in (0, 1, 2)))
    found = replace(stopped(0, data(0, left, removed=tuple(map(node, removed)))), forced_by=marker)
    assert [name for name, _ in describe_host(found) if name.endswith("forced")] == [label]
