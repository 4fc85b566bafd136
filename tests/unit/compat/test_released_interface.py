"""The commands, options, keys, codes and names of a release still exist."""

from __future__ import annotations

import json
from pathlib import Path
from pkgutil import resolve_name
from types import ModuleType
from typing import Any

import pytest

from requorum.inventory import load
from tests.releases import RELEASES, check_out
from tests.unit.compat.interface import APIS, accepts_old_calls, interface, parameters_of


@pytest.fixture(params=RELEASES[1:])
def recorded(request: pytest.FixtureRequest) -> dict[str, Any]:
    return json.loads((Path(__file__).parent / f"interfaces/{request.param}.json").read_text(encoding="utf-8"))


def test_nothing_is_removed_or_renumbered(recorded: dict[str, Any]) -> None:
    today = interface()
    parts = [part for part in sorted(recorded) if not part.endswith(("api", "signatures"))]
    assert all(recorded[part] for part in parts)
    assert [f"{part}: {entry}" for part in parts for entry in recorded[part] if entry not in today[part]] == []


def test_the_api_has_its_names_and_accepts_the_same_calls(recorded: dict[str, Any]) -> None:
    assert "api" in recorded
    for prefix, module in APIS.items():
        if f"{prefix}api" in recorded:
            assert_compatible(module, recorded[f"{prefix}api"], recorded[f"{prefix}signatures"])


def assert_compatible(module: ModuleType, names: list[str], signatures: dict[str, str]) -> None:
    for name in names:  # An old name need not stay in `__all__`.
        resolve_name(f"{module.__name__}:{name}")
    pairs = {name: (old, parameters_of(getattr(module, name))) for name, old in signatures.items()}
    assert {name: pair for name, pair in pairs.items() if not accepts_old_calls(*pair)} == {}


@pytest.mark.parametrize("commit", RELEASES)
def test_the_released_inventories_load(commit: str, tmp_path: Path) -> None:
    paths = sorted(check_out(commit, tmp_path, "inventories").glob("inventories/*.yaml"))
    assert len(paths) >= 5
    for inventory in map(load, paths):
        if inventory.kind == "statefulset":
            assert inventory.target.name
        else:
            assert inventory.etcd.hosts


@pytest.mark.parametrize(
    ("function", "is_compatible"),
    [
        (lambda host, wait=1, *, quiet=1: None, True),
        (lambda host=1, wait=1, added=1, quiet=1: None, True),
        (lambda host, added=1, wait=1, *, quiet=1: None, False),
        (lambda host, wait, *, quiet=1: None, False),
        (lambda host, wait=1, *, quiet=1, added: None, False),
        (lambda host, *, wait=1, quiet=1: None, False),
        (lambda host, wait=1: None, False),
        (lambda renamed, wait=1, *, quiet=1: None, False),
    ],
)
def test_an_incompatible_signature_is_recognized(function: Any, is_compatible: bool) -> None:
    assert accepts_old_calls("host wait= * quiet=", parameters_of(function)) is is_compatible
