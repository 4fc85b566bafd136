"""Site steps and checks, in directories outside the project. A fake runs each host's commands locally."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from requorum.audit.journal.records import ChangeEnded, ChangeIntended, Confirmed, Planned, StepEnded
from requorum.audit.report.render import write_all
from tests.plugin.site_examples import Services, serving, write_examples
from tests.plugin.sites import Sites
from tests.plugin.small_project import ORDER, Project

both = pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])


@pytest.fixture
def sites(project: Project, tmp_path: Path) -> Sites:
    return Sites(project, tmp_path)


# The listing


def test_collect_only_lists_the_chosen_steps_with_their_hosts(sites: Sites) -> None:
    sites.write(
        "site/runbook/test_notify.py",
        '@step("Notify the team", before="survivor")\ndef test_notify():\n    """They stop their deployments."""\n',
    )
    result = sites.project.run("--collect-only")
    assert result.exit == 0, result.output
    rows = [" ".join(line.split()) for line in result.output.splitlines() if line[:1].isdigit()]
    assert rows == [
        "10 Look control node",
        "20 Touch the others b, c",
        "29.9 Notify the team (site) control node",
        "30 Touch the survivor a",
        "40 Touch one by one b, c",
    ]
    assert "They stop their deployments." not in result.output
    assert "They stop their deployments." in sites.project.run("--collect-only", "-v").output
    quiet = sites.project.run("--collect-only", "-q").output
    assert "::test_others[b]" in quiet
    assert "Touch the others" not in quiet


# The page's examples


def test_the_time_example(sites: Sites, monkeypatch: pytest.MonkeyPatch) -> None:
    write_examples(sites.base)
    fake = sites.base / "bin/timedatectl"
    fake.parent.mkdir()
    fake.write_text('#!/bin/sh\necho "System clock synchronized: $([ $FAKE_HOST = a ] && echo yes || echo no)"\n')
    fake.chmod(0o755)
    monkeypatch.setenv("PATH", f"{fake.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("UNREACHABLE", "c")
    sites.check().assert_output(
        1, "FAILED 10.5 The clock is synchronised, on b", "Found: The clock is not synchronised.",
        f"At {sites.base}/site/checks/test_time.py:10",
    )  # fmt: skip
    assert list(sites.outcomes.values()) == ["passed", "failed", "skipped"]
    assert sites.allure("synchronised[c]")["statusDetails"]["message"] == "SKIPPED: c is unreachable over SSH: no route"
    [section] = sites.allure("synchronised[a]")["steps"]
    assert sites.attachments(section) == {"timedatectl": ("text/plain", b"System clock synchronized: yes")}


@pytest.fixture
def services(sites: Sites, monkeypatch: pytest.MonkeyPatch) -> Iterator[Services]:
    """Install the example, with the shipped steps that it names and fakes of everything that it calls."""
    write_examples(sites.base)
    steps = sites.project.folder / "runbook/test_1_all.py"
    source = steps.read_text() + '\n@step(79, "Finish", on="bastion", when=LOST)\ndef test_remove_marker(): pass\n'
    names = {
        "others": "back_up_configuration",
        "survivor": "force_new_cluster",
        "joiners": "verify_member",
        "undo_others": "verify_original_state",
    }
    for old, new in names.items():
        source = source.replace(f"def test_{old}(", f"def test_{new}(")
    steps.write_text(source)
    with (sites.project.folder / "inventory.yaml").open("a") as inventory:
        inventory.write("groups: {shop: [a]}\n")
    (sites.base / "bin").mkdir()
    for program in ("systemctl", "shopctl"):
        (sites.base / "bin" / program).write_text("#!/bin/sh\n")
        (sites.base / "bin" / program).chmod(0o755)
    monkeypatch.setenv("PATH", f"{sites.base / 'bin'}:{os.environ['PATH']}")
    with serving() as services:
        for name, value in services.variables.items():
            monkeypatch.setenv(name, value)
        yield services


def test_the_shop_example(project: Project, services: Services) -> None:
    project.run("--preconditions", verdict="healthy").assert_output(0)
    project.run("--plan", "-v").assert_output(0, "urlopen(Request(", "Nothing was changed")
    assert (services.pages, services.silences) == ([], {})
    project.run("-n2").assert_output(0, "29.9 Page the on-call engineer", "--abort does not undo what site steps")
    assert services.pages == ["Recovering etcd from a."]
    assert list(services.silences.values()) == ["expired"]
    hosts = [change.host for change in project.records(ChangeIntended)]
    assert hosts[2:5] == ["bastion", "bastion", "a"]


def test_the_example_creates_no_silence_after_the_recovery(project: Project, services: Services) -> None:
    services.down.add("alertmanager")
    project.run().assert_output(1, "503", "Silence the shop's alert")
    assert project.applied == ORDER
    services.down.clear()
    project.run(verdict="healthy").assert_output(0)
    assert list(services.silences.values()) == ["expired"]
    assert [post.partition(".")[0] for post in services.posts] == ["etcd: failed", "etcd: recovered"]


def test_the_example_removes_its_silence_after_ctrl_c(project: Project, services: Services) -> None:
    project.run(at_30_a="cut before").assert_output(2)
    assert list(services.silences.values()) == ["expired"]
    [post] = services.posts
    assert post.startswith("etcd: interrupted. Data loss: ")
    assert post.endswith(" The run was interrupted.")


def test_trials_of_the_example_share_their_memory(project: Project, services: Services) -> None:
    for name in ("silence", "remove_silence") * 2:
        project.run(f"--run-step={name}", verdict="healthy").assert_output(0)
    assert list(services.silences.values()) == ["expired", "expired"]


def test_a_failed_site_step_stops_the_recovery(sites: Sites, project: Project, services: Services) -> None:
    example = sites.base / "site/runbook/test_shop.py"
    example.write_text(example.read_text().replace(", blocks=False", ""))
    services.down.add("pager")
    project.run().assert_output(1, "503", "test_shop.py:12", "UNKNOWN")
    assert project.applied == ["20 b", "20 c"]
    assert [change.result for change in project.records(ChangeEnded)][-3:] == ["failed", "done", "done"]
    assert list(services.silences.values()) == ["expired"]


# Collection


@both
def test_plain_tests_with_parameters_classes_and_fixtures(sites: Sites, args: tuple[str, ...]) -> None:
    (sites.base / "conftest.py").write_text("raise SystemExit('a parent directory is not site code')")
    sites.write("site/conftest.py", """
