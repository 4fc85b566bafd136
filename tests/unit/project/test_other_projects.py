"""Which command lines the plugin takes over. tests/plugin/test_installed.py runs them with the installed wheel."""

from contextlib import suppress
from pathlib import Path

import pytest

import pytest_requorum
from requorum.plugin import own_repository

OPTION = 'def pytest_addoption(parser):\n    parser.addoption("--inventory")\n'
PLUGINS = 'pytest_plugins = ["support.options"]\n'
TEST = "def test_web():\n    pass\n"
STEP = "from requorum.api import step\n"
OURS = "cluster: prod\netcd: {hosts: {a.invalid: {}}}\n"
ANSIBLE = "cluster:\n  children: {etcd: {}}\netcd:\n  hosts: {a.invalid: {}}\n"


class DecidedError(Exception):
    """Ends pytest before it loads a conftest.py."""


class StopAfterDecision:
    def pytest_load_initial_conftests(self) -> None:
        raise DecidedError


def is_taken_over(directory: Path, monkeypatch: pytest.MonkeyPatch, files: dict[str, str], line: str) -> bool:
    for name, text in ({"pytest.ini": ""} | files).items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    calls = []
    monkeypatch.setattr(own_repository, "take_over", lambda *arguments: calls.append(arguments))
    monkeypatch.chdir(directory)
    with suppress(DecidedError):
        pytest.main(["--disable-plugin-autoload", *line.split()], plugins=[pytest_requorum, StopAfterDecision()])
    return bool(calls)


@pytest.mark.parametrize(
    ("files", "line"),
    [
        ({"conftest.py": OPTION}, "tests/checks --inventory=hosts.yaml"),
        ({"conftest.py": OPTION}, "tests/checks/test_web.py::test_web --inventory hosts.yaml"),
        ({"conftest.py": OPTION, "hosts.yaml": OURS}, "tests/checks --inventory=hosts.yaml"),
        ({"conftest.py": OPTION}, "--inventory env/checks/hosts.yaml"),
        ({"conftest.py": PLUGINS}, "tests/checks --inventory=hosts.yaml"),
        ({"conftest.py": "from support.options import *\n"}, "tests/checks --inventory=hosts.yaml"),
        ({"tests/checks/conftest.py": "from support import pytest_addoption\n"}, "tests/checks --inventory=web-1,"),
        ({"tests/checks/tests/conftest.py": OPTION}, "tests/checks --inventory=hosts.yaml"),
        ({"smoke/conftest.py": OPTION}, "smoke tests/checks --inventory=hosts.yaml"),
    ],
)
def test_another_project_keeps_its_option(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: dict[str, str], line: str
) -> None:
    project = {"tests/checks/test_web.py": TEST, "hosts.yaml": ANSIBLE}
    assert not is_taken_over(tmp_path, monkeypatch, project | files, line)


@pytest.mark.parametrize(
    ("files", "line"),
    [
        ({}, "runbook/ --inventory prod.yaml"),
        ({"checks/test_web.py": TEST}, "checks/ --inventory mistyped.yaml"),
        ({"checks/test_web.py": TEST, "conftest.py": PLUGINS}, "checks/ --inventory prod.yaml"),
        ({"runbook/test_page.py": STEP, "conftest.py": PLUGINS}, "runbook/ --inventory mistyped.yaml"),
        ({"ops/runbook/test_page.py": STEP, "conftest.py": OPTION}, "ops/checks/ --inventory=prod.yaml"),
    ],
)
def test_a_teams_repository_is_taken_over(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: dict[str, str], line: str
) -> None:
    assert is_taken_over(tmp_path, monkeypatch, {"prod.yaml": OURS} | files, line)
