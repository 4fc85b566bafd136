"""Operations on etcd and etcdctl of an image: the host may have none, or others."""

from __future__ import annotations

from requorum.changes import Change
from requorum.facts.host import HostFacts
from requorum.platforms.openshift.snapshot import RemoveSnapshotByOc
from requorum.runtimes.image_tools import ExtractTools, RemoveTools


def extract_tools(facts: HostFacts) -> list[Change]:
    """Have them on the host while no container runs: they read its data, and tell the version once no container is left."""
    return [] if facts.unit.runtime.kind == "service" else [ExtractTools(facts.name, facts.image)]


def remove_tools(facts: HostFacts) -> list[Change]:
    """Remove them, and what an interrupted snapshot has left beside the data."""
    left = [RemoveSnapshotByOc(facts.name, facts.conf.data_dir)] if facts.by_oc else []
    return [] if facts.unit.runtime.kind == "service" else [RemoveTools(facts.name), *left]
