"""The shortcuts at the start of a run must not change what is imported."""

from __future__ import annotations

import dataclasses
import gc
import os
import subprocess
import sys
from pathlib import Path

import pytest

from requorum import imports


def test_garbage_collection_is_suspended_only_within_the_block(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gc, "freeze", lambda: None)
    with imports.quick_imports():
        assert not gc.isenabled()
    assert gc.isenabled()


def test_the_block_patches_and_hides_no_module(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gc, "freeze", lambda: None)
    monkeypatch.delitem(sys.modules, "invoke", raising=False)
    before = dict(vars(dataclasses)), dict(sys.modules)
    with imports.quick_imports():
        assert (vars(dataclasses), sys.modules) == before


def test_a_run_leaves_nothing_in_the_cache_directory(tmp_path: Path) -> None:
    script = (
        "import conftest; from requorum.audit.report import builder, html; html.render_page(builder.build_report([]))"
    )
    variables = os.environ | {"XDG_CACHE_HOME": str(tmp_path)}
    subprocess.run([sys.executable, "-c", script], cwd=Path(__file__).parents[2], env=variables, check=True)
    assert list(tmp_path.iterdir()) == []
