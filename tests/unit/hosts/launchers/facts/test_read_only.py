"""A definition that is read-only by design gets the data-only runtime. A failed file system is still named."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.diagnosis.preflight.hosts import _check_access
from requorum.hosts.facts.machine import system
from requorum.hosts.launchers.facts import service
from requorum.hosts.launchers.facts.observed import RECORD, launcher_of
from requorum.hosts.runtimes.registry import parse_unit
from tests.unit.builders import facts
from tests.unit.etcd.units import unit, variables
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import MEMBER, SYSTEM, found_on
from tests.unit.hosts.runtimes.data_only_hosts import in_container
from tests.unit.local_shell import LocalShell, stand_in

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root: the test mounts file systems")
STORE = "/nix/store/1q7k"


@pytest.fixture
def host(tmp_path_factory: pytest.TempPathFactory) -> FakeSystemdHost:
    host = FakeSystemdHost(tmp_path_factory.mktemp("host"))
    host.state("etcd.service", "failed", "enabled")
    return host


def link_into_store(host: FakeSystemdHost, path: str) -> None:
    host.link(path, f"{host.root}{STORE}")


def is_data_only(host: FakeSystemdHost) -> bool:
    launcher = launcher_of(found_on(host).conf)
    assert launcher is None or launcher.start == "systemctl start etcd.service"
    return launcher is not None


@pytest.mark.parametrize(
    ("linked", "content"),
    [(SYSTEM, {f"{STORE}/etcd.service": MEMBER}), (f"{SYSTEM}/etcd.service", {STORE: MEMBER})],
    ids=["all units", "one unit"],
)
def test_unit_in_a_store_is_only_stopped_and_started(host, linked, content) -> None:
    host.write(content)
    link_into_store(host, linked)
    assert is_data_only(host)


def test_settings_in_a_store_are_not_edited(host: FakeSystemdHost) -> None:
    definition = unit("EnvironmentFile=/etc/kv.env", "ExecStart=/opt/kv/bin/etcd")
    host.write({f"{SYSTEM}/etcd.service": definition, STORE: variables()})
    link_into_store(host, "/etc/kv.env")
    assert is_data_only(host)


def test_fenced_host_keeps_the_runtime_that_has_fenced_it(host: FakeSystemdHost) -> None:
    host.write({f"{SYSTEM}/etcd.service": MEMBER, RECORD: ""})
    assert not is_data_only(host)
    host.write({f"{found_on(host).conf.data_dir}/proxy": ""})
    assert is_data_only(host)


def test_unit_that_a_release_has_fenced_in_a_store_can_be_unfenced(host: FakeSystemdHost) -> None:
    host.write({f"{STORE}/etcd.service": MEMBER, f"{STORE}/etcd.service.d/requorum-fence.conf": "[Unit]\n"})
    link_into_store(host, SYSTEM)
    assert not is_data_only(host)


DELIBERATE = f"mount -n --bind {SYSTEM} {SYSTEM} && mount -n -o remount,bind,ro {SYSTEM}"
FAILED = f"mount -n -t tmpfs -o ro failed {SYSTEM}"


def run_after(tmp_path: Path, mounts: str, script: str, *, is_data_only: bool) -> str:
    """Run a script in a namespace whose /etc/systemd and /var/lib are empty."""
    stand_in(tmp_path, "systemctl", "echo UnitFileState=disabled; echo LoadState=loaded")
    known = {"etcd_unit": "etcd.service", "etcd_launcher": "unit" if is_data_only else "", "etcd_own_unit": "yes"}
    known["etcd_data_dir"] = str(tmp_path)
    empty = f"mount -n -t tmpfs a /etc/systemd && mount -n -t tmpfs b /var/lib && mkdir {SYSTEM}"
    result = LocalShell(tmp_path, alone=True, variables=known).run(f"{empty} && {mounts} || exit\n{script}")
    assert result.stdout, result.stderr
    return result.stdout


def survey(tmp_path: Path, mounts: str, *, is_data_only: bool = False, backup: str = "") -> system.Machine:
    command = system.command(backup or str(tmp_path / "backup"), versions=False)
    return system.parse(run_after(tmp_path, mounts, command, is_data_only=is_data_only), facts(0).machine)


@needs_root
@pytest.mark.parametrize(
    ("mounts", "is_by_design"),
    [(DELIBERATE, True), (FAILED, False), (f"{DELIBERATE} && mount -n -o remount,ro /var/lib", False)],
    ids=["mount", "file system", "state too"],
)
def test_remount_is_advised_only_after_a_fault(tmp_path: Path, mounts: str, is_by_design: bool) -> None:
    machine = survey(tmp_path, mounts)
    assert (SYSTEM in machine.read_only_by_design, SYSTEM in machine.read_only) == (is_by_design, not is_by_design)
    [problem] = _check_access(replace(facts(0), machine=machine))
    assert problem.code == "path-not-writable"
    assert ("remount" in problem.remedy, "start_command" in problem.remedy) == (not is_by_design, is_by_design)


@needs_root
@pytest.mark.parametrize(
    ("damage", "place"),
    [
        ("mount -n -t tmpfs -o ro failed /var/lib/backup", "/var/lib/backup"),
        ("rmdir /var/lib/backup && touch /var/lib/backup", "/var/lib/backup"),
        ("mount -n -t tmpfs -o ro failed {data}", "{data}"),
        (
            "mount -n -t tmpfs failed /var/lib/disk && mkdir /var/lib/disk/wal && touch /var/lib/disk/wal/0.wal && "
            "mount -n -o remount,ro /var/lib/disk && ln -s /var/lib/disk {data}/member",
            "{data}/member/wal",
        ),
    ],
    ids=["backup", "backup is a file", "data", "behind a link"],
)
def test_an_unwritable_place_is_found(tmp_path: Path, damage: str, place: str) -> None:
    mounts = f"mkdir /var/lib/backup /var/lib/disk && {damage.format(data=tmp_path)}"
    assert survey(tmp_path, mounts, backup="/var/lib/backup").unwritable == (place.format(data=tmp_path),)


@needs_root
@pytest.mark.parametrize("mounts", [DELIBERATE, FAILED])
def test_data_only_runtime_neither_needs_the_unit_directory_nor_enables_a_unit_there(tmp_path, mounts) -> None:
    assert survey(tmp_path, mounts, is_data_only=True).unwritable == ()
    assert parse_unit(run_after(tmp_path, mounts, service.COMMAND, is_data_only=True)).file_state == ""
    assert parse_unit(run_after(tmp_path, "true", service.COMMAND, is_data_only=True)).file_state == "disabled"


@needs_root
def test_backup_on_an_immutable_system_goes_elsewhere(tmp_path: Path) -> None:
    machine = survey(tmp_path, DELIBERATE, is_data_only=True, backup=f"{SYSTEM}/backup")
    [problem] = _check_access(replace(in_container(facts(0)), machine=machine))
    assert "backup.directory" in problem.remedy
    assert "remount" not in problem.remedy
