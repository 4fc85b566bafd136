"""The v2 backup operation, the space and tools it needs, and a quorum that only the v2 API reports."""

import shlex
import subprocess
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.common.problems import Problem
from requorum.hosts.changes.fetch import FetchTree
from requorum.hosts.diagnosis.preflight.hosts import SANDBOX_BYTES, check_host
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.v2_api import V2, V2Member
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.procedures.v2 import changes as v2
from requorum.hosts.procedures.v2.changes import OPTIONAL, BackUpV2
from requorum.hosts.procedures.v2.operations import back_up_v2
from requorum.run.verdict import Verdict
from tests.unit.builders import conf, facts, healthy, healthy_api, inventory, leaderless, machine, members, name, survey

BACKUP = PurePosixPath("/backup")
PATHS = BackupPaths(BACKUP, "r1", Path("/reports/backup"))
ON = {"ETCD_ENABLE_V2": "true"}
SERVED = V2(there=True, supports_v2=True, supports_backup=True, asked=True, served=True)


def on(n: int = 0, v2_facts: V2 = SERVED, **more: str) -> HostFacts:
    """Return a host with the v2 API enabled and no etcd process."""
    found = facts(n, conf=conf(n, **ON, **more), processes=())
    return replace(found, v2=v2_facts)


def test_without_quorum_the_copy_is_read() -> None:
    backup, fetched = back_up_v2(on(), PATHS, running=False)
    assert isinstance(backup, BackUpV2)
    assert (backup.source, backup.wal, backup.to) == ("/backup/etcd-data-r1", "", "/backup/etcd-v2-r1")
    assert (backup.running, backup.serves, backup.by_etcdctl) == (False, True, True)
    assert fetched == FetchTree(name(0), "/backup/etcd-v2-r1", f"/reports/backup/{name(0)}-v2.tar.gz")


def test_a_resumed_backup_reads_only_what_was_saved_before_the_forced_start() -> None:
    paths = replace(PATHS, position="2.57-")
    backup, fetched = back_up_v2(on(ETCD_WAL_DIR="/wal"), paths, running=False, deferred=True)
    assert isinstance(backup, BackUpV2)
    assert (backup.source, backup.wal) == ("/backup/etcd-data-2.57-r1", "/backup/etcd-wal-2.57-r1")
    assert (backup.serves, backup.lists) == (False, "/backup/etcd-v2-keys-2.57-r1")
    assert fetched == FetchTree(name(0), "/backup/etcd-v2-2.57-r1", f"/reports/backup/{name(0)}-v2-before-force.tar.gz")


def test_with_quorum_the_members_own_directory_is_read() -> None:
    backup, _ = back_up_v2(on(ETCD_WAL_DIR="/wal"), PATHS, running=True)
    assert isinstance(backup, BackUpV2)
    assert (backup.source, backup.wal, backup.running) == ("/var/lib/etcd", "/wal", True)


def test_a_separate_wal_is_read_from_its_own_copy() -> None:
    backup, _ = back_up_v2(on(ETCD_WAL_DIR="/wal"), PATHS, running=False)
    assert isinstance(backup, BackUpV2)
    assert backup.wal == "/backup/etcd-wal-r1"


@pytest.mark.parametrize(("running", "wal"), [(True, "/var/lib/etcd/log"), (False, "/backup/etcd-data-r1/log")])
def test_a_wal_inside_the_data_directory_is_read_with_the_data(running: bool, wal: str) -> None:
    backup, _ = back_up_v2(on(ETCD_WAL_DIR="/var/lib/etcd/log"), PATHS, running=running)
    assert isinstance(backup, BackUpV2)
    assert backup.wal == wal


def test_nothing_is_done_without_the_v2_api_or_without_data() -> None:
    assert back_up_v2(facts(0), PATHS, running=False) == []
    emptied = replace(on(), machine=machine(0, has_wal=False))
    assert back_up_v2(emptied, PATHS, running=False) == []


