"""Requorum as a user installs it: from a wheel, a git URL or an editable checkout. The inventory's host has no sshd."""

import json
import zipfile
from pathlib import Path

import pytest

from tests import installs
from tests.installs import PROJECT
from tests.plugin.installed_command import call

FAILED, REFUSED = 1, 6
INVENTORY = "cluster: prod\nssh: {port: 1}\netcd: {hosts: {a.example.com: {address: 127.0.0.1}}}\n"
BROKEN = "raise RuntimeError('a file of another project was imported')\n"


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return installs.build_wheel(tmp_path_factory.mktemp("dist"))


@pytest.fixture(scope="module")
def venv(tmp_path_factory: pytest.TempPathFactory, wheel: Path) -> Path:
    """An installed wheel, inside a pytest project that would break any run that noticed it."""
    project = tmp_path_factory.mktemp("project")
    break_pytest_in(project)
    return installs.with_borrowed_dependencies(project / ".venv", str(wheel))


@pytest.fixture
def here(tmp_path: Path) -> Path:
    """The operator's directory."""
    (directory := tmp_path / "here").mkdir()
    (directory / "prod.yaml").write_text(INVENTORY)
    return directory


def break_pytest_in(directory: Path) -> None:
    (directory / "pytest.ini").write_text("[pytest]\naddopts = --no-such-option\n")
    (directory / "conftest.py").write_text(BROKEN)


def journaled_command(directory: Path, cluster: str = "prod") -> str:
    [journal] = directory.glob(f"reports/{cluster}/*/journal.jsonl")
    return " ".join(json.loads(journal.read_text().splitlines()[0])["argv"])


def files_in(directory: Path) -> set[Path]:
    return {path for path in directory.rglob("*") if path.is_file()}


