"""Step 80 fences removed members that come back during a run. Test it killed, too late, without SSH, and per runtime."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, writer
from tests.rehearsal.helpers.image_runtimes import RUNTIMES, given
from tests.rehearsal.helpers.killed_runs import Point, frozen
from tests.rehearsal.helpers.meetings import pause_at, remove_firewall, run_with_pause
from tests.rehearsal.helpers.old_quorums import NO_OLD_KEYS, THIRTY_OLD_KEYS, assert_fences_and_stops, start_old_quorum
from tests.rehearsal.helpers.runbook_runs import Done, assert_cluster_complete, assert_outcome, for_saboteur, run
from tests.rehearsal.helpers.stale_members import (
    LOST,
    SURVIVOR,
    assert_rejoined,
    boot_until_rejected,
    power_off_and_declare_lost,
)
from tests.rehearsal.helpers.static_pods import set_times

AFTER_THE_FORCE = Point("test_restart_without_force")
SNAPSHOT = "test_fresh_snapshot[{}.example.com] change 1"
FENCE = "test_fence_returned_members[bastion] change"
CHANGES = 6
"""Three changes for each of the two hosts."""


def assert_not_fenced(done: Done, hosts: list[str]) -> None:
    """Assert that the run failed, and listed exactly these hosts as not fenced."""
    warning = f"Back with old data and NOT FENCED: {', '.join(hosts)}. Run the same command again at once."
    assert warning in done.flat, done.output
    assert done.exit == done.summary["exit"] == 1, done.output


@pytest.mark.parametrize(("change", "how"), [(1, "before"), *((n, "after") for n in range(1, CHANGES + 1))])
def test_killed_while_it_fences_an_old_quorum(lab3: Lab, tmp_path: Path, change: int, how: str) -> None:
    """A rerun first completes any partial fence. Later it counts the old quorum's writes."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    kill = for_saboteur({"point": f"{FENCE} {change}", "how": how})
    back = lambda: start_old_quorum(lab3, LOST)  # noqa: E731
    killed = frozen(lab3, AFTER_THE_FORCE, back, output=tmp_path / "first", inventory=inventory, beside=kill)
    assert killed.exit == -9, killed.output
    if change < CHANGES:
        assert_fences_and_stops(lab3, inventory, LOST)
    remove_firewall(lab3, SURVIVOR)
    assert_rejoined(lab3, run(lab3, inventory=inventory), writes, LOST, THIRTY_OLD_KEYS)


def test_a_host_that_returns_during_the_fencing(lab3: Lab, tmp_path: Path) -> None:
    """It boots while the other host is being fenced, so only the final survey sees it."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    early, late = LOST
    with pause_at(f"{FENCE} 1", lambda: boot_until_rejected(lab3, [late]), tmp_path / "meet") as beside:
        back = lambda: boot_until_rejected(lab3, [early])  # noqa: E731
        done = frozen(lab3, AFTER_THE_FORCE, back, output=tmp_path / "first", inventory=inventory, beside=beside)
    assert f"{early}.example.com came back and is now fenced" in done.flat
    assert_not_fenced(done, [late])
    assert_rejoined(lab3, run(lab3, inventory=inventory), writes, LOST, NO_OLD_KEYS)


def test_a_run_that_fails_before_the_fencing(lab3: Lab, tmp_path: Path) -> None:
    """The hosts boot, and the snapshot of the recovered cluster cannot be written."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)

    def back() -> None:
        boot_until_rejected(lab3, LOST)
        lab3.run(SURVIVOR, "mount --bind -o ro /backup /backup")

    done = run_with_pause(lab3, SNAPSHOT.format(SURVIVOR), back, tmp_path / "meet", inventory=inventory)
    lab3.run(SURVIVOR, "umount /backup")
    assert_not_fenced(done, LOST)
    assert_rejoined(lab3, run(lab3, inventory=inventory), writes, LOST, NO_OLD_KEYS)


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_a_container_or_a_pod(labs: Callable[..., Lab], tmp_path: Path, runtime: str) -> None:
    """They form the old quorum, cut off from the survivor. Their runtime keeps etcd running until it is fenced."""
    lab = given(labs, runtime)
    if runtime == "static-pod":
        set_times(lab, *lab.hosts, backoff_first=1, backoff_most=10)
    survivor, *lost = (host.short for host in lab.hosts)
    writes, inventory = power_off_and_declare_lost(lab, tmp_path, lost)
    # A bump would compact the revision at which the keys are compared.
    inventory.write_text(inventory.read_text().replace("\netcd:\n", "\netcd:\n  bump_revision: false\n"))
    back = lambda: start_old_quorum(lab, lost)  # noqa: E731
    done = run_with_pause(lab, SNAPSHOT.format(survivor), back, tmp_path / "meet", inventory=inventory)
    says = [f"{host}.example.com came back and is now fenced" for host in lost]
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
    assert [host for host in lost if lab.run(host, "pidof etcd", check=False).stdout] == []
    assert_cluster_complete(lab, writes, [survivor])
    remove_firewall(lab, survivor)
    again = run(lab, inventory=inventory)
    assert_rejoined(lab, again, writes, lost, "Nothing is merged")
    counted = re.findall(r"keys differ: (\d+) only on", again.flat)
    assert min(map(int, counted)) >= 30, "the test's writes, plus those of the masters that use the old quorum"
    assert not [key for key in writer.read_all(lab, survivor) if key.startswith(b"old/")]


