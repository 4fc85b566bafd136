"""plan.json and `--plan-file`, in the small project. Its fake survey reaches no host, so a fake supplies the marker."""

import hashlib
import json
import shutil
from pathlib import Path

import pytest

from requorum.audit.journal.records import ChangeEnded, Confirmed, PlanRecorded, StepBegan, StepEnded
from tests.plugin.sites import Sites
from tests.plugin.small_project import ORDER, Project, approve

USAGE, REFUSED = 4, 6
both = pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])

SITE_STEP = """
@step("Tell the team", before="survivor", on="survivor")
def test_tell(host):
    with action("tell them"):
        host.run("touch %s", "{}")
"""


def edit(file: Path, old: str, new: str) -> None:
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def fake_marker(project: Project, plan: Path) -> None:
    """Make later runs find an unfinished recovery that began under this plan."""
    digest = hashlib.sha256(plan.read_bytes()).hexdigest()
    with (project.folder / "conftest.py").open("a") as conftest:
        conftest.write(f"HostCluster.plan_in_force = lambda cluster: {digest!r}\n")
    first = json.loads(max(project.reports.glob("small/*/journal.jsonl")).read_text().splitlines()[0])["run"]
    edit(project.folder / "conftest.py", "{}, run.name", f"{{}}, {first!r}")


def assert_nothing_began(project: Project) -> None:
    assert (project.applied, project.records(Confirmed), project.records(StepBegan)) == ([], [], [])


@both
def test_plan_writes_its_file_and_prints_the_command(project: Project, args: tuple[str, ...]) -> None:
    result = project.run("--plan", "-v", *args)
    [file] = project.reports.glob("small/*/plan.json")
    digest = hashlib.sha256(file.read_bytes()).hexdigest()
    result.assert_output(
        0, f"pytest runbook/ --inventory inventory.yaml --reports {project.reports} --plan-file {file}", digest
    )
    plan = json.loads(file.read_text())
    assert [f"{change['number']} {change['host']}" for change in plan["changes"]] == ORDER
    assert (plan["version"], plan["basis"]["roles"]["b"]) == (1, ["fenced", "rejoins"])
    assert [(record.result, record.sha256) for record in project.records(PlanRecorded)] == [("written", digest)]


@pytest.mark.parametrize(
    ("args", "faults", "code", "why"),
    [
        (("-k", "others"), {}, 0, "-k selects only part of the runbook"),
        ((), {"at_10_bastion": "precondition"}, REFUSED, "only a plan that ran to its end"),
        ((), {"survey": "problem"}, REFUSED, "not safe to continue"),
        ((), {"verdict": "healthy"}, 0, "There is nothing to do"),
    ],
)
def test_plan_that_cannot_be_approved(
    project: Project, args: tuple[str, ...], faults: dict[str, str], code: int, why: str
) -> None:
    project.run("--plan", "-v", *args, **faults).assert_output(code, why)
    assert list(project.reports.rglob("plan.json")) == []


@both
def test_unchanged_cluster_is_recovered_as_planned(project: Project, args: tuple[str, ...]) -> None:
    plan = approve(project)
    project.reports = project.reports.with_name("another control node")
    project.run("--plan-file", str(plan), *args).assert_output(0, "5 changes are as planned", "5 done as planned")
    assert project.applied == ORDER
    assert [record.result for record in project.records(ChangeEnded)] == ["done"] * 5
    assert len(project.records(StepBegan)) == 6
    assert [file.read_bytes() for file in project.reports.rglob("plan.json")] == [plan.read_bytes()]
    assert project.records(PlanRecorded)[-1].sha256 == hashlib.sha256(plan.read_bytes()).hexdigest()
    [page] = project.reports.rglob("report.html")
    assert "Planned against done" in page.read_text()
    project.run("--plan-file", str(plan), verdict="healthy").assert_output(0, "Nothing was changed", "was not used")


