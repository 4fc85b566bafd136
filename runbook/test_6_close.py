"""Stage 6 · Close: the proof that the cluster is whole, and that nothing is left behind."""

from __future__ import annotations

from requorum import operations
from requorum.audit.records import BY_HAND
from requorum.diagnosis.health import boot_state_note, check_starts_at_boot, inventory_cleanup_notes
from requorum.engine.client_host import ClientHost
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.join import unhealthy_peers
from requorum.engine.stale_members import STOP_THEM, check_unreachable_stopped, returned_stale_members
from requorum.engine.v2_store import V2Store
from requorum.platforms.ansible.fixture import AnsibleGroup
from requorum.platforms.flannel import operations as flannel_operations
from requorum.platforms.flannel.fixture import MEND as MEND_FLANNEL
from requorum.platforms.flannel.fixture import FlannelHosts
from requorum.platforms.openshift import operations as openshift_operations
from requorum.platforms.openshift.fixture import MEND, STALE, Masters
from requorum.plugin import ACTS, action, eventually, note, postcondition, precondition, record_backup, step
from requorum.runtimes.static_pod import probe as pod_probe

LOOK_AT_SILENT = "look at etcd's log there, and start it; then run the same command again, which returns the probe"


@step(59, "Return the liveness probe to the manifest", on="whole pods", when=ACTS)
def test_return_probe(etcd: EtcdMember, cluster: Cluster) -> None:
    """38.2: one pod after the other, since each restarts. Not before every host is a member: till then it may kill etcd."""
    if not cluster.ends_complete:
        note("the liveness probe stays out of the manifest until every host is a member")
    with precondition("every other member answers: this one restarts", after=51, otherwise=LOOK_AT_SILENT):
        assert not cluster.ends_complete or eventually(lambda: unhealthy_peers(cluster, etcd), within=60) == []
    with action("put the manifest back as it was found, if every host is a member") as executor:
        executor.apply(pod_probe.restore_probe(etcd.read_facts("unit", "process")) if cluster.ends_complete else [])
    with postcondition("etcd answers a linearizable read, with its probe, if every host is a member"):
        assert eventually(etcd.is_healthy, within=60) == True  # noqa: E712 (read again until it is)
        assert not cluster.ends_complete or not etcd.unit.probe_removed


@step(60, "Name all members in etcd.conf", on="whole", when=ACTS, parallel=True)
def test_name_all_members(etcd: EtcdMember, cluster: Cluster) -> None:
    """38.1.2 and 38.1.4: ETCD_INITIAL_CLUSTER names every member, on every member."""
    with action("edit ETCD_INITIAL_CLUSTER") as executor:
        listed = cluster.survivor.read_facts("members")
        executor.apply(operations.etcd.list_members(etcd.read_facts("conf"), listed))
    with postcondition("etcd.conf names every member"):
        assert {url for _, url in etcd.conf.initial_cluster} == {url for m in listed.members for url in m.peer_urls}


@step(61, "Prove the member", on="whole", when=ACTS, parallel=True)
def test_member(etcd: EtcdMember) -> None:
    """It votes, it writes; no start path forces, no fence is left, and it starts at boot."""
    with action("take away a force or a fence that was left; have a member that is disabled start at boot") as executor:
        found = etcd.read_facts("unit")
        executor.apply(operations.etcd.clear_force_and_fence(found))
        executor.apply(operations.etcd.enable_at_boot(found))
    with postcondition("no start path forces, no fence is left, etcd starts at boot"):
        now = etcd.read_facts("unit") if executor.began else found
        unit = now.unit
        assert not etcd.forced(), "etcd runs with a forced new cluster"
        assert not unit.forced, "a force is on the start path"
        assert not unit.fenced, "a fence is there"
        assert not check_starts_at_boot(now), check_starts_at_boot(now)
        if unknown := boot_state_note(now):
            note(unknown)
    with postcondition("it writes and reads"):
        assert eventually(etcd.writes, within=30) == etcd.surveyed.machine.hostname


@step(62, "Prove equal data", on="bastion", when=ACTS)
def test_equal_data(cluster: Cluster, v2: V2Store) -> None:
    """Health is not enough: all members hold the same at one revision (etcd issue 14009)."""
    with postcondition("one hash on all members"):
        assert eventually(cluster.differing_members, within=15) == []
    with postcondition("the same v2 keys on all members that are to serve them"):
        assert eventually(v2.differing, within=15) == []


