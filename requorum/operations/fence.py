"""The fence: etcd stopped so that it cannot come back by itself, not even by a reboot."""

from __future__ import annotations

from requorum.changes import Change
from requorum.facts.host import HostFacts
from requorum.runtimes.registry import runtime_of


def fence_host(facts: HostFacts) -> list[Change]:
    """Stop etcd here for good. A force that a run has left on its start path goes first: it voids the fence."""
    way = runtime_of(facts)
    return [*(way.unforce(facts) if facts.unit.forced else []), *way.fence(facts)]


def unfence_host(facts: HostFacts) -> list[Change]:
    """Let etcd start here again."""
    return runtime_of(facts).unfence(facts)


def restore_fence(facts: HostFacts) -> list[Change]:
    """Undo `raise_fence` and `lift_fence`: a fence that the recovery found stays, or is raised again where etcd is down.

    Not beside a member that lives: what was left there had no effect before its next start, and would have then.
    """
    found = facts.marker.found if facts.marker else None
    if found is None:
        return []
    if found.fenced:
        return runtime_of(facts).fence(facts) if facts.fence_lifted else []
    return runtime_of(facts).unfence(facts) if found.starts else runtime_of(facts).unfence_only(facts)
