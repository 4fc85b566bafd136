"""Plan the runbook's steps for a stacked control plane."""

from collections.abc import Iterable
from pathlib import Path

from requorum.hosts.clients.kubernetes import manifest
from requorum.hosts.clients.kubernetes.facts import COMPONENTS, ControlPlaneHost
from requorum.hosts.clients.kubernetes.fixture import ControlPlane
from requorum.hosts.diagnosis.client_hosts import ClientSurvey
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.run import Run
from requorum.run.change import Change
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import survey
from tests.unit.hosts.clients.kubernetes.hosts import LOOPBACK, manifest_text
from tests.unit.hosts.diagnosis.masters_and_nodes import run_on


def state(*urls: str, original: tuple[str, ...] = (), **more: object) -> ControlPlaneHost:
    config = manifest.parse(manifest_text(*urls))
    assert config is not None
    return ControlPlaneHost(config, manifest.parse(manifest_text(*original)), **more)  # type: ignore[arg-type]


def stacked(facts: HostFacts, *, stopped: bool = False, **more: object) -> HostFacts:
    one = state(LOOPBACK, **more)
    return with_clients(facts, one.stopped(COMPONENTS) if stopped else one)


class Plan:
    def __init__(
        self,
        folder: Path,
        hosts: Iterable[HostFacts | UnreachableHost],
        client_hosts: ClientSurvey | None = None,
        lost: tuple[int, ...] = (),
    ) -> None:
        self.run: Run = run_on(folder, survey(*hosts), client_hosts or {}, lost=lost)
        self.run.make_model()
        self.plane, self.verdict = ControlPlane(self.run), self.run.current_diagnosis.verdict

    def apply(self, changes: list[Change]) -> list[str]:
        self.run.executor("step").apply(changes)
        return [type(change).__name__ for change in changes]

    def state(self, host: str) -> ControlPlaneHost:
        return self.plane.now(ClientHost(self.run, host))
