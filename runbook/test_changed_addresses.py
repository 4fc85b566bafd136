"""Hosts that came back with another IP address."""

from __future__ import annotations

from requorum.api import ACTS, Cluster, Host, Role, action, operations, postcondition, precondition, step


@step(36, "Write the host's new address", on=Role.MOVED, when=ACTS, parallel=True, stage="3 remove members")
def test_write_new_address(host: Host, cluster: Cluster) -> None:
    """etcd is stopped first: on its new address it would call the old addresses of its peers."""
    with precondition("every host that leaves the cluster is fenced", after=30):
        assert cluster.unfenced() == []
    with action("stop etcd and replace the old addresses in its settings") as executor:
        executor.apply(operations.etcd.stop(host.facts))
        executor.apply(operations.addresses.write_new_address(host.etcd.read_facts("conf"), cluster.reached))
    with postcondition("the settings have the new address"):
        config, wanted = host.etcd.conf, host.facts.move.settings if host.facts.move else {}
        assert {setting: config.get(setting) for setting in wanted} == wanted
