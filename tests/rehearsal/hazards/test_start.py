"""Causes that would keep the survivor's etcd from restarting, which must be found before the first change.

etcd-1 and etcd-2 have lost their data. Without the cause under test, the recovery would proceed.
"""

from collections.abc import Callable
from datetime import timedelta

import pytest

from lab import Lab, machine, wait
from tests.rehearsal.helpers.hazards import (
    LOST,
    empty,
    joins_later,
    leaves_out,
    put,
    recovers,
    refused,
    reissue_certificates,
    remove_ca_key,
    stop,
    take_port,
)
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, broken, run, written

Labs = Callable[..., Lab]
CONF = "/etc/etcd/etcd.conf"


def _expired(lab: Lab) -> None:
    remove_ca_key(lab)
    reissue_certificates(lab, "etcd-0", ends=timedelta(days=-1))


def _no_key(lab: Lab) -> None:
    remove_ca_key(lab)
    lab.run("etcd-0", "rm /etc/etcd/server.key")


def _no_tls(lab: Lab) -> None:
    lab.run("etcd-0", f"sed -i -E '/_FILE=|CLIENT_CERT_AUTH=/d' {CONF}")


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


CAUSES: dict[str, tuple[Callable[[Lab], None], list[str]]] = {
    "expired": (_expired, ["/etc/etcd/server.crt expired on", "/etc/etcd/peer.crt expired on"]),
    "no-key": (_no_key, ["/etc/etcd/server.key (ETCD_KEY_FILE) is missing."]),
    "no-tls": (_no_tls, ["etcd.conf does not set ETCD_PEER_CERT_FILE, ETCD_PEER_KEY_FILE, ETCD_PEER_TRUSTED_CA_FILE"]),
    "masked": (_masked, ["etcd.service is masked. Requorum did not mask it", "systemctl unmask etcd"]),
    "port-taken": (_port_taken, ["Another process listens on port 2379", "Stop that program"]),
    "by-hand": (
        _started_by_hand,
        ["runs in handmade.service", "Stop that process by hand", "systemctl start --no-block etcd"],
    ),
}
"""For each cause: how to produce it on etcd-0, and the phrases that must report it."""

RUNNING = ("expired", "masked")
"""The causes that are also tested while an etcd that started earlier is still running."""


@pytest.mark.parametrize(
    ("cause", "runs"),
    [
        pytest.param(cause, runs, id=f"{cause}{'-and-etcd-runs' * runs}")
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


@pytest.mark.bump_revision(False)
def test_force_flag_that_is_set_to_false_is_overridden(lab3: Lab) -> None:
    writes = broken(lab3, LOST, "destroyed")
    stop(lab3, lab3.hosts)
    start = "[Service]\nExecStart=\nExecStart=/usr/bin/etcd --force-new-cluster=false\n"
    put(lab3, "etcd-0", "/etc/systemd/system/etcd.service.d/flags.conf", start)
    lab3.run("etcd-0", "systemctl daemon-reload")
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members are healthy"])
    assert_cluster_complete(lab3, writes)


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
    says = ["something else starts it", "list-dependencies --reverse etcd"]
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert "Process(" not in done.output
    lab3.run("etcd-0", "systemctl stop other; rm /etc/systemd/system/other.service; systemctl daemon-reload")
    recovers(lab3, writes, [])


def test_hosts_that_cannot_join_are_left_out_until_they_are_corrected(lab3: Lab) -> None:
    writes = broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    lab3.run("etcd-1", "mv /usr/bin/etcd /root/ && systemctl mask etcd")
    take_port(lab3, "etcd-2", 2380)
    says = ["etcd is not installed", "Another process listens on port 2380"]
    leaves_out(lab3, writes, LOST, [*says, "etcd.service is masked"])
    lab3.run("etcd-1", "systemctl unmask etcd")
    assert "Assertion failed" in lab3.run("etcd-1", "systemctl start etcd 2>&1", check=False).stdout
    refused(lab3, "unfinished", says)
    lab3.run("etcd-1", "mv /root/etcd /usr/bin/")
    leaves_out(lab3, writes, ["etcd-2"], says[-1:], verdict="unfinished")
    lab3.run("etcd-2", "systemctl stop other")
    joins_later(lab3, writes)


def test_members_are_started_without_a_host_that_cannot_join(lab3: Lab) -> None:
    writes = written(lab3, 20)
    stop(lab3, lab3.hosts)
    empty(lab3, ["etcd-2"])
    lab3.run(
        "etcd-2", "mount -t tmpfs -o size=1m tmpfs /var/lib/etcd && { cat /dev/zero > /var/lib/etcd/db.old; true; }"
    )
    leaves_out(lab3, writes, ["etcd-2"], ["has 0 bytes free"], verdict="restartable")
    lab3.run("etcd-2", "rm /var/lib/etcd/db.old && mount -o remount,size=256m /var/lib/etcd")
    joins_later(lab3, writes)


@pytest.mark.parametrize("make", [_set_environment, _default_environment])
def test_force_in_the_environment_of_systemd_is_removed(lab3: Lab, make: Callable[[Lab], None]) -> None:
    writes = broken(lab3, LOST, "destroyed")
    stop(lab3, lab3.hosts)
    make(lab3)
    recovers(lab3, writes, ["Remove --force-new-cluster: etcd-0.example.com"])
