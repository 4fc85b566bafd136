"""etcdctl asks the member in whose pod it runs, and its password is in no argument and no record."""

import pytest

from requorum.inventory import EtcdAuth
from requorum.remote import credentials
from requorum.remote.etcd_login import collect_passwords
from requorum.statefulset.access.etcdctl import EtcdctlError
from tests.unit.statefulset.fake_etcdctl import etcdctl_in

PASSWORD = "tr0ub4dor '\"$x\\: "


@pytest.mark.parametrize("source", ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE", "the inventory"])
def test_the_password_reaches_only_etcdctl(shell, fake_program, records, tmp_path, monkeypatch, source):
    fake_program("etcdctl", f'printf %s "$ETCDCTL_USER" > {tmp_path}/login; echo "$@" >&2; exit 1')
    file = tmp_path / "password"
    file.write_text(PASSWORD)
    file.chmod(0o600)
    if source == "the inventory":
        etcdctl = etcdctl_in(shell, EtcdAuth(password_file=file))
        monkeypatch.setattr(credentials.current(), "etcd_passwords", {})
        collect_passwords([etcdctl.auth])
    else:
        value = str(file) if source.endswith("_FILE") else PASSWORD
        monkeypatch.setenv(source, value)
        etcdctl = etcdctl_in(shell, **{source: value})

    with pytest.raises(EtcdctlError) as raised:
        etcdctl.run("member", "list")

    assert (tmp_path / "login").read_text() == f"root:{PASSWORD}"
    for text in ((tmp_path / "arguments").read_text(), repr(records), str(raised.value)):
        assert "member" in text
        assert "tr0ub4dor" not in text


def test_endpoints_in_the_pods_environment_do_not_let_another_member_answer(shell, fake_program, monkeypatch):
    fake_program("etcdctl", 'echo "$ETCDCTL_ENDPOINTS" "$@"')
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "http://any-member:2379")
    received = etcdctl_in(shell, ETCDCTL_ENDPOINTS="http://any-member:2379").run("endpoint", "status")
    assert "any-member" not in received
    assert "--endpoints=http://127.0.0.1:2379" in received


@pytest.mark.parametrize(
    ("variables", "flag"),
    [
        ({"ETCD_ROOT_PASSWORD": "secret"}, "move-leader ab"),
        ({"ETCDCTL_USER": "root:secret"}, "move-leader ab"),
        ({"ETCDCTL_CERT": "/tls.crt", "ETCDCTL_KEY": "/tls.key"}, "move-leader ab --cert=/tls.crt --key=/tls.key"),
    ],
)
def test_the_leadership_moves_although_etcdctl_rejects_variables(shell, fake_program, monkeypatch, variables, flag):
    rejection = "echo 'conflicting environment variable is shadowed' >&2; exit 1"
    fake_program("etcdctl", f'if [ "$ETCDCTL_USER$ETCDCTL_CERT$ETCDCTL_KEY" ]; then {rejection}; fi; echo "$@"')
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert etcdctl_in(shell, **variables).run("move-leader", "ab").strip().endswith(flag)
