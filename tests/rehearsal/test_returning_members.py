"""Step 80, which fences old peers that have come back during a run: killed, too late, not reached, and in every runtime."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, writer
from tests.rehearsal.killed_runs import Point, frozen
from tests.rehearsal.meetings import meeting, mend_firewall, met
from tests.rehearsal.runbook_runs import Done, assert_told, assert_whole, for_saboteur, run
from tests.rehearsal.test_old_quorum import THIRTY_OLD_KEYS, assert_fences_and_stops, old_quorum_writes
from tests.rehearsal.test_runtimes import RUNTIMES, given
from tests.rehearsal.test_stale_members import LOST, SURVIVOR, assert_taken_in, boot_in_vain, given_up
from tests.rehearsal.test_static_pods import set_times

pytestmark = pytest.mark.full

AFTER_THE_FORCE = Point("test_restart_without_force")
SNAPSHOT = "test_fresh_snapshot[{}.example.com] change 1"
FENCE = "test_fence_returned_members[bastion] change"
CHANGES = 6
"""Three for each of the two."""


def assert_not_fenced(done: Done, hosts: list[str]) -> None:
    """The run names them, and nobody else; and does not end well."""
    warning = f"Back with old data and NOT FENCED: {', '.join(hosts)}. Run the same command again at once."
    assert warning in done.flat, done.output
    assert done.exit == done.summary["exit"] == 1, done.output


@pytest.mark.parametrize(("change", "how"), [(1, "before"), *((n, "after") for n in range(1, CHANGES + 1))])
def test_killed_while_it_fences_an_old_quorum(lab3: Lab, tmp_path: Path, change: int, how: str) -> None:
    """Whatever half of a fence stands: the same command makes it whole first; later it counts what they took."""
    writes, inventory = given_up(lab3, tmp_path)
    kill = for_saboteur({"point": f"{FENCE} {change}", "how": how})
    back = lambda: old_quorum_writes(lab3, LOST)  # noqa: E731
    killed = frozen(lab3, AFTER_THE_FORCE, back, output=tmp_path / "first", inventory=inventory, beside=kill)
    assert killed.exit == -9, killed.output
    if change < CHANGES:
        assert_fences_and_stops(lab3, inventory, LOST)
    mend_firewall(lab3, SURVIVOR)
    assert_taken_in(lab3, run(lab3, inventory=inventory), writes, LOST, THIRTY_OLD_KEYS)


def test_one_that_comes_later_still(lab3: Lab, tmp_path: Path) -> None:
    """It boots while the other one is fenced: only the last look reaches it."""
    writes, inventory = given_up(lab3, tmp_path)
    early, late = LOST
    with meeting(f"{FENCE} 1", lambda: boot_in_vain(lab3, [late]), tmp_path / "meet") as beside:
        back = lambda: boot_in_vain(lab3, [early])  # noqa: E731
        done = frozen(lab3, AFTER_THE_FORCE, back, output=tmp_path / "first", inventory=inventory, beside=beside)
    assert f"{early}.example.com came back and is now fenced" in done.flat
    assert_not_fenced(done, [late])
    assert_taken_in(lab3, run(lab3, inventory=inventory), writes, LOST, "No key differs")


def test_a_run_that_stops_before_it(lab3: Lab, tmp_path: Path) -> None:
    """They boot, and the snapshot of the recovered cluster cannot be written."""
    writes, inventory = given_up(lab3, tmp_path)

    def back() -> None:
        boot_in_vain(lab3, LOST)
        lab3.run(SURVIVOR, "mount --bind -o ro /backup /backup")

    done = met(lab3, SNAPSHOT.format(SURVIVOR), back, tmp_path / "meet", inventory=inventory)
    lab3.run(SURVIVOR, "umount /backup")
    assert_not_fenced(done, LOST)
    assert_taken_in(lab3, run(lab3, inventory=inventory), writes, LOST, "No key differs")


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_a_container_or_a_pod(labs: Callable[..., Lab], tmp_path: Path, runtime: str) -> None:
    """They boot as the old quorum, out of the survivor's reach: their runtime keeps etcd running until the fence."""
    lab = given(labs, runtime)
    if runtime == "static-pod":
        set_times(lab, *lab.hosts, backoff_first=1, backoff_most=10)
    survivor, *lost = (host.short for host in lab.hosts)
    writes, inventory = given_up(lab, tmp_path, lost)
    back = lambda: old_quorum_writes(lab, lost)  # noqa: E731
    done = met(lab, SNAPSHOT.format(survivor), back, tmp_path / "meet", inventory=inventory)
    says = [f"{host}.example.com came back and is now fenced" for host in lost]
    assert_told(done, exit=0, outcome="recovered", verdict="lost", says=says)
    assert [host for host in lost if lab.run(host, "pidof etcd", check=False).stdout] == []
    assert_whole(lab, writes, [survivor])
    mend_firewall(lab, survivor)
    again = run(lab, inventory=inventory)
    assert_taken_in(lab, again, writes, lost, "Nothing is merged")
    counted = re.findall(r"keys differ: (\d+) only on", again.flat)
    assert min(map(int, counted)) >= 30, "the test's writes, and those of the masters beside the old quorum"
    assert not [key for key in writer.read_all(lab, survivor) if key.startswith(b"old/")]


