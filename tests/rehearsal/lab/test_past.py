"""The cluster with a past has what `lab.past` promises, and other shapes of it are recovered under the witness."""

from contextlib import closing

import pytest

from lab import Lab, LabError, wait, writer
from lab.past import history, other_etcd
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.restores import erase
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run

SHAPES = {
    "five members with mixed layouts": {"members": 5, "layout": "mixed"},
    "static-pod": {"topology": "static-pod"},
}


def test_the_past_is_there(past3: Lab) -> None:
    for host in past3.hosts:
        assert past3.run(host, "cat /etc/etcd/server.crt /etc/etcd/peer.crt").stdout.count("BEGIN") == 4
        files = past3.run(host, "ls /var/lib/etcd/member/*").stdout
        assert ".snap" in files
        assert "0000000000000000-" not in files
        assert "etcd-config-" in past3.run(host, "ls /backup").stdout, "the earlier recovery's backup"
        assert "compacted" in past3.etcdctl(host, "get --rev 2 x", check=False).stderr
        assert len(past3.run(host, "pidof etcd").stdout.split()) == 2
        with closing(other_etcd.connect(host)) as client:
            wait.until(client.healthy, "the other etcd serves", 30)
            assert list(client.read_all()) == [b"/jobs/1"]
    first = past3.hosts[0]
    assert {"root", "shop", "witness"} < set(past3.etcdctl(first, "user list").stdout.split())
    assert f"found {len(history.LEASES)} leases" in past3.etcdctl(first, "lease list").stdout
    with closing(past3.client(first, login=history.WITNESS)) as client:
        client.log_in(history.WITNESS.user, history.WITNESS.password)
        with pytest.raises(LabError, match="permission denied"):
            client.read_all()
    assert len(list(past3.record.backups.glob("*/manifest.json"))) == 1
    assert_outcome(run(past3, "checks/"), exit=0, outcome="checks", verdict="healthy")


@pytest.mark.parametrize("shape", SHAPES)
def test_a_lost_quorum_is_recovered(labs: Labs, shape: str) -> None:
    """The survivor joined in the earlier recovery, and the survivor of that one is among the lost hosts."""
    lab = labs(past=True, **SHAPES[shape])
    assert writer.differences(lab) == []
    erase(lab, lab.hosts[1:])
    wait.until(lambda: not lab.healthy(lab.hosts[0]), "quorum is lost", 30)
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab, [])
