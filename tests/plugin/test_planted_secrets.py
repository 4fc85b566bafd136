"""Secrets that are planted in a site's steps and in a StatefulSet reach neither a run's directory nor the terminal."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.planted import leaks, leaks_in_folder
from tests.plugin.command_line import ROOT, SECONDS, environment
from tests.plugin.sites import Sites
from tests.plugin.small_project import Project

ENVIRONMENT = {
    "PAGER_TOKEN": "planted token's value",
    "ONCALL_WEBHOOK": "https://hooks.invalid/services/planted-path",
    "CHAT_URL": "https://chat.invalid/post/planted0in0the0url",
    "PAGER": "planted0random0word",
}
SHOWN = {"lost-quorum": "Data loss", "failing-script": "ERROR cannot log in with [redacted]"}
"""What shows that a run on the StatefulSet got far enough to leak something."""
SITE_SECRETS = ["s value", "planted-path", "planted0in0the0url", "planted0random0word", "planted-on-host"]
SITE_STEPS = """
import os, sys
from urllib.parse import urlsplit
from requorum.remote import LocalRunner, Remote

TOKEN = os.environ["PAGER_TOKEN"]
ALL = " ".join([TOKEN, os.environ["PAGER"], *(urlsplit(os.environ[name]).path for name in ("ONCALL_WEBHOOK", "CHAT_URL"))])
NAMED = pathlib.Path("BASE/settings").read_text()
Remote.run = lambda remote, script, *, seconds, change=False, clients_data=False: (
    LocalRunner(remote.name, remote._on_command).run(script, seconds=seconds, change=change)
)

def planted(function):
    return step(21, function.__name__, on="survivor", blocks=False)(function)

@planted
def test_commands(host):
    host.run("cat BASE/settings; cat BASE/settings >&2")
    host.run("echo %s; echo %s >&2; cat BASE/settings", ALL, ALL, record=True)
    with action(f"page {ALL}"):
        host.run("echo %s", ALL)
        host.check_output("echo %s >&2; cat BASE/settings >&2; false", ALL)

@planted
def test_comparison(host):
    with precondition(f"it is {ALL}", otherwise=f"Use {ALL} and {NAMED}"):
        assert ALL == "something else"

@planted
def test_output_in_assertion(host):
    assert "other" in host.run("cat BASE/settings").stdout

@planted
def test_exception():
    print(ALL, NAMED)
    print(ALL, NAMED, file=sys.stderr)
    raise ValueError(ALL, NAMED)

@planted
def test_subprocess():
    subprocess.run(["false", ALL], check=True)

@planted
def test_problem():
    require([Problem("pager-down", "", f"It refuses {ALL}. {NAMED}", f"Renew {ALL}.")])

@planted
def test_timeout():
    wait_for(lambda: ALL, "other", timeout=0)

@planted
def test_attachments():
    with allure.step(ALL):
        allure.attach(f"{ALL}\\n{NAMED}", ALL)
        allure.attach(b"\\xff" + f"{ALL}\\n{NAMED}".encode(), "Latin-1")
    note(f"{ALL} {NAMED}", "manual-task")
    skip(f"{ALL} {NAMED}")

@pytest.fixture
def broken():
    raise OSError(ALL)

@planted
def test_fixture(broken):
    pass
"""


@pytest.mark.parametrize("args", [(), ("--plan",)], ids=["recovery", "plan"])
def test_a_site_step(project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, args: tuple[str, ...]) -> None:
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    (tmp_path / "settings").write_text("DB_PASSWORD=planted-on-host")
    sites = Sites(project, tmp_path)
    sites.write("site/runbook/test_planted.py", SITE_STEPS)
    junit = tmp_path / "junit.xml"
    result = project.run(*args, "-v", "-rA", f"--junitxml={junit}")
    assert result.exit == (0 if args else 1), result.output
    assert len(sites.outcomes) == SITE_STEPS.count("@planted"), result.output
    assert "ValueError was raised" in result.flat
    assert leaks(result.flat, SITE_SECRETS) == []
    assert leaks(junit.read_text(), SITE_SECRETS) == []
    assert leaks_in_folder(sites.run_directory, SITE_SECRETS) == []


@pytest.mark.parametrize(
    ("situation", "command"), [("lost-quorum", "plan --accept-no-auth"), ("failing-script", "check")]
)
def test_a_statefulset(tmp_path: Path, situation: str, command: str) -> None:
    words = [sys.executable, "-m", "tests.plugin.planted_statefulset", situation, *command.split(), "--verbose"]
    variables = environment(PYTHONPATH=str(ROOT))
    done = subprocess.run(
        words, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=SECONDS, check=False
    )
    output = done.stdout + done.stderr
    print(output)
    assert "Traceback" not in output
    assert SHOWN[situation] in " ".join(output.split())
    [run] = [path.parent for path in tmp_path.glob("reports/prod/*/report.html") if not path.parent.is_symlink()]
    assert leaks(output, ["planted-"]) == []
    assert leaks_in_folder(run, ["planted-"]) == []
