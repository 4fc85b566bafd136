"""Causes that would keep the survivor's etcd from restarting, which must be found before the first change.

etcd-1 and etcd-2 have lost their data. Without the cause under test, the recovery would proceed.

See "Survivor" in docs/design/hazards.md.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import timedelta

import pytest

from lab import Lab, machine, wait
from lab.parallel import in_parallel
from lab.writer import Write
from tests.rehearsal.hazards import (
    LOST,
    empty,
    healthy_with_writes,
    put,
    recovers,
    refused,
    reissue_certificates,
    stop,
    take_port,
    write_conf,
)
from tests.rehearsal.runbook_runs import assert_cluster_complete, assert_outcome, broken, left_behind, run
from tests.rehearsal.sabotage import sabotaged

Labs = Callable[..., Lab]
FULL = pytest.mark.full
CONF = "/etc/etcd/etcd.conf"
FORCED = "A new cluster is already forced here, and not by Requorum: in "


def _expired(lab: Lab) -> None:
    reissue_certificates(lab, "etcd-0", ends=timedelta(days=-1))


def _no_key(lab: Lab) -> None:
    lab.run("etcd-0", "rm /etc/etcd/server.key")


def _no_tls(lab: Lab) -> None:
    lab.run("etcd-0", f"sed -i -E '/_FILE=|CLIENT_CERT_AUTH=/d' {CONF}")


def _owned_by_root(lab: Lab) -> None:
    lab.run("etcd-0", f"chown -R root: {lab.record.spec.data_dir}/member")


def _masked(lab: Lab) -> None:
    lab.run("etcd-0", "systemctl mask etcd")


def _port_taken(lab: Lab) -> None:
    take_port(lab, "etcd-0", 2379)


def _started_by_hand(lab: Lab) -> None:
    lab.run("etcd-0", f"systemd-run --unit=handmade --uid=etcd bash -c 'set -a; . {CONF}; exec etcd'")
    wait.until(lambda: machine.listens(lab.record, lab.host("etcd-0"), 2380), "etcd by hand listens", 10)


def _set_environment(lab: Lab) -> None:
    lab.run("etcd-0", "systemctl set-environment ETCD_FORCE_NEW_CLUSTER=true")


def _default_environment(lab: Lab) -> None:
    put(
        lab,
        "etcd-0",
        "/etc/systemd/system.conf.d/x.conf",
        "[Manager]\nDefaultEnvironment=ETCD_FORCE_NEW_CLUSTER=true\n",
    )


def _force_flag_false(lab: Lab) -> None:
    start = "[Service]\nExecStart=\nExecStart=/usr/bin/etcd --force-new-cluster=false\n"
    put(lab, "etcd-0", "/etc/systemd/system/etcd.service.d/flags.conf", start)
    lab.run("etcd-0", "systemctl daemon-reload")


CAUSES: dict[str, tuple[Callable[[Lab], None], list[str]]] = {
    "expired": (_expired, ["/etc/etcd/server.crt expired on", "/etc/etcd/peer.crt expired on"]),
    "no-key": (_no_key, ["/etc/etcd/server.key (ETCD_KEY_FILE) is missing, or etcd's user cannot read it"]),
    "no-tls": (_no_tls, ["etcd.conf does not set ETCD_PEER_CERT_FILE, ETCD_PEER_KEY_FILE, ETCD_PEER_TRUSTED_CA_FILE"]),
    "foreign-data": (_owned_by_root, ["/member is not owned, readable and writable by etcd", "with chown and chmod"]),
    "masked": (_masked, ["etcd.service is masked. Requorum did not mask it", "systemctl unmask etcd"]),
    "port-taken": (_port_taken, ["Another process listens on port 2379", "stop it: ss -ltnp"]),
    "by-hand": (
        _started_by_hand,
        ["runs in handmade.service", "Stop that process by hand", "systemctl start --no-block etcd"],
    ),
    "set-environment": (_set_environment, [f"{FORCED}systemd's own environment", "systemctl unset-environment ETCD_"]),
    "force-flag-false": (
        _force_flag_false,
        ["--force-new-cluster is on etcd's command line", "systemctl cat etcd", "Remove --force-new-cluster"],
    ),
    "default-environment": (_default_environment, [f"{FORCED}/etc/systemd/system.conf.d/x.conf"]),
}
"""For each cause: how to produce it on etcd-0, and the phrases that must report it."""

RUNNING = ("expired", "masked")
"""The causes that are also tested while an etcd that started earlier is still running."""


@pytest.mark.parametrize(
    ("cause", "runs"),
    [
        pytest.param(cause, runs, id=f"{cause}{'-and-etcd-runs' * runs}", marks=() if cause in ("expired",) else FULL)
        for cause in CAUSES
        for runs in (False, True)
        if not runs or cause in RUNNING
    ],
)
def test_survivor_that_could_not_restart_is_refused(lab3: Lab, cause: str, runs: bool) -> None:
    """Otherwise the failure would come after the point of no return, or after the other hosts were fenced."""
    broken(lab3, LOST, "destroyed")
    stop(lab3, LOST if runs else ["etcd-0", *LOST])
    make, says = CAUSES[cause]
    make(lab3)
    done = refused(lab3, "lost", ["etcd-0.example.com", "Check that the host can be changed", *says])
    assert "CA is not the one that" not in done.flat


def _quota_reached(lab: Lab) -> list[Write]:
    """Exceed the quota on every host, then empty two of them. Return the writes."""
    writes = healthy_with_writes(lab)
    for host in lab.hosts:
        write_conf(lab, host, "ETCD_QUOTA_BACKEND_BYTES", "16384")
    in_parallel(lambda host: lab.run(host, "systemctl restart etcd"), lab.hosts)
    lab.wait_healthy()
    assert "database space exceeded" in lab.etcdctl("etcd-0", "put one more", check=False).stderr
    empty(lab, LOST)
    return writes


@FULL
@pytest.mark.parametrize(("release", "restarted"), [("bullseye", False), ("bookworm", True)])
def test_survivor_at_its_quota_is_refused_until_the_quota_is_raised(labs: Labs, release: str, restarted: bool) -> None:
    """The forced cluster would refuse writes. With a larger quota, the recovery clears the alarm.

    A survivor that was not restarted still reports its status, but etcd 3.3 does not list alarms there.
    """
    lab = labs(release=release)
    writes = _quota_reached(lab)
    if restarted:
        lab.run("etcd-0", "systemctl restart --no-block etcd")
    done = refused(lab, "lost", ["NOSPACE", "the quota on this host is 16384", "The recovery then clears the alarm"])
    remedies = set(re.findall(r"Do\s+not\s+restart\s+etcd\.\n +(sed .+)", done.output))
    (remedy,) = remedies
    in_parallel(lambda host: lab.run(host, remedy), lab.hosts)
    recovers(lab, writes, ["the NOSPACE alarm is now cleared"])
    lab.etcdctl("etcd-1", "put one more")


@FULL
def test_rerun_clears_the_alarm_after_a_killed_run(lab3: Lab) -> None:
    """The run is killed in step 44, right before the alarm is disarmed."""
    writes = _quota_reached(lab3)
    for host in lab3.hosts:
        write_conf(lab3, host, "ETCD_QUOTA_BACKEND_BYTES", "8589934592")
    first = sabotaged(lab3, {"point": "test_restart_without_force[etcd-0.example.com] change 6", "how": "before"})
    assert first.returncode == -9, first.stdout
    assert "NOSPACE" in lab3.etcdctl("etcd-0", "alarm list").stdout
    says = ["the NOSPACE alarm is now cleared", "3 of 3 members"]
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="unfinished", says=says)
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


WANTS = """[Unit]
Wants=etcd.service
StartLimitIntervalSec=0
[Service]
ExecStart=/bin/sleep 0.2
Restart=always
RestartSec=0
"""


@FULL
def test_unit_that_keeps_starting_the_survivor_stops_the_run(lab3: Lab) -> None:
    """This shows only once etcd is stopped. Nothing is forced, and a rerun succeeds after the unit is removed."""
    writes = broken(lab3, LOST, "destroyed")
    put(lab3, "etcd-0", "/etc/systemd/system/other.service", WANTS)
    lab3.run("etcd-0", "systemctl daemon-reload; systemctl start other")
    done = run(lab3)
    says = ["something else starts it", "list-dependencies --reverse etcd"]
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert "Process(" not in done.output
    lab3.run("etcd-0", "systemctl stop other; rm /etc/systemd/system/other.service; systemctl daemon-reload")
    recovers(lab3, writes, [])


@FULL
def test_port_in_use_on_a_joiner_is_refused(lab3: Lab) -> None:
    """A fence is verified by closed ports, so the run would otherwise fail after fencing the other hosts."""
    broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    take_port(lab3, "etcd-2", 2380)
    refused(lab3, "lost", ["etcd-2.example.com", "Another process listens on port 2380"])
