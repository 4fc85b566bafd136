"""Run the `requorum` command, or pytest, on a fake cluster, in a process of its own."""

import multiprocessing
import os
import re
import shutil
import sys
import tempfile
from pathlib import Path
from shutil import which

import pytest

from requorum.audit.integrity.sign import KEY_VARIABLE, OFF
from requorum.audit.journal.file import Journal
from requorum.cli import main
from tests.plugin.command_line import ROOT
from tests.plugin.screens.situations import CASES
from tests.unit.safeguards.deployments import FAKES

COLUMNS = 100
OUTPUT = "output.txt"
VOLATILE = {
    r"\d{8}T\d{6}Z(-\d+)?": "20270104T104028Z",
    r"\d+ s ago": "0 s ago",
    r"bumped by [\d,]+": "bumped by 3,183,762,800,000",
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d": "2027-01-04 10:40:03",
}


def show(name: str, command: str) -> str:
    """Return the screen of a command in one of the cases, with constants in place of what differs between runs."""
    # The lines break in the same places only if the paths in them always have the same length.
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        screen = run_command(name, command.split(), Path(directory)).replace(directory, "/home/ops/outage")
    screen = screen.replace(f"pytest {ROOT}/", "pytest ")  # This is the form for somebody who works in the checkout.
    for pattern, constant in VOLATILE.items():
        screen = re.sub(pattern, constant, screen)
    return screen


def run_command(name: str, words: list[str], directory: Path) -> str:
    """Return the output of a command in one of the cases. Its files stay in `directory`."""
    context = multiprocessing.get_context("forkserver")  # Most of a run's time would be spent on imports.
    context.set_forkserver_preload([__name__, "requorum.audit.report.render", "requorum.hosts.cluster"])
    process = context.Process(target=_run, args=(name, words, directory))
    process.start()
    process.join(120)
    process.kill()
    return (directory / OUTPUT).read_text(encoding="utf-8")


def _run(name: str, words: list[str], directory: Path) -> None:
    # A process has only one fork server. If command_line.py has started it, pytest would warn that this plugin is imported.
    for module in [module for module in sys.modules if module.startswith("allure_pytest")]:
        del sys.modules[module]
    os.chdir(directory)
    os.environ.update({"HOME": str(directory), "XDG_CACHE_HOME": str(directory), KEY_VARIABLE: OFF, "NO_COLOR": "1"})
    os.environ["REQUORUM_ALLURE"] = "off"
    output = os.open(OUTPUT, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    os.dup2(output, 1)
    os.dup2(output, 2)

    def stop_at_question(question: str, config: pytest.Config) -> None:
        """End the output where the operator would have to answer, because the fakes cannot be changed."""
        os.write(output, f"{question.rstrip()}\n".encode())
        os._exit(0)

    case, patches = CASES[name], pytest.MonkeyPatch()
    add_record = Journal.add
    fake = FAKES[case.deployment](case.situation, directory, patches)
    patches.setattr(Journal, "add", add_record)
    patches.setattr(shutil, "which", lambda name, **options: None if "etcd" in name else which(name, **options))
    patches.setattr("requorum.plugin.output.screen.MAX_WIDTH", COLUMNS)
    patches.setattr("requorum.plugin.output.survey.REPORT_SECONDS", 3600)
    patches.setattr("requorum.plugin.output.confirm._prompt", stop_at_question)
    patches.setattr("requorum.hosts.plugin.plan_basis._final_snapshots", lambda run, host: [])
    fake.write_inventory(directory).rename("prod.yaml")
    if case.situation.restore:
        Path("snapshot.db").write_bytes(case.situation.restore.snapshot())
    if words[0] == "pytest":
        sys.argv = words
        plugins = ["--disable-plugin-autoload", "-p", "xdist", "-p", "pytest11.testinfra"]
        sys.exit(pytest.main([str(ROOT / words[1]), *plugins, *words[2:]]))
    sys.exit(main([words[0], "-i", "prod.yaml", *words[1:]]))
