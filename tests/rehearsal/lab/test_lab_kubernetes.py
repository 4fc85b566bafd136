"""Test the lab's Kubernetes itself, on running hosts."""

from collections.abc import Callable
from contextlib import closing

from lab import Lab, api_writer, checksums, kubernetes, writer
from lab.shell import run

Labs = Callable[..., Lab]


def test_stacked_hosts_are_as_kubeadm_leaves_them(labs: Labs) -> None:
    lab = labs(topology="kubeadm")
    before = lab.checksums()
    found = run(lab.ssh_command("cp-1", ["command -v etcd etcdctl etcdutl python3 kubeadm"]), check=False)
    assert found.stdout.split() == ["/usr/bin/kubeadm"]
    assert lab.run("cp-1", "ls /proc/$(pidof etcd)/root/bin/sh", check=False).returncode != 0
    assert len(kubernetes.kubectl(lab, "cp-2", "get", "nodes", "-o", "name").stdout.split()) == 3
    assert lab.etcdctl("cp-0", "member list").stdout.count("started") == 3
    with api_writer.load(lab, lab.hosts[0], 5) as objects:
        assert checksums.changes(before, lab.checksums()) == []
    assert api_writer.faults(lab, objects) == []
    assert writer.differences(lab) == []

    lab.break_hosts(["cp-1"], "stopped")
    assert not lab.healthy("cp-1")
    lab.reboot("cp-2")
    lab.power_off("cp-0")
    lab.boot("cp-0")
    lab.run("cp-1", lab.runtime.start)
    lab.wait_healthy()
    kubernetes.wait_ready(lab)

    lab.restore("whole")
    with closing(kubernetes.api(lab, "cp-0")) as client:
        assert not objects.keys() & client.config_maps().keys()

    lab.power_off("cp-1")
    lab.boot("cp-1", new=True, certificates=False)
    left = lab.run("cp-1", "find /etc/kubernetes/pki/etcd /var/lib/etcd -type f", check=False)
    assert left.stdout == ""
    assert "--name=cp-1.example.com" in lab.run("cp-1", "cat /etc/kubernetes/manifests/etcd.yaml").stdout


def test_api_servers_use_the_external_etcd(labs: Labs) -> None:
    lab = labs(masters=2, kubernetes="1.34")
    with api_writer.load(lab, lab.host("master-1"), 5) as objects:
        assert lab.run("master-1", "pidof etcd", check=False).stdout == ""
    assert api_writer.faults(lab, objects) == []
    assert writer.differences(lab) == []
    assert {f"/registry/configmaps/default/{name}".encode() for name in objects} <= writer.read_all(
        lab, "etcd-2"
    ).keys()
    assert lab.run("etcd-0", "pidof containerd kubelet", check=False).stdout == ""
