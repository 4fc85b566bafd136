"""Steps for Flannel: keep flanneld's endpoints in line with the member list, and verify its leases."""

import requorum.internal as internal
from requorum.api import (
    ACTS,
    Cluster,
    Host,
    Role,
    action,
    note_each,
    postcondition,
    precondition,
    require,
    step,
    wait_for,
    wait_until,
    wait_until_healthy,
)


@step(17, "Check Flannel's configuration", on=Role.FLANNEL, when=ACTS, parallel=True, read_only=True)
def test_flannel(host: Host, flannel: internal.FlannelHosts) -> None:
    """Flannel has its own list of etcd endpoints, and keeps its data in the v2 store."""
    with precondition("flanneld's endpoints are hosts of the inventory, and docker is not waiting for flanneld"):
        require(flannel.problems(host.client))
    note_each(flannel.notes(host.client))


@step(35, "Point Flannel at remaining members", on=Role.FLANNEL, when=ACTS, parallel=True)
def test_flannel_remaining_members(host: Host, cluster: Cluster, flannel: internal.FlannelHosts) -> None:
    """The restart follows in step 71, once every available host is a member again."""
    restart = cluster.is_replaced or host.client.was_unreachable
    with action(
        "edit /etc/sysconfig/flanneld, and record the leases and the pending restart",
        otherwise="Check the host for a full or read-only file system, correct it, and rerun.\n"
        "A host without etcd can instead be removed from the inventory. Edit and restart its flanneld manually afterwards.",
    ) as executor:
        executor.apply(flannel.set_endpoints(host.client, flannel.remaining, restart=restart))
    with postcondition("flanneld's endpoints are exactly the remaining members"):
        assert flannel.endpoint_hosts(host.client) == set(flannel.remaining)


@step(70, "Point Flannel at all members", on=Role.FLANNEL, when=ACTS, parallel=True)
def test_flannel_all_members(host: Host, flannel: internal.FlannelHosts) -> None:
    """List every member again, in the order that this host originally had."""
    with action("edit /etc/sysconfig/flanneld, and record the leases and the pending restart") as executor:
        executor.apply(flannel.set_all_endpoints(host.client))
    with postcondition("flanneld's endpoints are exactly the members"):
        require(flannel.disagreements(host.client))


@step(71, "Restart flanneld", on=Role.FLANNEL, when=ACTS)
def test_restart_flannel(host: Host, flannel: internal.FlannelHosts) -> None:
    """Restart a running flanneld once, one host at a time. A new subnet also restarts docker and a containerized etcd."""
    otherwise = (
        "Only Flannel is left to do. Inspect it on that host, correct the fault, and rerun:\n"
        "systemctl status flanneld\njournalctl -u flanneld"
    )
    with action("restart flanneld and find its lease in etcd", otherwise=otherwise) as executor:
        should_run = flannel.now(host.client).should_run and not flannel.is_network_lost(host.client)
        executor.apply(flannel.restart(host.client))
    with postcondition("flanneld is running, if it was restarted", otherwise=otherwise):
        if executor.began and should_run:
            wait_until(lambda: host.service("flanneld.service").is_running, timeout=30)
    with postcondition("the cluster has quorum, including this host's member if it has one", otherwise=otherwise):
        wait_until_healthy(flannel.nearest_member(host.client))
    with postcondition("every recorded lease still exists or has expired"):
        wait_for(lambda: flannel.lost_leases(host.client), [], timeout=15)
        note_each(flannel.expired_leases(host.client))


@step(72, "Remove Flannel's saved state", on=Role.FLANNEL, when=ACTS, parallel=True)
def test_remove_saved_flannel_state(host: Host, cluster: Cluster, flannel: internal.FlannelHosts) -> None:
    """The saved configuration is kept while a host is missing, because it has this host's order of members."""
    with action("remove the recorded leases, and the saved configuration if every host is a member") as executor:
        executor.apply(flannel.remove_saved_leases(host.client))
        executor.apply(flannel.remove_original(host.client, complete=cluster.ends_complete))
    with postcondition("the saved configuration is gone if every host is a member"):
        if cluster.ends_complete:
            saved = host.file(flannel.surveyed(host.name).original_path)
            assert not saved.exists, f"{saved.path} still exists."
