"""Extract etcd and etcdctl from a container image. The host may have no binaries of its own, or other versions."""

from __future__ import annotations

from requorum.changes import Change
from requorum.changes.snapshot import snapshot_cleanup
from requorum.facts.host import HostFacts
from requorum.runtimes.image_tools import ExtractTools, RemoveTools


def extract_tools(facts: HostFacts) -> list[Change]:
    """Copy the binaries to the host, so that the data can be read and the version determined while no container runs."""
    return [ExtractTools(facts.name, facts.image)] if facts.unit.runtime.uses_image else []


def remove_tools(facts: HostFacts) -> list[Change]:
    """Remove the extracted binaries, and what an interrupted snapshot has left in the data directory."""
    return [RemoveTools(facts.name), *snapshot_cleanup(facts)] if facts.unit.runtime.uses_image else []
