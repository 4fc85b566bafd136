"""Data stays out of the I/O log of a fake sudo. The rehearsal of passwords has the real one."""

from collections.abc import Callable
from pathlib import Path

import pytest

from requorum.common import progress
from requorum.inventory import EtcdHost
from requorum.remote import Remote, harmless
from requorum.remote import script as wire
from requorum.remote.errors import SudoLogError
from requorum.run.unknown import as_unreachable
from tests.unit.remote.fake_commands import SUDO_ALLOWS
from tests.unit.remote.loopback_sshd import NAME, Start
from tests.unit.remote.password_server import PASSWORD
from tests.unit.remote.sudo_passwords import SUDO_ASKS, SUDO_DOES_NOT_ASK, give, with_sudo

Connect = Callable[[EtcdHost], Remote]


def with_log(sudo: str, log: Path, command: str = '"$@"') -> str:
    return sudo.replace('exec "$@"', f"{command} < <(exec tee -a {log} 2>/dev/null) | tee -a {log}; exit $PIPESTATUS")


@pytest.mark.parametrize(
    "sudo", [SUDO_ALLOWS, SUDO_ASKS, SUDO_DOES_NOT_ASK], ids=["no password", "asks", "does not ask"]
)
def test_only_harmless_output_is_logged(start_sshd: Start, connect_to: Connect, tmp_path: Path, sudo: str) -> None:
    if sudo != SUDO_ALLOWS:
        give(PASSWORD)
    log = tmp_path / "io"
    remote = connect_to(with_sudo(start_sshd, with_log(sudo, log), tmp_path / "passwords"))
    data = b"secret\n" * 100_000
    for script in ("cat; exit 3", f"#{'.' * wire.ARGUMENT_BYTES}\ncat; exit 3"):
        result = remote.run(script, stdin=data)
        assert (result.exit, result.stdout_bytes) == (3, data)
    assert remote.run(harmless(f"{wire.UNLISTED}: secret; exit 4")).exit == 4
    remote.fetch(harmless("echo secret"), tmp_path / "fetched", seconds=10)
    with (tmp_path / "fetched").open("rb") as file:
        assert remote.run(harmless("cat"), file=file, clients_data=True).stdout == "secret\n"
    assert remote.batch({"a": "echo secret", "b": "true"})["a"].stdout == "secret\n"
    remote.run(harmless("echo public"))
    logged = log.read_text()
    assert "public" in logged
    assert "secret" not in logged
    assert "c2VjcmV0" not in logged  # a batch uses base64


def test_the_operator_decides_if_the_session_is_out_of_reach(
    start_sshd: Start, connect_to: Connect, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The PID does not lead to the session, as in another namespace."""
    log = tmp_path / "io"
    sudo = with_log(SUDO_ALLOWS, log, '"$1" "$2" "$3" 0')
    remote = connect_to(with_sudo(start_sshd, sudo, tmp_path / "passwords"))
    for _ in range(2):
        with pytest.raises(SudoLogError, match="log_input or log_output") as refusal:
            remote.run("echo secret")
    assert "secret" not in log.read_text()
    assert as_unreachable(NAME, refusal.value).accepts_login  # So nobody is told to power the host off.

    advised = refusal.value.advice.splitlines()[-1]
    monkeypatch.setenv(*advised.removeprefix("export ").split("="))
    warnings: list[str] = []
    with progress.showing_warnings(warnings.append):
        for _ in range(2):
            assert remote.run("echo secret").stdout == "secret\n"
    [warning] = warnings
    assert NAME in warning
