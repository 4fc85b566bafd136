"""Where the named volumes of Docker and Podman are on the host."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple


class Volume(NamedTuple):
    """What a container engine reports about a named volume."""

    path: str
    """Its directory on the host; empty if it has none while no container runs."""
    exists: bool = True
    """If it does not, `path` is where the engine would create it."""


def directory_of(mount_point: str, driver: str, options: Mapping[str, str]) -> str:
    """Return a volume's directory on the host; empty if the engine mounts it only while a container runs."""
    if driver != "local":
        return ""
    if not options.get("device"):
        return mount_point
    return options["device"] if {"bind", "rbind"} & set(options.get("o", "").split(",")) else ""
