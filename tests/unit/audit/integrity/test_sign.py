"""The choice of the signing key never prompts or hangs. Every key and agent here is the test's own."""

import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from requorum.audit.integrity import sign
from requorum.audit.integrity.sign import SigningError, choose_signer, signed_by
from tests.unit.audit.sealed_runs import make_key

pytestmark = pytest.mark.always


@pytest.fixture(autouse=True)
def no_prompt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    askpass = tmp_path / "askpass"
    askpass.write_text(f"#!/bin/sh\ntouch {tmp_path}/asked\necho passphrase\n")
    askpass.chmod(0o755)
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    for name, value in {"SSH_ASKPASS": str(askpass), "SSH_ASKPASS_REQUIRE": "force", "DISPLAY": ":99"}.items():
        monkeypatch.setenv(name, value)
    yield
    assert not (tmp_path / "asked").exists()


@pytest.fixture
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with subprocess.Popen(["ssh-agent", "-D", "-a", tmp_path / "agent"], stdout=subprocess.PIPE) as process:
        assert process.stdout
        assert process.stdout.readline()
        monkeypatch.setenv("SSH_AUTH_SOCK", str(tmp_path / "agent"))
        yield
        process.terminate()


def fingerprint(key: Path) -> str:
    return subprocess.check_output(["ssh-keygen", "-lf", f"{key}.pub"], text=True).split()[1]


@pytest.mark.parametrize("kind", ["ed25519", "ecdsa", "rsa"])
def test_a_default_key_signs(tmp_path: Path, kind: str) -> None:
    key = make_key(tmp_path / f"id_{kind}", kind=kind)
    signer = choose_signer("", tmp_path)
    assert signed_by(b"seal", signer.sign(b"seal")) == signer.fingerprint == fingerprint(key)
    assert not signed_by(b"other", signer.sign(b"seal"))


def test_a_key_with_a_passphrase_is_passed_over(tmp_path: Path) -> None:
    make_key(tmp_path / "id_ed25519", "passphrase")
    with pytest.raises(SigningError, match="needs an agent"):
        choose_signer("", tmp_path)
    identity = make_key(tmp_path / "inventory")
    assert choose_signer("", tmp_path, [identity]).fingerprint == fingerprint(identity)


def test_a_chosen_key_has_no_substitute(tmp_path: Path) -> None:
    make_key(tmp_path / "id_ed25519")
    for choice, why in (("off", "turned off"), (str(tmp_path / "typo"), "does not exist")):
        with pytest.raises(SigningError, match=why):
            choose_signer(choice, tmp_path)


@pytest.mark.usefixtures("agent")
def test_the_agent_signs_with_its_first_key_or_the_chosen_one(tmp_path: Path) -> None:
    make_key(tmp_path / "id_ed25519")
    first, second = make_key(tmp_path / "first"), make_key(tmp_path / "second")
    subprocess.run(["ssh-add", "-q", first, second], check=True)
    first.unlink()
    subprocess.run(["ssh-keygen", "-q", "-p", "-P", "", "-N", "passphrase", "-f", second], check=True)
    assert choose_signer("", tmp_path).fingerprint == fingerprint(first)
    for choice in (str(second), f"{second}.pub"):
        assert choose_signer(choice, tmp_path).fingerprint == fingerprint(second)


def test_an_agent_that_hangs_is_given_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sign, "SECONDS", 0.2)
    monkeypatch.setenv("SSH_AUTH_SOCK", str(tmp_path / "agent"))
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(os.environ["SSH_AUTH_SOCK"])
        silent.listen()
        with pytest.raises(SigningError, match="agent did not respond"):
            choose_signer("", tmp_path)
        key = make_key(tmp_path / "id_ed25519")
        assert choose_signer("", tmp_path).fingerprint == fingerprint(key)


@pytest.mark.usefixtures("agent")
def test_a_security_key_is_not_asked(tmp_path: Path) -> None:
    (tmp_path / "token.pub").write_text("sk-ssh-ed25519@openssh.com AAAA token\n")
    with pytest.raises(SigningError, match="may ask for a touch"):
        choose_signer(str(tmp_path / "token.pub"), tmp_path)
