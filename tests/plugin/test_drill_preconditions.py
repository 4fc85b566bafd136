"""A drill evaluates the preconditions of all steps before it changes anything."""

from pathlib import Path

import pytest

from tests.plugin.healthy_project import STEPS, SURVEY
from tests.plugin.sites import Sites
from tests.plugin.small_project import Project

DRILL = """
from requorum.hosts.plugin import exercises
from requorum.plugin.cluster import EarlyChangeError


def reach_the_stop(config, run):
    raise EarlyChangeError("The members would be stopped now.", "Rerun.")


exercises.read_serving_members = lambda run: None
exercises.decide = lambda run, outage: outage
exercises.stop_majority = reach_the_stop
HostCluster.lock = lambda cluster: None
"""
LATE_STEP = """
@step("Tell the shop", after="pairs", on="bastion", blocks={blocks})
def test_tell():
    with precondition("the shop is known"):
        assert False, "It has no address."
    with action("tell"):
        pathlib.Path("BASE/told").touch()
"""


@pytest.fixture
def drilled(project: Project, tmp_path: Path) -> Sites:
    sites = Sites(project, tmp_path)
    with (project.folder / "conftest.py").open("a") as file:
        file.write(SURVEY + DRILL)
    (project.folder / "runbook" / "test_2_more.py").write_text(STEPS)
    with (project.folder / "inventory.yaml").open("a") as file:
        file.write("\ndrills: true\n")
    return sites


def test_a_late_shipped_step_refuses_before_the_stop(drilled: Sites) -> None:
    drilled.write("site/runbook/test_shop.py", LATE_STEP.format(blocks=False))
    result = drilled.project.start("--drill", "--confirm=small", verdict="healthy", blocked="c a").finish()
    result.assert_output(6, "The drill could not finish.", "It is blocked.", "Open the port.", "Nothing was changed.")
    assert "would be stopped" not in result.output


@pytest.mark.parametrize(("blocks", "expected"), [(True, "It has no address."), (False, "would be stopped now")])
def test_a_site_step_refuses_before_the_stop_if_it_blocks(drilled: Sites, blocks: bool, expected: str) -> None:
    drilled.write("site/runbook/test_shop.py", LATE_STEP.format(blocks=blocks))
    result = drilled.project.start("--drill", "--confirm=small", verdict="healthy").finish()
    result.assert_output(6, expected)
    assert not (drilled.base / "told").exists()
