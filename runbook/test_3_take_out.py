"""Stage 3 · Take the other members out (38.1.2)."""

from __future__ import annotations

from dataclasses import replace

from requorum import operations
from requorum.diagnosis.runtime import probe_needs_all_members
from requorum.diagnosis.verdict import Verdict
from requorum.engine.ca import Authority
from requorum.engine.client_host import ClientHost
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.stale_members import START_THEM, check_quorum_still_lost
from requorum.platforms.ansible.fixture import AnsibleGroup
from requorum.platforms.flannel import operations as flannel_operations
from requorum.platforms.flannel.fixture import FlannelHosts
from requorum.platforms.openshift import operations as openshift_operations
from requorum.platforms.openshift.fixture import EDIT, Masters
from requorum.plugin import ACTS, LOST, QUORUM, action, eventually, postcondition, precondition, step
from requorum.runtimes.static_pod import probe as pod_probe


@step(30, "Fence the host", on="others", when=ACTS, parallel=True)
def test_fence(etcd: EtcdMember, cluster: Cluster) -> None:
    """38.1.2: down, and no reboot brings it up. Emptied peers would found a cluster while the survivor is stopped.

    A member with data may have made a quorum since the survey, with hosts that were silent: it is not to be stopped.
    """
    with precondition("no quorum has come back since the survey", otherwise=START_THEM):
        back = (
            check_quorum_still_lost(cluster)
            if cluster.diagnosis.verdict is Verdict.LOST and etcd.surveyed.has_data
            else []
        )
        assert back == [], "\n".join(back)
    with action("raise the fence, stop etcd; a pod starts without its liveness probe later") as executor:
        executor.apply(operations.fence.fence_host(etcd.surveyed))
        executor.apply(pod_probe.remove_probe(etcd.surveyed))
    with postcondition("no etcd runs here, its ports are closed, and systemd knows the fence"):
        assert eventually(etcd.is_fenced, within=30) == True  # noqa: E712 (read again until it is)


@step(31, "Remove the failed members", on="speaker", when=QUORUM)
def test_remove_failed(etcd: EtcdMember, cluster: Cluster) -> None:
    """38.1.2: with a quorum, by ID. Without one the forced start drops them."""
    removals = cluster.diagnosis.removals
    with action("remove the members that do not come back") as executor:
        executor.apply(operations.membership.remove(etcd.surveyed, removals))
    with postcondition("none of them is listed"):
        assert not {member.id for member in etcd.members.members} & {member.id for member in removals}


@step(32, "Drop the others from etcd.conf", on="survivor", when=LOST)
def test_drop_others(etcd: EtcdMember) -> None:
    """38.1.2: ETCD_INITIAL_CLUSTER names the survivor alone, as a cluster that exists. No restart is needed."""
    with action("edit ETCD_INITIAL_CLUSTER") as executor:
        executor.apply(operations.etcd.list_only_itself(etcd.read_facts("conf")))
    with postcondition("etcd.conf names the survivor alone"):
        conf = etcd.conf
        assert set(conf.initial_cluster) == conf.itself  # a member may have several peer URLs, in any order


@step(33, "Name the remaining members in master-config.yaml", on="masters", when=ACTS, parallel=True)
def test_name_remaining(client: ClientHost, cluster: Cluster, masters: Masters) -> None:
    """38.1.2: etcdClientInfo.urls, and etcd-servers where that is set. The restart follows when there is a quorum."""
    restart = cluster.diagnosis.verdict is Verdict.LOST or client.was_unreachable
    with action(
        "edit master-config.yaml; note that API and controllers are to be restarted", otherwise=EDIT
    ) as executor:
        executor.apply(
            openshift_operations.set_endpoints(
                client.read_facts("master"), masters.remaining, masters.urls, masters.places, restart=restart
            )
        )
    with postcondition("it names the remaining members, and nobody else"):
        assert masters.named(client) == set(masters.remaining)


@step(34, "Take the hosts out of the Ansible inventory", on="ansible", when=ACTS)
def test_leave_group(ansible: AnsibleGroup) -> None:
    """38.1.2: they leave the group [etcd], so that a playbook does not undo the recovery. No other byte changes."""
    with precondition("the file as this run found it", otherwise="run the same command again: it looks anew"):
        assert not ansible.changed_since(), f"somebody has edited {ansible} since this run looked"
    with action("edit the group [etcd]") as executor:
        executor.apply(ansible.take_out())
    with postcondition("none of them is in the group"):
        assert ansible.still_in() == []


@step(35, "Name the remaining members to Flannel", on="flannel", when=ACTS, parallel=True)
def test_flannel_names_remaining(client: ClientHost, cluster: Cluster, flannel: FlannelHosts) -> None:
    """38.1.2: on every host that has it. The restart follows when every host that can be is a member again."""
    restart = cluster.diagnosis.verdict is Verdict.LOST or client.was_unreachable
    with action(
        "edit /etc/sysconfig/flanneld; note which leases there are, and that flanneld is to be restarted",
        otherwise=EDIT,
    ) as executor:
        executor.apply(
            flannel_operations.set_endpoints(
                flannel.facts(client), flannel.remaining, flannel.urls, flannel.places, restart=restart
            )
        )
    with postcondition("it names the remaining members, and nobody else"):
        assert flannel.named(client) == set(flannel.remaining)


@step(37, "Take out a liveness probe that wants every member", on="probed", when=QUORUM)
def test_take_probe_out(etcd: EtcdMember) -> None:
    """With the etcdctl of 3.3 or later it kills the voters while a joiner does not serve. One pod at a time: each restarts.

    After the removal: where three voters are left, two of them answer meanwhile; where two are left, writes wait for it.
    """
    with precondition("a quorum answers"):
        assert eventually(etcd.is_healthy, within=60) == True  # noqa: E712 (read again until it does)
    with action("take the probe out of the manifest; how it was is kept until step 59") as executor:
        executor.apply(pod_probe.remove_probe_while_running(etcd.read_facts("unit", "process")))
    with postcondition("the pod runs without that probe, and answers a linearizable read"):
        assert eventually(etcd.is_healthy, within=60) == True  # noqa: E712 (read again until it does)
        assert not probe_needs_all_members(replace(etcd.surveyed, unit=etcd.unit))


@step(39, "Make the host's certificates", on="uncertified", when=ACTS)
def test_make_certificates(etcd: EtcdMember, cluster: Cluster, authority: Authority) -> None:
    """For a new host, as the installer does it; but the keys are made here, and do not leave this host."""
    with precondition("no etcd runs here", after=30):
        assert etcd.processes == ()
    with action("make keys and requests, have them signed by the CA, put the certificates in place") as executor:
        order, signer = authority.order(etcd), authority.signer(etcd)
        executor.apply(operations.certificates.request(etcd.surveyed, order))
        executor.apply(operations.certificates.sign(signer.surveyed, etcd.read_facts("issuing"), order))
        executor.apply(operations.certificates.deliver(etcd.surveyed, order, authority.signed(etcd)))
        executor.apply(operations.certificates.install(etcd.surveyed, order, cluster.recovery))
    with postcondition("they name this host, are trusted here and by the survivor, and their keys are beside them"):
        assert eventually(lambda: authority.problems_now(etcd), within=30) == []