@pytest.fixture(scope="module")
def reported(host):
    return host.check_output("echo $FAKE_HOST")

def pytest_generate_tests(metafunc):
    assert metafunc.function.__name__ != "test_shipped"
    if "port" in metafunc.fixturenames:
        metafunc.parametrize("port", [2379])
""")  # fmt: skip
    sites.write("site/checks/deeper/test_1.5_all.py", """
@pytest.mark.parametrize("target", ["x-1", "[::1]"])
def test_each(host, reported, target):
    assert reported == host.name

class TestGroup:
    def test_method(self, host, port):
        assert (host.name, port) != ("b", 2379)

def test_once():
    pass
""")  # fmt: skip
    sites.check("-v", *args).assert_output(1, 'expected: "Method (2379)" succeeds', "failed on b")
    expected = {f"test_each({target})[{host}]": "passed" for target in ("x-1", "(:1)") for host in "abc"}
    expected |= {f"TestGroup::test_method(2379)[{host}]": "failed" if host == "b" else "passed" for host in "abc"}
    assert sites.outcomes == expected | {"test_once[bastion]": "passed"}


@both
def test_equal_names_in_two_directories_stay_apart(sites: Sites, args: tuple[str, ...]) -> None:
    sites.use("one/site", "two/site")
    for name in ("one", "two"):
        sites.write(f"{name}/site/helpers.py", f"NAME = {name!r}\ndef compare(n):\n    assert n + 1 == 3")
        sites.write(f"{name}/site/runbook/conftest.py", f"@pytest.fixture\ndef own():\n    return {name!r}")
        sites.write(f"{name}/site/runbook/test_1_all.py", f"""
