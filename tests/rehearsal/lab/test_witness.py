"""The witness notices each kind of harm on real hosts. tests/unit/lab/test_lab_witness.py has its rules in detail.

Each test does the harm itself, in the place of a run.
"""

import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest

from lab import Lab
from lab.parallel import in_parallel
from lab.past import history, other_etcd
from lab.witness import WitnessError, judge, lease
from tests.rehearsal.helpers import witnesses


@contextmanager
def objecting(lab: Lab, *patterns: str) -> Iterator[None]:
    """Let the witness take the block for a successful recovery that has announced nothing, and expect these faults."""
    with pytest.raises(WitnessError) as raised, witnesses.witness_of(lab).watching(["recover"]):
        yield
    for pattern in patterns:
        assert raised.match(pattern)


def test_a_certificate_without_its_chain(past3: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    """The member stays healthy, because its peers trust the intermediate CA."""
    monkeypatch.setattr(judge, "_SETTLE_SECONDS", 3)
    with objecting(past3, "etcd-0 served the witness before the run"):
        past3.run("etcd-0", "cd /etc/etcd && openssl x509 -in server.crt > leaf && cat leaf > server.crt")
        past3.run("etcd-0", "systemctl restart etcd")


def test_keys_that_are_deleted_with_their_backups(past3: Lab) -> None:
    with objecting(past3, "etcd-2 has lost data", rf"the backup {past3.record.backups}/\S+ is gone"):
        past3.etcdctl("etcd-0", "del", "--prefix", history.PREFIX)
        for database in witnesses.witness_of(past3).scene.list_backups():
            database.unlink()


def test_a_restart_of_the_other_etcd(past3: Lab) -> None:
    with objecting(past3, "the other etcd was touched: the process on etcd-1"):
        past3.run("etcd-1", f"systemctl restart {other_etcd.UNIT}")


def test_a_pause_that_was_not_announced(past3: Lab) -> None:
    with objecting(past3, "writes stopped for"):
        in_parallel(lambda host: past3.run(host, "systemctl stop etcd"), past3.hosts[1:])
        time.sleep(judge.ELECTION_SECONDS + 1)  # This is the harm. Nothing is waited for.
        in_parallel(lambda host: past3.run(host, "systemctl start etcd"), past3.hosts[1:])


def test_a_lease_that_ends_during_a_run(past3: Lab) -> None:
    client = past3.client(past3.hosts[0])
    with closing(client), objecting(past3, "lease has expired"):
        [held] = client.call("/kv/range", key=b64encode(lease.KEY.encode()).decode())["kvs"]
        client.call("/kv/lease/revoke", ID=held["lease"])
