"""Every handover of the leadership works with a login, whether or not etcdctl takes one in that command."""

import pytest

from requorum.hosts.changes.membership import HandOverLeadership
from requorum.hosts.facts.shell import CTL
from tests.unit.local_shell import LocalShell, stand_in, variables_of

REJECTS_LOGIN = """
if [ -n "$ETCDCTL_USER" ]; then
    echo 'pkg/flags: conflicting environment variable "ETCDCTL_USER" is shadowed by corresponding command-line flag' >&2
    exit 1
fi"""
NEEDS_LOGIN = """[ "$ETCDCTL_USER" = root:secret ] || { echo "etcdserver: user name is empty" >&2; exit 1; }"""


def hand_over(tmp_path, etcdctl):
    tools = stand_in(tmp_path / "bin", "etcdctl", f'{etcdctl}\necho "${{@: -2}}" >> {tmp_path}/requests')
    variables = variables_of("ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:2379\n") | {"etcd_login": "root:secret"}
    return LocalShell(tools, variables=variables).run(CTL + HandOverLeadership("etcd-0", 1, 0xAB).act())


@pytest.mark.parametrize("etcdctl", [REJECTS_LOGIN, NEEDS_LOGIN], ids=["before 3.5.5", "later"])
def test_the_leadership_moves_once(tmp_path, etcdctl):
    assert hand_over(tmp_path, etcdctl).exit == 0
    assert (tmp_path / "requests").read_text() == "move-leader ab\n"


def test_another_error_is_reported_as_it_is(tmp_path):
    result = hand_over(tmp_path, f"{NEEDS_LOGIN}\necho 'etcdserver: bad leader transferee' >&2; exit 1")
    assert (result.exit, result.stderr) == (1, "etcdserver: bad leader transferee\n")
