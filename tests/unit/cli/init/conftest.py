"""Fixtures: an empty working directory and home, and the command."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from requorum.cli import main
from requorum.cli.init.ansible import login, source
from requorum.inventory import Inventory, load
from requorum.plugin.output.layout import flatten
from requorum.remote import Remote, credentials
from tests.unit.remote.conftest import operator_home, sshd, start_sshd  # noqa: F401 - fixtures


@dataclass(frozen=True)
class Done:
    exit: int
    output: str
    """Both streams, with whitespace collapsed."""

    @property
    def inventory(self) -> Inventory:
        assert self.exit == 0, self.output
        return load(Path("requorum.yaml"))


Init = Callable[..., Done]


def write(files: dict[str, str]) -> None:
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


@pytest.fixture(autouse=True)
def _isolated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Work in an empty directory, without this machine's Ansible settings, and allow only loopback connections."""
    (tmp_path / "work").mkdir(mode=0o755)
    monkeypatch.chdir(tmp_path / "work")
    for name in [name for name in os.environ if name.startswith("ANSIBLE_")]:
        monkeypatch.delenv(name)
    monkeypatch.setattr(source, "PROGRAM", str(tmp_path / "no-ansible"))
    monkeypatch.setattr(login, "SYSTEM_CONFIG", str(tmp_path / "none"))
    monkeypatch.setattr(credentials, "_current", credentials.Credentials())
    create = Remote.__init__

    def loopback_only(self: Remote, host, **settings) -> None:
        assert host.address == "127.0.0.1", f"the test would contact {host.address}"
        create(self, host, **settings)

    monkeypatch.setattr(Remote, "__init__", loopback_only)


@pytest.fixture
def init(capsys: pytest.CaptureFixture[str]) -> Init:
    def run(*arguments: object) -> Done:
        try:
            code = main(["init", *map(str, arguments)])
        except SystemExit as error:
            code = error.code
        return Done(code, flatten("".join(capsys.readouterr())))

    return run
