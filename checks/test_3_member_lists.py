"""Do the members' settings agree, and does every list of members? These checks change nothing and can run every day."""

from requorum.api import ANSWERS, Cluster, Host, Role, note_each, postcondition, require, skip, step
from requorum.internal import (
    AnsibleGroup,
    FlannelHosts,
    Masters,
    check_no_extra_initial_members,
    check_no_missing_initial_members,
    host_addresses,
    loopback_note,
    verify_settings,
)


@step(30, "The Ansible inventory lists the members", on=Role.ANSIBLE, when=ANSWERS)
def test_ansible_inventory(ansible: AnsibleGroup, cluster: Cluster) -> None:
    """If the group [etcd] differs from the member list, the next playbook reconfigures the cluster wrongly."""
    if reason := ansible.surveyed.manual_reason:
        skip(f"{ansible} cannot be interpreted: {reason}")
    with postcondition("the group [etcd] lists exactly the members"):
        require(ansible.disagreements(cluster))
    with postcondition("the first host of the group has the CA's key, if any member has it"):
        require(ansible.first_without_ca())
        if unknown := ansible.describe_unknown_ca():
            skip(unknown)


@step(31, "The master lists the members", on=Role.MASTERS, when=ANSWERS, parallel=True)
def test_master_lists_members(host: Host, masters: Masters) -> None:
    """An API server that knows too few members fails when they do. One that lists former members waits for them."""
    with postcondition("each list in master-config.yaml has exactly the members"):
        require(masters.disagreements(host.client) + masters.unserved(host.name))


@step(32, "Flannel lists the members", on=Role.FLANNEL, when=ANSWERS, parallel=True)
def test_flannel_lists_members(host: Host, flannel: FlannelHosts) -> None:
    """A flanneld that knows too few members fails when they do. At its next restart the host's containers fail too."""
    with postcondition("flanneld's endpoints are exactly the members"):
        require(flannel.disagreements(host.client) + flannel.unserved(host.client))


@step(33, "initial-cluster lists only members", on=Role.MEMBERS, when=ANSWERS, parallel=True)
def test_initial_cluster(host: Host, cluster: Cluster, masters: Masters) -> None:
    """A member that loses its data starts from this list. Members that joined later may be missing from it."""
    addresses = host_addresses(cluster.run.inventory, cluster.run.survey)
    with postcondition("initial-cluster lists only current members"):
        members = cluster.survivor.surveyed.members
        require(check_no_extra_initial_members(host.facts, members, addresses))
    note_each(check_no_missing_initial_members(host.facts, members, addresses))
    note_each([loopback_note(host.facts, members), masters.unlisted_note(host.facts)])


@step(37, "The members have the same settings", on=Role.CONTROL_NODE, when=ANSWERS)
def test_same_settings() -> None:
    """A member with other limits or APIs refuses some clients. A difference in tuning only gives a warning."""
    verify_settings()