import helpers
from ..helpers import NAME

@step(10.5)
def test_look(own):
    import helpers as late
    assert late is helpers
    assert own == NAME == helpers.NAME == {name!r}
    helpers.compare({2 if name == "one" else 6})
""")  # fmt: skip
    sites.project.run(*args).assert_output(6, "is false: 7; expected 3", "two/site/helpers.py:5", "Nothing was changed")
    assert [(end.step, end.outcome) for end in sites.project.records(StepEnded)][:3] == [
        ("test_look[bastion]", "passed"),
        ("site:site/runbook/test_1_all.py::test_look[bastion]", "passed"),
        ("site:site#2/runbook/test_1_all.py::test_look[bastion]", "failed"),
    ]
    assert sites.project.applied == []


def test_placement_and_defaults(sites: Sites) -> None:
    sites.write("site/runbook/test_places.py", """
@step(before="test_survivor")
def test_z(): pass

@step("Second", before="survivor", on="SURVIVOR")
def test_a(host): pass

@step(25.5)
def test_numbered(host): pass

@step(26, "With every argument", on="joiners", when=LOST, parallel=True)
def test_positional(host): pass

@step(after="others")
def test_after(): pass

@step(after="undo_survivor")
def test_only_in_an_abort(): pass

@pytest.mark.skipif(True, reason="not today")
@step(10.5)
def test_gate(): pass
""")  # fmt: skip
    sites.project.run().assert_output(0, "RECOVERED")
    [planned] = sites.project.records(Planned)
    assert [f"{step.number} {step.host}" for step in planned.steps] == [
        "10 bastion", "10.5 bastion", "20 b", "20 c", "20.1 bastion", "25.5 a", "25.5 b", "25.5 c", "26 b", "26 c",
        "29.9 bastion", "29.9 a", "30 a", "40 b", "40 c",
    ]  # fmt: skip
    assert sites.outcomes["test_gate[bastion]"] == "skipped"
    sites.project.run("--abort").assert_output(0, "What site steps changed during the recovery will not be undone.")
    assert sites.outcomes == {"test_only_in_an_abort[bastion]": "passed"}


MISTAKES = {
    "syntax": ("def test_x(:\n", "test_syntax.py:3"),
    "import": ("import no_such_module\n", "No module named 'no_such_module'"),
    "importorskip": ("pytest.importorskip('absent')\n", "test_importorskip.py:3"),
    "name": (
        "@step(before='survivr')\ndef test_x(): pass",
        "No shipped step is named 'survivr'. Did you mean survivor",
    ),
    "nowhere": ("@step('Title')\ndef test_x(): pass", "@step needs a place"),
    "twice": ("@step(21, after='look')\ndef test_x(): pass", "only one of a number, before=, after= and last=True"),
    "negative": ("@step(-1)\ndef test_x(): pass", "must be positive"),
    "bare": ("@step\ndef test_x(): pass", "@step needs arguments"),
    "role": ("@step(21, on='all')\ndef test_x(): pass", "on='all' is not a role"),
    "verdict": ("@step(21, when='rainy')\ndef test_x(): pass", "when='rainy' is not valid"),
    "unnamed": ("@step(21)\ndef notify(): pass", "notify would never run"),
    "redefined": ("def test_x(): pass\ndef test_x(): pass", "test_x is defined 2 times"),
    "async": ("@step(21)\nasync def test_x(): pass", "without async or yield"),
    "host": ("@pytest.fixture\ndef host(): pass", "It defines a `host` fixture"),
}


def test_mistakes_are_listed_before_the_confirmation(sites: Sites) -> None:
    files = [sites.write(f"site/runbook/test_{name}.py", source) for name, (source, _) in MISTAKES.items()]
    sites.write("site/runbook/notify.py", "@step(21)\ndef test_x(): pass")
    messages = [message for _, message in MISTAKES.values()]
    sites.project.run().assert_output(6, "Nothing was changed", "must start with test_", *messages, *map(str, files))
    assert sites.project.records(Confirmed) == []


@both
def test_mistakes_found_by_pytest_stop_the_run_before_its_first_step(sites: Sites, args: tuple[str, ...]) -> None:
    sites.write("site/runbook/test_a.py", "@step(35)\ndef test_x(hots): pass")
    sites.write("site/runbook/test_b.py", "@pytest.mark.parametrize('a', [1])\n@step(36)\ndef test_x(): pass")
    result = sites.project.run(*args)
    assert result.exit in (4, 6)
    result.assert_output(result.exit, "test_a.py:3", "There is no fixture named 'hots'.", "uses no argument 'a'")
    assert sites.project.applied == []


@pytest.mark.parametrize(
    ("hook", "first"),
    [
        ("def pytest_collection_modifyitems(items):\n    items.pop()", "::test_x[bastion]"),
        ("def pytest_pycollect_makeitem(name):\n    return [] if name == 'test_x' else None", "test_a.py::test_x"),
        ("def pytest_collection_modifyitems(items):\n    items[1].add_marker('skip')", "test_others[b]"),
    ],
    ids=["dropped", "not collected", "a shipped step is marked"],
)
def test_a_recovery_refuses_to_leave_out_a_step(sites: Sites, hook: str, first: str) -> None:
    sites.write("site/runbook/test_a.py", "@step(35)\ndef test_x(): pass")
    sites.write("site/runbook/conftest.py", hook)
    sites.project.run().assert_output(4, "1 step would be left out", first)
    assert sites.project.applied == []


# Actions

ACTIONS = """
def restart(name):
    subprocess.run(["touch", f"BASE/made-by-{name}"], check=True)

