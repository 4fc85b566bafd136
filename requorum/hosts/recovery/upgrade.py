"""Look for obstacles to etcd 3.6 on hosts, in a check and after a recovery."""

from collections.abc import Iterable, Sequence

from requorum.etcd.api.responses import Member
from requorum.etcd.storage.errors import DataError
from requorum.etcd.upgrade import describe_obstacles, is_before_upgrade
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.run import Run
from requorum.plugin.steps.checks import report_upgrade
from requorum.plugin.steps.step import current_step
from requorum.remote import RemoteError
from requorum.run.upgrade import ServingMember, read_member_obstacles


def verify_upgrade(cluster: Cluster) -> None:
    """Be the step that warns of what would break an upgrade to etcd 3.6."""
    members: dict[str, ServingMember | None] = dict.fromkeys(cluster.diagnosis.members)
    for facts in cluster.reached:
        if facts.api.is_healthy and facts.api.status and facts.api.members:
            members[facts.name] = _present(cluster.run, facts, facts.api.status.version, facts.api.members.members)
    report_upgrade(members)


def upgrade_notes(diagnosis: HostDiagnosis, hosts: Iterable[HostFacts]) -> list[str]:
    """Return the warnings about the survivor's database, if this recovery may have changed the members."""
    run = current_step().run
    survivor = next((facts for facts in hosts if facts.name == diagnosis.survivor), None)
    if not isinstance(run, Run) or survivor is None or not is_before_upgrade(survivor.machine.etcd_version):
        return []
    may_have_changed_members = diagnosis.joiners or diagnosis.snapshot or survivor.marker
    if not may_have_changed_members or diagnosis.lacks_login:
        return []
    try:
        listed = EtcdMember(run, survivor.name).members.members
        obstacles = read_member_obstacles(_present(run, survivor, survivor.machine.etcd_version, listed))
    except DataError, RemoteError:
        return []  # The recovery is complete, and `check` looks again.
    return [f"{problem.summary} {problem.remedy}" for problem in describe_obstacles({"": obstacles})]


def _present(run: Run, facts: HostFacts, version: str, listed: Sequence[Member]) -> ServingMember:
    return ServingMember(run.remotes[facts.name], version, listed, facts.conf.snap_dir, facts.conf.wal_dir)
