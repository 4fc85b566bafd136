"""The cluster with a past has what `lab.past` promises."""

from contextlib import closing

import pytest

from lab import Lab, LabError, wait
from lab.past import history, other_etcd
from tests.rehearsal.helpers.runbook_runs import assert_outcome, run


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
