"""The reports are reproducible, self-contained, and explicit about a journal that fails verification."""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from requorum.audit.report.render import write_all
from requorum.cli.report import report
from requorum.common.shell import assign
from requorum.common.text import DISPLAY_LIMIT, command_title, diff_path, excerpt, is_diff, shorten, visible
from requorum.hosts.clients.flannel import facts as flannel
from requorum.hosts.clients.openshift import facts as openshift
from requorum.hosts.facts.host import commands
from requorum.hosts.facts.shell import CTL
from tests.unit.audit.journals import (
    HOSTILE,
    OTHERS,
    SURVIVOR,
    Timed,
    hostile,
    interrupted,
    recovery,
    refused,
)
from tests.unit.audit.report.pages import RUNS, Page
from tests.unit.audit.sealed_runs import contents, write_run

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[4]


@pytest.fixture(params=RUNS)
def directory(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    write(tmp_path, RUNS[request.param])
    return tmp_path


def write(directory: Path, run: Callable[[], Iterator[Timed]]) -> None:
    write_run(directory, run)


def results(directory: Path) -> dict[str, dict[str, object]]:
    files = (directory / "allure-results").glob("*-result.json")
    return {str(data["fullName"]): data for data in (json.loads(file.read_text()) for file in files)}


def test_rebuilding_gives_identical_files(directory: Path) -> None:
    write_all(directory)
    first = contents(directory)
    shutil.rmtree(directory / "allure-results")
    for name in ("report.html", "summary.json"):
        (directory / name).unlink()
    other_environment = {**os.environ, "PYTHONHASHSEED": "7", "TZ": "Asia/Tokyo", "LC_ALL": "C", "PYTHONUTF8": "0"}
    command = [sys.executable, "-m", "requorum", "report", str(directory)]
    subprocess.run(command, check=True, env=other_environment, cwd=ROOT, capture_output=True)
    assert contents(directory) == first


def test_the_page_uses_no_scripts_and_no_network(directory: Path) -> None:
    text = write_all(directory).read_text()
    page = Page(text)
    assert (
        "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">"
        in text
    )
    assert not page.tags & {
        "script",
        "link",
        "img",
        "iframe",
        "object",
        "embed",
        "base",
        "form",
        "image",
        "use",
        "video",
    }
    names = {name for name, _ in page.attributes}
    assert not names & {"src", "srcset", "style", "action"}
    assert not [name for name in names if name.startswith("on")]
    ids = {value for name, value in page.attributes if name == "id"}
    links = {value for name, value in page.attributes if name == "href"}
    assert {link.removeprefix("#") for link in links} <= ids
    style = text.split("<style>")[1].split("</style>")[0]
    assert not re.search(r"url\((?!#)|@import|expression", style)


def test_text_from_hosts_is_escaped_and_made_visible(tmp_path: Path) -> None:
    write(tmp_path, hostile)
    text = write_all(tmp_path).read_text()
    assert "<script" not in text
    assert "&lt;script&gt;alert(&#39;x&#39;)" in text
    assert not re.search("[\x00\x1b\u202e]", text)
    for file in (tmp_path / "allure-results").iterdir():
        assert not re.search("[\x00\x1b\u202e]", file.read_text(encoding="utf-8"))


def test_long_output_is_shortened_in_the_page_and_complete_in_allure(tmp_path: Path) -> None:
    write(tmp_path, hostile)
    report = write_all(tmp_path)
    assert report.stat().st_size < 100_000
    assert "characters omitted; see record" in report.read_text()
    assert max(f.stat().st_size for f in (tmp_path / "allure-results").iterdir()) > 1_000_000


def test_the_outcome_comes_first(tmp_path: Path) -> None:
    write(tmp_path, interrupted)
    found = Page(write_all(tmp_path).read_text()).text
    order = ["INTERRUPTED", "the result of 1 change is unknown", "Left to do", "Where the run stopped", "Last completed",
             "systemctl mask", "Next command", "Backups", "Time without quorum", "Operator", "Timeline", "Contents",
             "Verdict at the start", "This page was built"]  # fmt: skip
    body = found[found.index("etcd cluster") :]
    positions = [body.index(heading) for heading in order]
    assert positions == sorted(positions)


def test_an_interrupted_run_reports_member_health_as_not_checked(tmp_path: Path) -> None:
    write(tmp_path, interrupted)
    assert "Healthy membersnot checked" in Page(write_all(tmp_path).read_text()).text


def test_backups_are_listed_in_their_own_section(tmp_path: Path) -> None:
    """The top of the page only links to them."""
    write(tmp_path, recovery)
    text = write_all(tmp_path).read_text()
    assert 'href="#backups">Copied off the hosts</a>' in text
    assert text.index("Verdict at the start</h2>") < text.index('id="backups"') < text.index("Steps in detail</h2>")
    assert text.count("/backup/etcd-20261123/snap.db") == 1


def test_a_page_is_small(tmp_path: Path) -> None:
    write(tmp_path, recovery)
    assert write_all(tmp_path).stat().st_size < 120_000


@pytest.mark.parametrize(
    ("damage", "line"),
    [
        (lambda lines: [*lines[:6], lines[6].replace(b"etcd", b"etce", 1), *lines[7:]], 7),
        (lambda lines: [*lines[:6], *lines[7:]], 7),
        (lambda lines: [lines[1], lines[0], *lines[2:]], 1),
        (lambda lines: [*lines[:3], b"[1]\n", *lines[3:]], 4),
        (lambda lines: [*lines[:3], b"7\n", *lines[3:]], 4),
        (lambda lines: [*lines[:3], b"\xff\xfe\n", *lines[3:]], 4),
        (lambda lines: [*lines[:3], b"\n", *lines[3:]], 4),
    ],
)
def test_a_broken_journal_is_reported_at_the_top(
    tmp_path: Path, damage: Callable[[list[bytes]], list[bytes]], line: int
) -> None:
    write(tmp_path, recovery)
    journal = tmp_path / "journal.jsonl"
    journal.write_bytes(b"".join(damage(journal.read_bytes().splitlines(keepends=True))))
    text = write_all(tmp_path).read_text()
    body = Page(text.split("<body>")[1].split("</body>")[0]).text
    assert body.lstrip().startswith(f"The journal fails verification at line {line}:")
    assert "RECOVERED" not in body
    assert str(tmp_path) not in text
    summary = json.loads((tmp_path / "summary.json").read_text())
    assert (summary["class"], summary["journal_fault"].split(":")[0]) == ("journal-broken", f"line {line}")
    assert report(tmp_path) == 1


def test_a_partial_last_line_is_ignored(tmp_path: Path) -> None:
    write(tmp_path, recovery)
    journal = tmp_path / "journal.jsonl"
    journal.write_bytes(journal.read_bytes()[:-20])
    assert "INTERRUPTED" in write_all(tmp_path).read_text()


def test_allure_has_every_step_with_its_true_state(tmp_path: Path) -> None:
    write(tmp_path, interrupted)
    write_all(tmp_path)
    found = results(tmp_path)
    assert len([name for name in found if ": account[" not in name]) == 27 + 3
    killed = found[f"prod: test_30[{OTHERS[0]}]"]
    assert killed["status"] == "broken"
    assert "INTERRUPTED in action" in str(killed["statusDetails"])
    later = found[f"prod: test_31[{SURVIVOR}]"]
    assert (later["status"], later["statusDetails"]) == ("skipped", {"message": "NOT REACHED"})
    assert {"name": "target", "value": OTHERS[0]} in killed["labels"]  # type: ignore[operator]
    assert found[f"prod: test_30[{OTHERS[1]}]"]["status"] == "passed"


def test_allure_says_what_failed_and_what_is_blocked(tmp_path: Path) -> None:
    write(tmp_path, refused)
    write_all(tmp_path)
    found = results(tmp_path)
    failed = found[f"prod: test_11[{SURVIVOR}]"]
    message = failed["statusDetails"]["message"]  # type: ignore[index]
    assert failed["status"] == "failed"
    assert message.startswith("precondition: quorum is lost\nexpected: ")
    assert "next: " in message
    assert message.endswith("problem codes: host-unreachable")
    assert found[f"prod: test_40[{SURVIVOR}]"]["statusDetails"] == {"message": f"BLOCKED: step 11 failed on {SURVIVOR}"}


def test_every_attachment_exists_and_has_its_own_step(directory: Path) -> None:
    write_all(directory)

    def sources(item: dict[str, object]) -> Iterator[str]:
        attachments: list[dict[str, str]] = item.get("attachments", [])  # type: ignore[assignment]
        assert len(attachments) <= 1
        yield from (attachment["source"] for attachment in attachments)
        for inner in item.get("steps", []):  # type: ignore[attr-defined]
            yield from sources(inner)

    named = [source for result in results(directory).values() for source in sources(result)]
    assert len(named) == len(set(named))
    assert set(named) == {file.name for file in (directory / "allure-results").glob("*-attachment.txt")}


def test_the_summary_has_exactly_the_documented_fields(tmp_path: Path) -> None:
    write(tmp_path, interrupted)
    write_all(tmp_path)
    text = (tmp_path / "summary.json").read_text()
    summary = json.loads(text)
    page = (ROOT / "docs/reference/formats.md").read_text()
    documented = page.partition("## summary.json")[2].partition("\n## ")[0]
    rows = [line.split("|")[1] for line in documented.splitlines() if line.startswith("| `")]
    assert set(summary) == {name for row in rows for name in re.findall("`([a-z_]+)`", row)}
    assert list(summary) == sorted(summary)
    assert (summary["class"], summary["exit"], summary["verdict"]) == ("interrupted", None, "lost")
    assert [change["host"] for change in summary["unknown_changes"]] == [OTHERS[0]]


def test_the_command_explains_a_wrong_directory_and_verifies_a_right_one(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert report(tmp_path / "nowhere") == 2
    assert "Give a run directory, reports/<cluster>/<run>" in capsys.readouterr().err
    write(tmp_path, recovery)
    assert report(tmp_path) == 0
    assert "The journal is intact: " in capsys.readouterr().out


def test_text_is_made_visible() -> None:
    assert visible("\x1b[1;31mred\x1b[0m\r\nnext\ttab") == "red\nnext\ttab"
    assert visible("a\rb\x1b[2J\x7f\u202e\udc80") == "a⟨U+000D⟩b⟨U+001B⟩[2J⟨U+007F⟩⟨U+202E⟩⟨U+DC80⟩"
    assert excerpt("two\nlines and more", 9) == "two\nline…"
    assert HOSTILE not in visible(HOSTILE)


def test_a_command_title_skips_leading_functions() -> None:
    """Many commands start with the same functions, which would give them all the same title."""
    functions = "\nconf() {  # a value\n  sed 1p\n}\n\nctl() {\n  case $x in\n    *) etcdctl;;\n  esac\n}\n"
    assert command_title(f"{functions}# who is there\nctl member list -w json\n") == "ctl member list -w json"
    assert command_title("cat /etc/etcd/etcd.conf") == "cat /etc/etcd/etcd.conf"
    assert command_title(functions) == "conf() {  # a value"
    assert command_title("only() {\n never closed") == "only() {"
    assert command_title(f"\n#: running processes\n{functions}for x in *; do") == "running processes"


def test_a_command_title_skips_the_variables_of_a_script() -> None:
    variables = assign(first="it's\nhere", second=2) + ': "${first=}"\nexport second\n'
    assert command_title(f"{variables}a() {{ b; }}\n{CTL}PATIENCE=1s ctl get x\n") == "PATIENCE=1s ctl get x"


def test_every_survey_command_has_a_readable_title() -> None:
    survey = {**commands("/backup"), "openshift": openshift.COMMAND, "flannel": flannel.COMMAND}
    titles = {fact: command_title(text) for fact, text in survey.items()}
    assert [fact for fact, title in titles.items() if title.startswith(("find_", "for ", "set ", "with_", "["))] == []
    assert len(set(titles.values())) == len(titles)


def test_text_is_shortened_in_the_middle() -> None:
    assert shorten("x" * DISPLAY_LIMIT) == ("x" * DISPLAY_LIMIT, 0, "")
    head, omitted, tail = shorten("a" * DISPLAY_LIMIT + "z" * DISPLAY_LIMIT)
    assert (len(head) + len(tail), omitted, head[-1], tail[-1]) == (DISPLAY_LIMIT, DISPLAY_LIMIT, "a", "z")


def test_a_diff_is_distinguished_from_a_command() -> None:
    assert is_diff("--- a\n+++ b\n@@ -1 +1 @@\n")
    assert diff_path("--- /dev/null\n+++ /etc/new\n") == "/etc/new"
    assert diff_path("--- /etc/old\n+++ /dev/null\n") == "/etc/old"
    assert not is_diff("etcdctl member add --peer-urls=x\n--- nothing\n")
