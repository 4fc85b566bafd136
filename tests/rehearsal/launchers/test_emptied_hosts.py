"""Under runit, nothing shows the settings of an emptied host until a recovery has started its etcd once."""

import pytest

from lab import runit, wait
from lab.parallel import in_parallel
from tests.rehearsal.helpers.data_only import init, recover
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, left_behind, run, written


@pytest.fixture
def lab(labs):
    lab = labs(topology="supervisord")
    in_parallel(lambda host: lab.run(host, runit.CONVERT), lab.hosts)
    lab.wait_healthy()
    return lab


def empty(lab, hosts):
    for host in hosts:
        lab.run(host, f"sv force-stop kv; rm -rf {lab.record.spec.data_dir_of(host)}/* /var/lib/requorum")


@pytest.fixture
def writes(lab, tmp_path):
    writes = written(lab, 50)
    empty(lab, lab.hosts[1:])
    init(lab, tmp_path, "--start-command", runit.START, "--stop-command", runit.STOP)
    return writes


def test_a_host_that_shows_its_settings_joins_and_the_other_is_left_out(lab, writes):
    """The first host's script tries to add a voter. Neither its text nor the program's name shows that."""
    survivor, joiner, broken = lab.hosts
    login = (
        f"--endpoints https://{survivor.address}:2379 --cacert certs/ca.crt --cert certs/peer.crt --key certs/peer.key"
    )
    add_voter = f"./client {login} member $(echo add) m --peer-urls https://{joiner.address}:2380"
    lab.run(joiner, f"cp /opt/etcd/etcdctl /opt/etcd/client && sed -i '2a {add_voter}' /etc/sv/kv/run")
    lab.run(broken, "mv /usr/bin/sv /usr/bin/sv.missing")

    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert done.summary["missing"] == [broken.name]
    assert "sv: command not found" in done.flat
    assert_cluster_complete(lab, writes, [survivor, joiner])

    lab.run(broken, "mv /usr/bin/sv.missing /usr/bin/sv")
    recover(lab, writes, "-n", "2", verdict="unfinished")


def test_a_recovery_is_aborted_and_then_killed_in_the_trial_start(lab, writes):
    kill(lab, after=At(step="stop_without_fence", change="StartGuard"))
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    wait.until(lambda: not left_behind(lab), "the guards have ended", 15)

    kill(lab, after=At(step="learn_settings", change="TryStart"))
    kill(lab, after=At(step="learn_settings", change="EndGuard"))
    recover(lab, writes, verdict="unfinished")
