"""What the later steps need is checked before the first change, or repaired."""

import os
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.common.problems import Problem
from requorum.etcd.tls.certificates import CertificateFile, Certificates
from requorum.hosts import operations
from requorum.hosts.changes.data_dir import GiveDirectory
from requorum.hosts.diagnosis.preflight.capacity import check_capacity, database_bytes
from requorum.hosts.diagnosis.preflight.hosts import check_host, check_image_version, check_storage
from requorum.hosts.diagnosis.preflight.requirements import check_sandbox, restore_tool_version
from requorum.hosts.facts import shell
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine import requirements
from requorum.hosts.facts.machine.requirements import Denied, Disk, Provisions
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.pod import Pod
from requorum.hosts.procedures.restore.preflight import check_restore_tool
from requorum.remote.probes.disk import Room
from requorum.remote.probes.space import SEGMENT
from tests.unit.builders import emptied, healthy, leaderless, machine, stopped
from tests.unit.made_certificates import certificate
from tests.unit.pods import POD, container_unit, pod_unit

BACKUP, SURVIVOR = PurePosixPath("/backup"), leaderless(0)
NEEDED = database_bytes(SURVIVOR) + 2 * SEGMENT


def codes(problems: list[Problem]) -> list[str]:
    return [problem.code for problem in problems]


def having(host: HostFacts, **values: object) -> HostFacts:
    return replace(host, machine=replace(host.machine, **values))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("program", "fetches", "package"),
    [("cmp", False, "diffutils"), ("tar", True, "tar"), ("tar", False, ""), ("openssl", True, ""), ("ip", True, "")],
)
def test_only_programs_that_this_run_needs_are_required(program: str, fetches: bool, package: str) -> None:
    problems = check_host(having(healthy(0), missing=(program,)), BACKUP, fetches=fetches)
    assert [problem.remedy.partition(".")[0] for problem in problems] == [f"Install {package}"] * bool(package)


@pytest.mark.parametrize(("peer_ca", "expected"), [("ca", []), ("other", ["programs-missing"])])
def test_openssl_is_required_if_peers_have_their_own_ca(peer_ca: str, expected: list[str]) -> None:
    pems = {
        "trusted-ca-file": certificate("ca"),
        "cert-file": certificate("leaf"),
        "peer-cert-file": certificate("leaf", peer_ca),
    }
    files = Certificates(tuple(CertificateFile(setting, "/file", True, pem) for setting, pem in pems.items()))
    assert codes(check_host(replace(having(healthy(0), missing=("openssl",)), certificates=files), BACKUP)) == expected


def test_forbidden_namespaces_are_reported() -> None:
    host = having(SURVIVOR, provisions=Provisions(sandbox_error="Operation not permitted"))
    assert codes(check_sandbox(host, "tests the snapshot")) == ["sandbox-unavailable"]


def test_dedicated_directories_are_repaired_and_shared_ones_refused() -> None:
    denied = (Denied("/disk/etcd", "own"), Denied("/disk", "parent"), Denied("/srv", "wal-parent", is_dedicated=False))
    host = having(emptied(1), provisions=Provisions(denied=denied))
    assert operations.etcd.give_directories(host) == [
        GiveDirectory(host.name, "/disk", "etcd", "u=rwx"),
        GiveDirectory(host.name, "/disk/etcd", "etcd"),
    ]
    [problem] = check_storage(host, SURVIVOR, keeps_data=False)
    assert "cannot write to /srv" in problem.summary
    assert check_storage(host, SURVIVOR, keeps_data=True) == []


def test_a_joiner_needs_its_user_and_access_to_the_data_that_it_keeps() -> None:
    host = having(stopped(1), wrong_owner="/var/lib/etcd/member", provisions=Provisions(unknown_user="etcd"))
    assert codes(check_storage(host, SURVIVOR, keeps_data=True)) == ["data-permissions", "etcd-user-missing"]


@pytest.mark.parametrize(("directory_owner", "expected"), [(0, "1001"), (101001, "")])
def test_a_containers_user_gets_only_a_directory_of_root(directory_owner: int, expected: str) -> None:
    host = having(emptied(1), provisions=Provisions((Disk("data", 1, directory_owner, Room(NEEDED)),)))
    text = POD.manifest.text.replace("\nspec:\n", "\nspec:\n  securityContext: {runAsUser: 1001}\n")
    container = replace(container_unit(), exec_start="/usr/bin/docker run --user 1001:0 IMAGE")
    for unit in (container, pod_unit(pod=Pod(manifest.parse(text, "etcd.yaml")))):
        assert unit.advisor.owner(replace(host, unit=unit)) == expected
    assert operations.etcd.give_directories(replace(host, unit=container_unit())) == []


