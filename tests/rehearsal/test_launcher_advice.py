"""Follow the advice that depends on the launcher: under systemd, under Compose, and on a kubeadm static pod."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Sequence

import pytest

from lab import Lab, kubernetes, layouts, wait
from lab.kubelet import MANIFESTS
from lab.past.history import run_requorum
from tests.rehearsal.conftest import Labs
from tests.rehearsal.following import ask, follow
from tests.rehearsal.hazards import stop
from tests.rehearsal.kubeadm_clusters import VERSION, process_ids
from tests.rehearsal.runbook_runs import Done

pytestmark = pytest.mark.full

CONF = "/etc/etcd/etcd.conf"
COMPOSE_FILE = f"{layouts.PROJECT}/compose.yaml"
MANIFEST = f"{MANIFESTS}/etcd.yaml"
RETIRED = "retired=https://127.0.0.9:9"


def rewrite(lab: Lab, host: str, path: str, pattern: str, replacement: str) -> bool:
    """Replace the first match of a pattern in a file, and return whether there was one."""
    text, count = re.subn(pattern, replacement, lab.run(host, f"cat {path}").stdout, count=1)
    lab.run(host, f"cat > {path}", stdin=text)
    return bool(count)


def edit_as_printed(lab: Lab, screen: Done, host: str) -> None:
    """Make the edit that the screen asks for on a host, with its file, name and value."""
    advice = screen.flat.partition(" next ")[2]
    own = advice[max(advice.find(f"{host}: "), 0) :]
    instruction = re.search(r"In (/\S+), (.+?`)\.", own)
    assert instruction, screen.output
    path, changes = instruction.groups()
    for line, value in re.findall(r"change line (\d+) so that `\S+` becomes `(\S+)`", changes):
        lab.run(host, f"sed -i {shlex.quote(f'{line}s|=.*|={value}|')} {path}")
    for name, value in re.findall(r"set `([\w-]+)=(\S+)`", changes):
        if not rewrite(lab, host, path, rf"{name}=\S*", f"{name}={value}"):
            lab.run(host, f"echo {name}={value} >> {path}")


def edit_on_each(lab: Lab, screen: Done, hosts: Sequence[str]) -> None:
    for host in hosts:
        edit_as_printed(lab, screen, host)


def follow_wrong_peer_url(lab: Lab, host: str, path: str) -> None:
    """The stopped member has the advertised URL of another, as after its settings were copied from there."""
    pattern = r"(?i)(initial.advertise.peer.urls=\"?\w+://)[^:]+"
    assert rewrite(lab, host, path, pattern, rf"\g<1>{lab.hosts[2].address}")
    screen = ask(lab, "recover")
    follow(lab, screen, "peer-url-mismatch", by_hand={"set `": lambda: edit_as_printed(lab, screen, host)})


@pytest.mark.follows("initial-cluster-extra", "not-started-at-boot", "peer-url-mismatch", "config-setting-missing")
def test_under_systemd(past3: Lab) -> None:
    lab, hosts = past3, ["etcd-0", "etcd-1"]
    processes = process_ids(lab, "etcd", hosts)
    for host in hosts:
        assert rewrite(lab, host, CONF, r'ETCD_INITIAL_CLUSTER="?', rf"\g<0>{RETIRED},")
    screen = ask(lab, "check")
    follow(lab, screen, "initial-cluster-extra", by_hand={"no restart": lambda: edit_on_each(lab, screen, hosts)})
    lab.run("etcd-1", "systemctl disable etcd")
    follow(lab, ask(lab, "check"), "not-started-at-boot")
    assert process_ids(lab, "etcd", hosts) == processes

    stop(lab, ["etcd-1"])
    follow_wrong_peer_url(lab, "etcd-1", CONF)

    stop(lab, ["etcd-1"])
    lab.run("etcd-1", f"rm -r {lab.record.spec.data_dir}/member; sed -i /^ETCD_INITIAL_ADVERTISE_PEER_URLS=/d {CONF}")
    screen = ask(lab, "recover")
    follow(lab, screen, "config-setting-missing", by_hand={"set `": lambda: edit_as_printed(lab, screen, "etcd-1")})


@pytest.mark.follows("initial-cluster-extra", "not-started-at-boot", "docker-not-running")
def test_under_compose(labs: Labs) -> None:
    """The first host has flags in its Compose file, and the second has variables that refer to `.env`."""
    lab = labs(topology="compose", past=True)

    def wait_for_host(host: str) -> None:
        lab.wait_healthy([host])

    assert rewrite(lab, "etcd-0", COMPOSE_FILE, "--initial-cluster=", rf"\g<0>{RETIRED},")
    assert rewrite(lab, "etcd-1", f"{layouts.PROJECT}/.env", "MEMBERS=", rf"\g<0>{RETIRED},")
    screen = ask(lab, "check")
    by_hand = {"set `": lambda: edit_on_each(lab, screen, ["etcd-0", "etcd-1"])}
    follow(lab, screen, "initial-cluster-extra", by_hand=by_hand, wait_for_host=wait_for_host)

    lab.run("etcd-2", "systemctl disable docker")
    follow(lab, ask(lab, "check"), "not-started-at-boot")

    lab.run("etcd-1", "systemctl stop docker.service", timeout=60)
    follow(lab, ask(lab, "recover"), "docker-not-running")


def build_kubeadm(labs: Labs) -> Lab:
    """Return the lab with a new backup. Its first one has writes of Kubernetes that the lab's saved state lacks."""
    lab = labs(topology="kubeadm", kubernetes=VERSION, past=True)
    shutil.rmtree(lab.record.backups)
    lab.record.backups.mkdir(mode=0o700)
    run_requorum("backup", "-i", lab.inventory_path)
    return lab


@pytest.mark.follows("initial-cluster-extra", "not-started-at-boot", "kubernetes-manifest-copy")
def test_on_a_static_pod(labs: Labs) -> None:
    lab = build_kubeadm(labs)

    def wait_for_new_pod(host: str, has_retired: bool) -> None:
        arguments = f"pgrep -ax etcd | grep -q{'' if has_retired else 'v'} {RETIRED}"
        wait.until(lambda: lab.run(host, arguments, check=False).returncode == 0, "the pod is replaced", 120, 1)
        lab.wait_healthy([host])

    def edit_one_at_a_time() -> None:
        for host in hosts:
            edit_as_printed(lab, screen, host)
            wait_for_new_pod(host, has_retired=False)
        kubernetes.wait_ready(lab)

    hosts = ["cp-1", "cp-2"]
    for host in hosts:
        assert rewrite(lab, host, MANIFEST, "--initial-cluster=", rf"\g<0>{RETIRED},")
        wait_for_new_pod(host, has_retired=True)
    kubernetes.wait_ready(lab)
    screen = ask(lab, "check")
    follow(lab, screen, "initial-cluster-extra", by_hand={"edit one host at a time": edit_one_at_a_time})

    lab.run("cp-0", "systemctl disable kubelet")
    lab.run("cp-1", f"cp {MANIFESTS}/kube-scheduler.yaml {MANIFESTS}/kube-scheduler.yaml.bak")
    screen = follow(lab, ask(lab, "check"), "not-started-at-boot", is_over=False)
    follow(lab, screen, "kubernetes-manifest-copy")
