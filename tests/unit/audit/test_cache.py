"""The cache of compiled templates saves work, and never changes or prevents a report."""

from __future__ import annotations

from pathlib import Path

import pytest
from jinja2 import DictLoader, Environment

from requorum.audit.html import TemplateCache


def environment(source: str) -> Environment:
    return Environment(loader=DictLoader({"page": source}), bytecode_cache=TemplateCache())


def render(source: str) -> str:
    return environment(source).get_template("page").render()


def test_a_template_is_compiled_once_for_each_source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    assert render("{{ 1 + 1 }}") == "2"
    second = environment("{{ 1 + 1 }}")
    monkeypatch.setattr(second, "compile", None)
    assert second.get_template("page").render() == "2"
    assert render("{{ 1 + 2 }}") == "3"


def test_a_damaged_or_unwritable_cache_is_ignored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    render("a")
    [file] = tmp_path.glob("requorum/*/*")
    file.write_bytes(file.read_bytes()[:25])
    assert render("a") == "a"
    monkeypatch.setenv("XDG_CACHE_HOME", str(file))
    assert render("b") == "b"
