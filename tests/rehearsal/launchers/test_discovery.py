"""Discovery under real systemd, on hosts that run a second etcd. test_layouts.py covers the sources of settings."""

from pathlib import Path

from lab import Lab
from requorum.inventory import load
from tests.rehearsal.helpers.hazards import LOST, edited, put, refused, stop
from tests.rehearsal.helpers.init_runs import requorum
from tests.rehearsal.helpers.runbook_runs import assert_outcome, broken, run

CLIENT, PEER = "http://127.0.0.1:12379", "http://127.0.0.1:12380"
EVENTS = (
    "[Service]\nType=notify\nExecStart=/usr/bin/etcd --name %i --data-dir /var/tmp/%i "
    f"--listen-client-urls {CLIENT} --advertise-client-urls {CLIENT} --listen-peer-urls {PEER} "
    f"--initial-advertise-peer-urls {PEER} --initial-cluster %i={PEER}\n"
)


def test_second_unit_is_ambiguous_until_the_member_is_named_and_is_then_left_running(lab3: Lab, tmp_path: Path) -> None:
    broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    hosts = ["etcd-0", "etcd-1"]
    for host in hosts:
        put(lab3, host, "/etc/systemd/system/kv@.service", EVENTS)
        lab3.run(host, "systemctl daemon-reload && systemctl start kv@events")
    pids = [lab3.run(host, "systemctl show kv@events -p MainPID").stdout for host in hosts]

    says = ["unit-ambiguous", "kv@events.service (active", "etcd.service (inactive", "`unit: NAME`"]
    refused(lab3, "", says)

    keys = ("--identity-file", str(lab3.secrets / "id_ed25519"), "--known-hosts", str(lab3.secrets / "known_hosts"))
    init = ("init", "--from-host", f"root@{lab3.hosts[0].address}", *keys, "-o", "written.yaml")
    unclear = requorum(tmp_path, *init)
    assert (unclear.returncode, "--unit" in unclear.stdout) == (1, True)
    assert requorum(tmp_path, *init, "--unit", "etcd").returncode == 0
    assert [host.unit for host in load(tmp_path / "written.yaml").etcd.hosts] == ["etcd.service"] * 3

    done = run(lab3, inventory=edited(lab3, tmp_path / "named.yaml", ("\netcd:\n", "\netcd:\n  unit: etcd\n")))
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert [lab3.run(host, "systemctl show kv@events -p MainPID").stdout for host in hosts] == pids