@step(63, "Save a fresh snapshot", on="survivor", when=ACTS)
def test_fresh_snapshot(etcd: EtcdMember, cluster: Cluster, masters: Masters) -> None:
    """38.1.1.2, of the whole cluster."""
    with action("have a member save a snapshot, and fetch it") as executor:
        executor.apply(operations.backup.save_snapshot(etcd.surveyed, cluster.backup, "after"))
    with postcondition("etcd's own tool reads it"):
        revision = cluster.snapshot_revision(etcd, "after")
        copy = cluster.backup.fetched_copy(etcd.name, "snapshot-after")
        record_backup(cluster.backup.snapshot("after", etcd.surveyed), copy, f"revision {revision}")
        if fallback := masters.saved_without_oc(etcd.surveyed, cluster.backup.snapshot("after", etcd.surveyed)):
            note(fallback)


@step(64, "Put the hosts back into the Ansible inventory", on="ansible", when=ACTS)
def test_rejoin_group(ansible: AnsibleGroup, cluster: Cluster) -> None:
    """38.1.4: who is a member again is in the group [etcd] again; with all of them back the file is what it was."""
    with action("edit the group [etcd]") as executor:
        executor.apply(ansible.put_back(cluster))
    with postcondition("every member that was taken out of the group is in it"):
        assert ansible.still_out(cluster) == []
    if lacking := ansible.first_without_ca():
        note(lacking)
    for line in ansible.disagreements(cluster):  # whom no recovery took out, none puts back
        note(f"{BY_HAND}{line}: edit {ansible}")


@step(65, "Name all members in master-config.yaml", on="masters", when=ACTS, parallel=True)
def test_name_all_in_master_config(client: ClientHost, masters: Masters) -> None:
    """What the chapter forgets: every member is named again, in the order that each master had."""
    with action("edit master-config.yaml; note that API and controllers are to be restarted") as executor:
        executor.apply(
            openshift_operations.set_endpoints(
                client.read_facts("master"), masters.listed(), masters.urls, masters.places
            )
        )
    with postcondition("it names every member, and nobody else"):
        assert masters.disagreements(client) == []


@step(66, "Restart the API again", on="masters", when=ACTS)
def test_restart_api_again(client: ClientHost, masters: Masters) -> None:
    """With all members; one master at a time, each proven by a write before the next."""
    with action("restart the API; write, read, watch and delete through it", otherwise=MEND) as executor:
        executor.apply(openshift_operations.restart(client.read_facts("master"), "api"))
    with postcondition("it writes, reads, tells of it in a watch, and deletes, restarted or not", otherwise=MEND):
        assert eventually(lambda: masters.writes(client), within=30) == ""
    with postcondition("what it lists from its memory is what etcd holds", otherwise=STALE):
        assert eventually(lambda: masters.stale(client), within=30) == []


@step(67, "Restart the controllers again", on="masters", when=ACTS)
def test_restart_controllers_again(client: ClientHost, masters: Masters) -> None:
    """One master at a time."""
    with action("restart the controllers, and wait until they are well", otherwise=MEND) as executor:
        executor.apply(openshift_operations.restart(client.read_facts("master"), "controllers"))
    with postcondition("no restart is owed", otherwise=MEND):
        assert masters.now(client).pending_restarts == ()


@step(68, "Forget how master-config.yaml was found", on="masters", when=ACTS, parallel=True)
def test_forget_found(client: ClientHost, cluster: Cluster, masters: Masters) -> None:
    """While a host is still missing the note stays: each master's own order of members is in it."""
    with action("remove the note, if every host is a member") as executor:
        executor.apply(openshift_operations.remove_original(client.read_facts("master"), whole=cluster.ends_complete))
    with postcondition("no note is left, if every host is a member"):
        assert not cluster.ends_complete or masters.now(client).found is None


@step(70, "Name all members to Flannel", on="flannel", when=ACTS, parallel=True)
def test_name_all_to_flannel(client: ClientHost, flannel: FlannelHosts) -> None:
    """Every member is named again, in the order that each host had."""
    with action(
        "edit /etc/sysconfig/flanneld; note which leases there are, and that flanneld is to be restarted"
    ) as executor:
        executor.apply(
            flannel_operations.set_endpoints(flannel.facts(client), flannel.listed(), flannel.urls, flannel.places)
        )
    with postcondition("it names every member, and nobody else"):
        assert flannel.disagreements(client) == []


