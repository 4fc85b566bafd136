"""The executor journals intent and outcome around each change, and stops when one does not finish."""

import threading
from dataclasses import dataclass, field
from pathlib import Path
from typing import cast
from unittest.mock import Mock

import pytest

from requorum.audit.journal.file import Journal, JournalError
from requorum.audit.journal.records import ChangeEnded, ChangeIntended
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.fetch import FetchTree
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.changes.model import HostModel
from requorum.hosts.facts import marker as marks
from requorum.remote import ConnectionLostError, Remote, RemoteError
from requorum.remote.errors import DeadlineError
from requorum.run.change import Change, Shell
from requorum.run.executor import ChangeStoppedError, Executor, OrphanedError
from tests.unit.builders import facts, name
from tests.unit.local_shell import LocalShell

pytestmark = pytest.mark.always

STEP = "test_step[etcd-0.example.com]"


@pytest.fixture
def journal(tmp_path: Path) -> Journal:
    directory = tmp_path / "run"
    directory.mkdir()
    return Journal(directory / "journal.jsonl")


def executor(journal: Journal, *, model: HostModel | None = None, alive: bool = True) -> Executor:
    shells = {name(0): cast(Remote, LocalShell())}
    return Executor(shells, journal, STEP, model=model, alive=lambda: alive)


def journaled(journal: Journal) -> list[str]:
    """Return one short line for each change record in the journal."""
    lines = []
    for entry in journal.entries():
        if isinstance(entry.record, ChangeIntended):
            lines.append(f"intended {entry.record.shown}")
        elif isinstance(entry.record, ChangeEnded):
            lines.append(f"{entry.record.result} {entry.record.shown}")
    return lines


@dataclass(frozen=True)
class Breaks(RemoveFile):
    """A change whose connection is lost."""

    def do(self, shell: Shell) -> bool:
        raise ConnectionLostError(self.host, expected="an answer", found="the connection was lost", advice="run again")


def test_intent_then_outcome(tmp_path: Path, journal: Journal) -> None:
    (tmp_path / "a").touch()
    changes = [RemoveFile(name(0), f"{tmp_path}/{file}") for file in ("a", "b")]
    executor(journal).apply(changes)
    a, b = (change.describe() for change in changes)
    assert journaled(journal) == [f"intended {a}", f"done {a}", f"intended {b}", f"held {b}"]


def test_the_outcome_names_the_file_that_was_written_or_removed(tmp_path: Path, journal: Journal) -> None:
    path = f"{tmp_path}/a"
    executor(journal).apply([WriteFile(name(0), path, "x"), RemoveFile(name(0), path)])
    outcomes = [entry.record for entry in journal.entries() if isinstance(entry.record, ChangeEnded)]
    assert [(outcome.writes, outcome.removes) for outcome in outcomes] == [(path, ""), ("", path)]


def test_a_failed_change_stops_the_rest(tmp_path: Path, journal: Journal) -> None:
    bad = WriteFile(name(0), f"{tmp_path}/a", "x", before="other")
    with pytest.raises(ChangeStoppedError) as stopped:
        executor(journal).apply([bad, WriteFile(name(0), f"{tmp_path}/b", "x")])
    assert stopped.value.change == bad
    assert [line.split()[0] for line in journaled(journal)] == ["intended", "failed"]
    assert not (tmp_path / "b").exists()


def test_a_lost_connection_is_unknown_and_never_repeated(tmp_path: Path, journal: Journal) -> None:
    with pytest.raises(ChangeStoppedError):
        executor(journal).apply([Breaks(name(0), f"{tmp_path}/a")])
    assert [line.split()[0] for line in journaled(journal)] == ["intended", "unknown"]


def apply_together(journal: Journal, shell: object, changes: list[Change]) -> None:
    Executor({name(0): cast(Shell, shell)}, journal, STEP, model=None, alive=lambda: True).apply_together(changes)


def test_changes_that_share_a_command_keep_their_own_records(tmp_path: Path, journal: Journal) -> None:
    shell, path = LocalShell(), f"{tmp_path}/a"
    changes: list[Change] = [RemoveFile(name(0), path), WriteFile(name(0), path, "x"), WriteFile(name(0), path, "y")]
    apply_together(journal, shell, changes)
    assert len(shell.asked) == 1
    assert [line.split()[0] for line in journaled(journal)] == [*["intended"] * 3, "held", "done", "done"]
    assert Path(path).read_text() == "y"


