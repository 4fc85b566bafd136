"""How `tox -e systems` resumes."""

from pathlib import Path

import pytest

from lab import Spec
from tests.rehearsal.helpers import systems_results

TEST = "tests/rehearsal/launchers/test_runtimes.py::test_hosts_back_empty[external-bookworm]"


def test_only_a_latest_pass_with_the_same_code_counts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(systems_results, "FILE", str(tmp_path / "results.jsonl"))
    monkeypatch.setattr(systems_results, "TABLE", tmp_path / "table.md")
    assert not systems_results.has_passed(TEST)
    for why, passed in (("", 1), ("a key is missing", 0), ("", 1)):
        systems_results.record(TEST, Spec(), "emptied", why)
        assert systems_results.has_passed(TEST) == bool(passed)
        assert f"| emptied | 3.4.23 {passed}/1 | – |" in systems_results.TABLE.read_text(encoding="utf-8")
    assert not systems_results.has_passed(TEST.replace("bookworm", "trixie"))
    monkeypatch.setattr(systems_results, "code", lambda: "changed")
    assert not systems_results.has_passed(TEST)
