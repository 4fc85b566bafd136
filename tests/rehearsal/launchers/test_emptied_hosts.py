"""Under runit, nothing shows the settings of an emptied host until a recovery has started its etcd once."""

import pytest

from lab import runit, wait
from lab.parallel import in_parallel
from tests.rehearsal.helpers.data_only import init, recover
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, left_behind, run, written
from tests.rehearsal.helpers.sabotage import sabotaged

KILLS = (
    ("test_stop_without_fence", "RunStopCommand"),
    ("test_learn_settings", "TryStart"),
    ("test_learn_settings", "_SaveSettings"),
    ("test_learn_settings", "EndGuard"),
)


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


def kill_after(lab, step, change):
    killed = sabotaged(lab, {"step": step, "change": change, "how": "after"})
    assert killed.returncode == -9, f"the run was not killed after {step} {change}:\n{killed.stdout}"


def test_a_host_that_shows_its_settings_joins_and_the_other_is_left_out(lab, writes):
    broken = lab.hosts[2]
    lab.run(broken, "mv /usr/bin/sv /usr/bin/sv.missing")
    assert_outcome(run(lab, "--plan"), exit=0, outcome="plan", verdict="lost", says=["trial start"])

    done = run(lab)
    print(done.output)
    says = ["2 of 3 members", "sv: command not found", "NOT FENCED", "data-dir:"]
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
    assert done.flat.index("accepts writes again") < done.flat.index("Learn the settings")
    assert_cluster_complete(lab, writes, lab.hosts[:2])

    lab.run(broken, "mv /usr/bin/sv.missing /usr/bin/sv")
    recover(lab, writes, "-n", "2", verdict="unfinished")


def test_a_recovery_is_aborted_and_then_killed_at_each_change(lab, writes):
    kill_after(lab, "test_stop_without_fence", "StartGuard")
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    wait.until(lambda: not left_behind(lab), "the guards have ended", 15)

    for step, change in KILLS:
        kill_after(lab, step, change)
    recover(lab, writes, verdict="unfinished")

    empty(lab, lab.hosts[1:])
    kill_after(lab, "test_learn_settings", "PlaceFence")
    kill_after(lab, "test_learn_settings", "StopLauncher")
    recover(lab, writes, verdict="unfinished")


def test_one_emptied_member_is_replaced_and_hidden_data_is_a_question(lab, tmp_path):
    writes = written(lab, 50)
    host = lab.hosts[1]
    init(lab, tmp_path, "--start-command", runit.START, "--stop-command", runit.STOP)
    lab.run(host, f"sv force-stop kv; mv {lab.record.spec.data_dir_of(host)}/member /srv/")
    refused = run(lab)
    print(refused.output)
    assert refused.exit == 6
    assert "There is etcd data in /srv/member" in refused.flat

    lab.run(host, "rm -r /srv/member")
    recover(lab, writes, verdict="degraded")


def test_the_start_script_cannot_add_a_voter(lab, writes):
    """Neither the script's text nor the program's name shows what it does."""
    survivor, host = lab.hosts[:2]
    login = (
        f"--endpoints https://{survivor.address}:2379 --cacert certs/ca.crt --cert certs/peer.crt --key certs/peer.key"
    )
    lab.run(host, "cp /opt/etcd/etcdctl /opt/etcd/client")
    lab.run(
        host,
        f"sed -i '2a ./client {login} member $(echo add) m --peer-urls https://{host.address}:2380' /etc/sv/kv/run",
    )
    recover(lab, writes, verdict="lost")