BREAK_SSH = {
    "no sshd": "systemctl stop ssh.socket ssh",
    "another host key": "rm /etc/ssh/ssh_host_* && ssh-keygen -A && systemctl restart ssh",
}
NONE_LISTENING = "no etcd is listening on an unreachable host that is not a member"


@pytest.mark.parametrize("how", BREAK_SSH)
def test_an_old_quorum_that_ssh_does_not_reach(lab3: Lab, tmp_path: Path, how: str) -> None:
    """It cannot be fenced. Every run fails until its hosts are powered off."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)

    def back() -> None:
        start_old_quorum(lab3, LOST)
        for host in LOST:
            lab3.run(host, BREAK_SSH[how])

    says = [NONE_LISTENING, *(f"{host}.example.com: {lab3.host(host).peer_url} accepts connections" for host in LOST)]
    says += ["power the host off", *(f"{host}.example.com cannot be inspected: " for host in LOST)]
    done = run_with_pause(lab3, SNAPSHOT.format(SURVIVOR), back, tmp_path / "meet", inventory=inventory)
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert_outcome(run(lab3, inventory=inventory), exit=6, outcome="refused", verdict="healthy", says=says)
    lab3.power_off(*LOST)
    assert_outcome(
        run(lab3, inventory=inventory), exit=0, outcome="healthy", verdict="healthy", says=["1 of 3 members"]
    )
    assert_cluster_complete(lab3, writes, [SURVIVOR])


def test_an_old_quorum_at_addresses_that_are_not_in_the_inventory(lab3: Lab, tmp_path: Path) -> None:
    """SSH uses a separate network, which is down. The survivor has a record of its former peers' addresses."""
    _, inventory = power_off_and_declare_lost(lab3, tmp_path)
    assert run(lab3, inventory=inventory).exit == 0
    start_old_quorum(lab3, LOST)
    text = inventory.read_text(encoding="utf-8")
    for address in (lab3.host(host).address for host in LOST):
        network, _, number = address.rpartition(".")
        text = text.replace(address, f"{network}.{int(number) + 100}")
    inventory.write_text(text, encoding="utf-8")
    says = [
        NONE_LISTENING,
        *(f"Former address of a removed member: {lab3.host(host).peer_url} accepts connections" for host in LOST),
    ]
    assert_outcome(run(lab3, inventory=inventory), exit=6, outcome="refused", verdict="healthy", says=says)


def test_an_unreadable_host_does_not_prevent_fencing_the_other(lab3: Lab, tmp_path: Path) -> None:
    """Fencing one host is enough to end an old quorum of two."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    readable, unreadable = LOST

    def back() -> None:
        start_old_quorum(lab3, LOST)
        lab3.run(unreadable, "mv /etc/etcd/etcd.conf /root/")

    done = run_with_pause(lab3, SNAPSHOT.format(SURVIVOR), back, tmp_path / "meet", inventory=inventory)
    says = [
        f"{readable}.example.com came back and is now fenced",
        NONE_LISTENING,
        f"{lab3.host(unreadable).peer_url} accepts connections",
    ]
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert not lab3.healthy(unreadable)
    lab3.run(unreadable, "mv /root/etcd.conf /etc/etcd/")
    assert_fences_and_stops(lab3, inventory, LOST)
    remove_firewall(lab3, SURVIVOR)
    assert_rejoined(lab3, run(lab3, inventory=inventory), writes, LOST, THIRTY_OLD_KEYS)