SHUT = {
    "no sshd": "systemctl stop ssh.socket ssh",
    "another host key": "rm /etc/ssh/ssh_host_* && ssh-keygen -A && systemctl restart ssh",
}
LIVES = "no etcd is listening on an unreachable host that is not a member"


@pytest.mark.parametrize("how", SHUT)
def test_an_old_quorum_that_ssh_does_not_reach(lab3: Lab, tmp_path: Path, how: str) -> None:
    """Nobody can fence it. Neither this run nor the next ends well beside it; without its power, the next one does."""
    writes, inventory = given_up(lab3, tmp_path)

    def back() -> None:
        old_quorum_writes(lab3, LOST)
        for host in LOST:
            lab3.run(host, SHUT[how])

    says = [LIVES, *(f"{host}.example.com: {lab3.host(host).peer_url} accepts connections" for host in LOST)]
    says += ["power the host off", *(f"{host}.example.com cannot be inspected: " for host in LOST)]
    done = met(lab3, SNAPSHOT.format(SURVIVOR), back, tmp_path / "meet", inventory=inventory)
    assert_told(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert_told(run(lab3, inventory=inventory), exit=6, outcome="refused", verdict="healthy", says=says)
    lab3.power_off(*LOST)
    assert_told(run(lab3, inventory=inventory), exit=0, outcome="healthy", verdict="healthy", says=["1 of 3 members"])
    assert_whole(lab3, writes, [SURVIVOR])


def test_an_old_quorum_at_other_addresses_than_the_inventorys(lab3: Lab, tmp_path: Path) -> None:
    """SSH has a network of its own, which is down: the survivor remembers where its peers were."""
    _, inventory = given_up(lab3, tmp_path)
    assert run(lab3, inventory=inventory).exit == 0
    old_quorum_writes(lab3, LOST)
    text = inventory.read_text(encoding="utf-8")
    for address in (lab3.host(host).address for host in LOST):
        network, _, number = address.rpartition(".")
        text = text.replace(address, f"{network}.{int(number) + 100}")
    inventory.write_text(text, encoding="utf-8")
    says = [
        LIVES,
        *(f"Former address of a removed member: {lab3.host(host).peer_url} accepts connections" for host in LOST),
    ]
    assert_told(run(lab3, inventory=inventory), exit=6, outcome="refused", verdict="healthy", says=says)


def test_one_that_cannot_be_read_does_not_spare_the_other(lab3: Lab, tmp_path: Path) -> None:
    """One fence ends an old quorum of two."""
    writes, inventory = given_up(lab3, tmp_path)
    sound, odd = LOST

    def back() -> None:
        old_quorum_writes(lab3, LOST)
        lab3.run(odd, "mv /etc/etcd/etcd.conf /root/")

    done = met(lab3, SNAPSHOT.format(SURVIVOR), back, tmp_path / "meet", inventory=inventory)
    says = [f"{sound}.example.com came back and is now fenced", LIVES, f"{lab3.host(odd).peer_url} accepts connections"]
    assert_told(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert not lab3.healthy(odd)
    lab3.run(odd, "mv /root/etcd.conf /etc/etcd/")
    assert_fences_and_stops(lab3, inventory, LOST)
    mend_firewall(lab3, SURVIVOR)
    assert_taken_in(lab3, run(lab3, inventory=inventory), writes, LOST, THIRTY_OLD_KEYS)
