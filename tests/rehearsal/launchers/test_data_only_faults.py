"""A recovery that changes only data withstands kills, reboots, power losses, and commands that do not do their job."""

from pathlib import Path

import pytest

from lab import Lab, machine, supervisord, wait
from lab.parallel import in_parallel
from lab.spec import DATA_ONLY, Host
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.data_only import empty, init, read_definitions, recover, start
from tests.rehearsal.helpers.loaded_recovery import recover_under_load
from tests.rehearsal.helpers.power_loss import Pattern
from tests.rehearsal.helpers.restores import erase, keys_of, kill_after
from tests.rehearsal.helpers.runbook_runs import (
    assert_outcome,
    chance,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

STAGED = "test_force_new_cluster[etcd-0.example.com] read 1"
"""At this point, all hosts are fenced and the forced copy is ready."""
KILLS = (
    ("test_fence", "PlaceFence"),
    ("test_fence", "StopLauncher"),
    ("test_stop_survivor", "PlaceFence"),
    ("test_stop_survivor", "StopLauncher"),
    ("test_force_copy", "StageBump"),
    ("test_force_new_cluster", "MoveAside"),
    ("", "InstallRestored"),
    ("", "RemoveStaging"),
    ("", "RemoveFence"),
    ("", "StartLauncher"),
    ("test_join", "AddMember"),
    ("test_join", "WriteFirstWal"),
    ("test_join", "StartLauncher"),
)
"""The steps and the changes after which one recovery is killed, in order. Any step may finish an interrupted swap."""


def hash_member(lab: Lab, host: Host) -> str:
    """Return the names and hashes of the files in a host's `member` directory."""
    return lab.run(host, f"find {lab.record.spec.data_dir_of(host)}/member -type f -exec cksum {{}} + | sort").stdout


def count_starts(lab: Lab, host: Host) -> int:
    """Return how often the launcher has started etcd."""
    if lab.record.spec.topology == "docker-run":
        return int(lab.run(host, "docker logs etcd 2>&1 | grep -c Running:").stdout)
    return int(lab.run(host, "grep -c spawned: /var/log/supervisor/supervisord.log").stdout)


def assert_fence_holds(lab: Lab, host: Host, files: str) -> None:
    """Assert that etcd neither listens nor changes its files while the launcher starts it twice more."""
    wanted = count_starts(lab, host) + 2

    def has_restarted() -> bool:
        assert not machine.listens(lab.record, host, 2380)
        return count_starts(lab, host) >= wanted

    wait.until(has_restarted, f"etcd on {host.name} was started twice", 150, every=0.3)
    assert hash_member(lab, host) == files


def restart_every_second(lab: Lab) -> None:
    """Let supervisord restart etcd without ever giving up, and let its signals reach etcd itself."""
    lab.break_hosts(lab.hosts, "stopped")
    for host in lab.hosts:
        lab.run(host, f"[ ! -e {supervisord.SCRIPT} ] || sed -i 's,^./etcd,exec &,' {supervisord.SCRIPT}")
        lab.run(host, f"sed -i 's/^startsecs=.*/startsecs=0/' {supervisord.CONFIG} && supervisorctl update")
    lab.wait_healthy()


@pytest.mark.parametrize("topology", DATA_ONLY)
@pytest.mark.bump_revision(False)
def test_recovery_is_aborted_and_then_killed_at_each_change(labs: Labs, tmp_path: Path, topology: str) -> None:
    lab = labs(topology=topology)
    writes = written(lab, 50)
    definitions = read_definitions(lab)
    empty(lab, lab.hosts[1:])
    init(lab, tmp_path)

    kill_after(lab, STAGED)
    aborted = run(lab, "--abort")
    print(aborted.output)
    assert_outcome(aborted, exit=0, outcome="aborted", verdict="lost")
    assert left_behind(lab) == []
    lab.wait_peers_listen(lab.hosts[:1])

    for step, change in KILLS:
        killed = sabotaged(lab, {"step": step, "change": change, "how": "after"})
        assert killed.returncode == -9, f"the run was not killed after {step} {change}:\n{killed.stdout}"
    recover(lab, writes, verdict="unfinished")
    assert read_definitions(lab) == definitions


@pytest.mark.parametrize("topology", DATA_ONLY)
@pytest.mark.bump_revision(False)
def test_fence_holds_against_restarts_and_a_reboot(labs: Labs, tmp_path: Path, topology: str) -> None:
    """Without the fence, the two emptied members would bootstrap a new cluster while the survivor is down."""
    lab = labs(topology=topology)
    commands = []
    if topology == "supervisord":
        restart_every_second(lab)
        commands = ["--stop-command", f"supervisorctl signal TERM {supervisord.PROGRAM}"]
        commands += ["--start-command", f"supervisorctl start {supervisord.PROGRAM}"]
    writes = written(lab, 50)
    init(lab, tmp_path, *commands)
    empty(lab, lab.hosts[1:])

    kill_after(lab, STAGED)
    files = {host: hash_member(lab, host) for host in lab.hosts}
    assert ".wal" in files[lab.hosts[0]]
    lab.reboot(*lab.hosts)
    start(lab, lab.hosts)  # Docker does not start a stopped container whose policy is `unless-stopped`.
    in_parallel(lambda host: assert_fence_holds(lab, host, files[host]), lab.hosts)
    recover(lab, writes, verdict="lost")


def test_commands_are_judged_by_their_effect(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="supervisord")
    survivor = lab.hosts[1]
    writes = written(lab, 50)

    def define(name: str, command: str) -> None:
        for host in lab.hosts:
            lab.run(host, f"install /dev/stdin /root/{name}", stdin=f"#!/bin/bash\ntouch /root/ran\n{command}\n")

    define("stop", "true")
    define("start", "true")
    # The name of the program leads Requorum to the settings of the emptied hosts.
    wrapped_start = f"/root/start supervisorctl start {supervisord.PROGRAM}"
    init(lab, tmp_path, "--stop-command", "/root/stop", "--start-command", wrapped_start)
    erase(lab, [lab.hosts[0], lab.hosts[2]])
    assert_outcome(run(lab, "--plan"), exit=0, outcome="plan", verdict="lost", says=["/root/stop", "/root/start"])
    assert not any(lab.path_on(host, "/root/ran").exists() for host in lab.hosts)

    process = lab.run(survivor, "pidof etcd").stdout
    not_stopped = run(lab)
    print(not_stopped.output)
    assert not_stopped.exit == 1
    assert "after this stop command: /root/stop" in not_stopped.flat
    assert lab.run(survivor, "pidof etcd").stdout == process
    assert len(keys_of(lab, survivor)) == len(writes)

    define("stop", f"({lab.runtime.stop}); exit 1")
    not_started = run(lab)
    print(not_started.output)
    assert not_started.exit == 1
    assert "after this start command: /root/start" in not_started.flat

    define("start", '"$@"; exit 1')
    recover(lab, writes, verdict="unfinished")


@pytest.mark.parametrize("number", range(5))
@pytest.mark.parametrize("topology", DATA_ONLY)
def test_power_loss_under_load(labs: Labs, tmp_path: Path, topology: str, number: int) -> None:
    """Each host is the survivor in turn. The others come back empty the first time, and otherwise stay off."""
    lab = labs(topology=topology)
    init(lab, tmp_path)
    lost = tuple(host.short for host in lab.hosts if host.index != number % len(lab.hosts))
    pattern = Pattern(lost, "dead" if number else "destroyed", all_lose_power=True, lagging=False)
    recover_under_load(lab, pattern, chance("power loss", topology, number), tmp_path)
