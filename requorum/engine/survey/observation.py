"""Observe the settings of a member whose definition Requorum cannot edit. Changes nothing."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.observed import RECORD, Launcher, ObservedSource
from requorum.facts.containers.docker import Container
from requorum.facts.deployment.discovery import Discovered
from requorum.remote import Remote


@dataclass(frozen=True)
class Started:
    """A command that a launcher runs, and that may lead to etcd."""

    line: str
    directory: str = ""
    user: str = ""
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)


def recorded_launcher(found: Discovered) -> Launcher | None:
    """Return the launcher that a recovery has saved on the host; None if there is none."""
    text = found.files.texts.get(RECORD)
    return Launcher(**json.loads(text)["launcher"]) if text else None


def observe(
    name: str,
    remote: Remote,
    found: Discovered,
    launcher: Launcher,
    container: Container | None,
    commands: Sequence[Started],
    given: Mapping[str, str],
    peers: Sequence[EtcdConfig],
) -> ObservedSource:
    """Return the settings of a host's member. Raises DiscoveryError or RemoteError."""
    raise NotImplementedError
