"""With `--ask`, a lab's inventory asks for confirmation. Scripts rely on a plain `lab up` not asking."""

from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from lab import cli, inventory, state
from lab.spec import Spec


def test_a_lab_asks_only_on_request(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    fake = SimpleNamespace(record=state.Record(Spec(), 9, "/"), inventory_path=tmp_path / "i.yaml", machines=[])
    fake.inventory_path.write_text(inventory.text(fake.record))
    monkeypatch.setattr(cli.Lab, "up", lambda *_, **__: fake)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    for arguments, asks in (("up", False), ("up --ask", True)):
        assert cli.main(arguments.split()) == 0
        assert yaml.safe_load(fake.inventory_path.read_text())["confirm"] is asks
