"""Run Requorum on a lab host itself, with `connection: local` and without sshd."""

from lab import Lab
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.consoles import Console
from tests.rehearsal.helpers.hazards import put, stop
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.helpers.restores import corrupt
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, broken
from tests.rehearsal.helpers.surroundings import user_with

STOP_SSHD = "systemctl stop ssh.socket; systemctl stop ssh && rm -f /usr/sbin/sshd"


def test_single_kubeadm_node_is_restored_after_a_kill(labs: Labs) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION, members=1)
    objects, console = create(lab, "cp-0", "before"), Console(lab, "cp-0")
    lab.run("cp-0", "systemctl stop ssh && rm -f /usr/bin/ssh")
    console.run("init --local -o one.yaml")
    console.run("backup -i one.yaml --to backups")
    backup = lab.run("cp-0", "echo /root/backups/one-*").stdout.split()[0]
    console.run(f"verify {backup} -i one.yaml")
    console.run("history -i one.yaml")

    corrupt(lab, lab.hosts)
    lab.run("cp-0", STOP_SSHD)
    restore = f"-i one.yaml --restore {backup}"
    console.run(f"plan {restore}")
    console.run(f"recover {restore} --confirm one", kill_after="MoveAside")
    console.run(f"recover {restore} --confirm one")
    assert_control_plane(lab, objects)


def test_local_survivor_with_a_sudo_password_and_other_hosts_over_ssh(lab3: Lab) -> None:
    lost, here = ["etcd-1", "etcd-2"], "etcd-0"
    writes = broken(lab3, lost, "destroyed")
    stop(lab3, lost)
    user_with(lab3, "ops ALL=(root) ALL\n")
    for host in lab3.hosts:
        lab3.run(host, "chpasswd", stdin="ops:rehearsal\n")
    for name in ("id_ed25519", "known_hosts"):
        put(lab3, here, f"/home/ops/.ssh/{name}", (lab3.secrets / name).read_text(encoding="utf-8"), mode="0600")
    lab3.run(here, f"chown -R ops: /home/ops; {STOP_SSHD}")
    console = Console(lab3, here, "ops")

    init = "init --local -u ops -o three.yaml"
    console.run(init, "--ask-become-pass", exit=1)
    console.variables["REQUORUM_BECOME_PASSWORD"] = "wrong"
    console.run(init, exit=1)
    console.variables["REQUORUM_BECOME_PASSWORD"] = "rehearsal"
    console.run(init)

    console.run("recover -i three.yaml --confirm three", kill_after="CopyTree")
    console.run("abort -i three.yaml --confirm three")
    console.run("recover -i three.yaml --confirm three -n 2")
    assert_cluster_complete(lab3, writes)
    console.run("check -i three.yaml")
