"""Recognize a lost host that still has etcd's settings, but on which etcd can be neither started nor fenced."""

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import HostWithoutMember


def as_retired(facts: HostFacts) -> HostWithoutMember | None:
    """Return such a host as one without a member, which a run leaves alone; None for any other host."""
    if facts.processes or facts.unit.is_running:
        return None  # It may take part in the old cluster, so it has to be stopped.
    if facts.marker:
        return None  # A recovery has begun to change it, and has to finish there.
    reason = _find_reason(facts)
    if not reason:
        return None
    folders = list(facts.machine.nearby_data)
    if facts.conf.data_dir and (facts.has_data or facts.machine.has_database):
        folders.insert(0, f"{facts.conf.data_dir}/member")
    advice = "To let it join, restore its definition of etcd."
    return HostWithoutMember(facts.name, reason, advice, neighbours=tuple(facts.neighbours), folders=tuple(folders))


def _find_reason(facts: HostFacts) -> str:
    unit = facts.unit
    if unit.runtime.manifest_missing:
        return "the manifest of its pod is missing"
    if unit.masked:  # systemd would not load a fence.
        return f"{unit.runtime.unit} is masked"
    if unit.load == "not-found":
        return f"{unit.runtime.unit} does not exist"
    if not facts.conf.data_dir:
        return "its settings name no data directory"
    return ""
