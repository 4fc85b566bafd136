"""Large data is inspected beside the joins. Damage keeps the recovery unfinished, and any other failure is a task."""

import errno
import io
import os
import subprocess
import tarfile
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from requorum.audit.journal.file import Journal
from requorum.cli import main
from requorum.common.decisions import Decisions
from requorum.common.threads import start_daemon
from requorum.hosts.changes.fetch import FetchTree
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.marker import Marker, parse
from requorum.hosts.operations.backup import data_copies, snapshot_copy
from requorum.hosts.operations.marker import mark_damage
from requorum.hosts.plugin.targets import targets
from requorum.hosts.recovery import survivor_damage
from requorum.hosts.recovery.background import Background
from requorum.hosts.recovery.backups.fetch import fetch_later, finish_fetches
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.run import Run
from requorum.hosts.recovery.survivor_damage import SurvivorInspection, inspection_of
from requorum.hosts.storage import wal_cache
from requorum.hosts.survey import damage
from requorum.internal import inspections
from requorum.internal.inspections import unchecked_survivor, wait_for_same_data
from requorum.inventory.model import Host
from requorum.plugin.steps.assertions import ProblemsFoundError
from requorum.remote import RemoteError, ssh_commands
from requorum.remote.probes.disk import Room
from tests.unit.builders import healthy, inventory, name, recovery_marker, survey
from tests.unit.docs.shipped_steps import steps_of
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import BAD_VALUE, EMPTIED, OTHER_CLUSTER, serving, stopped
from tests.unit.safeguards.outcome import Result
from tests.unit.safeguards.situation import Situation

ALONE = replace(OTHER_CLUSTER, owner="etcd-2")
INTACT = Situation((stopped(), EMPTIED, EMPTIED))
DAMAGED = Situation((stopped(BAD_VALUE), EMPTIED, EMPTIED))
INTACT_SERVING = Situation((stopped(None), stopped(None), serving(ALONE)))
DAMAGED_SERVING = Situation((stopped(None), stopped(None), serving(replace(ALONE, damaged="value"))))
OTHER_WRITES = "has other writes than the WAL"

Prepare = Callable[[Situation], Cluster]


@pytest.fixture
def backed_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Prepare]:
    """Yield a function that returns a cluster with large data, once the earlier steps have made their backups."""
    monkeypatch.setattr(damage, "SMALL_BYTES", 0)
    monkeypatch.setattr(survivor_damage, "find_in_last_copy", lambda *arguments: "")
    monkeypatch.setattr(Background, "start", lambda self, host, work: start_daemon(work, self._run.remotes[host]))
    set_free_space(monkeypatch, 1 << 40)

    def prepare(situation: Situation) -> Cluster:
        fake = FAKES["service"](situation, tmp_path, monkeypatch)
        run = runs.enter_context(fake._examine("recovery", situation.flags, Result())).run
        run.controller = os.getpid()
        cluster = Cluster(run)
        facts = cluster.survivor.surveyed
        assert run.hosts(unchecked_survivor) == run.marker.uninspected == (facts.name,)
        member = situation.member(facts.name)
        disk = run.remotes[facts.name]._disk
        disk.update(member.files(facts.name, str(cluster.backup.data(facts))))
        disk[f"{cluster.backup.snapshot('before', facts)}/snapshot.db"] = member.data.snapshot(facts.name)
        return cluster

    with ExitStack() as runs:
        yield prepare


def set_free_space(monkeypatch: pytest.MonkeyPatch, free: int) -> None:
    monkeypatch.setattr(survivor_damage, "measure_locally", lambda directory: Room.from_counts(free, 0, 0))


def inspect(cluster: Cluster) -> SurvivorInspection:
    inspection = inspection_of(cluster)
    inspection.start()
    inspection.finish()
    return inspection


@pytest.mark.parametrize("situation", [DAMAGED, DAMAGED_SERVING], ids=["forced", "serving"])
def test_a_wrong_value_asks_for_a_rescue(situation: Situation, backed_up: Prepare) -> None:
    [problem] = inspect(backed_up(situation)).problems
    assert problem.code == "data-damaged"
    assert OTHER_WRITES in problem.summary
    assert "No other member has copied it" not in problem.summary
    assert "--rescue" in problem.remedy


@pytest.mark.parametrize("situation", [INTACT, INTACT_SERVING], ids=["forced", "serving"])
def test_intact_data_leaves_nothing_to_do(situation: Situation, backed_up: Prepare) -> None:
    inspection = inspect(backed_up(situation))
    assert (inspection.problems, inspection.tasks, inspection.acceptance_note) == ([], [], "")


