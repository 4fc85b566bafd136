"""Could the cluster be recovered if it lost quorum today? These checks change nothing and can run every day."""

from __future__ import annotations

from requorum.api import (
    ALWAYS,
    ANSWERS,
    Cluster,
    EtcdMember,
    Role,
    check_backup_not_shared,
    check_compatible,
    check_data_directory,
    check_host,
    check_reaches_peer,
    note_each,
    precondition,
    require,
    step,
    unknown_version_notes,
)


@step(20, "The host could be recovered", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_could_be_changed(etcd: EtcdMember, cluster: Cluster) -> None:
    """A recovery needs root, etcdctl, a service that reads etcd's configuration, and room for twice the data."""
    with precondition("the host can be changed safely"):
        problems = check_host(etcd.surveyed, cluster.backup.directory)
        problems += check_backup_not_shared(etcd.surveyed, cluster.reached, cluster.backup.directory)
        require(problems)
    note_each(unknown_version_notes(etcd.surveyed))


@step(21, "The host could join the others", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_could_join(etcd: EtcdMember, cluster: Cluster) -> None:
    """Members need the same etcd version, distinct names, and clocks within a few seconds of each other."""
    with precondition("the host is compatible with every other host"):
        require(check_compatible(etcd.surveyed, cluster.reached))


@step(22, "The host reaches the others", on=Role.REACHED, when=ALWAYS, parallel=True)
def test_reaches_others(etcd: EtcdMember, cluster: Cluster) -> None:
    """Peers connect in both directions. A port without a listener passes this check; one behind a firewall does not."""
    with precondition("the host can reach every other host's peer port"):
        peers = [cluster.member(facts.name) for facts in cluster.reached if facts.name != etcd.name]
        require(problem for peer in peers for problem in check_reaches_peer(etcd, peer))


@step(24, "etcd's open files are still on disk", on=Role.MEMBERS, when=ANSWERS, parallel=True)
def test_data_is_on_disk(etcd: EtcdMember) -> None:
    """A member whose data directory was deleted or replaced keeps serving, and loses everything at its next restart."""
    with precondition("the database and WAL that etcd has open are in its configured directories"):
        require(check_data_directory(etcd.surveyed))
