"""The shortcuts at the start of a run must not change what is imported."""

from __future__ import annotations

import builtins
import dataclasses
import gc
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from requorum.cli import startup


@pytest.fixture
def define(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[int], bool]:
    """Return a function that defines a dataclass with a default, checks it, and returns whether anything was compiled."""
    compiled: list[str] = []

    def counting(source: str, *args: str, dont_inherit: bool) -> object:
        compiled.append(source)
        return builtins.compile(source, *args, dont_inherit=dont_inherit)

    def define(default: int) -> bool:
        compiled.clear()
        with startup.quick_imports():
            point = dataclasses.make_dataclass("Point", ["x", ("y", int, default)], frozen=True)
        assert (point(1).y, point(1) == point(1, default), point(1) == point(2)) == (default, True, False)
        with pytest.raises(dataclasses.FrozenInstanceError):
            point(1).x = 2
        assert gc.isenabled()
        assert "exec" not in vars(dataclasses)
        return bool(compiled)

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(startup, "compile", counting, raising=False)
    monkeypatch.setattr(gc, "freeze", lambda: None)
    return define


def test_methods_are_compiled_once_and_keep_their_own_defaults(define: Callable[[int], bool]) -> None:
    assert [define(5), define(6)] == [True, False]


@pytest.mark.parametrize(
    "spoil",
    [
        lambda file: file.write_bytes(b""),
        lambda file: file.write_bytes(file.read_bytes().replace(b"__init__", b"__tini__")),
        lambda file: file.chmod(0o666),
    ],
    ids=["empty", "altered", "writable by others"],
)
def test_a_doubtful_cache_is_replaced(
    define: Callable[[int], bool], tmp_path: Path, spoil: Callable[[Path], object]
) -> None:
    define(5)
    (file,) = (tmp_path / "requorum").iterdir()
    spoil(file)
    assert [define(5), define(5)] == [True, False]


def test_no_cache_is_needed(define: Callable[[int], bool], tmp_path: Path) -> None:
    (tmp_path / "requorum").touch()
    assert [define(5), define(5)] == [True, True]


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
