"""`requorum explain`."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from requorum import cli
from requorum.cli.explain import PAGE, read_verdicts
from requorum.run.verdict import Verdict


def explain(capsys: pytest.CaptureFixture[str], *codes: str) -> str:
    assert cli.main(["explain", *codes]) == 0
    return capsys.readouterr().out


def test_every_code_is_listed_and_explained_in_plain_text(capsys: pytest.CaptureFixture[str]) -> None:
    codes = explain(capsys).split()
    assert codes == sorted(re.findall(r"^### (.+)", PAGE.read_text(encoding="utf-8"), re.M))
    text = explain(capsys, *codes)
    assert re.findall(r"^(\S+) \([a-z, ]+\)\n  \S", text, re.M) == codes
    assert not re.search(r"\]\(|```|## |\*\*", text)
    assert {Path(page).is_file() for page in re.findall(r"^  See (/[^#\n]+\.md)", text, re.M)} == {True}


def test_a_pasted_code_gives_only_its_entry_with_whole_commands(capsys: pytest.CaptureFixture[str]) -> None:
    text = explain(capsys, "[flannel-docker-deadlock]")
    assert text.startswith("flannel-docker-deadlock (outside cause)\n  On the survivor, Docker waits")
    assert text.endswith("\n    systemctl start flanneld && systemctl enable flanneld && systemctl restart docker\n")


def test_advice_that_entries_share_is_printed_with_each(capsys: pytest.CaptureFixture[str]) -> None:
    text = " ".join(explain(capsys, "config-yaml-unsupported").split())
    assert "Only if quorum is lost" in text
    assert text.endswith("See https://etcd.io/docs/latest/op-guide/recovery/")
    assert "#recovering-by-hand" not in explain(capsys, *explain(capsys).split())


def test_a_repairable_problem_keeps_its_released_kind_in_json(capsys: pytest.CaptureFixture[str]) -> None:
    assert explain(capsys, "data-dir-deleted").startswith("data-dir-deleted (repairable, decision or outside cause)\n")
    command = [sys.executable, "-m", "requorum", "explain", "--json", "data-dir-deleted"]
    document = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
    assert document["explanations"][0]["kinds"] == ["repaired", "decision", "outside cause"]


def test_every_verdict_is_explained_with_a_command(capsys: pytest.CaptureFixture[str]) -> None:
    assert read_verdicts().keys() == {verdict.value for verdict in Verdict}
    for verdict in Verdict:
        text = explain(capsys, verdict.value)
        assert text.startswith(f"{verdict.value} (verdict)\n")
        assert "`requorum " in text
        assert explain(capsys, "verdict", f"{verdict.value}.") == text


def test_a_message_that_begins_like_a_verdict_is_still_a_message(capsys: pytest.CaptureFixture[str]) -> None:
    assert "(verdict)" not in explain(capsys, "lost", "leader:", "etcdserver:", "no", "leader")
