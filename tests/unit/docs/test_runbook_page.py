"""runbook/README.md shows the steps that an ordinary recovery runs, and the numbered files hold exactly those."""

import re
from dataclasses import replace
from pathlib import Path

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.plugin.targets import targets
from requorum.hosts.recovery.run import Run
from requorum.run.roles import CONTROL_NODE
from tests.unit.builders import emptied, inventory, name, stopped, survey
from tests.unit.docs.shipped_steps import PROJECT, steps_in, steps_of

RUNBOOK = PROJECT / "runbook"
PAGE = (RUNBOOK / "README.md").read_text(encoding="utf-8")
ROWS = re.findall(r"^\| (?:\[.+\]\((\S+)\) )?\| ([\d.]+) \| (.+?) \| (.+?) \|", PAGE, re.M)
HOSTS = {
    "control node": [CONTROL_NODE],
    "survivor": [name(0)],
    "others": [name(1), name(2)],
    "all": [name(0), name(1), name(2)],
}


def test_the_table_has_the_steps_of_the_numbered_files() -> None:
    assert [row[:3] for row in ROWS] == [
        ("" if index else path.name, str(step.number), step.title)
        for path in sorted(RUNBOOK.glob("test_[0-9]*.py"))
        for index, step in enumerate(steps_in(path))
    ]


def test_an_ordinary_recovery_runs_those_steps_on_those_hosts(tmp_path: Path) -> None:
    run = Run("recovery", inventory(), tmp_path, "r1", "eve@desk", 1, ())
    run.survey = survey(replace(stopped(0), database_damage=None), emptied(1), emptied(2))
    run.diagnosis = diagnose(run.inventory, run.survey)
    selected = [(str(step.number), hosts) for step in steps_of("runbook") if (hosts := targets(run, step))]
    assert selected == [(number, HOSTS[hosts]) for _, number, _, hosts in ROWS]


def test_every_file_is_linked_and_every_link_resolves() -> None:
    links = set(re.findall(r"\]\((\S+?)\)", PAGE))
    assert {path.name for path in RUNBOOK.glob("*.py")} <= links
    assert [link for link in links if not (RUNBOOK / link).exists()] == []


def test_a_step_that_names_its_stage_uses_the_name_of_the_numbered_file() -> None:
    stages = {path.stem.removeprefix("test_").replace("_", " ") for path in RUNBOOK.glob("test_[0-9]*.py")}
    own = {step.stage for step in steps_of("runbook")} - stages
    assert own == {"", "1 verify snapshot", "5 restore", "9 abort"}