@step(71, "Restart flanneld", on="flannel", when=ACTS)
def test_restart_flannel(client: ClientHost, flannel: FlannelHosts) -> None:
    """Where it runs; one host after the other, and once. Docker, and with it a member in a container, follows a new subnet."""
    with action("restart flanneld, and find its lease in etcd", otherwise=MEND_FLANNEL) as executor:
        executor.apply(flannel_operations.restart(client.read_facts("flannel")))
    with postcondition("a quorum answers, through this host's own member where it has one", otherwise=MEND_FLANNEL):
        assert eventually(flannel.member_beside(client).is_healthy, within=60) == True  # noqa: E712 (read again until it does)
    with postcondition("every lease that was there is there, or has ended by itself", otherwise=MEND_FLANNEL):
        assert eventually(lambda: flannel.lost_leases(client), within=15) == []
        for line in flannel.ended_leases(client):
            note(line)


@step(72, "Forget how Flannel was found", on="flannel", when=ACTS, parallel=True)
def test_forget_flannel(client: ClientHost, cluster: Cluster, flannel: FlannelHosts) -> None:
    """While a host is still missing the note of the configuration stays: the order of members is in it."""
    with action("remove the notes: of the leases, and, if every host is a member, of the configuration") as executor:
        executor.apply(flannel_operations.remove_saved_leases(client.read_facts("flannel")))
        executor.apply(flannel_operations.remove_original(client.read_facts("flannel"), whole=cluster.ends_complete))
    with postcondition("no note is left, if every host is a member"):
        assert not cluster.ends_complete or flannel.now(client).found is None


@step(73, "Tell what is left to be done by hand", on="bastion", when=ACTS)
def test_left_to_do(masters: Masters, cluster: Cluster) -> None:
    """The service catalog, Calico and Nuage name members, too, and are not edited; who watches the API may have missed events.

    Nor is our own inventory: what was agreed to for this loss must not hold for the next one.
    """
    with postcondition("it is told, as far as it can be read"):
        for line in (
            *masters.manual_tasks(),
            *inventory_cleanup_notes(cluster.run.inventory, cluster.run.hosts("whole")),
        ):
            note(f"{BY_HAND}{line}")


@step(79, "Strike the mark", on="touched", when=ACTS, parallel=True)
def test_strike(etcd: EtcdMember, cluster: Cluster) -> None:
    """Nothing is owed here any more."""
    with action("remove the mark of the recovery") as executor:
        executor.apply(operations.image_tools.remove_tools(etcd.surveyed))
        signed = etcd.read_facts("mark")
        if failed := executor.attempt(operations.backup.remove_partial_copies(signed)):
            note(f"half copies are left in the directory for backups: {failed}")
        executor.apply(
            operations.marker.remove_marker(signed, whole=cluster.ends_complete, reached=cluster.run.all_reached)
        )
    with postcondition("no mark is left"):
        assert etcd.marker is None


@step(80, "Fence old peers that have come back meanwhile", on="lookout", when=ACTS)
def test_fence_latecomers(cluster: Cluster) -> None:
    """As step 11, for hosts that were silent then: no run ends beside an old quorum that it can stop."""
    with precondition("whoever was silent, and is back with a removed member's data, can be read and locked"):
        back = returned_stale_members(cluster)
    with action("raise the fence on each of them, stop etcd", otherwise=STOP_THEM) as executor:
        failed = {old.name: executor.attempt(operations.fence.fence_host(old.surveyed)) for old in back}
        assert not any(failed.values()), "\n".join(f"{name}: {why}" for name, why in failed.items() if why)
    with postcondition("no etcd runs on any of them, its ports are closed, and systemd knows the fence"):
        assert eventually(lambda: [old.name for old in back if not old.is_fenced()], within=30) == []
        for old in back:
            note(f"{old.name} is back, and fenced; the same command tells what it holds")
    with postcondition("no etcd listens on a host that was silent, and is no member", otherwise=STOP_THEM):
        listening = check_unreachable_stopped(cluster)
        assert not listening, "\n".join(listening)
