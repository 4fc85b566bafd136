"""Hosts with new disks and few programs: what is lacking is repaired, replaced by a fallback, or found before any change."""

from pathlib import Path

from lab import Lab
from requorum.hosts.recovery.survivor_comparison import not_compared_note
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import LOST, empty, recovers
from tests.rehearsal.helpers.logins import BY_PASSWORD, EXPORTED, ROOT, enable_auth, with_auth
from tests.rehearsal.helpers.restores import assert_succeeded, back_up
from tests.rehearsal.helpers.runbook_runs import assert_outcome, run, written
from tests.rehearsal.helpers.surroundings import OPTIONAL_PROGRAMS, uninstall


def mount_new_disk(lab: Lab, host: str, path: str, options: str = "mode=755") -> None:
    lab.run(host, f"mkdir -p {path} && mount -t tmpfs -o {options} tmpfs {path} && mkdir -m 700 {path}/lost+found")


def assert_plan_leaves_out_both(lab: Lab) -> None:
    done = run(lab, "--plan")
    assert_outcome(done, exit=0, outcome="plan", verdict="lost")
    assert "can_join" not in done.passed_steps, done.output


def test_recovery_with_new_disks_and_without_optional_programs(labs: Labs) -> None:
    lab = labs()
    writes = written(lab, 20)
    empty(lab, LOST)
    uninstall(lab, "etcd-0", OPTIONAL_PROGRAMS)
    uninstall(lab, "etcd-1", f"{OPTIONAL_PROGRAMS} tar")
    uninstall(lab, "etcd-2", f"{OPTIONAL_PROGRAMS} curl ip unshare setpriv")
    mount_new_disk(lab, "etcd-1", lab.record.spec.data_dir)
    mount_new_disk(lab, "etcd-2", "/srv/fast", "mode=700,size=32m")
    lab.run("etcd-2", "echo ETCD_WAL_DIR=/srv/fast/wal >> /etc/etcd/etcd.conf && touch /srv/fast/unrelated")
    assert_plan_leaves_out_both(lab)

    lab.run("etcd-1", "mv /root/tar /usr/bin/ && sed -i 's/^etcd:/renamed:/' /etc/passwd")
    assert_plan_leaves_out_both(lab)

    lab.run("etcd-1", "sed -i 's/^renamed:/etcd:/' /etc/passwd")
    lab.run("etcd-2", "rm /srv/fast/unrelated && mount -o remount,size=256m /srv/fast")
    done = recovers(lab, writes)
    assert "can_join" in done.passed_steps
    assert not_compared_note("") not in done.flat
    assert lab.run("etcd-1", f"stat -c '%U %a' {lab.record.spec.data_dir}").stdout == "etcd 700\n"


def test_restore_with_new_disks_and_without_optional_programs(labs: Labs, tmp_path: Path) -> None:
    """Without openssl, the sandbox logs in with the password."""
    lab = labs(release="trixie")
    enable_auth(lab)
    hosts, inventory = [host.short for host in lab.hosts], with_auth(lab, tmp_path, BY_PASSWORD)
    query = ("--user", ROOT, "get", "/rehearsal/", "--prefix")
    expected = lab.etcdctl(hosts[0], *query).stdout
    for host in hosts:
        uninstall(lab, host, f"{OPTIONAL_PROGRAMS} curl etcdutl")
    backup = back_up(lab, tmp_path / "backups", inventory=inventory, beside=EXPORTED)
    empty(lab, hosts)
    for host in hosts:
        mount_new_disk(lab, host, lab.record.spec.data_dir)
    assert_succeeded(run(lab, "--restore", str(backup), inventory=inventory, beside=EXPORTED))
    assert expected
    assert [lab.etcdctl(host, *query).stdout for host in hosts] == [expected] * 3
