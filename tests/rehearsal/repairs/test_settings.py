"""Correct a request limit in which the members differ."""

from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.quotas import assert_complete, assert_repaired
from tests.rehearsal.helpers.runbook_runs import assert_outcome, run


def test_the_higher_limit_reaches_every_layout(labs: Labs) -> None:
    lab = labs(layout="mixed", release="trixie")
    lab.run("etcd-1", "echo 'max-txn-ops: 256' >> /etc/etcd/etcd.conf.yml && systemctl restart etcd")
    lab.run("etcd-2", "sed -i 's/^ExecStart=[^ ]*/& --max-txn-ops=1024/' $(systemctl show -P FragmentPath kv-store)")
    lab.run("etcd-2", "systemctl daemon-reload && systemctl restart kv-store")
    lab.wait_healthy(list(lab.hosts), within=60)
    assert_repaired(run(lab), "unfinished", "correct_settings")
    lab.run("etcd-1", "grep -x 'max-txn-ops: 1024' /etc/etcd/etcd.conf.yml")
    assert_complete(lab, [])
    assert_outcome(run(lab), exit=0, outcome="healthy", verdict="healthy")
