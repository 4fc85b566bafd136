"""JUnit, pytest's counts and the reports agree on each step, and have what it printed and what it asserted."""

import json
from collections import Counter
from pathlib import Path
from xml.etree import ElementTree

import pytest

from requorum.audit.journal.records import PhaseEnded, Printed, StepEnded
from tests.planted import leaks_in_folder
from tests.plugin.sites import Sites
from tests.plugin.small_project import Project

PROCESSES = pytest.mark.parametrize("workers", [(), ("-n", "2")], ids=["one process", "workers"])
SITE_ACTION = """
@step("Page", after="look")
def test_page():
    with action("page"):
        pass
"""


@pytest.fixture
def sites(project: Project, tmp_path: Path) -> Sites:
    return Sites(project, tmp_path)


def read_junit(path: Path) -> dict[str, tuple[str, str]]:
    """Return the status and the message of each test, by its name."""
    results = {}
    for case in ElementTree.parse(path).iter("testcase"):
        results[case.attrib["name"]] = ("passed", "")
        for child in case:
            results[case.attrib["name"]] = (child.tag.replace("failure", "failed"), child.attrib["message"])
    return results


@PROCESSES
@pytest.mark.parametrize(
    ("args", "faults", "code", "counts"),
    [
        (("--preconditions",), {}, 0, {"passed": 1, "skipped": 6}),
        (("--preconditions",), {"verdict": "healthy"}, 0, {"passed": 1, "skipped": 2}),
        (("--plan",), {}, 0, {"passed": 1, "skipped": 6}),
        ((), {}, 0, {"passed": 7}),
        (("--skip-step=page",), {}, 0, {"passed": 6, "skipped": 1}),
        ((), {"at_30_a": "failed"}, 1, {"passed": 4, "failed": 1, "skipped": 2}),
        (("-x",), {"at_30_a": "failed"}, 1, {"passed": 4, "failed": 1, "skipped": 2}),
    ],
    ids=["preconditions", "healthy", "plan", "recovery", "skip-step", "blocked", "stopped"],
)
def test_junit_and_the_counts_agree_with_allure(
    sites: Sites,
    workers: tuple[str, ...],
    args: tuple[str, ...],
    faults: dict[str, str],
    code: int,
    counts: dict[str, int],
) -> None:
    sites.write("site/runbook/test_page.py", SITE_ACTION)
    result = sites.project.run(*args, *workers, f"--junitxml={sites.base}/junit.xml", **faults)
    assert result.exit == code, result.output
    junit = read_junit(sites.base / "junit.xml")
    assert Counter(status for status, _ in junit.values()) == counts
    for status, count in counts.items():
        assert f"{count} {status}" in result.output.splitlines()[-1]
    for name, (status, message) in junit.items():
        allure = sites.allure(name)
        assert allure["status"] == status
        if status == "skipped":
            assert allure["statusDetails"]["message"].removeprefix("SKIPPED: ") == message


def test_the_steps_after_an_interruption_are_skipped(sites: Sites) -> None:
    sites.write("site/runbook/test_page.py", SITE_ACTION)
    assert sites.project.run(f"--junitxml={sites.base}/junit.xml", at_30_a="interrupt").exit == 2
    status, message = read_junit(sites.base / "junit.xml")["test_joiners[c]"]
    assert status == "skipped"
    assert message.startswith("BLOCKED: not started: the run was interrupted")
    assert [end.outcome for end in sites.project.records(StepEnded)][-3:] == ["interrupted", "blocked", "blocked"]


SHIPPED_PRINTS = """
from requorum.api import LOST, step

@step(21, "Print", on="others", when=LOST, parallel=True)
def test_shipped(target):
    print("shipped on", target)
"""
SITE_PRINTS = """
import os, sys

@step(22, "Passes", on="others", parallel=True)
def test_passes(host):
    print(f"<b>site on {host.name}</b>", os.environ["PAGER_TOKEN"])

@step(23, "Fails", blocks=False)
def test_fails():
    print("start" + " ." * 50_000 + "end", file=sys.stderr)
    assert False
"""


