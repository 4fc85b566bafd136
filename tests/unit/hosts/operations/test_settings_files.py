"""Edit, back up and restore settings that are spread over several files. The changes really run, in a temporary directory."""

import json
import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath
from typing import Any

import pytest

from requorum.etcd.config import env_file
from requorum.etcd.config.editable import foreign_edits
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.unit import UnitSource
from requorum.hosts import operations
from requorum.hosts.changes.backup import CopyTree
from requorum.hosts.changes.data_dir import CreateDataDir
from requorum.hosts.changes.files import RemoveUnfinished
from requorum.hosts.changes.settings import EditSettings, ReloadSettings
from requorum.hosts.diagnosis.preflight.capacity import check_quota
from requorum.hosts.diagnosis.preflight.hosts import check_host, check_joinable
from requorum.hosts.diagnosis.wording import etcdctl
from requorum.hosts.facts import marker
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.backup import BackupPaths, copy_of
from requorum.hosts.procedures.abort.rules import rollback_actions
from requorum.hosts.recovery.fixtures.baseline import HostBaseline
from requorum.remote.script import UNLISTED
from requorum.run.change import Change, ChangeFailedError
from tests.unit.builders import emptied, healthy, leaderless, machine, name, peer, recovery_marker, stopped
from tests.unit.hosts.diagnosis.preflight.sized_members import GIB, of_size
from tests.unit.hosts.recovery.fixtures.aborting_run import aborting
from tests.unit.local_shell import LocalShell, stand_in

pytestmark = pytest.mark.always

SECRET = "hunter2-s3cret"
ALL = ",".join(f"m{n}={peer(n)}" for n in range(3))
BACKUP = PurePosixPath("/backup")


def parsed(texts: Mapping[str, str]) -> EtcdConfig:
    """Return the settings of the unit among these files."""
    return UnitSource("etcd.service", tuple(path for path in texts if "/etcd.service" in path), version="3.5.16").parse(
        texts
    )


def flagged(flags: str) -> EtcdConfig:
    return parsed({"/etc/systemd/system/etcd.service": f"[Service]\nExecStart=/usr/bin/etcd {flags}\n"})


@dataclass
class Machine:
    """A host with flags in its unit, variables in a file behind a symlink, and no /etc/etcd."""

    root: Path
    shell: LocalShell
    paths: BackupPaths
    marked: marker.Marker | None = None
    drop_ins: dict[str, str] = field(default_factory=dict)

    @property
    def unit(self) -> Path:
        return self.root / "system/etcd.service"

    @property
    def variables(self) -> Path:
        return self.root / "etcd.env"

    @property
    def reloads(self) -> int:
        return (self.root / "systemctl.log").read_text().count("daemon-reload")

    def facts(self) -> HostFacts:
        conf = parsed({str(path): path.read_text() for path in (self.unit, self.variables)} | self.drop_ins)
        return replace(stopped(0), conf=conf, marker=self.marked)

    def apply(self, changes: Iterable[Change]) -> None:
        for change in changes:
            change.do(self.shell)

    def begin(self) -> None:
        """Write the marker, and make the backup."""
        self.marked = marker.parse(operations.marker.marker_for(self.facts(), recovery_marker()).text())
        self.apply(operations.backup.back_up_configuration(self.facts(), self.paths))

    def baseline(self) -> HostBaseline:
        run: Any = aborting(self.root, self.facts())
        run.remotes = {name(0): self.shell}
        baseline = HostBaseline(run, name(0))
        baseline.backup = self.paths
        return baseline

    def state(self) -> list[object]:
        return [(path.read_bytes(), path.stat().st_mode, path.is_symlink()) for path in (self.unit, self.variables)]


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    monkeypatch.setattr(operations.backup, "CONFIGURATION", PurePosixPath(tmp_path / "etc-etcd"))
    (tmp_path / "systemctl.log").touch()
    fakes = stand_in(tmp_path / "bin", "systemctl", f'echo "$*" >> {tmp_path}/systemctl.log; echo LoadState=loaded')
    host = Machine(tmp_path, LocalShell(fakes), BackupPaths(PurePosixPath(tmp_path / "backup"), "r1", None))
    host.unit.parent.mkdir()
    host.unit.write_text(
        f"[Service]\nEnvironmentFile={host.variables}\nExecStart=/usr/bin/etcd --name m0 --data-dir /var/lib/etcd \\\n"
        f"  --initial-cluster-token {SECRET} --initial-cluster-state new\n"
    )
    real = tmp_path / "real.env"
    real.write_text(
        f'ETCD_INITIAL_CLUSTER="{ALL}"\nETCDCTL_USER=root:{SECRET}\nETCD_INITIAL_ADVERTISE_PEER_URLS={peer(0)}\n'
        f"ETCD_KEY_FILE={tmp_path}/server.key\nETCD_CERT_FILE={tmp_path}/not-issued-yet.crt\n"
    )
    real.chmod(0o640)
    host.variables.symlink_to(real)
    (tmp_path / "key-2026").write_text("key")
    (tmp_path / "key-2026").chmod(0o600)
    (tmp_path / "server.key").symlink_to("key-2026")
    return host