@step(after="others", on="survivor")
def test_change(host):
    path = "BASE/made by host"
    with action("change things"):
        host.run("touch %s", f"{path} {host.name}")
        restart("subprocess")
        pathlib.Path("BASE/made-by-python").touch()
    with postcondition("it is there"):
        assert host.file(f"{path} a").exists
"""


def test_an_action_runs_only_in_a_recovery(sites: Sites) -> None:
    sites.write("site/runbook/test_change.py", ACTIONS)
    sites.project.run("--preconditions").assert_output(0, "Nothing was changed")
    sites.project.run("--plan", "-v").assert_output(
        0, f"touch '{sites.base}/made by host a'", 'subprocess.run(["touch"', "made-by-python", "Nothing was changed"
    )
    assert list(sites.base.glob("made*")) == []
    sites.project.run().assert_output(0)
    assert len(list(sites.base.glob("made*"))) == 3
    own = [(end.shown.splitlines()[0], end.result) for end in sites.project.records(ChangeEnded) if "site:" in end.step]
    assert own == [(f"touch '{sites.base}/made by host a'", "done"), ("site action: change things", "done")]


def test_an_action_without_commands_counts_as_a_change(sites: Sites) -> None:
    sites.write(
        "site/runbook/test_a.py", "@step(after='look')\ndef test_x():\n    with action('x'):\n        pass\n    1 / 0"
    )
    result = sites.project.run("-v")
    result.assert_output(1, "ZeroDivisionError was raised", "test_a.py:7", "This run has applied 1 change")
    assert "nothing was changed" not in result.output.lower()
    assert json.loads((sites.run_directory / "summary.json").read_text())["changes_made"] == 1


def test_an_interrupted_action_has_an_unknown_result(sites: Sites) -> None:
    sites.write(
        "site/runbook/test_a.py", "@step(11)\ndef test_x():\n    with action('x'):\n        raise KeyboardInterrupt"
    )
    assert sites.project.run().exit == 2
    assert len(json.loads((sites.run_directory / "summary.json").read_text())["unknown_changes"]) == 1


def test_nothing_runs_without_a_confirmation(sites: Sites) -> None:
    source = "@step(5, when=ALWAYS)\ndef test_x():\n    with action('x'):\n        pathlib.Path('BASE/made').touch()"
    sites.write("site/runbook/test_a.py", source)
    sites.project.run(verdict="healthy").assert_output(0, "Nothing was changed")
    assert sites.project.records(Confirmed) == []
    assert not (sites.base / "made").exists()


def test_an_assertion_without_a_message_shows_its_code(sites: Sites) -> None:
    sites.write("site/checks/test_a.py", "def test_x(host):\n    assert host.file('BASE/absent').exists")
    sites.check().assert_output(1, f"`host.file('{sites.base}/absent').exists` is False", "test_a.py:4")


def test_a_check_cannot_have_an_action(sites: Sites) -> None:
    sites.write(
        "site/checks/test_a.py", "def test_x():\n    with action('x'):\n        pathlib.Path('BASE/made').touch()"
    )
    sites.check().assert_output(1, "An action needs @step", "test_a.py:4")
    assert not (sites.base / "made").exists()


def test_failures_that_do_not_block(sites: Sites) -> None:
    sites.write("site/runbook/test_a.py", """