@pytest.mark.parametrize("args", [(), ("-n", "2"), ("-s",)], ids=["threads", "workers", "no capture"])
def test_prints_are_in_the_reports(sites: Sites, monkeypatch: pytest.MonkeyPatch, args: tuple[str, ...]) -> None:
    monkeypatch.setenv("PAGER_TOKEN", "planted-value")
    (sites.project.folder / "runbook/test_2_prints.py").write_text(SHIPPED_PRINTS)
    sites.write("site/runbook/test_prints.py", SITE_PRINTS)
    assert sites.project.run(*args).exit == 1
    page = (sites.run_directory / "report.html").read_text()
    for host in "bc":
        shipped = sites.attachments(sites.allure(f"test_shipped[{host}]"))
        assert shipped == {"stdout": ("text/plain", f"shipped on {host}\n".encode())}
        site = sites.attachments(sites.allure(f"test_passes[{host}]"))
        assert site == {"stdout": ("text/plain", f"<b>site on {host}</b> [redacted]\n".encode())}
        assert f"shipped on {host}" in page
        assert f"&lt;b&gt;site on {host}&lt;/b&gt; [redacted]" in page
    _, long = sites.attachments(sites.allure("test_fails[bastion]"))["stderr"]
    assert long.startswith(b"start")
    assert long.endswith(b"end\n")
    assert "[80,009 characters not recorded]" in page
    assert len(long) < 20_100
    assert leaks_in_folder(sites.run_directory, ["planted-value"]) == []
    assert json.loads((sites.run_directory / "summary.json").read_text())["journal_fault"] == ""


def test_an_interrupted_step_keeps_its_prints(sites: Sites) -> None:
    sites.write(
        "site/runbook/test_a.py", "@step(11)\ndef test_x():\n    print('silence 7')\n    raise KeyboardInterrupt"
    )
    assert sites.project.run().exit == 2
    assert [record.text for record in sites.project.records(Printed)] == ["silence 7\n"]


VARIABLES = """
import os
status, name, names, url, path, lines = 503, "d", ["a", "b"], None, "/absent", "one\\nplanted-line\\nthree"
token, from_environment = "planted-local", os.environ["PAGER_TOKEN"]
"""
FOUND = {
    "status == 200": "`status == 200` is false: 503; expected 200",
    "status < 400": "`status < 400` is false: 503 < 400",
    "name in names": "`name in names` is false: 'd' in ['a', 'b']",
    "host.file(path).exists": "`host.file(path).exists` is False\nwhere path = '/absent'",
    "url": "`url` is None",
    "not names": "`names` is ['a', 'b']",
    "name and url": "`name and url` is false: ('d' and None)",
    "os.environ.get('UNSET')": "`os.environ.get('UNSET')` is None",
    "'UNSET' in os.environ": "`'UNSET' in os.environ` is false: 'UNSET' in os.environ",
    "'one' not in lines": "`'one' not in lines` is false: 'one' not in [redacted]",
    "token.isdigit()": "`token.isdigit()` is False\nwhere token = '[redacted]'",
    "not from_environment": "`from_environment` is '[redacted]'",
    "url, 'No URL is set.'": "No URL is set.",
}


def test_a_failed_assert_shows_its_values(sites: Sites, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PAGER_TOKEN", "planted-value")
    source = VARIABLES
    for number, test in enumerate(FOUND):
        source += f"@step(11, 'Page', on='survivor', blocks=False)\ndef test_{number}(host):\n    assert {test}\n"
    sites.write("site/runbook/test_asserts.py", source)
    result = sites.project.run()
    failed = [end for end in sites.project.records(PhaseEnded) if end.outcome == "failed"]
    assert [end.found.partition("\nAt ")[0] for end in failed] == list(FOUND.values()), result.output
    assert {end.expected for end in failed} == {'"Page" succeeds'}
    assert leaks_in_folder(sites.run_directory, ["planted-"]) == []
