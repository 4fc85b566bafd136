"""The commands, options, keys, codes and names that the manual of 0.11.0 shows still exist."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from requorum import api
from requorum.inventory import load
from tests.releases import PROJECT, RELEASES, check_out
from tests.unit.compat.interface import accepts_old_calls, interface, parameters_of

RECORDED = json.loads(Path(__file__).with_name("interface.json").read_text(encoding="utf-8"))


def test_nothing_is_removed_or_renumbered() -> None:
    for part, entries in interface().items():
        assert RECORDED[part]
        assert [entry for entry in RECORDED[part] if entry not in entries] == [], part


def test_the_api_has_only_names_that_the_manual_shows() -> None:
    pages = [PROJECT / "docs/reference/step-api.md", PROJECT / "docs/reference/steps.md"]
    manual = "".join(page.read_text(encoding="utf-8") for page in pages)
    shown = set(re.findall(r"`(\w+)[`(]", manual))
    assert {name for name in vars(api) if not name.startswith("_")} - shown == set()


@pytest.mark.parametrize(("name", "parameters"), RECORDED["signatures"].items())
def test_the_api_accepts_the_same_calls(name: str, parameters: str) -> None:
    assert accepts_old_calls(parameters, parameters_of(getattr(api, name)))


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