@pytest.mark.parametrize("situation", [DAMAGED, INTACT], ids=["damaged", "intact"])
def test_a_backup_that_the_run_fetches_crosses_the_link_once(
    situation: Situation, backed_up: Prepare, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_record = Journal.add
    cluster = backed_up(situation)
    monkeypatch.setattr(Journal, "add", add_record)  # The fake hosts have turned the journal off.
    run, facts = cluster.run, cluster.survivor.surveyed
    run.survey[facts.name] = replace(facts, data=replace(facts.data, unapplied_writes=0))
    [copy] = data_copies(facts, cluster.backup)
    run.backup_folder.mkdir(parents=True)
    transfers = []

    def download(change: FetchTree, *arguments: Any) -> str:
        transfers.append(change.source)
        with tarfile.open(change.to, "w:gz") as archive:
            for path, content in situation.member(facts.name).files(facts.name, ".").items():
                entry = tarfile.TarInfo(path)
                entry.size = len(content)
                archive.addfile(entry, io.BytesIO(content))
        return "0" * 64

    monkeypatch.setattr(FetchTree, "download", download)
    monkeypatch.setattr(damage, "fetch_database", lambda *arguments: pytest.fail("a second transfer"))
    executor = run.executor("back_up_data")
    fetch_later(executor, run, facts.name, [copy, snapshot_copy(facts, cluster.backup, "after")])
    inspection = inspect(cluster)
    finish_fetches(executor, run)

    assert transfers == [str(copy.place)]
    assert inspection.tasks == []
    assert (OTHER_WRITES in inspection.damage) is (situation is DAMAGED)


def test_accepted_damage_is_noted(backed_up: Prepare) -> None:
    inspection = inspect(backed_up(replace(DAMAGED, flags=Decisions(differences=("v3",)))))
    assert inspection.problems == []
    assert OTHER_WRITES in inspection.acceptance_note


def test_the_database_and_the_wal_are_fetched_at_once_while_the_steps_go_on(
    backed_up: Prepare, monkeypatch: pytest.MonkeyPatch
) -> None:
    inspection = inspection_of(backed_up(DAMAGED))
    both_and_the_step = threading.Barrier(3, timeout=30)

    def meeting(function: Callable[..., Any]) -> Callable[..., Any]:
        def meet_and_call(*arguments: Any, **options: Any) -> Any:
            both_and_the_step.wait()
            return function(*arguments, **options)

        return meet_and_call

    monkeypatch.setattr(damage, "fetch_database", meeting(damage.fetch_database))
    monkeypatch.setattr(wal_cache, "segments", meeting(wal_cache.segments))
    inspection.start()
    assert inspection.problems == []
    both_and_the_step.wait()
    inspection.finish()
    assert OTHER_WRITES in inspection.damage


def test_with_little_room_the_data_is_inspected_after_the_joins(
    backed_up: Prepare, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = backed_up(DAMAGED)
    set_free_space(monkeypatch, cluster.survivor.surveyed.machine.data_used + survivor_damage.RESERVE)
    monkeypatch.setattr(Background, "start", lambda *arguments: pytest.fail("it could fill the disk during a join"))
    assert OTHER_WRITES in inspect(cluster).damage


def test_a_failed_transfer_is_repeated_after_the_joins(backed_up: Prepare, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail() -> None:
        raise RemoteError("etcd-0", expected="data", found="the connection was lost", advice="")

    cluster = backed_up(DAMAGED)
    monkeypatch.setattr(Background, "start", lambda *arguments: start_daemon(fail))
    assert OTHER_WRITES in inspect(cluster).damage


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (OSError(errno.ENOSPC, "No space left on device"), "has no room for it: No space left on device."),
        (RemoteError("etcd-0", expected="data", found="the link is down", advice=""), "fetched: The link is down."),
    ],
    ids=["disk", "link"],
)
def test_data_that_cannot_be_fetched_is_a_task(
    error: Exception, reason: str, backed_up: Prepare, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*arguments: object) -> None:
        raise error

    cluster = backed_up(DAMAGED)
    monkeypatch.setattr(damage, "fetch_database", fail)
    inspection = inspect(cluster)
    [task] = inspection.tasks
    assert inspection.problems == []
    assert "was not inspected" in task
    assert reason in task
    assert f"-C {cluster.backup.data(cluster.survivor.surveyed)}/member/snap db" in task
    assert f"inspect etcd-data-{cluster.recovery}.tar.gz" in task


@pytest.mark.parametrize("situation", [DAMAGED, DAMAGED_SERVING], ids=["forced", "serving"])
def test_inspect_finds_the_damage_in_the_advised_archive(
    situation: Situation,
    backed_up: Prepare,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    cluster = backed_up(situation)
    archive = tmp_path / "data.tar.gz"

    def pack(host: Host, operands: list[str], file_name: str) -> list[str]:
        for path, content in cluster.run.remotes[host.name]._disk.items():
            file = Path(f"{tmp_path}/host{path}")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
        below_root = [f"{tmp_path}/host{word}" if word.startswith("/") else word for word in operands]
        subprocess.run(["tar", "-czf", archive, *below_root], check=True)
        return []

    monkeypatch.setattr(survivor_damage, "archive_commands", pack)
    set_free_space(monkeypatch, 0)
    assert inspect(cluster).tasks
    main(["inspect", str(archive)])
    assert OTHER_WRITES in " ".join(capsys.readouterr().out.split())


def test_the_journals_disk_is_never_filled(backed_up: Prepare, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = backed_up(DAMAGED)
    set_free_space(monkeypatch, survivor_damage.RESERVE - 1)
    monkeypatch.setattr(damage, "fetch_database", lambda *arguments: pytest.fail("it was fetched"))
    [task] = inspect(cluster).tasks
    assert "has no room for it" in task


@pytest.mark.parametrize(("situation", "error"), [(DAMAGED, ProblemsFoundError), (INTACT, AssertionError)])
def test_a_joiner_that_differs_is_blamed_only_if_the_survivor_is_intact(
    situation: Situation, error: type[Exception], backed_up: Prepare, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(inspections, "poll", lambda read, expected, timeout: (read(), timeout))
    with pytest.raises(error) as raised:
        wait_for_same_data(backed_up(situation), lambda: ["etcd-1 has another hash"], timeout=1)
    assert raised.type is error


def resume_whole_cluster(marker: Marker, directory: Path) -> Run:
    run = Run("recovery", inventory(), directory, "r2", "eve@desk", 1, ())
    run.survey = survey(*(replace(healthy(number), marker=marker, database_damage=None) for number in range(3)))
    run.adopt(diagnose(run.inventory, run.survey))
    return run


@pytest.mark.parametrize("uninspected", [(), (name(0),)])
def test_a_run_that_resumes_after_the_joins_waits_for_a_pending_inspection(
    uninspected: tuple[str, ...], tmp_path: Path
) -> None:
    run = resume_whole_cluster(replace(recovery_marker(), uninspected=uninspected), tmp_path)
    names = [step.name for step in steps_of("runbook") if targets(run, step)]
    expected = ["test_finish_inspection"] if uninspected else []
    assert names[names.index("test_finish_fetches") + 1 :] == [*expected, "test_remove_marker"]
    assert run.marker.uninspected == uninspected


def test_a_later_run_knows_the_damage_without_reading_the_data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    marker = replace(recovery_marker(), uninspected=(name(0),))
    [write] = mark_damage(replace(healthy(0), marker=marker), "A value is wrong.")
    run = resume_whole_cluster(parse(write.content), tmp_path)
    monkeypatch.setattr(survivor_damage, "find_in_last_copy", lambda *arguments: pytest.fail("it asked the host"))
    [problem] = inspect(Cluster(run)).problems
    assert "A value is wrong." in problem.summary
    assert run.marker.damage == "A value is wrong."


@pytest.mark.parametrize("is_local", [False, True])
@pytest.mark.parametrize("sudo", [False, True])
def test_the_printed_commands_leave_a_private_archive(
    is_local: bool, sudo: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The stand-in for ssh runs its last argument in the directory `home`."""
    for directory in ("bin", "home", "here", "a backup"):
        (tmp_path / directory).mkdir()
    (tmp_path / "a backup/db").write_text("data")
    for program, script in {"ssh": f'cd {tmp_path}/home && exec bash -c "${{@: -1}}"', "sudo": 'exec "$@"'}.items():
        (tmp_path / "bin" / program).write_text(f"#!/bin/bash\n{script}\n")
        (tmp_path / "bin" / program).chmod(0o755)
    host = inventory().host(name(0))
    monkeypatch.setattr(type(host), "is_local", is_local)
    monkeypatch.setattr(ssh_commands, "uses_sudo", lambda host: sudo)
    monkeypatch.setattr(ssh_commands, "ssh_options", lambda host: [])
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")

    commands = ssh_commands.archive_commands(host, ["-C", f"{tmp_path}/a backup", "db"], "data.tar.gz")
    script = "\n".join([*commands, "tar -xOf data.tar.gz db"])
    assert subprocess.check_output(["bash", "-ec", script], cwd=tmp_path / "here") == b"data"
    assert (tmp_path / "here/data.tar.gz").stat().st_mode & 0o777 == 0o600
    assert list((tmp_path / "home").iterdir()) == []
