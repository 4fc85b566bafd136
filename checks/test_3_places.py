"""Do the other places that name the members agree with the member list? Read-only; of use every day."""

from __future__ import annotations

from requorum.diagnosis.endpoints import host_addresses
from requorum.diagnosis.health import check_no_extra_initial_members, check_no_missing_initial_members
from requorum.engine.client_host import ClientHost
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.platforms.ansible.fixture import AnsibleGroup
from requorum.platforms.flannel.facts import BY_HAND
from requorum.platforms.flannel.fixture import FlannelHosts
from requorum.platforms.openshift.fixture import Masters
from requorum.plugin import ANSWERS, note, postcondition, step


@step(30, "The Ansible inventory names the members", on="ansible", when=ANSWERS)
def test_ansible_inventory(ansible: AnsibleGroup, cluster: Cluster) -> None:
    """A playbook that finds another group [etcd] than there are members undoes what keeps the cluster well."""
    if ansible.aside:
        note(f"{ansible} is not looked at: {ansible.aside}")
    with postcondition(
        "one host in [etcd] for each member, and no other", otherwise=f"edit the group [etcd] in {ansible}"
    ):
        found = ansible.disagreements(cluster)
        assert not found, "\n".join(found)
    with postcondition(
        "a first host that holds the key of the CA, if any member does", otherwise="see docs/ansible.md"
    ):
        lacking = "" if ansible.surveyed.wrong else ansible.first_without_ca()
        assert not lacking, lacking


@step(31, "The master names the members", on="masters", when=ANSWERS, parallel=True)
def test_master_names_members(client: ClientHost, masters: Masters) -> None:
    """An API that knows too few members is gone with them; one that knows former members waits for them."""
    restart = masters.surveyed(client.name).restart_command
    advice = (
        f"edit master-config.yaml on that master, then {restart('api')}, and when it is there, {restart('controllers')}"
    )
    with postcondition("every member, and nobody else, in each list of master-config.yaml", otherwise=advice):
        found = masters.disagreements(client) + masters.unserved(client.name)
        assert not found, "\n".join(found)


@step(32, "Flannel names the members", on="flannel", when=ANSWERS, parallel=True)
def test_flannel_names_members(client: ClientHost, flannel: FlannelHosts) -> None:
    """A flanneld that knows too few members is gone with them, and its host's containers at its next restart."""
    advice = f"edit /etc/sysconfig/flanneld on that host, then {BY_HAND}"
    with postcondition("every member, and nobody else, in the endpoints of flanneld", otherwise=advice):
        found = flannel.disagreements(client) + flannel.unserved(client)
        assert not found, "\n".join(found)


@step(33, "etcd.conf names members alone", on="members", when=ANSWERS, parallel=True)
def test_etcd_conf_names_members(etcd: EtcdMember, cluster: Cluster) -> None:
    """A member that loses its data starts by this list, beside hosts that are gone. Who joined later may be missing in it."""
    listed, known = (
        cluster.survivor.read_facts("members").members,
        host_addresses(cluster.run.inventory, cluster.run.survey),
    )
    advice = (
        "take it out of ETCD_INITIAL_CLUSTER in /etc/etcd/etcd.conf on that host; etcd need not be restarted for it"
    )
    with postcondition("nobody but members in ETCD_INITIAL_CLUSTER", otherwise=advice):
        found = check_no_extra_initial_members(etcd.surveyed, listed, known)
        assert not found, "\n".join(found)
    for line in check_no_missing_initial_members(etcd.surveyed, listed, known):
        note(line)
    if etcd.surveyed.machine.is_master and etcd.name not in cluster.run.inventory.master_names:
        note(
            "an OpenShift master that `masters:` of the inventory does not name: its master-config.yaml is not looked at"
        )
