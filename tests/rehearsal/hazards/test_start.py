"""Obstacles to the survivor's forced start and to the joins. etcd-1 and etcd-2 have lost their data."""

from lab import Lab
from tests.rehearsal.helpers.hazards import (
    LOST,
    firewall,
    joins_later,
    leaves_out,
    put,
    recovers,
    refused,
    remove_firewall,
    stop,
    take_port,
)
from tests.rehearsal.helpers.runbook_runs import assert_outcome, broken, run

DROP_IN = "/etc/systemd/system/etcd.service.d/temp.conf"
WANTS = """[Unit]
Wants=etcd.service
StartLimitIntervalSec=0
[Service]
ExecStart=/bin/sleep 0.2
Restart=always
RestartSec=0
"""


def test_unit_that_keeps_starting_the_survivor_stops_the_run(lab3: Lab) -> None:
    """This shows only once etcd is stopped. Nothing is forced, and a rerun succeeds after the unit is removed."""
    writes = broken(lab3, LOST, "destroyed")
    put(lab3, "etcd-0", "/etc/systemd/system/other.service", WANTS)
    lab3.run("etcd-0", "systemctl daemon-reload; systemctl start other")
    done = run(lab3)
    assert_outcome(done, exit=1, outcome="failed", verdict="lost")
    # Timing decides which step is the first to see etcd again.
    assert done.failed_steps in ({"stop_survivor"}, {"commit_wal"}, {"force_and_bump_copy"}), done.output
    assert "systemctl list-dependencies --reverse etcd" in done.flat, done.output
    assert "Process(" not in done.output
    lab3.run("etcd-0", "systemctl stop other; rm /etc/systemd/system/other.service; systemctl daemon-reload")
    recovers(lab3, writes)


def test_force_settings_of_earlier_attempts_are_removed(lab3: Lab) -> None:
    """Each would remove every new member at the next start. systemd has not even loaded the drop-in."""
    writes = broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    manager = "[Manager]\nDefaultEnvironment=ETCD_FORCE_NEW_CLUSTER=true\n"
    put(lab3, "etcd-0", "/etc/systemd/system.conf.d/force.conf", manager)
    put(lab3, "etcd-1", DROP_IN, "[Service]\nExecStart=\nExecStart=/usr/bin/etcd --force-new-cluster\n")
    lab3.run("etcd-2", "systemctl set-environment ETCD_FORCE_NEW_CLUSTER=true")
    assert "remove_manual_force" in recovers(lab3, writes).passed_steps
    assert "FORCE" not in lab3.run("etcd-2", "systemctl show-environment").stdout


def test_hosts_that_cannot_join_are_left_out_until_they_are_corrected(lab3: Lab) -> None:
    writes = broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    lab3.run("etcd-1", "mv /usr/bin/etcd /root/ && systemctl mask etcd")
    take_port(lab3, "etcd-2", 2380)
    leaves_out(lab3, writes, LOST)

    # The fence holds without the mask.
    lab3.run("etcd-1", "systemctl unmask etcd")
    assert "Assertion failed" in lab3.run("etcd-1", "systemctl start etcd 2>&1", check=False).stdout
    refused(lab3, "unfinished", ["etcd-missing", "port-in-use"])

    lab3.run("etcd-1", "mv /root/etcd /usr/bin/")
    lab3.run("etcd-2", "systemctl stop other")
    joins_later(lab3, writes)


def test_joiner_behind_a_firewall_is_left_out(lab3: Lab) -> None:
    """SSH works, but port 2380 is blocked. That shows only once the cluster accepts writes."""
    writes = broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    firewall(lab3, "etcd-2")
    leaves_out(lab3, writes, ["etcd-2"], ["peer-port-blocked"])
    remove_firewall(lab3, "etcd-2")
    joins_later(lab3, writes)
