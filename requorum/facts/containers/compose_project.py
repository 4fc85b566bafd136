"""Work out the Compose project of a host without a container, from where its peers have theirs.

`docker compose down` removes the container, and with it the labels that name the project.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

import yaml

from requorum.etcd.config.compose.project import Project
from requorum.facts.containers.docker import Signs, is_member_command

_MAIN = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDES = tuple(f"{stem}.override.{end}" for stem in ("compose", "docker-compose") for end in ("yml", "yaml"))
"""Without `-f`, Compose reads the first file of each of these two lists that exists."""


def like_peers(peers: Sequence[Project], read: Callable[[str], str | None]) -> Project | None:
    """Return the project that this host has at its peers' paths; None unless there is exactly one, with one etcd.

    `read` returns the content of a file on the host, or None if there is none.
    """
    found = set()
    for peer in peers:
        files = peer.files
        defaults = [[f"{peer.directory}/{name}" for name in names] for names in (_MAIN, _OVERRIDES)]
        if set(files) <= {path for paths in defaults for path in paths}:
            files = tuple(filter(None, (next(filter(read, paths), "") for paths in defaults)))
        if all(read(path) is not None for path in (*files, *peer.env_files)):
            found |= {replace(peer, files=files, service=name) for name in member_services(files, read)}
    return found.pop() if len(found) == 1 else None


def member_services(files: Sequence[str], read: Callable[[str], str | None]) -> set[str]:
    """Return the services in a project's files that run a member."""
    found = [one for path in files for one in _etcd_services(read(path) or "")]
    return {name for name, signs in found if not any(signs.is_sidecar_of(other) for _, other in found)}


def _etcd_services(text: str) -> Iterator[tuple[str, Signs]]:
    """Yield the services of a Compose file that may run etcd. Compose itself reports a file that is invalid."""
    try:
        document = yaml.load(text, yaml.BaseLoader)  # It builds only strings, and ignores tags such as `!reset`.
    except (yaml.YAMLError, RecursionError):
        return
    services = document.get("services") if isinstance(document, dict) else None
    for name, service in services.items() if isinstance(services, dict) else ():
        if signs := _signs(name, service):
            yield name, signs


def _signs(name: str, service: object) -> Signs | None:
    if not isinstance(service, dict):
        return None
    image, parts = service.get("image"), (service.get("entrypoint"), service.get("command"))
    words = [word for part in parts for word in (part if isinstance(part, list) else [part]) if isinstance(word, str)]
    # If the image comes from a variable, an anchor or another file, the service's name stands in for it.
    if not is_member_command(image if isinstance(image, str) and not image.startswith("$") else name, words):
        return None
    return Signs(" ".join(words), str(service.get("environment")))
