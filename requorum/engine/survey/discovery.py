"""The first part of a host's survey: find out how it runs etcd. Changes nothing."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import TypeVar

from requorum.engine.survey.foreign import refuse_foreign
from requorum.etcd.config.compose.project import Project
from requorum.facts.deployment import config_files, discovery
from requorum.facts.deployment.discovery_errors import UnreadFileError
from requorum.facts.deployment.resolve import Deployment, interpret
from requorum.remote import Remote, RemoteError
from requorum.remote.answers import NOT_UNDERSTOOD, parse_answer

Found = TypeVar("Found")

_CHECK_SYSTEMD = (
    f"{NOT_UNDERSTOOD}\nTo see whether systemd runs on the host and responds:\n  systemctl is-system-running"
)


@dataclass(frozen=True, slots=True)
class Hints:
    """What the inventory says about a host's deployment. An empty value is discovered."""

    unit: str = ""
    bin_dir: str = ""


def discover(name: str, remote: Remote, unit: str = "", peers: Iterable[Project] = ()) -> Deployment:
    """Return how a host runs its member. Raises DiscoveryError or RemoteError.

    It takes one round trip. Only a container, `refuse_foreign`, and a file whose path is assembled from variables, take more.
    `peers` are the Compose projects of the other hosts, for a host whose container was removed.
    """
    found = replace(_read(name, remote, discovery.command(unit), discovery.parse), peer_projects=tuple(peers))
    refuse_foreign(name, remote, found, unit)
    while True:
        try:
            return interpret(name, found, unit)
        except UnreadFileError as error:
            files = _read(name, remote, config_files.command(error.paths, error.questions), config_files.parse)
            files |= config_files.Files(missing=tuple(path for path in error.paths if path not in files))
            found = replace(found, files=found.files | files)


def _read(name: str, remote: Remote, command: str, parse: Callable[[str], Found]) -> Found:
    output = remote.batch({"discovery": command})["discovery"]
    return parse_answer(name, output, parse, "the units that run etcd", _CHECK_SYSTEMD, RemoteError)
