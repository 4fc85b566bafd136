"""Hosts with new disks and few programs: what is lacking is repaired, replaced by a fallback, or found before any change."""

from pathlib import Path

from lab import Lab, wait
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import LOST, empty, recovers
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.helpers.logins import BY_PASSWORD, EXPORTED, ROOT, enable_auth, with_auth
from tests.rehearsal.helpers.restores import assert_succeeded, back_up
from tests.rehearsal.helpers.runbook_runs import assert_outcome, run, written

OPTIONAL = "openssl ionice ss getconf"


def uninstall(lab: Lab, host: str, programs: str) -> None:
    """Move programs out of PATH, to /root."""
    lab.run(host, f"for name in {programs}; do while path=$(type -P $name); do mv -f $path /root/ || exit; done; done")


def mount_new_disk(lab: Lab, host: str, path: str, options: str = "mode=755") -> None:
    lab.run(host, f"mkdir -p {path} && mount -t tmpfs -o {options} tmpfs {path} && mkdir -m 700 {path}/lost+found")


def test_recovery_with_new_disks_and_without_optional_programs(labs: Labs) -> None:
    lab = labs()
    writes = written(lab, 20)
    empty(lab, LOST)
    uninstall(lab, "etcd-0", OPTIONAL)
    uninstall(lab, "etcd-1", f"{OPTIONAL} tar")
    uninstall(lab, "etcd-2", f"{OPTIONAL} curl ip unshare setpriv")
    mount_new_disk(lab, "etcd-1", lab.record.spec.data_dir)
    mount_new_disk(lab, "etcd-2", "/srv/fast", "mode=700,size=32m")
    lab.run("etcd-2", "echo ETCD_WAL_DIR=/srv/fast/wal >> /etc/etcd/etcd.conf && touch /srv/fast/unrelated")
    assert_outcome(run(lab, "--plan"), exit=0, outcome="plan", verdict="lost", says=["not installed: tar", "Left out:"])

    lab.run("etcd-1", "mv /root/tar /usr/bin/ && sed -i 's/^etcd:/renamed:/' /etc/passwd")
    says = ["who does not exist", "cannot enter /srv/fast", "cannot write to /srv/fast", "for a new WAL", "Left out:"]
    assert_outcome(run(lab, "--plan"), exit=0, outcome="plan", verdict="lost", says=says)

    lab.run("etcd-1", "sed -i 's/^renamed:/etcd:/' /etc/passwd")
    lab.run("etcd-2", "rm /srv/fast/unrelated && mount -o remount,size=256m /srv/fast")
    assert "not fully compared" not in recovers(lab, writes, []).flat
    assert lab.run("etcd-1", f"stat -c '%U %a' {lab.record.spec.data_dir}").stdout == "etcd 700\n"


def test_restore_with_new_disks_and_without_optional_programs(labs: Labs, tmp_path: Path) -> None:
    """Without openssl, the sandbox logs in with the password."""
    lab = labs(release="trixie")
    enable_auth(lab)
    hosts, inventory = [host.short for host in lab.hosts], with_auth(lab, tmp_path, BY_PASSWORD)
    query = ("--user", ROOT, "get", "/rehearsal/", "--prefix")
    expected = lab.etcdctl(hosts[0], *query).stdout
    for host in hosts:
        uninstall(lab, host, f"{OPTIONAL} curl etcdutl")
    backup = back_up(lab, tmp_path / "backups", inventory=inventory, beside=EXPORTED)
    empty(lab, hosts)
    for host in hosts:
        mount_new_disk(lab, host, lab.record.spec.data_dir)
    assert_succeeded(run(lab, "--restore", str(backup), inventory=inventory, beside=EXPORTED), "3 of 3 members")
    assert expected
    assert [lab.etcdctl(host, *query).stdout for host in hosts] == [expected] * 3


def test_kubeadm_without_optional_programs_while_a_kubelet_restarts(labs: Labs) -> None:
    """The peer port offers HTTP/2, which curl must not accept."""
    lab, lost = labs(topology="kubeadm", kubernetes=VERSION), ["cp-1", "cp-2"]
    lab.run("cp-1", "curl --version | grep -w HTTP2")
    objects = create(lab, "cp-0", "before")
    lab.power_off(*lost)
    lab.boot(*lost, wipe=True)
    for host in lab.hosts:
        uninstall(lab, host.short, OPTIONAL)
    lab.run(
        "cp-0",
        "cd /run/systemd/system && mkdir -p kubelet.service.d && "
        "printf '[Service]\\nRestartSec=25\\n' > kubelet.service.d/slow.conf && "
        "systemctl daemon-reload && systemctl kill -s KILL kubelet",
    )
    wait.until(lambda: "auto-restart" in lab.run("cp-0", "systemctl show -p SubState kubelet").stdout, "the delay", 10)
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert "wait for the node service to settle" in done.journal.read_text(encoding="utf-8")
    assert_control_plane(lab, objects)
