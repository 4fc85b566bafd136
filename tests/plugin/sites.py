"""Write a site's steps, and run them in a small project."""

import json
from pathlib import Path
from typing import Any

from requorum.audit.journal.records import StepEnded
from tests.plugin.command_line import Result
from tests.plugin.small_project import Project

FAKE_HOSTS = """
from requorum.run.unknown import UnreachableHost
from requorum.remote import LocalRunner, Remote


def fake_run(remote, script, *, seconds, change=False, clients_data=False):
    return LocalRunner(remote.name, lambda ended: None).run(f"export FAKE_HOST={remote.name}\\n{script}", seconds=seconds)


Remote.run = fake_run
Run.all_hosts = property(
    lambda run: {name: UnreachableHost(name, "no route", "") for name in os.environ.get("UNREACHABLE", "")}
)
"""
CHECK = """
from requorum.api import ALWAYS, step

@step(10, "Shipped", on="bastion", when=ALWAYS)
def test_shipped():
    pass
"""
IMPORTS = "import allure, pytest, subprocess, pathlib\nfrom requorum.api import *\n"
"""Two lines at the top of every file that `Sites.write` creates."""


class Sites:
    """The small project with site directories next to it."""

    def __init__(self, project: Project, base: Path) -> None:
        self.project, self.base = project, base
        self._inventory = (project.folder / "inventory.yaml").read_text()
        with (project.folder / "conftest.py").open("a") as conftest:
            conftest.write(FAKE_HOSTS)
        (project.folder / "checks").mkdir()
        (project.folder / "checks/test_1_shipped.py").write_text(CHECK)
        self.use("site")

    def use(self, *names: str) -> None:
        listed = ", ".join(f"../{name}" for name in names)
        (self.project.folder / "inventory.yaml").write_text(f"{self._inventory}steps: [{listed}]\n")

    def write(self, path: str, source: str) -> Path:
        file = self.base / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(IMPORTS + source.lstrip("\n").replace("BASE", str(self.base)))
        return file

    def check(self, *args: str) -> Result:
        self.project.part = "checks/"
        return self.project.start(*args, verdict="healthy").finish()

    @property
    def outcomes(self) -> dict[str, str]:
        """The outcome of each site step, by its id without the directory."""
        ends = (end for end in self.project.records(StepEnded) if end.step.startswith("site:"))
        return {end.step.partition("::")[2]: end.outcome for end in ends}

    @property
    def run_directory(self) -> Path:
        return max(self.project.reports.glob("small/*/summary.json"), key=lambda path: path.stat().st_mtime_ns).parent

    def allure(self, name: str) -> Any:
        results = (json.loads(path.read_text()) for path in self.run_directory.glob("allure-results/*-result.json"))
        return next(result for result in results if result["fullName"].endswith(name))

    def attachments(self, item: Any) -> dict[str, tuple[str, bytes]]:
        directory = self.run_directory / "allure-results"
        return {one["name"]: (one["type"], (directory / one["source"]).read_bytes()) for one in item["attachments"]}