@pytest.fixture
def broken():
    raise OSError("no such volume")

@step(21, blocks=False)
def test_fixture(broken): pass

@pytest.mark.xfail
@step(22, blocks=False)
def test_fail(): pytest.fail("not good")

@step(23, blocks=False)
def test_exit(): raise SystemExit(3)
""")  # fmt: skip
    sites.project.run().assert_output(1, "no such volume", "test_a.py:5", "Found: not good", "SystemExit was raised: 3")
    assert list(sites.outcomes.values()) == ["failed"] * 3
    assert sites.project.applied == ORDER


# Allure


@both
def test_steps_and_attachments_reach_the_allure_results(sites: Sites, args: tuple[str, ...]) -> None:
    (sites.base / "graph.png").write_bytes(b"\x89PNG\xff")
    sites.write("site/runbook/test_a.py", """
@allure.step("Inner {name}")
def inner(name, secret):
    allure.attach(f"PASSWORD={secret}", "settings", allure.attachment_type.JSON)
    assert name != "c"

@step(21, on="others", parallel=True)
def test_x(host):
    allure.attach.file("BASE/graph.png")
    with action("act"), allure.step("Outer"):
        host.run("true")
        inner(host.name, "hunter" + "2")
""")  # fmt: skip
    sites.project.run(*args).assert_output(1, "failed Step 21: X, on c")
    for host, status in (("b", "passed"), ("c", "failed")):
        result = sites.allure(f"test_x[{host}]")
        assert sites.attachments(result) == {"graph.png": ("image/png", b"\x89PNG\xff")}
        outer = result["steps"][0]["steps"][1]
        inner = outer["steps"][-1]
        assert [(one["name"], one["status"]) for one in (outer, inner)] == [
            ("Outer", status),
            (f"Inner '{host}'", status),
        ]
        assert sites.attachments(inner) == {"settings": ("application/json", b"PASSWORD=[redacted]")}
    directory = sites.run_directory
    assert json.loads((directory / "summary.json").read_text())["changes_made"] == 6
    assert "attached: graph.png" in (directory / "report.html").read_text()
    assert not [path for path in directory.rglob("*.*") if b"hunter2" in path.read_bytes()]
    next(directory.glob("attachments/*.png")).write_bytes(b"altered")
    write_all(directory)
    assert list(sites.attachments(sites.allure("test_x[b]"))) == ["graph.png (unavailable)"]


@both
def test_a_failure_with_classes_of_the_site_is_reported(sites: Sites, args: tuple[str, ...]) -> None:
    steps = """
import threading

class ShopError(Exception):
    def __init__(self, shop, status):
        super().__init__(f"{shop} answers {status}")
        self.lock = threading.Lock()

class ShopProblem(Problem):
    pass

@step(21, "Raise", blocks=False)
def test_raise():
    raise ShopError("north", 503)

@step(21, "Report a subclass", blocks=False)
def test_subclass():
    require([ShopProblem("shop-down", "a", "west answers 503")])
"""
    sites.write("site/runbook/test_shop.py", steps)
    result = sites.project.run(*args)
    assert result.exit == 1, result.output
    assert "ShopError was raised" in result.flat
    assert "[shop-down] a: west answers 503" in result.flat
