"""Recoveries under a plain `docker run` and under supervisord, where Requorum changes only data."""

from pathlib import Path

import pytest

from lab import Lab, machine, supervisord, wait
from lab.parallel import in_parallel
from lab.spec import Host
from requorum.etcd.bump import MARGIN
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.data_only import assert_survives_power_loss, empty, init, read_definitions, recover
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.restores import LATE_KEY, assert_restored, back_up, erase, fill, put
from tests.rehearsal.helpers.runbook_runs import assert_outcome, left_behind, run, written


@pytest.mark.bump_revision(False)
def test_lost_quorum_at_first_contact(labs: Labs, tmp_path: Path) -> None:
    """Requorum has never seen the two emptied members run. Without a bump, a step of its own forces the copy."""
    lab = labs(topology="docker-run", past=True)
    writes = written(lab, 50)
    empty(lab, lab.hosts[1:])
    init(lab, tmp_path)
    assert "force_copy" in recover(lab, writes, verdict="lost").passed_steps
    assert put(lab, lab.hosts[0], LATE_KEY, b"not bumped") < MARGIN
    assert_survives_power_loss(lab, writes)


def test_restore(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="docker-run", past=True)
    init(lab, tmp_path)
    original = fill(lab)
    backup = back_up(lab, tmp_path / "backups")
    put(lab, lab.hosts[0], LATE_KEY, b"lost")
    erase(lab, lab.hosts)
    recover(lab, [], "--restore", str(backup), verdict="restore")
    assert_restored(lab, original)


def test_recovery_is_aborted_and_then_killed_in_a_fence_and_a_join(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="supervisord")
    writes = written(lab, 50)
    definitions = read_definitions(lab)
    empty(lab, lab.hosts[1:])
    init(lab, tmp_path)

    kill(lab, before=At(step="force_new_cluster"))
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    assert left_behind(lab) == []
    lab.wait_peers_listen(lab.hosts[:1])

    kill(lab, after=At(step="stop_survivor", change="PlaceFence"))
    kill(lab, after=At(step="join", change="WriteFirstWal"))
    recover(lab, writes, verdict="unfinished")
    assert read_definitions(lab) == definitions


def hash_member(lab: Lab, host: Host) -> str:
    """Return the names and hashes of the files in a host's `member` directory."""
    return lab.run(host, f"find {lab.record.spec.data_dir_of(host)}/member -type f -exec cksum {{}} + | sort").stdout


def count_starts(lab: Lab, host: Host) -> int:
    """Return how often supervisord has started etcd."""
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


def test_fence_holds_against_restarts_and_a_reboot(labs: Labs, tmp_path: Path) -> None:
    """Without the fence, the two emptied members would bootstrap a new cluster while the survivor is down."""
    lab = labs(topology="supervisord")
    restart_every_second(lab)
    writes = written(lab, 50)
    stop = f"supervisorctl signal TERM {supervisord.PROGRAM}"
    init(lab, tmp_path, "--stop-command", stop, "--start-command", f"supervisorctl start {supervisord.PROGRAM}")
    empty(lab, lab.hosts[1:])

    kill(lab, before=At(step="force_new_cluster"))
    files = {host: hash_member(lab, host) for host in lab.hosts}
    assert ".wal" in files[lab.hosts[0]]
    lab.reboot(*lab.hosts)
    in_parallel(lambda host: assert_fence_holds(lab, host, files[host]), lab.hosts)
    recover(lab, writes, verdict="lost")