def test_the_wheel_has_the_runbook_and_one_small_pytest_plugin(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = set(archive.namelist())
        [entry_points] = [archive.read(name).decode() for name in names if name.endswith("/entry_points.txt")]
        for pattern in ("runbook/**/*.py", "checks/*.py", "inventories/*.yaml", "docs/**/*.md", "conftest.py"):
            sources = list(PROJECT.glob(pattern))
            assert sources
            for path in sources:
                assert archive.read(f"requorum/_bundle/{path.relative_to(PROJECT)}") == path.read_bytes()
    assert "requorum/py.typed" in names
    assert "requorum = requorum.cli:main" in entry_points
    assert {name.partition("/")[0] for name in names if ".dist-info/" not in name} == {"requorum", "pytest_requorum.py"}
    assert [name for name in names if name.endswith(".pyc")] == []


@pytest.mark.parametrize(
    ("line", "exit"),
    [
        ("requorum check -i prod.yaml", FAILED),
        ("requorum plan -i prod.yaml -v", REFUSED),
        ("requorum recover -i prod.yaml -n 2 --confirm prod", REFUSED),
        ("python -m requorum abort -i prod.yaml", REFUSED),
    ],
)
def test_an_installed_command_ignores_other_projects(venv: Path, here: Path, line: str, exit: int) -> None:
    break_pytest_in(here)
    before = files_in(venv)
    result = call(venv, here, line, PYTEST_ADDOPTS="--no-such-option", PYTEST_PLUGINS="no_such_plugin")
    result.assert_output(exit, "127.0.0.1 port 1 refuses connections", f"report {here}/reports/prod/")
    assert journaled_command(here) == line
    assert "pytest runbook" not in result.flat
    assert "warning" not in result.output
    assert files_in(venv) == before


def test_advice_fits_the_installed_command(venv: Path, here: Path) -> None:
    result = call(venv, here, "requorum check -i prod.yaml --reports out")
    result.assert_output(FAILED, "requorum plan -i prod.yaml --reports out", "[host-unreachable]")
    [report] = here.glob("out/prod/*/report.html")
    assert "<code>requorum check -i prod.yaml --reports out</code>" in report.read_text()


def test_several_clusters_are_checked_with_the_installed_library(venv: Path, here: Path) -> None:
    (here / "test.yaml").write_text(INVENTORY.replace("prod", "test"))
    (here / "requorum.py").write_text(BROKEN)
    break_pytest_in(here)
    line = "requorum check -i prod.yaml -i test.yaml"
    call(venv, here, line).assert_output(
        FAILED, "prod 2 FAILED unproven", "test 2 FAILED unproven", "plan -i test.yaml"
    )
    assert journaled_command(here, "test") == line


def test_other_plugins_in_the_environment_are_not_loaded(venv: Path, here: Path, tmp_path: Path) -> None:
    """pytest-ansible, for example, has an --inventory option of its own."""
    (info := tmp_path / "other-1.dist-info").mkdir()
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: other\nVersion: 1\n")
    (info / "entry_points.txt").write_text("[pytest11]\nother = other\n")
    (tmp_path / "other.py").write_text(BROKEN)
    assert "another project" in call(venv, here, "python -m pytest", PYTHONPATH=str(tmp_path)).output
    call(venv, here, "requorum check -i prod.yaml -n 1", PYTHONPATH=str(tmp_path)).assert_output(
        FAILED, "A check failed"
    )


def assert_other_project_is_unaffected(venv: Path, directory: Path) -> None:
    """The project has its own --inventory option, a directory called checks, and testinfra's own `host`."""
    (directory / "checks").mkdir(parents=True)
    (directory / "conftest.py").write_text("def pytest_addoption(parser):\n    parser.addoption('--inventory')\n")
    (directory / "checks/test_own.py").write_text(
        "import importlib.util, sys\n"
        "def test_own(host):\n"
        "    assert host.backend.NAME == 'local'\n"
        "    assert 'requorum' not in sys.modules\n"
        "    assert not any(map(importlib.util.find_spec, ('tests', 'lab', 'runbook')))\n"
    )
    call(venv, directory, "python -m pytest checks/ --inventory=x").assert_output(0, "1 passed")
    (directory / "conftest.py").unlink()
    call(venv, directory, "python -m pytest checks/").assert_output(0, "1 passed")


def test_another_pytest_project_is_unaffected(venv: Path, tmp_path: Path) -> None:
    assert_other_project_is_unaffected(venv, tmp_path)


OWN_STEP = 'from requorum.api import step\n@step("Page the team", before="verdict")\ndef test_page(pager): pass\n'
OWN_CHECK = 'def test_own():\n    """The shop is ready."""\n'
OWN_SETTINGS = "[pytest]\naddopts = -m slow\npython_files = check_*.py\nnorecursedirs = data\nfilterwarnings = error\n"


def write_repository(directory: Path) -> None:
    files = {
        "runbook/test_page.py": OWN_STEP,
        "checks/test_own.py": OWN_CHECK,
        "conftest.py": "import pytest\n@pytest.fixture\ndef pager(): pass\n",
        "pytest.ini": OWN_SETTINGS,
    }
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


@pytest.mark.parametrize("options", ["", " -n 2"])
def test_pytest_works_in_a_directory_without_steps(venv: Path, here: Path, options: str) -> None:
    result = call(venv, here, f"python -m pytest runbook/ --inventory prod.yaml --confirm prod{options}")
    result.assert_output(REFUSED, "[host-unreachable]", f"report {here}/reports/prod/")
    assert list(installs.site_packages(venv).glob("requorum/plugin/**/*-pytest-*.pyc")) == []


@pytest.mark.parametrize("folder", ["", "ops/"])
def test_pytest_runs_a_repositorys_checks_and_prints_commands_that_work(venv: Path, here: Path, folder: str) -> None:
    write_repository(here / folder)
    result = call(venv, here, f"python -m pytest {folder}checks/ --inventory prod.yaml -v")
    advised = f"pytest {folder}runbook/ --plan --inventory prod.yaml"
    result.assert_output(FAILED, "The shop is ready", advised)
    call(venv, here, f"python -m {advised}").assert_output(REFUSED, "[host-unreachable]")
    result = call(venv, here, f"python -m pytest {folder}runbook --inventory prod.yaml --run-step no_such_step")
    result.assert_output(4, "page (in ")


def test_part_of_a_repositorys_checks_is_refused_with_advice(venv: Path, here: Path) -> None:
    write_repository(here)
    call(venv, here, "python -m pytest checks/test_own.py --inventory prod.yaml").assert_output(4, "add `-k NAME`")


def test_the_command_names_the_steps_that_the_inventory_leaves_out(venv: Path, here: Path) -> None:
    write_repository(here)
    call(venv, here, "requorum plan -i prod.yaml").assert_output(REFUSED, f"The steps in {here} do not run")
    (here / "prod.yaml").write_text(f"{INVENTORY}steps: [.]\n")
    assert "do not run" not in call(venv, here, "requorum plan -i prod.yaml").flat


def test_a_git_url_installs_a_working_command(tmp_path: Path, here: Path) -> None:
    venv = installs.with_borrowed_dependencies(tmp_path / "venv", installs.git_url(tmp_path / "repository"))
    call(venv, here, "requorum plan -i prod.yaml").assert_output(REFUSED, "[host-unreachable]")
    call(venv, here, "requorum explain host-unreachable").assert_output(0, "host-unreachable")
    write_repository(here)
    call(venv, here, "python -m pytest checks/ --inventory prod.yaml -v").assert_output(FAILED, "The shop is ready")


def test_an_editable_install_uses_the_checkouts_runbook(tmp_path: Path, here: Path) -> None:
    checkout = tmp_path / "checkout"
    installs.git_url(checkout)
    venv = installs.with_borrowed_dependencies(tmp_path / "venv", "--editable", str(checkout))
    survey = checkout / "runbook/test_1_survey.py"
    survey.write_text(survey.read_text().replace("Check the verdict", "Edited after the install"))
    call(venv, here, "requorum plan -i prod.yaml -v").assert_output(
        REFUSED, "Edited after the install", f"{here}/reports/"
    )
    assert_other_project_is_unaffected(venv, tmp_path / "other")
