"""Bring deleted keys back while clients write."""

from contextlib import closing

from lab import Lab
from tests.rehearsal.helpers.interruptions import At, kill, paused
from tests.rehearsal.helpers.runbook_runs import _in_base64, assert_outcome, folders, left_behind, run

SECRET = b"a value that must stay private"
BEFORE_THE_WRITES = At(step="undelete_keys", change="CreateKeys")


def test_only_the_missing_keys_come_back(past3: Lab) -> None:
    """The history is compacted after a kill, so the resumed run needs the snapshot of the first.

    Just before it writes, a client creates one of the keys, and the lease of another ends.
    """
    pids = [past3.run(host, "pidof etcd").stdout for host in past3.hosts]
    old = {b"/app/%c" % number: SECRET + bytes([number, 0, 255]) for number in range(256)}
    with closing(past3.client("etcd-0")) as client:
        leases = {key: client.grant(900) for key in (b"/app/l", b"/app/m", b"/app/n")}
        revision = max(client.put(key, value, leases.get(key, 0)) for key, value in old.items())
        past3.etcdctl("etcd-0", "snapshot save /root/old.db")
        past3.etcdctl("etcd-0", "del --prefix /app/")
        past3.etcdctl("etcd-0", f"lease revoke {leases[b'/app/m']:x}")
        options = ("--undelete=/app/", f"--from-revision={revision}")

        kill(past3, *options, before=BEFORE_THE_WRITES)
        assert left_behind(past3) == []
        past3.etcdctl("etcd-0", f"compact --physical {client.put(b'/later', b'kept')}")

        with paused(past3, BEFORE_THE_WRITES, *options) as resumed:
            client.put(b"/app/c", b"newer")
            past3.etcdctl("etcd-0", f"lease revoke {leases[b'/app/n']:x}")
        assert_outcome(resumed.done, exit=0, outcome="recovered", verdict="undelete")
        expected = {key: old[key] for key in old.keys() - {b"/app/m", b"/app/n"}}
        expected[b"/app/c"] = b"newer"
        assert {key: stored.value for key, stored in client.read_all(prefix=b"/app/").items()} == expected
        assert client.read_all()[b"/later"].value == b"kept"
    assert "/app/l" in past3.etcdctl("etcd-0", f"lease timetolive --keys {leases[b'/app/l']:x}").stdout
    assert_outcome(run(past3, *options), exit=0, outcome="healthy", verdict="undelete")

    past3.etcdctl("etcd-0", "del /app/a")
    from_backup = run(past3, "--undelete=/app/", f"--from-backup={past3.host('etcd-0').name}:/root/old.db")
    assert_outcome(from_backup, exit=0, outcome="recovered", verdict="undelete")
    with closing(past3.client("etcd-0")) as client:
        assert client.read_all()[b"/app/a"].value == old[b"/app/a"]

    assert [past3.run(host, "pidof etcd").stdout for host in past3.hosts] == pids
    for folder in folders(past3):
        journal = (folder / "journal.jsonl").read_bytes()
        assert not any(form in journal for form in (SECRET, *_in_base64(SECRET)))