@pytest.mark.parametrize("running", [False, True])
@pytest.mark.parametrize("backs_up", [False, True])
@pytest.mark.parametrize("wal", [{}, {"ETCD_WAL_DIR": "/wal"}])
def test_the_script_is_valid_bash(running: bool, backs_up: bool, wal: dict[str, str]) -> None:
    v2_facts = replace(SERVED, supports_backup=backs_up)
    backup = back_up_v2(on(v2_facts=v2_facts, **wal), PATHS, running=running)[0]
    done = subprocess.run(["bash", "-n"], input=backup.script(), capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert ('"etcdctl backup failed" etcdctl_backup' in backup.script()) == backs_up
    assert ("etcdctl backup" in backup.describe()) == backs_up


def test_space_and_tools_are_checked() -> None:
    here = on()
    need = 3 * here.machine.data_used + SANDBOX_BYTES

    def problems(**more: object) -> list[Problem]:
        return check_host(replace(here, machine=replace(here.machine, **more)), BACKUP)  # type: ignore[arg-type]

    assert problems(backup_free=need) == []
    [no_space], [no_tool] = problems(backup_free=need - 1), problems(missing=("unshare",))
    assert (no_space.code, "v2" in no_space.summary) == ("backup-no-space", True)
    assert (no_tool.code, "unshare" in no_tool.summary) == ("sandbox-tools-missing", True)


def test_an_etcdctl_without_the_v2_api_is_refused() -> None:
    assert check_host(on(v2_facts=V2(there=True)), BACKUP)[0].code == "etcdctl-lacks-v2"
    assert check_host(on(v2_facts=V2()), BACKUP) == []  # an image's etcdctl cannot be asked while its container is down


def test_etcd_2_is_refused_with_its_own_member_commands() -> None:
    old = replace(on(), machine=machine(0, etcd_version="2.3.8"))
    found = diagnose(inventory(lost=(1, 2)), survey(old, *(replace(leaderless(n), data=None) for n in (1, 2))))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert ("etcd-v2-only", name(0)) in [(problem.code, problem.host) for problem in found.problems]
    assert "`member remove ID` and `member add NAME URL`" in " ".join(found.advice)
    assert [problem.code for problem in check_host(old, BACKUP)] == ["etcd-version-unsupported"]


def test_a_quorum_that_only_the_v2_api_reports_is_never_forced() -> None:
    spoken = replace(leaderless(0), v2=replace(SERVED, health=("member a0 is healthy: got healthy result from x",)))
    found = diagnose(inventory(lost=(1, 2)), survey(spoken, *(replace(leaderless(n), data=None) for n in (1, 2))))
    assert (found.verdict, found.may_continue, found.settling) == (Verdict.UNPROVEN, False, True)
    [problem] = found.problems
    assert (problem.code, name(0) in problem.summary, "force" in problem.remedy) == ("v3-api-down", True, True)


def test_member_lists_that_disagree_are_reported() -> None:
    listed = members(0, 1, 2)
    same = tuple(V2Member(m.id, m.name, m.peer_urls) for m in listed)
    hosts = [replace(healthy(n), v2=replace(SERVED, members=same)) for n in (0, 1, 2)]
    assert not [line for line in diagnose(inventory(), survey(*hosts)).proof if "v2" in line]
    hosts[1] = replace(hosts[1], api=healthy_api(1, listed), v2=replace(SERVED, members=same[:2]))
    [line] = [line for line in diagnose(inventory(), survey(*hosts)).proof if "v2" in line]
    assert line.startswith("etcd-1.example.com: Member a2: the v2 API lists no")


@pytest.mark.parametrize(
    ("stderr", "log", "continues"),
    [
        ("panic: missing log entry", "", True),
        ("Error: 110: The request requires user authentication", "", True),
        ("cp: No space left on device", "", False),
        ("the sandbox etcd exited:", "create wal error: no space left on device", False),
    ],
)
def test_an_optional_part_may_fail_unless_the_disk_is_full(
    tmp_path: Path, stderr: str, log: str, continues: bool
) -> None:
    part = tmp_path / "part"
    part.mkdir()
    (tmp_path / "log").write_text(log, encoding="utf-8")
    script = f"""part={part} scratch={tmp_path}
drop() {{ rm -rf "$part"; return 1; }}
fails() {{ echo {shlex.quote(stderr)} >&2; return 1; }}
{v2.OPTIONAL}
optional reasons "it worked" true && ! optional reasons "it failed" fails && cat "$part/reasons"
"""
    done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False)
    assert (done.returncode == 0, part.exists()) == (continues, continues)
    assert done.stdout == (f"it failed: {stderr}\n" if continues else "")
    assert (stderr in done.stderr) != continues


def test_the_reason_for_a_missing_part_has_no_stack_trace(tmp_path: Path) -> None:
    trace = "panic: no database\n\ngoroutine 1 [running]:\n" + "etcd/f(0xc42)\n\t/etcd/f.go:7\n" * 7
    script = f"part={tmp_path}\n{OPTIONAL}fail() {{ printf %s '{trace}' >&2; false; }}\noptional reasons backup fail"
    subprocess.run(["bash", "-c", script], check=False)
    assert (tmp_path / "reasons").read_text() == "backup: panic: no database\n"
