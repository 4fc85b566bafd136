"""One class and one line in the registry add a launcher. The toy supervisor here has one file for each service."""

from pathlib import Path

import pytest

from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.hosts.launchers.facts.launcher_questions import answers_about
from requorum.hosts.launchers.facts.observation_commands import Started
from requorum.hosts.launchers.facts.observed import Launcher, parse_record
from requorum.hosts.launchers.kinds import registry
from requorum.hosts.launchers.kinds.base import LauncherKind
from requorum.hosts.launchers.kinds.search import Clues, Recognized, Search, read_definition
from requorum.hosts.survey.discovery.discover import discover
from requorum.inventory.model import Launching
from tests.unit.builders import leaderless
from tests.unit.etcd.units import flags, unit
from tests.unit.hosts.diagnosis.observed_members import observed
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import SYSTEM
from tests.unit.hosts.launchers.facts.supervised_member import SETTINGS

DEFINITION = "/etc/toy/etcd"


class Toy(LauncherKind):
    name = "toy"
    daemon = "toyd"

    def questions(self, discovered: Discovered) -> str:
        return f'[ ! -f {DEFINITION} ] || answer "toy etcd" "$(cat {DEFINITION})"\n'

    def recognize(self, search: Search, choices: list[Recognized]) -> list[Recognized]:
        for service, command in answers_about(search.discovered.files, "toy").items():
            launcher = Launcher(self.name, f"the toy service {service}", f"toy up {service}", f"toy down {service}")
            definition = read_definition(search.discovered, [DEFINITION], [Started(command)])
            choices = [*choices, Recognized.of(launcher, definition)]
        return choices

    def find_rivals(self, discovered: Discovered, clues: Clues, unit: str, conf: EtcdConfig) -> dict[str, str]:
        return {f"the toy service {service}": "" for service in answers_about(discovered.files, "toy")}

    def stop_and_reload_command(self, launcher: Launcher) -> str:
        return f"{launcher.stop} && toy reload"


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeSystemdHost:
    monkeypatch.setattr(registry, "KINDS", (Toy, *registry.KINDS))
    host = FakeSystemdHost(tmp_path)
    host.write({DEFINITION: "/opt/kv/run.sh", "/opt/kv/run.sh": "#!/bin/sh\n/opt/kv/etcd --data-dir /data\n"})
    return host


def test_it_is_recognized_and_recorded(host: FakeSystemdHost) -> None:
    source = discover("h", host, given=Launching(settings=SETTINGS)).source
    files = (DEFINITION, "/opt/kv/run.sh")
    assert source.launcher == Launcher("toy", "the toy service etcd", "toy up etcd", "toy down etcd", files=files)
    assert parse_record(source.record()).launcher == source.launcher


def test_its_commands_reach_the_plan_and_the_advice(host: FakeSystemdHost) -> None:
    launcher = discover("h", host, given=Launching(settings=SETTINGS)).source.launcher
    facts = observed(leaderless(0), launcher)
    assert facts.advisor.stop(facts)[-1].command == "toy down etcd"
    assert facts.advisor.restart_command(facts).endswith("toy up etcd")
    assert "toy down etcd && toy reload" in advise_edit(facts, {"force-new-cluster": None})


def test_it_is_not_overlooked_beside_a_unit_while_its_daemon_runs(host: FakeSystemdHost) -> None:
    host.write({f"{SYSTEM}/etcd.service": unit(f"ExecStart=/usr/bin/etcd {flags()}")})
    host.state("etcd.service", "failed", "enabled")
    assert discover("h", host).unit == "etcd.service"
    host.process(7, "/system.slice/toy.service", name="toyd")
    with pytest.raises(DiscoveryError, match="both a unit .* and the toy service etcd"):
        discover("h", host)