def test_a_failure_in_a_shared_command_stops_the_rest(tmp_path: Path, journal: Journal) -> None:
    (tmp_path / "b").write_text("edited")
    bad = WriteFile(name(0), f"{tmp_path}/b", "x", before="other")
    changes: list[Change] = [WriteFile(name(0), f"{tmp_path}/a", "x"), bad, WriteFile(name(0), f"{tmp_path}/c", "x")]
    with pytest.raises(ChangeStoppedError, match="has changed since it was read") as stopped:
        apply_together(journal, LocalShell(), changes)
    assert stopped.value.change == bad
    assert [line.split()[0] for line in journaled(journal)[3:]] == ["done", "failed", "skipped"]
    assert not (tmp_path / "c").exists()


@pytest.mark.parametrize(
    ("kind", "results"),
    [(ConnectionLostError, ["unknown"] * 2), (DeadlineError, ["unknown"] * 2), (RemoteError, ["failed", "skipped"])],
)
def test_a_shared_command_without_a_reply(journal: Journal, kind: type[RemoteError], results: list[str]) -> None:
    shell = Mock(run=Mock(side_effect=kind(name(0), expected="an answer", found="none", advice="run again")))
    with pytest.raises(ChangeStoppedError):
        apply_together(journal, shell, [RemoveFile(name(0), "/a"), RemoveFile(name(0), "/b")])
    assert shell.run.call_count == 1
    assert [line.split()[0] for line in journaled(journal)[2:]] == results


def test_a_change_that_needs_more_than_its_script_shares_no_command() -> None:
    kinds = [ScriptChange]
    for kind in kinds:
        kinds += kind.__subclasses__()
        if kind.can_share_command and kind.__module__.startswith("requorum."):
            assert kind.do is ScriptChange.do, kind


def test_a_failed_attempt_does_not_stop_later_changes(tmp_path: Path, journal: Journal) -> None:
    (tmp_path / "b").touch()
    writer = executor(journal)
    assert writer.attempt([Breaks(name(0), f"{tmp_path}/a")]).endswith("the connection was lost. Next: run again")
    assert writer.attempt([RemoveFile(name(0), f"{tmp_path}/b")]) == ""
    assert not (tmp_path / "b").exists()


def test_without_a_journal_there_is_no_change(tmp_path: Path) -> None:
    (tmp_path / "a").touch()
    with pytest.raises(JournalError):
        executor(Journal(tmp_path / "gone" / "journal.jsonl")).apply([RemoveFile(name(0), f"{tmp_path}/a")])
    assert (tmp_path / "a").exists()


def test_a_worker_without_a_controller_changes_nothing(tmp_path: Path, journal: Journal) -> None:
    (tmp_path / "a").touch()
    with pytest.raises(OrphanedError):
        executor(journal, alive=False).apply([RemoveFile(name(0), f"{tmp_path}/a")])
    assert (tmp_path / "a").exists()
    assert not journal.path.exists()


def test_a_plan_simulates_and_changes_nothing(tmp_path: Path, journal: Journal) -> None:
    path = tmp_path / "a"
    path.touch()
    model = HostModel({name(0): facts(0)})
    changes: list[Change] = [RemoveFile(name(0), str(path)), RemoveFile(name(0), marks.PATH)]
    executor(journal, model=model).apply(changes)
    assert path.exists()
    assert [line.split()[0] for line in journaled(journal)] == ["planned", "planned"]
    assert model.facts == {name(0): facts(0)}


def test_paths_in_the_run_directory_are_journaled_as_relative(journal: Journal) -> None:
    """The report is in that directory too, and may be read on another machine."""
    copy = journal.path.parent / "backup" / "etcd-0.tar.gz"
    executor(journal, model=HostModel({name(0): facts(0)})).apply([FetchTree(name(0), "/backup/x", str(copy))])
    assert journaled(journal) == ["planned fetch /backup/x to backup/etcd-0.tar.gz"]


@dataclass(frozen=True)
class Meets(RemoveFile):
    """A change that ends only once every other host has begun its own, like the start of a restored member."""

    meeting: threading.Barrier = field(default_factory=lambda: threading.Barrier(1))

    def do(self, shell: Shell) -> bool:
        self.meeting.wait(timeout=20)
        return True


def test_concurrent_changes_overlap_and_only_the_failed_host_stops(journal: Journal) -> None:
    meeting, hosts = threading.Barrier(3), [name(n) for n in range(3)]
    changes = [Meets(host, f"/{n}-first", meeting=meeting) for n, host in enumerate(hosts)]
    rest = [Breaks(hosts[1], "/1-lost"), *(Meets(host, f"/{n}-last") for n, host in enumerate(hosts))]
    shells = {host: cast(Remote, LocalShell()) for host in hosts}
    with pytest.raises(ChangeStoppedError) as stopped:
        Executor(shells, journal, STEP, model=None, alive=lambda: True).apply_concurrently([*changes, *rest])
    assert stopped.value.change.host == hosts[1]
    done = sorted(line.removeprefix("done rm /") for line in journaled(journal) if line.startswith("done"))
    assert done == ["0-first", "0-last", "1-first", "2-first", "2-last"]
