"""etcd in a container that a systemd unit starts with `docker run --env-file=/etc/etcd/etcd.conf`."""

# The methods are documented in `Runtime` and `RuntimeAdvisor`.
# ruff: noqa: D102

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from requorum.changes import Change, ReloadUnits, RemoveFile, SetForce, StartEtcd, WriteFile
from requorum.etcd.config import env_file
from requorum.etcd.config.model import EtcdConfig
from requorum.facts.advisor import ManualStep
from requorum.facts.host import HostFacts
from requorum.parsing.secrets import redact_assignment
from requorum.problems import Problem
from requorum.runtimes.base import check_force_not_set, check_unit_loaded, config_not_read, unforce_steps
from requorum.runtimes.units import UnitRuntime

ARMED = "/run/requorum-force"
"""A container with `--force-new-cluster` may start only while this file exists. A reboot removes it."""

_GUARD = "# Requorum forces a new cluster by etcd.conf, and takes this away with it: no reboot starts etcd with that force.\n"
"""Compared with the file on the host, which an earlier release may have written: do not reword it."""


@dataclass(frozen=True)
class Container(UnitRuntime):
    """The `Runtime` for an etcd that a unit runs with Docker or Podman."""

    def start(self, facts: HostFacts, loading: int) -> list[Change]:
        """Start the unit and poll etcd until it serves, because systemd only sees the Docker client."""
        return [StartEtcd(facts.name, StartEtcd.patience + loading, unit=facts.unit.runtime.unit, poll=True)]

    def force(self, facts: HostFacts) -> list[Change]:
        """Set the variable in the configuration file, as the unit's flags and environment would only reach Docker.

        That file survives a reboot, so a drop-in lets the unit start only while `ARMED` exists.
        """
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
        path = facts.unit.runtime.guard
        return [
            SetForce(facts.name, present=False),
            RemoveFile(facts.name, path),
            ReloadUnits(facts.name, path, present=False),
            RemoveFile(facts.name, ARMED),
        ]

    def parse_config(self, text: str) -> EtcdConfig:
        return env_file.parse(text, by_systemd=False)

    def force_files(self, facts: HostFacts) -> list[str]:
        return [path for path in facts.unit.drop_ins if path == facts.unit.runtime.guard]

    def force_path(self, facts: HostFacts) -> str:
        return facts.conf.path

    def start_advice(self, facts: HostFacts, first: Sequence[ManualStep] = ()) -> str:
        return super().start_advice(facts, [*first, *unforce_steps(facts)])

    def obstacles(self, facts: HostFacts) -> list[Problem]:
        problems = check_unit_loaded(facts)
        if facts.conf.path not in facts.unit.exec_start and not facts.unit.masked:
            problems.append(config_not_read(facts, "--env-file"))
        return [*problems, *check_force_not_set(facts), *self.config_problems(facts)]

    def config_problems(self, facts: HostFacts) -> list[Problem]:
        return [
            Problem(
                "config-quoted-value",
                facts.name,
                f"{path}, line {line}, has quotes or spaces around its value: {redact_assignment(assignment)!r}.",
                "Remove them. Docker passes them to etcd as part of the value.",
            )
            for path, line, assignment in env_file.quoted_assignments(facts.conf)
        ]