@pytest.mark.parametrize(
    ("file", "old", "new", "parts"),
    [
        ("conftest.py", 'survivor="a"', 'survivor="b"', ["The survivor: planned: a now: b"]),
        (
            "conftest.py",
            'joiners=("b", "c")',
            'joiners=("b",)',
            ["The role of c: planned: fenced, rejoins now: fenced"],
        ),
        ("conftest.py", 'Loss("None."', 'Loss("All."', ["The possible data loss: planned: None. now: All."]),
        (
            "runbook/test_1_all.py",
            "run_phases(30,",
            "run_phases(31,",
            ["Step 30 (Touch the survivor) on a: planned: touch /30 now: touch /31"],
        ),
        (
            "runbook/test_1_all.py",
            '!= "precondition", "too',
            '== "precondition", "too',
            ["simulation of the recovery fails", "Step 10 (Look) on control node", "too few hosts"],
        ),
    ],
    ids=["survivor", "role", "loss", "change", "precondition"],
)
def test_a_difference_is_refused_and_shown(project: Project, file: str, old: str, new: str, parts: list[str]) -> None:
    plan = approve(project)
    edit(project.folder / file, old, new)
    project.run(f"--plan-file={plan}").assert_output(REFUSED, "does not cover", "Nothing was changed", "--plan", *parts)
    assert_nothing_began(project)
    assert [record.result for record in project.records(PlanRecorded)] == ["differs"]


def test_a_reworded_description_is_no_difference(project: Project) -> None:
    plan = approve(project)
    edit(project.folder / "runbook/test_1_all.py", 'f"touch /{self.number}"', 'f"create the file {self.number}"')
    project.run(f"--plan-file={plan}").assert_output(0, "5 changes are as planned", "5 done as planned")


def test_a_changed_value_is_refused_even_if_it_reads_the_same(project: Project) -> None:
    steps = project.folder / "runbook/test_1_all.py"
    edit(steps, 'f"touch /{self.number}"', '"touch a file"')
    plan = approve(project)
    edit(steps, "run_phases(30,", "run_phases(31,")
    project.run(f"--plan-file={plan}").assert_output(REFUSED, "planned: (number: 30) now: (number: 31)")
    assert_nothing_began(project)


def test_a_plan_without_values_is_compared_by_its_text(project: Project) -> None:
    plan = approve(project)
    stored = json.loads(plan.read_text())
    for change in stored["changes"]:
        del change["compared"]
    plan.write_text(json.dumps(stored | {"requorum": "0.1.0"}))
    project.run(f"--plan-file={plan}").assert_output(0, "5 done as planned")
    edit(project.folder / "runbook/test_1_all.py", "run_phases(30,", "run_phases(31,")
    project.run(f"--plan-file={plan}").assert_output(REFUSED, "now: touch /31", "by Requorum 0.1.0", "Make a new plan")


def test_a_change_while_the_prompt_waits_is_refused(project: Project) -> None:
    plan = approve(project)
    with (project.folder / "conftest.py").open("a") as conftest:
        conftest.write(
            "from requorum.plugin.output import confirm\nconfirm.FRESH_SECONDS = 0\n"
            "def timed_survey(run, **_):\n    fake_survey(run)\n    run.surveyed_at = time.monotonic()\n"
            "inspection.examine = timed_survey\n"
        )
    with project.at_prompt(f"--plan-file={plan}") as (started, type_in):
        edit(project.folder / "runbook/test_1_all.py", "run_phases(30,", "run_phases(300,")
        type_in(b"small\n")
        started.finish().assert_output(REFUSED, "now: touch /300")
    assert project.applied == []


def test_site_steps_may_move_but_not_change(project: Project, tmp_path: Path) -> None:
    sites, told = Sites(project, tmp_path), tmp_path / "told"
    sites.write("site/runbook/test_tell.py", SITE_STEP.format(told))
    plan = approve(project)
    moved = shutil.copytree(tmp_path / "site", tmp_path / "elsewhere/site")
    edit(tmp_path / "site/runbook/test_tell.py", '"touch ', '"rm ')
    result = project.run(f"--plan-file={plan}")
    result.assert_output(REFUSED, "site/runbook/test_tell.py was edited", "(Tell the team) on a", 'now: host.run("rm')
    sites.use(str(moved.relative_to(tmp_path)))
    project.run(f"--plan-file={plan}", "-n2").assert_output(0, ": 6 done as planned seal")
    assert told.exists()