def test_each_setting_is_edited_where_it_is_written(host: Machine) -> None:
    unit, variables = host.unit.read_text(), host.variables.read_text()
    planned = host.facts()
    changes = operations.etcd.list_only_itself(planned)
    host.apply(changes)
    assert host.unit.read_text() == unit.replace("state new", "state existing")
    assert host.variables.read_text() == variables.replace(ALL, f"m0={peer(0)}")
    assert (host.variables.is_symlink(), host.variables.stat().st_mode & 0o777, host.reloads) == (True, 0o640, 1)
    for change in changes:
        planned = change.after(planned)
    assert planned.conf == host.facts().conf


def test_the_plan_shows_both_edits_and_no_secret(host: Machine) -> None:
    shown = "\n".join(change.describe() for change in operations.etcd.list_only_itself(host.facts()))
    assert f'-ETCD_INITIAL_CLUSTER="{ALL}"\n+ETCD_INITIAL_CLUSTER="m0={peer(0)}"' in shown
    assert " --initial-cluster-state existing\n" in shown
    assert shown.endswith("systemctl daemon-reload")
    assert SECRET not in shown


def test_an_edit_of_a_file_with_a_secret_stays_off_the_command_line(tmp_path: Path) -> None:
    path, shell = tmp_path / "etcd.service", LocalShell()
    path.write_text(old := f"--a one --token {SECRET} --b two\n")
    assert EditSettings(name(0), str(path), new := f"--a 1 --token {SECRET} --b 2\n", before=old).do(shell)
    assert path.read_text() == new
    assert [UNLISTED in script for script in shell.asked] == [True]


def test_a_run_that_was_killed_before_the_reload_is_completed(host: Machine) -> None:
    host.apply(operations.etcd.list_only_itself(host.facts())[:-1])
    assert host.reloads == 0
    host.apply(operations.etcd.list_only_itself(host.facts()))
    assert host.reloads == 1


def test_an_environment_file_needs_no_reload(host: Machine) -> None:
    [edit] = operations.etcd.list_members(host.facts(), healthy(0, healthy(0).members[:2]))
    assert edit.writes == str(host.variables)


def test_a_reload_fails_if_systemd_rejects_the_unit(tmp_path: Path) -> None:
    shell = LocalShell(stand_in(tmp_path, "systemctl", "echo LoadState=bad-setting"))
    with pytest.raises(ChangeFailedError, match="LoadState=bad-setting"):
        ReloadSettings(name(0), "etcd.service").do(shell)


def test_a_new_file_never_replaces_another(tmp_path: Path) -> None:
    path = tmp_path / "etcd.service.d/members.conf"
    assert EditSettings(name(0), str(path), "one\n").do(LocalShell())
    with pytest.raises(ChangeFailedError, match="created outside Requorum"):
        EditSettings(name(0), str(path), "two\n").do(LocalShell())
    assert path.read_text() == "one\n"


@pytest.mark.parametrize("has_directory", [False, True])
def test_the_backup_has_the_settings_and_the_files_they_refer_to(host: Machine, has_directory: bool) -> None:
    if has_directory:
        (host.root / "etc-etcd").mkdir()
        (host.root / "etc-etcd/ca.key").write_text("ca")
    host.begin()
    backup = Path(host.paths.configuration)
    for path in (host.unit, host.variables, host.root / "server.key"):
        copy = Path(copy_of(str(path), host.paths.configuration))
        assert (copy.read_bytes(), copy.lstat().st_mode) == (path.read_bytes(), path.stat().st_mode)
    assert (backup / "ca.key").exists() == has_directory
    assert len((backup / "SHA256SUMS").read_text().splitlines()) == 3 + has_directory
    assert backup.stat().st_mode & 0o777 == 0o700


