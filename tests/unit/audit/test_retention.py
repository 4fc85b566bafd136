"""`check --keep` removes old checks and nothing else."""

from pathlib import Path
from typing import get_args

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import Mode, Run
from requorum.audit.report.render import exclusively
from requorum.audit.retention import remove_old_checks


def make_run(directory: Path, mode: Mode = "checks") -> Path:
    (directory / "allure-results").mkdir(parents=True)
    Journal(directory / "journal.jsonl").add(Run(directory.name, "", "prod", mode, "ada", "desk", (), (), "", ""))
    return directory


def test_the_newest_checks_stay_and_so_does_this_one(tmp_path: Path) -> None:
    own, _, _, *newest = (make_run(tmp_path / name) for name in "abcde")
    assert remove_old_checks(own, 3) == []
    assert sorted(tmp_path.iterdir()) == [own, *newest]


def test_nothing_but_an_idle_check_is_removed(tmp_path: Path) -> None:
    parent = tmp_path / "prod"
    for mode in get_args(Mode):
        make_run(parent / mode, mode)
    make_run(parent / "old").rename(parent / "INC-1")
    (parent / "link").symlink_to(make_run(tmp_path / "link"))
    (make_run(parent / "damaged") / "journal.jsonl").write_text("{}\n")
    (make_run(parent / "empty") / "journal.jsonl").write_text("")
    (parent / "checks/evidence").symlink_to(parent / "recovery")
    running, own = make_run(parent / "running"), make_run(parent / "own")
    kept = {path for path in tmp_path.rglob("*") if not path.is_relative_to(parent / "checks")}
    with exclusively(running):
        assert remove_old_checks(own, 1) == []
    assert set(tmp_path.rglob("*")) == kept
