"""Could this cluster be recovered, if it lost its quorum today? Read-only; of use every day."""

from __future__ import annotations

from requorum.diagnosis.hazards.deleted_data import deleted_data_warning
from requorum.diagnosis.health import check_compatible
from requorum.diagnosis.preflight import check_backup_not_shared, check_host, unknown_version_notes
from requorum.engine.client_host import ClientHost
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.platforms.openshift.fixture import Masters
from requorum.plugin import ALWAYS, ANSWERS, note, precondition, step


@step(20, "The host could be recovered", on="reached", when=ALWAYS, parallel=True)
def test_fit(etcd: EtcdMember, cluster: Cluster) -> None:
    """Root, etcdctl, a service that reads etcd.conf, room for a backup of twice the data."""
    with precondition("a host that can be changed safely"):
        problems = check_host(etcd.surveyed, cluster.backup.directory)
        problems += check_backup_not_shared(etcd.surveyed, cluster.reached, cluster.backup.directory)
        assert not problems, "\n".join(problems)
    for line in unknown_version_notes(etcd.surveyed):
        note(line)


@step(21, "The host could join the others", on="reached", when=ALWAYS, parallel=True)
def test_could_join(etcd: EtcdMember, cluster: Cluster) -> None:
    """One version, names of their own, clocks within some seconds."""
    with precondition("a host that can become a member beside any other"):
        problems = check_compatible(etcd.surveyed, cluster.reached)
        assert not problems, "\n".join(problems)


@step(22, "The host reaches the others", on="reached", when=ALWAYS, parallel=True)
def test_reaches_others(etcd: EtcdMember, cluster: Cluster) -> None:
    """Peers talk on port 2380, both ways; a port that is closed is reached, one behind a firewall is not."""
    with precondition("a way to every other host's peer port", otherwise="open port 2380 between the hosts"):
        others = [cluster.member(facts.name) for facts in cluster.reached if facts.name != etcd.name]
        unreached = [place for other in others for place in etcd.unreachable_peer_urls(other)]
        assert not unreached, f"not reached from here: {', '.join(unreached)}"


@step(23, "The master could be taken along", on="masters", when=ALWAYS, parallel=True)
def test_master_fit(client: ClientHost, masters: Masters) -> None:
    """What names members in its configuration is understood, and what its API is asked with is there."""
    with precondition("a master whose configuration names hosts of the inventory, with its tools and certificates"):
        problems = masters.problems(client.name)
        assert not problems, "\n".join(problems)
    moved = " && ".join(masters.surveyed(client.name).moved)
    with precondition("the manifests of its API and controllers where the node service runs them", otherwise=moved):
        assert not moved, "they were moved out"


@step(24, "The data directory is what etcd works with", on="members", when=ANSWERS, parallel=True)
def test_data_is_there(etcd: EtcdMember) -> None:
    """A member whose directory was deleted or replaced answers until its next restart, and has lost everything then."""
    danger, cure = deleted_data_warning(etcd.surveyed)
    with precondition("the database and the log that etcd has open, in the directories of etcd.conf", otherwise=cure):
        assert not danger, danger
