"""Facts of a member whose settings were observed, and cannot be edited."""

from dataclasses import replace

from requorum.etcd.config.model import Launch, Setting
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.observed import Launcher, ObservedSource
from requorum.hosts.runtimes.data_only.runtime import DataOnlyProgram

DOCKER = Launcher(
    "container",
    "the Docker container etcd",
    "docker start etcd",
    "docker stop etcd",
    engine="docker",
    restart_policy="always",
    reuses_container=True,
)


def observed(facts: HostFacts, launcher: Launcher = DOCKER, **more: str) -> HostFacts:
    values = {setting: facts.conf.get(setting) for setting in facts.conf.settings}
    values |= {setting.replace("_", "-"): value for setting, value in more.items()}
    settings = {setting: Setting(value, "the log", 0, f"--{setting}") for setting, value in values.items()}
    source = ObservedSource(launcher, Launch("/usr/bin/etcd", container="etcd" if launcher.engine else ""), settings)
    return replace(facts, conf=source.parse({}), unit=replace(facts.unit, advisor=DataOnlyProgram()))
