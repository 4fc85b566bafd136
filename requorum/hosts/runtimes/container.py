"""etcd in a container that a systemd unit starts with `docker run` or `podman run`. Quadlet may generate that unit."""

import re
from dataclasses import dataclass, replace

from requorum.common.parsing.env_file import Dialect
from requorum.common.parsing.secrets import redact_assignment
from requorum.common.problems import Problem
from requorum.etcd.config import env_file
from requorum.etcd.config.docker import parse_run
from requorum.etcd.config.unit import UnitSource
from requorum.etcd.config.unit_force import FORCE
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.config import SetForce
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.changes.image_pulls import PULL_COMMAND, PULL_OPTION
from requorum.hosts.changes.service import ReloadUnits, RunEtcd, StartEtcd, StopEtcd
from requorum.hosts.diagnosis.advice import advise_change
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.advisor import ProgramAdvice
from requorum.hosts.runtimes.base import (
    check_force_not_set,
    check_unit_loaded,
    config_not_read,
    kill_if_hung,
    numeric_user,
)
from requorum.hosts.runtimes.engines import DisablePodmanRestarts, DisableRestarts
from requorum.hosts.runtimes.image_tools import ExtractTools
from requorum.hosts.runtimes.units import UnitRuntime, check_forceable
from requorum.run.change import Change

ARMED = "/run/requorum-force"
"""A container with `--force-new-cluster` may start only while this file exists. A reboot removes it."""

_PULLS = "pulls an image when etcd starts. That could change etcd's version, or fail without the registry."

_GUARD = "# Requorum forces a new cluster by etcd.conf, and takes this away with it: no reboot starts etcd with that force.\n"
"""Compared with the file on the host, which an earlier release may have written: do not reword it."""


