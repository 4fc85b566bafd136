"""The runbook, checks and conftest.py of each release work with today's library.

Importing an old module adds old names to today's classes, so these tests do that in separate processes.
tests/rehearsal/test_compatibility.py runs the released steps against a lab.
"""

from __future__ import annotations

import inspect
import os
import subprocess
import sys
import warnings
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from importlib import import_module
from importlib.util import module_from_spec, spec_from_file_location
from multiprocessing import get_context
from pathlib import Path
from pkgutil import resolve_name
from types import ModuleType, SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from requorum import _compat, api
from requorum.k3s.api import On as OnK3s
from requorum.plugin.steps.definition import ATTRIBUTE
from requorum.run.roles import LocalRole
from requorum.statefulset.api import On
from tests.releases import (
    EIGHTH,
    FIFTH,
    FIRST,
    FOURTH,
    NINTH,
    PROJECT,
    RELEASES,
    SECOND,
    SEVENTH,
    SIXTH,
    THIRD,
    check_out,
)
from tests.unit.compat.released_steps import Checker

pytestmark = pytest.mark.always

COLLECTED = {
    FIRST: 88,
    SECOND: 118,
    THIRD: 148,
    FOURTH: 158,
    FIFTH: 159,
    SIXTH: 193,
    SEVENTH: 202,
    EIGHTH: 212,
    NINTH: 218,
}
PROBLEM = api.Problem("example", "etcd-0", "It is broken.", "Repair it.")


