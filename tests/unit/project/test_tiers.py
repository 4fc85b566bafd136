"""The commands in tox.ini select every test that CI should run, and none of them twice."""

import configparser
import json
import re
import shlex
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass

import pytest
from _pytest.mark.expression import Expression

from tests import own_etcd, tiers
from tests.releases import PROJECT, RELEASES
from tests.unit.safeguards.deployments import COMPARED

pytestmark = pytest.mark.always

COLLECT = """
import json, pathlib, sys, pytest

class Recorder:
    def pytest_collection_finish(self, session):
        tests = {}
        for test in session.items:
            tests[test.nodeid] = [marker.name for marker in test.iter_markers()]
        pathlib.Path(sys.argv[1]).write_text(json.dumps(tests))

sys.exit(pytest.main(["tests", "--collect-only", "--strict-markers", "-qq"], plugins=[Recorder()]))
"""

ALWAYS_REHEARSED = {
    "a forced start": "recovery/test_recovery.py::test_the_survivor_was_rebooted",
    "the installed command": "recovery/test_recovery.py::test_two_of_three_lose_power_and_data",
    "a resume": "interruptions/test_rounds.py::test_connection_is_cut_between_two_changes_of_one_command",
    "the guard of the interruptions": "interruptions/test_rounds.py::test_every_kind_of_change_has_a_round",
    "an abort": "recovery/test_abort.py::test_abort_restores_the_original_state",
    "a restore": "backups/test_restore.py::test_backup_total_loss_and_restore",
    "RHEL 7": "hosts/test_rhel7.py::test_init_check_and_a_recovery",
    "kubeadm": "kubernetes/test_kubeadm.py::test_two_of_three_nodes_lose_power_and_data_under_load",
    "a replacement and a rebuild in a StatefulSet": "statefulset/test_recovery.py::test_a_replacement_and_a_rebuild",
    "the newest release": (
        f"releases/test_compatibility.py::test_a_recovery_that_the_release_began_is_resumed[{RELEASES[-1]}]"
    ),
}


@dataclass(frozen=True)
class Collected:
    name: str
    markers: list[str]

    def has_marker(self, marker: str) -> bool:
        return marker in self.markers


@pytest.fixture(scope="module")
def tests(tmp_path_factory: pytest.TempPathFactory) -> list[Collected]:
    path = tmp_path_factory.mktemp("tiers") / "tests.json"
    command = [sys.executable, "-c", COLLECT, path]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return [Collected(name, markers) for name, markers in json.loads(path.read_text()).items()]


def read_setting(section: str, key: str) -> str:
    """Return a setting of tox.ini, with the settings that it refers to filled in."""
    config = configparser.ConfigParser(interpolation=None)
    config.read(PROJECT / "tox.ini", encoding="utf-8")
    text = config[section][key].replace("\\\n", "")
    return re.sub(r"\{\[(.+?)\](\w+)\}", lambda reference: read_setting(*reference.groups()), text)


def select(tests: list[Collected], environment: str) -> list[str]:
    """Return the tests that the commands of a tox environment run."""
    commands = read_setting(f"testenv:{environment}", "commands")
    selected = []
    for arguments in re.findall(r"python -m pytest (.+)", commands):
        words = shlex.split(arguments)
        paths = tuple(word for word in words if word.startswith("tests/"))
        expression = Expression.compile(words[words.index("-m") + 1])
        for test in tests:
            if test.name.startswith(paths) and expression.evaluate(test.has_marker):
                selected.append(test.name)
    return selected


@pytest.fixture(scope="module")
def in_every_run(tests: list[Collected]) -> list[str]:
    return select(tests, "quick") + select(tests, "bare") + select(tests, "ci")


def test_every_test_is_in_one_tier(tests: list[Collected]) -> None:
    assert [test for test in tests if len(set(test.markers) & set(tiers.TIERS)) != 1] == []


def test_ci_can_run_each_test_once(tests: list[Collected], in_every_run: list[str]) -> None:
    assert Counter(in_every_run + select(tests, "rotating")) == Counter(test.name for test in tests)


def test_every_run_has_every_unit_and_plugin_test(tests: list[Collected], in_every_run: list[str]) -> None:
    expected = {test.name for test in tests if test.name.startswith(("tests/unit/", "tests/plugin/"))}
    assert expected - set(in_every_run) == set()


def test_every_run_has_the_main_rehearsals(in_every_run: list[str]) -> None:
    for subject, rehearsal in ALWAYS_REHEARSED.items():
        assert any(name.startswith(f"tests/rehearsal/{rehearsal}") for name in in_every_run), subject


def test_plain_tox_has_each_hazard_on_hosts_a_statefulset_and_k3s(tests: list[Collected]) -> None:
    for deployment in COMPARED:
        prefix = f"tests/unit/safeguards/test_hazards.py::test_outcome[{deployment}: "
        hazards = {test.name for test in tests if test.name.startswith(prefix)}
        assert hazards, deployment
        assert hazards <= set(select(tests, "quick"))


def test_the_tests_for_a_users_own_etcd_exist(tests: list[Collected]) -> None:
    names = {test.name for test in tests}
    files = {name.partition("::")[0] for name in names}
    assert {f"tests/{name}" for name in own_etcd.TESTS.values()} - names - files == set()


def test_plain_tox_has_one_recovery_and_no_browser(tests: list[Collected]) -> None:
    quick = select(tests, "quick")
    assert len([name for name in quick if not name.startswith("tests/unit/")]) == 1
    for file in {name.partition("::")[0] for name in quick}:
        assert "playwright" not in (PROJECT / file).read_text(encoding="utf-8"), file


def test_the_listed_directories_exist() -> None:
    for directory in tiers.TIER_OF_DIRECTORY:
        assert (PROJECT / directory).is_dir(), directory
