"""With `encrypt_to`, only a killed run leaves a fetched copy in clear, and the next command encrypts it."""

import os
from pathlib import Path

import pytest

from tests.encrypted_backups import new_key
from tests.plugin.small_project import Project

FETCH = """

@step(15, "Fetch", on="bastion", when=LOST)
def test_fetch(cluster):
    with action("fetch a copy"):
        if cluster.run.changes:
            (cluster.run.backup_folder / "a-config.tar.gz").write_text("secret")
"""


@pytest.fixture(autouse=True)
def _fetch_with_recipient(project: Project) -> None:
    recipient = new_key(project.folder / "key")
    with (project.folder / "inventory.yaml").open("a") as inventory:
        inventory.write(f"backup: {{to: {project.folder}/saved, encrypt_to: [{recipient}]}}\n")
    with (project.folder / "runbook/test_1_all.py").open("a") as steps:
        steps.write(FETCH)


def list_fetched(project: Project) -> list[str]:
    places = (project.folder / "saved", Path(os.environ["REQUORUM_FETCH_DIR"]))
    return [path.name for place in places for path in place.rglob("a-config*")]


@pytest.mark.parametrize(("fault", "code"), [("failed", 1), ("interrupt", 2)])
def test_a_run_that_stops_encrypts_its_copies(project: Project, fault: str, code: int) -> None:
    project.run(at_30_a=fault).assert_output(code)
    assert list_fetched(project) == ["a-config.tar.gz.zst.age"]


def test_the_next_command_encrypts_the_copies_of_a_killed_run_but_not_of_a_running_one(project: Project) -> None:
    started = project.start("--confirm=small", at_30_a="wait")
    started.until(lambda: "30 a" in project.applied, "the change")
    project.run("--plan").assert_output(0)
    assert list_fetched(project) == ["a-config.tar.gz"]

    project.end()
    assert "left unencrypted copies" in project.run("--plan").output
    assert list_fetched(project) == ["a-config.tar.gz.zst.age"]
