"""Fence a host: stop etcd so that nothing restarts it, not even a reboot."""

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.runtimes.registry import runtime_of
from requorum.run.change import Change


def fence_host(facts: HostFacts) -> list[Change]:
    """Fence the host and stop etcd. A leftover `--force-new-cluster` is removed first, because it overrides the fence."""
    runtime = runtime_of(facts)
    return [*(runtime.unforce(facts) if facts.unit.forced else []), *runtime.fence(facts)]


def unfence_host(facts: HostFacts) -> list[Change]:
    """Allow etcd to start again."""
    return runtime_of(facts).unfence(facts)


def restore_fence(facts: HostFacts) -> list[Change]:
    """Undo `fence_host` and `unfence_host`.

    A fence that was there before the recovery stays, or is put back if etcd is down. It is not put back under a running
    member: there it had no effect so far, and would block the next start.
    """
    baseline = facts.baseline
    if baseline is None:
        return []
    if baseline.fenced:
        return runtime_of(facts).fence(facts) if facts.fence_lifted else []
    return runtime_of(facts).unfence(facts) if baseline.starts else runtime_of(facts).unfence_only(facts)
