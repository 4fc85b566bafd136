"""Today's code resumes or aborts the recovery that each release has left unfinished.

The release's markers, fences and edits are put on fake hosts, which have the data of the safeguards' cluster.
"""

import json
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest

from requorum import inventory
from requorum.common.request import Request
from requorum.hosts.facts import marker
from requorum.hosts.launchers.facts import service
from requorum.run.verdict import Verdict
from tests.unit.compat.recordings import CONF, Place, Recording
from tests.unit.safeguards.fake_hosts import FakeHosts, FakeRemote
from tests.unit.safeguards.hazards import CURRENT, stopped
from tests.unit.safeguards.launchers import Unit
from tests.unit.safeguards.outcome import Result
from tests.unit.safeguards.situation import NAMES, Situation

pytestmark = pytest.mark.slow

SITUATION = Situation((stopped(), stopped(None), stopped(None)))


class InterruptedRemote(FakeRemote):
    """A host with the files of an unfinished recovery. It finds them only where today's code looks."""

    def __init__(self, cluster: FakeHosts, host: Any, files: dict[str, str]) -> None:
        super().__init__(cluster, host)
        self._files = files
        self._launcher.files[CONF] = files[CONF]

    def _read_markers(self) -> list[str]:
        unfinished = self._files.get(marker.PATH, "")
        forced = self._files.get(marker.FORCED_PATH, "")
        return [unfinished, "--- forced ---", forced, "--- restored ---"]

    def _read_unit(self) -> list[str]:
        drop_ins = [path for path in self._files if "/etcd.service.d/" in path]
        lines = [*super()._read_unit(), f"DropInPaths={' '.join(drop_ins)}"]
        if service.FENCE in self._files:
            lines.append("OurFence=yes")
        if service.FORCE in self._files:
            lines.append("OurForce=yes")
        return lines


class InterruptedHosts(FakeHosts):
    def __init__(self, recording: Recording, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__("service", SITUATION, directory, monkeypatch)
        members = {member["name"]: member for member in json.loads(CURRENT.answer(NAMES[0], "members"))["members"]}
        places = []
        for name in NAMES:
            conf = Unit(name, SITUATION).files[CONF]
            places.append(Place(name, members[name]["peerURLs"][0], members[name]["ID"], conf))
        self.name = recording.cluster
        self.files = recording.transplant(places)

    def connect(self) -> dict[str, Any]:
        keys = super().connect()
        self.monkeypatch.setattr(
            "requorum.hosts.recovery.run.Remote",
            lambda host, **options: InterruptedRemote(self, host, self.files[host.name]),
        )
        return keys | {"cluster": self.name}

    def examine(self, mode: str, result: Result) -> AbstractContextManager[Any]:
        return self.survey(mode, Request(), inventory.load(self.write_inventory(self.directory)), result)


@pytest.fixture
def hosts(recording: Recording, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> InterruptedHosts:
    return InterruptedHosts(recording, tmp_path, monkeypatch)


def test_the_recovery_is_resumed(recording: Recording, hosts: InterruptedHosts) -> None:
    result = Result()
    with hosts.examine("recovery", result) as cluster:
        hosts.conclude(cluster, result)
        assert result.errors == []
        diagnosis = cluster.run.current_diagnosis
        assert (diagnosis.verdict, diagnosis.survivor) == (Verdict.LOST, NAMES[0])
        assert cluster.run.recovery == recording.killed.name
    assert (result.plan.revision, result.plan.replaces) == (CURRENT.revision(), NAMES[1:])


def test_the_recovery_is_rolled_back(recording: Recording, hosts: InterruptedHosts) -> None:
    with hosts.examine("abort", Result()) as cluster:
        plan = cluster.run.rollback_plan
        assert (plan.recovery, plan.hosts, plan.problems) == (recording.killed.name, NAMES, ())
        survivor, *others = cluster.run.reached.values()
    assert survivor.unit.forced
    assert survivor.baseline.starts
    assert survivor.baseline.changed_files(survivor.conf) == [CONF]
    for facts in others:
        assert (facts.unit.fenced, facts.baseline.fenced, facts.baseline.starts) == (True, False, False)
        assert facts.baseline.changed_files(facts.conf) == []
