"""What the rehearsals and the machine rely on: real power losses, checksums that can differ, and a complete removal."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from lab import Lab, cgroups, checksums, machine, network, state, wait

PROJECT = Path(__file__).parents[3]


def test_power_loss_leaves_nothing_running(lab3: Lab) -> None:
    host = lab3.host("etcd-1")
    pid = int(lab3.run(host, "cat /proc/self/stat").stdout.split()[0])
    assert pid > 0
    before = cgroups.pids(machine.group(lab3.record, host))
    lab3.power_off(host)
    assert not lab3.is_on(host)
    assert not [one for one in before if Path(f"/proc/{one}/exe").exists()]
    assert not Path(f"/sys/class/net/{network.cable(lab3.record, host)}").exists()
    assert not Path(f"/run/netns/{network.namespace(lab3.record, host)}").exists()
    with socket.socket() as connection:
        connection.settimeout(0.5)
        assert connection.connect_ex((host.address, 2379)) != 0
    lab3.wait_healthy(["etcd-0", "etcd-2"])
    lab3.boot(host)
    lab3.wait_healthy()


def test_checksums_see_every_change(lab3: Lab) -> None:
    before = lab3.checksums()
    assert checksums.changes(before, lab3.checksums()) == []
    lab3.run("etcd-1", "mkdir /var/lib/requorum && chmod 600 /etc/etcd/etcd.conf && systemctl mask etcd")
    lab3.etcdctl("etcd-0", "put", "a", "b c")
    seen = "\n".join(checksums.changes(before, lab3.checksums()))
    for part in ("/var/lib/requorum", "f 644 root:root", "/dev/null", "etcd enabled", "etcd revision"):
        assert part in seen
    assert seen.count("etcd revision") == 3
    assert seen.count("etcd-0.example.com") == 1


def _leftovers(name: str, record: state.Record) -> list[str]:
    """Return what is left of a lab on this machine."""
    # Not `glob(bridge*)`: rqlab1 and rqlab14 are the bridges of different labs.
    links = [link.name for pattern in ("", "p*") for link in Path("/sys/class/net").glob(record.bridge + pattern)]
    left = [f"link {link}" for link in links]
    left += [f"namespace {one.name}" for one in Path("/run/netns").glob(f"{record.bridge}-*")]
    left += [
        str(machine.propagated(record, host)) for host in record.hosts if machine.propagated(record, host).exists()
    ]
    left += [f"group {tree / cgroups.TOP}" for tree in cgroups.trees() for _ in tree.glob(f"{cgroups.TOP}/*-{name}")]
    needle = f"/labs/{name}/"
    for process in Path("/proc").glob("[0-9]*"):
        for what in ("cmdline", "mountinfo"):
            try:
                text = (process / what).read_text(encoding="utf-8", errors="replace")
            except OSError:
                continue  # the process has exited
            if needle in text:
                left.append(f"{what} of process {process.name}")
    return left + [str(path) for path in [state.directory_of(name)] if path.exists()]


def _lab(*arguments: str) -> list[str]:
    return [sys.executable, "-m", "lab", *arguments]


def test_down_cleans_up_after_a_killed_up_and_touches_nothing_else(lab3: Lab) -> None:
    """`up` is killed while its first host boots. By then it has created everything that `down` must remove."""
    others = {host: machine.boot_id(lab3.record, host) for host in lab3.hosts}
    name = f"killed-{os.getpid()}"

    def is_booting() -> bool:
        return name in state.all_names() and Lab.attach(name).is_on("etcd-0")

    process = subprocess.Popen(_lab("up", "--name", name), cwd=PROJECT, stdout=subprocess.DEVNULL)
    try:
        wait.until(is_booting, "the first host has power", 120)
        record = state.load(name)
    finally:
        process.kill()
        process.wait()
        subprocess.run(_lab("down", "--name", name), cwd=PROJECT, check=True, stdout=subprocess.DEVNULL)
    wait.until(lambda: not _leftovers(name, record), f"the lab has no leftovers: {_leftovers(name, record)}", 5)
    assert {host: machine.boot_id(lab3.record, host) for host in lab3.hosts} == others
    lab3.wait_healthy()


def test_down_spares_a_lab_that_was_given_the_same_number(
    lab3: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = {host: machine.boot_id(lab3.record, host) for host in lab3.hosts}
    with monkeypatch.context() as elsewhere:
        elsewhere.setenv("REQUORUM_LAB_STATE", str(tmp_path))
        lab3.record.save()  # the same name and number, in another state directory
        Lab.attach(lab3.record.spec.name).down()
        assert state.all_names() == []
    assert {host: machine.boot_id(lab3.record, host) for host in lab3.hosts} == before
    lab3.wait_healthy(within=5)
