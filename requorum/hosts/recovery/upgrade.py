"""Look for obstacles to etcd 3.6 in a check of hosts."""

from collections.abc import Sequence

from requorum.etcd.api.responses import Member
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.run import Run
from requorum.plugin.steps.checks import report_upgrade
from requorum.run.upgrade import ServingMember


def verify_upgrade(cluster: Cluster) -> None:
    """Be the step that warns of what would break an upgrade to etcd 3.6."""
    members: dict[str, ServingMember | None] = dict.fromkeys(cluster.diagnosis.members)
    for facts in cluster.reached:
        if facts.api.is_healthy and facts.api.status and facts.api.members:
            members[facts.name] = _present(cluster.run, facts, facts.api.status.version, facts.api.members.members)
    report_upgrade(members)


def _present(run: Run, facts: HostFacts, version: str, listed: Sequence[Member]) -> ServingMember:
    return ServingMember(run.remotes[facts.name], version, listed, facts.conf.snap_dir, facts.conf.wal_dir)