@pytest.fixture(scope="module", params=RELEASES)
def released(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The released steps, without the released library. The directory has the name of the commit."""
    paths = ("runbook", "checks", "conftest.py", "pytest.ini")
    return check_out(request.param, tmp_path_factory.mktemp("released"), *paths)


def isolated(function: Callable[..., Any], *arguments: Any) -> Any:
    """Call a function of this module in a new process, so that one release's old names cannot stand in for another's."""
    with ProcessPoolExecutor(1, get_context("spawn"), warnings.simplefilter, ("ignore", DeprecationWarning)) as pool:
        return pool.submit(function, *arguments).result()


def python(*arguments: str, cwd: Path = PROJECT) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "PYTHONPATH": str(PROJECT)}
    done = subprocess.run(
        [sys.executable, *arguments], cwd=cwd, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def load(path: Path) -> ModuleType:
    module = module_from_spec(spec_from_file_location(path.stem, path))
    sys.modules[path.stem] = module
    module.__spec__.loader.exec_module(module)
    return module


def find_faults(directory: Path, expects_strings: bool) -> tuple[list[str], int]:
    checkers = [Checker(path, load(path), expects_strings=expects_strings) for path in sorted(directory.rglob("*.py"))]
    return sorted(fault for one in checkers for fault in one.faults), sum(one.checked for one in checkers)


def test_every_name_that_the_released_steps_use_exists(released: Path) -> None:
    faults, checked = isolated(find_faults, released, released.name == FIRST)
    assert not faults, "\n".join(faults)
    assert checked > 900


def test_the_checker_finds_what_would_break(tmp_path: Path) -> None:
    (tmp_path / "test_broken.py").write_text(
        "from requorum.live import Cluster\n"
        "def test(cluster: Cluster):\n"
        "    cluster.survivor.now('unit').unit.missing\n"
        "    cluster.member()\n"
        "    cluster.check_survivor_data()\n"
    )
    faults, _ = isolated(find_faults, tmp_path, True)
    assert [fault.split(":")[1] for fault in faults] == ["3", "4", "5"]


def test_the_checker_follows_lambdas_inner_functions_and_arguments(tmp_path: Path) -> None:
    (tmp_path / "test_broken.py").write_text(
        "from requorum.api import Cluster, Host, describe_left_out, unhealthy_peers\n"
        "def test(host: Host, cluster: Cluster):\n"
        "    def inner(): return cluster.missing\n"
        "    describe_left_out(cluster, lambda facts: facts.missing)\n"
        "    unhealthy_peers(host.etcd, host.etcd)\n"
        "    unhealthy_peers(cluster, host.etcd, missing=1)\n"
        "    host.is_etcd_host()\n"
        "    assert host.etcd.is_healthy\n"
        "    assert host.file('/').exists and describe_left_out(cluster, lambda facts: facts.name)\n"
    )
    faults, _ = isolated(find_faults, tmp_path, False)
    assert [fault.split(":")[1] for fault in faults] == ["3", "4", "5", "6", "7", "8"]


def test_what_the_released_manual_adds_to_the_steps_exists(tmp_path: Path) -> None:
    (tmp_path / "test_documented.py").write_text(
        "from requorum.api import Cluster, Host\n"
        "def test(host: Host, cluster: Cluster):\n"
        "    host.is_etcd_host, host.is_control_node, host.client.surveyed, cluster.is_outage_assumed\n"
        "    host.etcd.processes, host.etcd.conf, host.etcd.unit.forced, host.etcd.unit.probed, host.etcd.is_forced()\n"
        "    host.run('true', timeout=300, record=True)\n"
    )
    assert isolated(find_faults, tmp_path, False)[0] == []


def check_roles_and_fixtures(directory: Path) -> None:
    fixtures = {*vars(import_module("requorum.plugin.fixtures")), *vars(load(directory / "conftest.py"))}
    for path in directory.rglob("test_*.py"):
        for function in vars(load(path)).values():
            if step := getattr(function, ATTRIBUTE, None):
                assert isinstance(step.on, (LocalRole, On, OnK3s)) or api.Role(step.on)
                assert set(inspect.signature(function).parameters) <= fixtures, step


def test_the_released_roles_and_fixtures_exist(released: Path) -> None:
    isolated(check_roles_and_fixtures, released)


def test_the_released_steps_are_collected(released: Path) -> None:
    output = python("-m", "pytest", "--collect-only", "-q", "runbook", "checks", cwd=released).stdout
    assert f"{COLLECTED[released.name]} tests collected" in output


def test_the_tables_list_only_names_that_exist() -> None:
    converted = {new for names in _compat.MODULES.values() for new in names.values()}
    for name in converted:
        resolve_name(name)
    converted |= {new for _, new in _compat.ATTRIBUTES}
    assert converted >= _compat.AS_TEXT | _compat.AS_PAIR | _compat.AS_CONSTANT


@pytest.mark.parametrize(
    "statement",
    [
        "from requorum.diagnosis import Verdict",
        "from requorum.runtimes import wants_every_member",
        "from requorum.operations import marking",
        "from requorum.operations.probe import take_out",
        "from requorum.facts.flannel import BY_HAND",
        "from requorum.stages.active import run_of",
    ],
)
def test_any_old_import_may_come_first_and_warns_once(statement: str) -> None:
    warned = python("-W", "always::DeprecationWarning", "-c", f"{statement}; import requorum.live").stderr
    [line] = [line for line in warned.splitlines() if "requorum.api" in line and "DeprecationWarning" in line]
    assert line.startswith("<string>:1:")


def test_old_names_do_not_exist_until_an_old_module_is_imported() -> None:
    python("-c", "from requorum import api; assert not hasattr(api.EtcdMember, 'now')")


def check_result_types() -> None:
    old_step = import_module("requorum.stages").step
    facts = SimpleNamespace(name="etcd-0")
    baselines, results = api.ClientBaselines(None), []
    with patch.object(vars(api.ClientBaselines)["problems"], "_replaced", lambda self: [PROBLEM]):
        for step in (old_step, api.step):
            step(1, "Example", on="survivor", when=api.ALWAYS)(lambda: results.append(baselines.problems()))()
    assert results == [["etcd-0: It is broken.\nRepair it."], [PROBLEM]]
    assert _compat._old_result([PROBLEM], "requorum.hosts.diagnosis.health.check_starts_at_boot") == str(PROBLEM)
    assert _compat._old_result([], "requorum.hosts.diagnosis.health.check_starts_at_boot") == ""
    assert import_module("requorum.wellness").out_of_reach(facts, lost=False) == ("", "")
    assert _compat._old_result([PROBLEM], "requorum.hosts.diagnosis.health.reachability") == (
        PROBLEM.headline,
        "Repair it.",
    )
    assert _compat._old_result(([PROBLEM], "a note"), "any other") == ([str(PROBLEM)], "a note")


def test_old_steps_get_strings_and_new_steps_get_problems() -> None:
    isolated(check_result_types)


def old_notes() -> list[tuple[str, str]]:
    records, note = import_module("requorum.records"), import_module("requorum.stages").note
    with patch.object(api, "note") as new_note:
        for text in (records.WRITABLE, f"{records.BY_HAND}restart the routers", "anything else"):
            note(text)
    return [call.args for call in new_note.call_args_list]


def test_old_notes_get_their_topic() -> None:
    assert isolated(old_notes) == [
        ("writes are possible again", "writable"),
        ("restart the routers", "manual-task"),
        ("anything else", ""),
    ]


def check_changed_arguments() -> None:
    assert import_module("requorum.stages").action("text", way_back=str).rollback is str
    with patch.object(api.operations.etcd, "restart_without_force") as restart:
        api.operations.etcd.take_force_away("facts", 10, alone="facts")
    restart.assert_called_once_with("facts", 10)


def test_old_keyword_arguments_are_accepted() -> None:
    isolated(check_changed_arguments)
