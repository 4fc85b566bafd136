"""The tutorial's lab asks for confirmation. Scripts rely on a plain `lab up` not asking."""

from __future__ import annotations

import re
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from lab import cli, inventory, state
from lab.spec import Spec


def test_only_the_tutorials_lab_asks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    fake = SimpleNamespace(record=state.Record(Spec(), 9, "/"), inventory_path=tmp_path / "i.yaml", machines=[])
    fake.inventory_path.write_text(inventory.text(fake.record))
    monkeypatch.setattr(cli.Lab, "up", lambda *_, **__: fake)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    tutorial = (Path(__file__).parents[3] / "docs/start/tutorial.md").read_text()
    [command] = re.findall(r"^python -m lab (up.*)", tutorial, re.MULTILINE)
    for arguments, asks in (("up", False), (command, True)):
        assert cli.main(arguments.split()) == 0
        assert yaml.safe_load(fake.inventory_path.read_text())["confirm"] is asks