def test_resuming(project: Project) -> None:
    other = approve(project).rename(project.folder / "other.json")
    plan = approve(project)
    with (project.folder / "runbook/test_1_all.py").open("a") as steps:
        steps.write(
            "\nif 'stop' in FAULTS:\n    Touch.do = lambda self, shell: self.number < 40 or os.kill(os.getpid(), 9)\n"
        )
    assert project.run(f"--plan-file={plan}", stop="yes").exit == -9
    fake_marker(project, plan)
    project.run(f"--plan-file={other}").assert_output(REFUSED, "began under another plan", "omit --plan-file")
    assert_nothing_began(project)
    project.run("--plan", "-v").assert_output(0, "No plan.json was written", "Resume it with that file")
    edit(project.folder / "conftest.py", 'survivor="a"', 'survivor="b"')
    project.run(f"--plan-file={plan}").assert_output(REFUSED, "The survivor: planned: a now: b")
    edit(project.folder / "conftest.py", 'survivor="b"', 'survivor="a"')
    edit(project.folder / "runbook/test_1_all.py", "when=LOST, parallel=True", "when=ABORT, parallel=True")
    project.run(f"--plan-file={plan}").assert_output(0, "resumes under it", "2 done earlier, 3 done as planned")
    project.reports = project.reports.with_name("another control node")
    project.run(f"--plan-file={plan}").assert_output(0, "2 no longer pending, 3 done as planned")
    project.run().assert_output(0, "Without --plan-file, this run is not held to it")


def test_a_file_that_is_no_plan_for_this_cluster(project: Project) -> None:
    plan = approve(project)
    good, before = plan.read_text(), set(project.reports.glob("small/*"))
    for content, message in {
        good[:200]: "is not valid JSON",
        "[]": "is not a plan of Requorum",
        good.replace('"version": 1', '"version": 2'): "has format version 2",
        good.replace('"host": "c"', '"host": 3'): "`changes[1].host` is missing or has the wrong type",
        good.replace(
            '"cluster": "small"', '"cluster": "prod"'
        ): "is for cluster prod, but the inventory describes small",
    }.items():
        plan.write_text(content)
        project.run(f"--plan-file={plan}").assert_output(USAGE, message, "Nothing was changed")
    project.run("--plan-file=absent.json").assert_output(USAGE, "`absent.json` cannot be read: No such file")
    assert set(project.reports.glob("small/*")) == before


# It has the number, the title, the function's name and the hosts of a shipped step.
TWIN_STEP = """
@step(20, "Touch the others", on="others", when=LOST, parallel=True)
def test_others(host):
    with action("touch it too"):
        assert not pathlib.Path("BASE/broken").exists(), "the pager is down"
        host.run("touch %s", f"BASE/told {host.name}")
"""


@both
def test_a_site_step_may_have_the_number_of_a_shipped_one(
    project: Project, tmp_path: Path, args: tuple[str, ...]
) -> None:
    sites = Sites(project, tmp_path)
    sites.write("site/runbook/test_twin.py", TWIN_STEP)
    shipped = ["test_others[b]", "test_others[c]"]
    twins = [f"site:site/runbook/test_twin.py::{step}" for step in shipped]
    plan = approve(project)
    planned = [change["step"] for change in json.loads(plan.read_text())["changes"] if change["number"] == "20"]
    assert planned == [*shipped, *twins]

    (tmp_path / "broken").touch()
    project.run("--plan-file", str(plan), *args).assert_output(1, "failed Step 20: Touch the others (site), on")
    outcomes = {end.step: end.outcome for end in project.records(StepEnded)}
    assert [outcomes[step] for step in (*shipped, twins[0])] == ["passed", "passed", "failed"]
    assert project.applied == ["20 b", "20 c"]
    assert sites.allure(f"small: {shipped[0]}")["status"] == "passed"
    assert sites.allure(twins[0])["status"] == "failed"

    (tmp_path / "broken").unlink()
    fake_marker(project, plan)
    result = project.run("--plan-file", str(plan), *args)
    result.assert_output(0, "resumes under it", "20 Touch the others (site), on b, c", "7 done as planned")
    began = [record.step for record in project.records(StepBegan) if "test_others" in record.step]
    assert [sorted(began[:2]), sorted(began[2:])] == [shipped, twins]
    assert sorted(path.name for path in tmp_path.glob("told *")) == ["told b", "told c"]
    report = (sites.run_directory / "report.html").read_text()
    for title in ("Touch the others", "Touch the others (site)"):
        assert report.count(f"<h3>20 · {title}</h3>") == 4, "it shows two runs, each on two hosts"
