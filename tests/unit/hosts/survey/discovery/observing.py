"""Observe a member whose files and process are on this machine."""

from types import SimpleNamespace

from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.observation_commands import Started
from requorum.hosts.launchers.facts.observed import RECORD, Launcher, ObservedSource
from requorum.hosts.survey.discovery.observation import observe
from requorum.remote.probes.files import Files
from tests.unit.local_shell import LocalShell


class FakeRemote(LocalShell):
    host = SimpleNamespace(address="192.0.2.1")


def look(
    line="opaque", *, pid=0, log=None, record="", given=None, peers=(), container=None, remote=None
) -> ObservedSource:
    found = Discovered(files=Files({RECORD: record}), processes={pid: ""} if pid else {})
    launcher = Launcher(
        "commands", "the launcher", line, "stop", log_files=(str(log),) if log else (), has_operators_commands=True
    )
    return observe("etcd-1", remote or FakeRemote(), found, launcher, container, [Started(line)], given or {}, peers)


def as_flags(settings) -> str:
    return " ".join(f"--{name} {value}" for name, value in settings.items())