@pytest.mark.parametrize(
    ("other", "wal_used", "expected"),
    [
        (Disk("backup", 2, 0, Room(0)), 0, ""),
        (Disk("backup", 1, 0, Room(NEEDED)), 0, "the backup of its own data"),
        (Disk("wal", 2, 0, Room(SEGMENT)), 0, "The WAL directory"),
        (Disk("wal", 2, 0, Room(SEGMENT)), SEGMENT, ""),
        (Disk("wal", 2, 0, Room(0)), 3 * SEGMENT, "the old WAL"),
        (Disk("wal", 2, 0, Room(NEEDED, free_inodes=3)), 0, "3 free inodes"),
    ],
)
def test_space_is_added_up_per_file_system(other: Disk, wal_used: int, expected: str) -> None:
    found = Provisions((Disk("data", 1, 0, Room(NEEDED)), other), wal_used=wal_used)
    problems = check_capacity(having(stopped(1), data_free=NEEDED, provisions=found), SURVIVOR)
    assert [expected in problem.summary for problem in problems] == [True] * bool(expected)


@pytest.mark.parametrize(
    ("etcd", "etcdctl", "etcdutl", "tool", "problems"),
    [
        ("3.6.5", "3.6.5", "", "", ["etcdutl-missing"]),
        ("3.6.5", "3.6.5", "3.5.16", "", ["etcdutl-missing"]),
        ("3.6.5", "3.6.5", "3.6.4", "3.6.4", []),
        ("3.5.16", "3.5.16", "", "3.5.16", []),
        ("3.5.16", "3.3.25", "", "3.3.25", ["version-found-late"]),
    ],
)
def test_an_images_restore_tool_is_the_one_that_was_run(
    etcd: str, etcdctl: str, etcdutl: str, tool: str, problems: list[str]
) -> None:
    versions = machine(0, etcd_version=etcd, etcdctl_version=etcdctl, etcdutl_version=etcdutl)
    host = replace(SURVIVOR, unit=pod_unit(), machine=versions)
    assert (restore_tool_version(host), codes(check_restore_tool(host, bumps=True))) == (tool, problems)
    assumed = having(host, etcdutl_version="", tools_assumed=True)
    host, assumed = (replace(f, machine=replace(f.machine, missing=("ip",))) for f in (host, assumed))  # no sandbox
    # A survivor is bumped with any restore tool, however old.
    assert codes(check_image_version(host, assumed, joins=False, restores=True)) == ([] if tool else problems)
    assert codes(check_image_version(host, assumed, joins=False)) == ([] if tool else ["version-found-late"])


@pytest.fixture
def disk() -> Iterator[Path]:
    """A directory that every user can enter, with `data` as root:1001 0770."""
    if os.geteuid() != 0:
        pytest.skip("Only root can try another user's access.")
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        subprocess.run(["install", "-d", "-g", "1001", "-m", "770", f"{name}/data"], check=True)
        yield Path(name)


def probed(data: Path, wal: Path, *, image: bool = False) -> Provisions:
    """Run the survey's shell code for the user 1001."""
    setup = f"""data={data} wal={wal} backup={data} user=1001 shown=Group=1001
of_image() {{ {str(image).lower()}; }}
nearest() {{ near=$1; while [ ! -d "$near" ]; do near=$(dirname "$near"); done; }}"""
    script = setup + shell.NEEDED + requirements._DISKS + requirements._ACCESS
    return requirements.parse(
        subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False).stdout
    )


@pytest.mark.parametrize(("user", "owner", "more"), [("1001", 0, []), ("1001", 1001, []), ("1001:7", 0, ["data"])])
def test_a_container_gets_a_new_wal_disk_but_no_working_directory(
    disk: Path, user: str, owner: int, more: list[str]
) -> None:
    os.chown(disk / "data", owner, -1)
    (disk / "new").mkdir(mode=0o755)
    host = having(emptied(1), provisions=probed(disk / "data", disk / "new/wal", image=True))
    host = replace(host, unit=replace(container_unit(), exec_start=f"/usr/bin/docker run --user {user} IMAGE"))
    given = [(one.path, one.owner) for one in operations.etcd.give_directories(host)]
    assert given == [(str(disk / name), "1001") for name in (*more, "new", "new/wal")]


@pytest.mark.parametrize("parent", ["/mnt", "/media"])
def test_the_usual_parents_of_mount_points_are_shared_even_if_empty(parent: str) -> None:
    script = f"data=; find() {{ :; }}{shell.NEEDED}{requirements._ACCESS}use_of {parent}; use_of {parent}/disk"
    assert subprocess.check_output(["bash", "-c", script], text=True).split() == ["shared", "dedicated"]


@pytest.mark.parametrize(("owner", "expected"), [("1001", []), ("0", ["data-permissions"])])
def test_a_joiner_may_reach_its_data_through_a_group(disk: Path, owner: str, expected: list[str]) -> None:
    data, wal = disk / "data", disk / "data/member/wal"
    subprocess.run(["install", "-d", "-o", owner, wal.parent, wal], check=True)
    host = having(stopped(1), wrong_owner=str(data), provisions=probed(data, wal))
    assert codes(check_storage(host, SURVIVOR, keeps_data=True)) == expected


def test_a_shared_directory_above_the_data_must_be_opened_by_the_operator():
    host = having(stopped(1), provisions=Provisions(denied=(Denied("/srv", "parent", is_dedicated=False),)))
    [problem] = check_storage(host, SURVIVOR, keeps_data=True)
    assert (problem.code, problem.host) == ("data-permissions", host.name)
    assert "chmod a+x /srv" in problem.remedy
