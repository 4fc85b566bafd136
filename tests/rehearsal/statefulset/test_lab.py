"""The lab's StatefulSets, faults and fakes do what the other rehearsals rely on. Requorum does not run here."""

import shutil
from collections.abc import Callable

import pytest

from lab import LabError, wait
from lab.statefulset import FLAVOURS, TOOLS_IMAGE, Etcd, Manifest, faults, find_lost_writes, writing
from tests.rehearsal.statefulset.conftest import Deploy


def wait_for_log(etcd: Etcd, member: int, text: str) -> None:
    def is_logged() -> bool:
        return text in etcd.namespace.kubectl("logs", f"etcd-{member}", check=False).stdout

    wait.until(is_logged, f"etcd-{member} logs {text!r}", within=90, every=1)


def member_ids(etcd: Etcd) -> set[str]:
    return {entry["ID"] for entry in etcd.member_list(0)}


def wait_until_members_can_change(etcd: Etcd, member: int) -> None:
    """etcd refuses changes for five seconds after a peer connects. It checks that before it looks for duplicates."""
    url = etcd.member_list(member)[0]["peerURLs"][0]

    def is_duplicate_noticed() -> bool:
        return "already exists" in etcd.etcdctl(member, "member", "add", "x", f"--peer-urls={url}", check=False).stderr

    wait.until(is_duplicate_noticed, f"etcd-{member} accepts changes to the member list", within=30, every=1)


def test_the_user_is_restricted(deploy: Deploy) -> None:
    etcd = deploy(members=1, edit=Manifest.use_empty_dir)
    kubectl = etcd.namespace.kubectl
    assert kubectl("get", "pods", "-o", "name").stdout == "pod/etcd-0\n"
    assert "Forbidden" in kubectl("get", "secrets", check=False).stderr
    assert "violates PodSecurity" in kubectl("run", "root", f"--image={TOOLS_IMAGE}", check=False).stderr
    assert (etcd.volume(0) / "wal").is_dir()


def test_the_writing_client_notices_a_lost_write(deploy: Deploy) -> None:
    etcd = deploy(policy="OrderedReady")
    assert etcd.statefulset()["spec"]["podManagementPolicy"] == "OrderedReady"
    with writing(etcd) as load:
        etcd.stop(0)
        with pytest.raises(LabError, match="etcd-0 is not Ready"):
            etcd.wait_whole(within=0)
        count = len(load.acknowledged)
        wait.until(lambda: len(load.acknowledged) > count, "another member takes a write", within=30)
        etcd.start(0)
    assert find_lost_writes(etcd, load) == []
    etcd.etcdctl(1, "del", load.acknowledged[0].key)
    assert len(find_lost_writes(etcd, load)) == 3


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        (faults.remove_member, "permanently removed"),
        (faults.give_wrong_id, "permanently removed"),
        (faults.empty_volume, "already been bootstrapped"),
        (faults.delete_claim, "already been bootstrapped"),
        (faults.damage_database, "panic"),
        (faults.damage_wal, "crc mismatch"),
    ],
)
def test_a_fault_keeps_one_member_down(deploy: Deploy, fault: Callable[[Etcd, int], None], message: str) -> None:
    etcd = deploy()
    keys = etcd.fill()
    fault(etcd, 1)
    etcd.wait_down(1)
    wait_for_log(etcd, 1, message)
    assert etcd.read_all(2) == keys


def test_a_small_volume_fills_up_and_goes_with_its_claim(deploy: Deploy) -> None:
    etcd = deploy(members=1, volume_mib=200)
    volume = etcd.volume(0)
    faults.fill_volume(etcd, 0)
    assert shutil.disk_usage(volume) == (200 << 20, 200 << 20, 0)
    faults.make_room(etcd, 0)
    assert len(etcd.fill(keys=0, megabytes=2)) == 20
    faults.delete_claim(etcd, 0)
    wait.until(lambda: not volume.exists(), "the volume is deleted", within=60)


def test_the_second_node_can_lose_power(deploy: Deploy) -> None:
    etcd = deploy(nodes=("cp-0", "node-0", "cp-0"))
    keys = etcd.fill()
    etcd.lab.power_off("node-0")
    assert not etcd.is_serving(1)
    wait.until(lambda: etcd.is_serving(0), "the other members have a leader", within=30)
    etcd.lab.boot("node-0")
    etcd.wait_whole()
    assert etcd.read_all(1) == keys


@pytest.mark.parametrize("flavour", FLAVOURS)
def test_tls_and_a_password(deploy: Deploy, flavour: str) -> None:
    etcd = deploy(flavour=flavour, tls=True, password=True)
    assert etcd.fill() == etcd.read_all(2)
    assert "Status: true" in etcd.etcdctl(1, "auth", "status").stdout


def test_the_old_fake_trusts_its_files(deploy: Deploy) -> None:
    etcd = deploy(flavour="bitnami-old")
    before = member_ids(etcd)
    faults.remove_member(etcd, 2)
    wait_for_log(etcd, 2, "member not found")
    (etcd.volume(2) / "member_removal.log").write_text("Member 1 removed from cluster 2\n")
    etcd.wait_whole()
    assert len(member_ids(etcd) - before) == 1


def test_the_old_fake_gets_a_new_id_with_a_new_pod(deploy: Deploy) -> None:
    etcd = deploy(flavour="bitnami-old")
    before = member_ids(etcd)
    wait_until_members_can_change(etcd, 0)
    wait_until_members_can_change(etcd, 1)
    etcd.start(2)
    etcd.wait_whole()
    stored_id = int((etcd.volume(2) / "data/member_id").read_text(), 16)
    assert member_ids(etcd) - before == {str(stored_id)}


def test_the_new_fake_rejoins_after_a_removal(deploy: Deploy) -> None:
    etcd = deploy(flavour="bitnami-new")
    before = member_ids(etcd)
    faults.remove_member(etcd, 2)
    etcd.wait_whole()
    assert len(member_ids(etcd) - before) == 1


def test_disaster_recovery_overwrites_newer_data(deploy: Deploy) -> None:
    etcd = deploy(flavour="bitnami-old", disaster_recovery=True)
    saved = etcd.fill()
    etcd.save_periodic_snapshot()
    etcd.fill(prefix="/later/")
    etcd.stop(0, 1, 2)
    etcd.start(0, 1, 2)
    etcd.wait_whole()
    assert etcd.read_all(0) == saved