def test_no_backup_is_complete_without_a_file_of_settings(host: Machine) -> None:
    changes = operations.backup.back_up_configuration(host.facts(), host.paths)
    host.unit.unlink()
    with pytest.raises(ChangeFailedError, match=r"etcd\.service"):
        host.apply(changes)
    assert os.listdir(host.paths.directory) == []


@pytest.mark.parametrize("applied", [0, 1, 2, 3])
def test_an_abort_restores_every_file_after_a_kill_at_any_point(host: Machine, applied: int) -> None:
    original = host.state()
    host.begin()
    host.apply(operations.etcd.list_only_itself(host.facts())[:applied])
    baseline, reloads = host.baseline(), host.reloads
    assert baseline.problems() == []
    assert sum(action.startswith("Restore /") for action in rollback_actions(host.facts())) == min(applied, 2)
    host.apply(operations.backup.restore_configuration(host.facts(), host.paths, baseline.conf))
    assert (host.state(), host.reloads) == (original, reloads + 1)
    assert baseline.original.changed_files(host.facts().conf) == []


def test_a_drop_in_that_the_operator_adds_later_blocks_no_abort(host: Machine) -> None:
    host.begin()
    host.apply(operations.etcd.list_only_itself(host.facts()))
    host.drop_ins = {f"{host.unit}.d/quota.conf": "[Service]\nEnvironment=ETCD_QUOTA_BACKEND_BYTES=9\n"}
    assert host.baseline().problems() == []
    original = host.baseline().conf
    assert (original.get("initial-cluster"), original.get("quota-backend-bytes")) == (ALL, "9")


def test_an_abort_reloads_a_unit_that_has_only_an_address() -> None:
    unit = f"[Service]\nEnvironmentFile=/e\nExecStart=/usr/bin/etcd --listen-peer-urls {peer(0)}\n"
    conf = parsed({"/etcd.service": unit, "/e": f"ETCD_INITIAL_CLUSTER={ALL}\nETCD_INITIAL_CLUSTER_STATE=new\n"})
    changes = operations.backup.restore_configuration(
        replace(stopped(0), conf=conf), BackupPaths(BACKUP, "r1", None), conf
    )
    assert changes == [ReloadSettings(name(0), "etcd.service")]


def test_an_abort_refuses_to_overwrite_another_edit(host: Machine) -> None:
    host.begin()
    host.apply(operations.etcd.list_only_itself(host.facts()))
    host.unit.write_text(host.unit.read_text() + "Restart=always\n")
    [problem] = host.baseline().problems()
    assert problem.code == "abort-file-edited"
    assert f"diff {copy_of(str(host.unit), host.paths.configuration)} {host.unit}" in problem.remedy


@pytest.mark.parametrize("is_missing", [False, True])
def test_an_abort_refuses_a_damaged_backup(host: Machine, is_missing: bool) -> None:
    host.begin()
    host.apply(operations.etcd.list_only_itself(host.facts()))
    copy = Path(copy_of(str(host.variables), host.paths.configuration))
    copy.write_text("ETCD_NAME=other\n")
    if is_missing:
        copy.unlink()
    assert [problem.code for problem in host.baseline().problems()] == ["abort-backup-unusable"]


def test_an_abort_removes_a_file_that_the_recovery_created(host: Machine) -> None:
    host.begin()
    created, facts = host.root / "created.conf", host.facts()
    created.touch()
    assert host.marked is not None
    assert host.marked.found is not None
    found = replace(host.marked.found, files=(*host.marked.found.files, (str(created), "")))
    facts = replace(facts, marker=replace(host.marked, found=found))
    host.apply(operations.backup.restore_configuration(facts, host.paths, facts.conf))
    assert not created.exists()


def test_an_abort_removes_an_unfinished_write_next_to_a_link_target(host: Machine) -> None:
    host.begin()
    left = host.root / "real.env.requorum.new-a1b2c3"
    left.touch()
    removal = operations.marker.remove_marker_after_abort(host.facts())[0]
    assert isinstance(removal, RemoveUnfinished)
    assert replace(removal, places=()).do(host.shell)
    assert not left.exists()


def test_a_value_that_was_changed_and_changed_back_is_our_own_edit(host: Machine) -> None:
    host.variables.write_text(host.variables.read_text().replace(",", ",\\\n"))
    original = host.facts().conf
    for members in (f"m0={peer(0)}", ALL):
        host.apply(operations.etcd.change_settings(host.facts(), {"initial-cluster": members}))
    assert foreign_edits(host.facts().conf, original, original.texts) == []