@dataclass(frozen=True)
class Container(UnitRuntime):
    name = "container"
    env_dialect = Dialect.DOCKER

    def start(self, facts: HostFacts, loading: int) -> list[Change]:
        """Start the unit and poll etcd until it serves, because systemd only sees the Docker client."""
        unit = facts.unit.runtime.unit
        return [StartEtcd(facts.name, StartEtcd.patience + loading, unit=unit, poll=True, keeps_image=True)]

    def run(self, facts: HostFacts) -> list[Change]:
        return [RunEtcd(facts.name, facts.unit.runtime.unit, keeps_image=True)]

    def stop(self, facts: HostFacts) -> list[ScriptChange]:
        runtime, engine, name = facts.unit.runtime, _engine(facts), _restarted_container(facts)
        stop = StopEtcd(facts.name, unit=runtime.unit, container=runtime.container, engine=engine)
        disable = DisablePodmanRestarts if engine == "podman" else DisableRestarts
        kill = kill_if_hung(facts, engine, "unpause", runtime.container)
        return [*kill, stop, disable(facts.name, name)] if name else [*kill, stop]

    def start_at_boot(self, facts: HostFacts) -> list[Change]:
        """Enable the unit, unless it is generated: Quadlet applies the [Install] section by itself."""
        return [] if _quadlet(facts) else super().start_at_boot(facts)

    def is_enabled_by_generator(self, facts: HostFacts) -> bool:
        source = facts.conf.source
        if not isinstance(source, UnitSource) or not source.quadlet:
            return False
        service = source.resolve(facts.conf.texts).service
        return any(service.directives(name, "Install") for name in ("WantedBy", "RequiredBy", "UpheldBy"))

    def extract_tools(self, facts: HostFacts) -> ScriptChange | None:
        return ExtractTools(facts.name, facts.image, _engine(facts))

    def program_advice(self, facts: HostFacts) -> ProgramAdvice:
        remedy = f"Make sure that {_engine(facts).title()} can run the image {facts.image}."
        return replace(super().program_advice(facts), etcd_remedy=remedy)

    def definition_files(self, facts: HostFacts) -> tuple[str, ...]:
        generated = facts.unit.fragment if _quadlet(facts) else None
        return tuple(path for path in super().definition_files(facts) if path != generated)

    def force(self, facts: HostFacts, *, leads_joins: bool = False) -> list[Change]:
        """Set the variable in etcd.conf if Docker passes it on from there; otherwise extend the command under /run.

        etcd.conf survives a reboot, so a drop-in lets the unit start only while `ARMED` exists.
        """
        if not _is_forced_by_conf(facts):
            return super().force(facts, leads_joins=leads_joins)
        path = facts.unit.runtime.guard
        return [
            WriteFile(
                facts.name, path, f"{_GUARD}[Unit]\nAssertPathExists=\nAssertPathExists={ARMED}\n", is_generated=True
            ),
            ReloadUnits(facts.name, path, present=True),
            WriteFile(facts.name, ARMED, "Requorum forces a new cluster, and removes this file.\n", is_generated=True),
            SetForce(facts.name, present=True),
        ]

    def unforce(self, facts: HostFacts) -> list[Change]:
        path, transient = facts.unit.runtime.guard, [] if _is_forced_by_conf(facts) else super().unforce(facts)
        if transient and not facts.conf.forced and path not in facts.unit.drop_ins:
            return transient
        return [
            *transient,
            SetForce(facts.name, present=False),
            RemoveFile(facts.name, path),
            ReloadUnits(facts.name, path, present=False),
            RemoveFile(facts.name, ARMED),
        ]

    def evidence(self, facts: HostFacts) -> str:
        return f"{facts.unit.runtime.unit} runs a container"

    def container_user(self, facts: HostFacts) -> tuple[str, set[str]]:
        """Read Docker's options. The unit's own user runs the Docker client, not etcd."""
        run = parse_run(facts.unit.exec_start)
        user, _, group = run.last("--user").strip("\"'").partition(":")
        return numeric_user(user, group, *(value.strip("\"'") for value in run.options.get("--group-add", ())))

    def force_path(self, facts: HostFacts) -> str:
        return env_file.PATH if _is_forced_by_conf(facts) or facts.conf.forced else facts.unit.runtime.force

    def obstacles(self, facts: HostFacts) -> list[Problem]:
        problems = check_unit_loaded(facts) + self.restart_obstacles(facts)
        if facts.conf.launch is not None:
            return [*problems, *check_forceable(facts), *self.config_problems(facts)]
        if facts.conf.path not in facts.unit.exec_start and not facts.unit.masked:
            problems.append(config_not_read(facts))
        return [*problems, *check_force_not_set(facts), *self.config_problems(facts)]

    def image_problems(self, facts: HostFacts) -> list[Problem]:
        """Also report a pull in a script or a variable. A start suppresses only those in the unit's own commands."""
        source = facts.conf.source
        if not isinstance(source, UnitSource):
            return []
        remedy = "Take the pull out before a recovery, and put it back afterwards."
        return list(source.image_problems) + [
            Problem("image-pulled-at-start", facts.name, f"{path}, line {number}, {_PULLS}", remedy)
            for path, text in facts.conf.texts.items()
            for number, line in enumerate(text.splitlines(), start=1)
            if path not in source.unit_files or line.lstrip().startswith("Environment")
            if re.match(f"[^#]*({PULL_COMMAND}|{PULL_OPTION})", line)
        ]

    def config_problems(self, facts: HostFacts) -> list[Problem]:
        return super().config_problems(facts) + [
            Problem(
                "config-quoted-value",
                facts.name,
                f"{path}, line {line}, has quotes or spaces around its value: {redact_assignment(assignment)!r}.",
                advise_change(
                    facts, f"Remove them. {_engine(facts).title()} passes them to etcd as part of the value.", path
                ),
            )
            for path, line, assignment in env_file.quoted_assignments(facts.conf)
        ]


def _engine(facts: HostFacts) -> str:
    source, container = facts.conf.source, None
    if isinstance(source, UnitSource) and facts.conf.launch is not None:
        container = source.resolve(facts.conf.texts).command.container
    return (container or parse_run(facts.unit.exec_start)).engine


def _quadlet(facts: HostFacts) -> str:
    return facts.conf.source.quadlet if isinstance(facts.conf.source, UnitSource) else ""


def _restarted_container(facts: HostFacts) -> str:
    """Return the name of etcd's container if it has a restart policy; otherwise an empty string."""
    source = facts.conf.source
    if not isinstance(source, UnitSource) or facts.conf.launch is None:  # OpenShift's unit
        policy = parse_run(facts.unit.exec_start).last("--restart")
        return facts.unit.runtime.container if policy not in ("", "no") else ""
    container = source.resolve(facts.conf.texts).command.container
    return container.name if container is not None and container.restarts else ""


def _is_forced_by_conf(facts: HostFacts) -> bool:
    """Return whether Requorum's lines in etcd.conf force etcd, in a container that only systemd restarts."""
    source, texts, path = facts.conf.source, facts.conf.texts, env_file.PATH
    if not isinstance(source, UnitSource):
        return True
    if path not in texts or facts.conf.launch is None or path not in facts.conf.launch.env_files:
        return False
    forced = source.resolve({**texts, path: env_file.FORCE_LINES + texts[path]})
    container = forced.command.container
    return forced.values.get(FORCE) == "true" and container is not None and not container.restarts
