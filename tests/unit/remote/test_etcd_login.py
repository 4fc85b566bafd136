"""etcd's password reaches the scripts that use it, and nothing else."""

import os
from pathlib import Path

import pytest

from requorum.inventory import EtcdAuth
from requorum.remote import CommandEnded, Remote, credentials, script
from requorum.remote.credentials import CredentialsError
from requorum.remote.etcd_login import EtcdLogin, collect_passwords

PASSWORD = " it's: $a \\ é hunter2 "
AUTH = EtcdAuth(password_env="ETCD_PASSWORD")
SHOW = 'printf %s "$etcd_login"'
EXPOSED = r""": $etcd_login; env; pid=$$
while [ $pid -gt 1 ]; do cat /proc/$pid/cmdline; pid=$(sed -n 's/^PPid:\s*//p' /proc/$pid/status); done"""


@pytest.fixture
def logged_in(remote: Remote, monkeypatch: pytest.MonkeyPatch) -> Remote:
    monkeypatch.setenv("ETCD_PASSWORD", PASSWORD)
    collect_passwords([AUTH, None, AUTH])
    assert "ETCD_PASSWORD" not in os.environ
    remote.etcd_login = EtcdLogin(AUTH)
    return remote


def test_every_kind_of_command_gets_the_password(logged_in: Remote, reported: list[CommandEnded]) -> None:
    login, long = f"root:{PASSWORD}", f"#{'-' * script.ARGUMENT_BYTES}\n"
    assert logged_in.run(f"{SHOW}; cat", stdin=b"|input").stdout == f"{login}|input"
    assert logged_in.run(f"{long}{SHOW}; cat", stdin=b"|input").stdout == f"{login}|input"
    outputs = logged_in.batch({"a": SHOW, "b": SHOW, "other": "set"}, together=["b"])
    assert (outputs["a"].stdout, outputs["b"].stdout) == (login, login)
    assert "hunter2" not in outputs["other"].stdout + logged_in.run("set; cat").stdout + repr(reported)


def test_the_password_is_in_no_command_line_and_is_not_exported(logged_in: Remote) -> None:
    outputs = [logged_in.run(EXPOSED), *logged_in.batch({"a": EXPOSED, "b": EXPOSED}, together=["b"]).values()]
    for output in outputs:
        assert "timeout" in output.stdout
        assert "PATH=" in output.stdout
        assert "hunter2" not in output.stdout


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, "cannot be read"),
        (b"\n", "is empty"),
        (b"hunter2\nmore", "one short line"),
        (b"hunter2\xe4", "save the file as UTF-8"),
    ],
    ids=["missing", "empty", "lines", "latin-1"],
)
def test_an_unusable_file(tmp_path: Path, content: bytes | None, message: str) -> None:
    if content is not None:
        (tmp_path / "pw").write_bytes(content)
    with pytest.raises(CredentialsError, match=message) as caught:
        collect_passwords([EtcdAuth(password_file=tmp_path / "pw")])
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("codec", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_password_file_from_windows(tmp_path: Path, codec: str) -> None:
    (tmp_path / "pw").write_bytes("größe 2\r\n".encode(codec))
    auth = EtcdAuth(password_file=tmp_path / "pw")
    collect_passwords([auth])
    assert credentials.current().etcd_passwords[auth.password_source] == "größe 2".encode()


@pytest.mark.parametrize(("name", "shown"), [("UNSET_PASSWORD", "UNSET_PASSWORD"), ("hunter2", "NAME")])
def test_an_unset_variable(name: str, shown: str) -> None:
    with pytest.raises(CredentialsError, match=f"variable {shown} .* is not set") as caught:
        collect_passwords([EtcdAuth(password_env=name)])
    assert "hunter2" not in str(caught.value)