def test_with_all_settings_in_etcd_conf_the_marker_and_the_backup_have_the_first_format() -> None:
    unit = f'[Service]\nEnvironmentFile={env_file.PATH}\nExecStart=/usr/bin/etcd --name="${{ETCD_NAME}}"\n'
    conf = parsed({"/usr/lib/systemd/system/etcd.service": unit, env_file.PATH: leaderless(0).conf.text})
    facts = replace(leaderless(0), conf=conf)
    found = json.loads(operations.marker.marker_for(facts, recovery_marker()).text())["found"]
    assert list(found) == ["etcd", "enabled", "fenced", "data", "written", "conf"]
    assert found["conf"] == leaderless(0).conf.sha256
    assert operations.backup.back_up_configuration(facts, BackupPaths(BACKUP, "r1", None)) == [
        CopyTree(name(0), "/etc/etcd", "/backup/etcd-config-r1")
    ]


def test_a_missing_data_directory_is_created_for_a_joiner(tmp_path: Path) -> None:
    joiner = replace(emptied(1), machine=machine(1, has_wal=False, data_exists=False))
    assert check_joinable(joiner, leaderless(0), ()) == []
    create = operations.etcd.move_member_aside(joiner, "r1")[0]
    assert create == CreateDataDir(name(1), "/var/lib/etcd", "etcd")
    path = tmp_path / "etcd/default"
    assert CreateDataDir(name(1), str(path), tmp_path.owner()).do(LocalShell())
    assert (path.stat().st_mode & 0o777, os.listdir(path.parent)) == (0o700, ["default"])


def test_a_lone_member_may_use_every_default_but_a_joiner_needs_a_peer_url() -> None:
    host = replace(healthy(1), conf=flagged("--data-dir /var/lib/etcd"))
    assert "config-setting-missing" not in [problem.code for problem in check_host(host, BACKUP)]
    [problem] = check_joinable(host, healthy(0), ())
    assert "does not set --initial-advertise-peer-urls. No other host can reach its default" in problem.summary


def test_the_quota_is_raised_where_it_is_written() -> None:
    survivor = replace(of_size(3 * GIB, leaderless(0)), conf=flagged(f"--quota-backend-bytes {GIB}"))
    [problem] = check_quota(survivor, survivor)
    assert f"In /etc/systemd/system/etcd.service, set `--quota-backend-bytes={8 * GIB}`" in problem.remedy
    assert "\n  systemctl daemon-reload\n" in problem.remedy
    assert problem.remedy.endswith("rerun with --quota SIZE.")


def test_advice_calls_etcdctl_where_it_is() -> None:
    conf = parsed({"/etcd.service": "[Service]\nExecStart=/opt/kv/etcd\n"})
    assert etcdctl(conf, "defrag") == "  ETCDCTL_API=3 /opt/kv/etcdctl defrag --endpoints=http://localhost:2379"
    assert etcdctl(flagged(""), "defrag").startswith("  ETCDCTL_API=3 etcdctl defrag")


@pytest.mark.parametrize(
    ("service", "other"),
    [
        ("ExecStart=/usr/bin/etcd --discovery-srv=example.com", ""),
        ("ExecStart=/usr/bin/etcd --discovery-srv example.com --name m0", ""),
        ("EnvironmentFile=/other\nExecStart=/usr/bin/etcd", 'ETCD_DISCOVERY="https://example.com/1"\n'),
        ("EnvironmentFile=/other\nExecStart=/usr/bin/etcd $ARGS", 'ARGS="--discovery-srv example.com --name m0"\n'),
        ("ExecStart=/usr/bin/etcd --config-file /other", "discovery-srv: example.com\n"),
    ],
)
def test_discovery_is_turned_off_with_the_first_member_list(service: str, other: str) -> None:
    """etcd exits with "multiple discovery or bootstrap flags are set" if it has both."""
    original = parsed({"/etcd.service": f"[Service]\n{service}\n", "/other": other})
    facts = replace(stopped(0), conf=original)
    for change in operations.etcd.list_only_itself(facts):
        facts = change.after(facts)
    assert facts.conf.get("initial-cluster")
    assert facts.conf.get("discovery") == facts.conf.get("discovery-srv") == ""
    assert foreign_edits(facts.conf, original, original.texts) == []
