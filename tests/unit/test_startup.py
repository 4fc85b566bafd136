"""The shortcuts at the start of a run must not change what is imported."""

from __future__ import annotations

import gc
import subprocess
import sys
from pathlib import Path

import pytest

from requorum.cli import startup


def test_garbage_collection_is_suspended_only_within_the_block(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gc, "freeze", lambda: None)
    with startup.quick_imports():
        assert not gc.isenabled()
    assert gc.isenabled()


@pytest.mark.parametrize(("mode", "is_used"), [(0o700, True), (0o777, False)])
def test_rewritten_tests_go_to_a_private_cache(tmp_path: Path, mode: int, is_used: bool) -> None:
    (cache := tmp_path / "cache/requorum").mkdir(parents=True)
    cache.chmod(mode)
    (tmp_path / "test_one.py").write_text("def test_one(): assert 1")
    script = f"import pytest, {startup.__name__} as s; s.cache_rewritten_tests(); pytest.main([{str(tmp_path)!r}])"
    variables = {"XDG_CACHE_HOME": str(cache.parent), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run([sys.executable, "-c", script], cwd=Path(__file__).parents[2], env=variables, check=True)
    (written,) = tmp_path.rglob("test_one*.pyc")
    assert (cache in written.parents) == is_used


def test_invoke_is_left_out_but_stays_importable() -> None:
    script = "import sys, conftest; assert 'paramiko' in sys.modules and 'invoke' not in sys.modules; import invoke"
    subprocess.run([sys.executable, "-c", script], cwd=Path(__file__).parents[2], check=True)
