"""Find a deletion in a StatefulSet and undo it. The image has no shell, and etcd asks for a password."""

import base64
import itertools
import re
from contextlib import closing, contextmanager

import pytest

from lab.load import Load
from lab.statefulset import PASSWORD
from lab.writer import write_numbered
from tests.rehearsal.statefulset.user import User

pytestmark = pytest.mark.rehearsal

SECRET = b"a-confidential-value!"


@contextmanager
def writing(etcd):
    """Write keys during the block, and assert that every write succeeds and stays."""

    def write():
        with closing(etcd.client(1)) as client:
            for number in itertools.count():
                yield write_numbered(client, "/live/", number)

    with Load([write()], pause=0.3) as load:
        yield
    assert load.failed == []
    assert set(etcd.read_all(2, "/live/")) == {write.key.encode() for write in load.acknowledged} != set()


def contents(etcd, member):
    return {key: pair.value for key, pair in etcd.read_all(member, "/app/").items()}


def is_writing_keys(record):
    return "create the missing keys" in record.get("shown", "")


def test_a_deleted_prefix_comes_back_while_a_client_writes(deploy, tmp_path):
    etcd = deploy(password=True)
    user = User(etcd, tmp_path)
    with closing(etcd.client(0)) as client:
        client.put_all((b"/app/more/%d" % number, SECRET) for number in range(100))
        client.put(b'/app/odd "\n\xff', bytes(range(256)) * 1000)
        client.put(b"/app/leased", SECRET, client.grant(3600))
        expected = contents(etcd, 0) | {b"/app/more/7": b"newer"}
        etcd.etcdctl(0, "del", "--prefix", "/app/")
        revision = client.put(b"/app/more/7", b"newer")

    with writing(etcd):
        user.run("history")
        flags = re.search(r"--undelete .*", user.output)[0].split()
        user.run("plan", *flags)
        [plan] = tmp_path.glob("reports/*/*/plan.json")
        user.kill(user.recover_until(is_writing_keys, *flags, f"--plan-file={plan}"))
        assert list(contents(etcd, 0)) == [b"/app/more/7"]

        # After a compaction, the keys come from the snapshot of the killed run.
        etcd.etcdctl(0, "compact", "--physical", str(revision))
        user.run("recover", *flags, f"--plan-file={plan}")
        assert [contents(etcd, member) for member in etcd.members] == [expected] * 3

    user.assert_nothing_left()
    user.python("requorum", "verify", str(user.journals()[-1].parent))
    for journal in user.journals():
        for secret in (SECRET, base64.b64encode(SECRET), PASSWORD.encode()):
            assert secret not in journal.read_bytes()
