"""`check` tries what a recovery needs. The namespaces and mounts are real; etcd and Docker are fakes."""

import os
import shlex
from pathlib import Path, PurePosixPath

import pytest

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import TOOLS
from requorum.hosts.recovery import trials
from tests.unit.builders import facts, machine
from tests.unit.hosts.runtimes.hardened_host import HARDENED
from tests.unit.hosts.runtimes.versioned_images import CONTAINER_HOST
from tests.unit.local_shell import LocalShell, stand_in

pytestmark = [
    pytest.mark.always,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root: the test mounts file systems"),
]


def failures(directory: Path, host: HostFacts, fault: str) -> dict[str, str]:
    """Run the trials after the shell code `fault`, and assert that they leave nothing behind."""
    stand_in(directory, "etcd", f"echo etcd Version: {host.machine.etcd_version}")
    stand_in(directory, "etcdctl", "")
    stand_in(directory, "systemctl", "exit 1")
    stand_in(directory, "docker", '[ "$*" = "ps --quiet" ]')
    command = shlex.quote(trials.command(host, PurePosixPath("/srv/requorum/backups")))
    result = LocalShell(directory, alone=True).run(
        f"{HARDENED}cd {directory}\n{fault}\nbash -c {command} && leftovers >&2"
    )
    assert (result.exit, result.stderr) == (0, "")
    errors = trials.parse(result.stdout)
    return {need: trials.describe(host, need, error).code for need, error in errors.items()}


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ("", {}),
        ("mount -n -o remount,size=4k /var/lib; echo > /var/lib/full", {"state": "path-not-writable"}),
        ("export TMPDIR=/usr/lib", {"state": "path-not-writable"}),
        ("mount -n -o remount,ro /srv", {"backup": "path-not-writable"}),
        ("cp systemctl ip", {"sandbox": "sandbox-unavailable"}),
        ("install -d -o 1234 /var/lib/etcd; chmod 700 etcd", {"sandbox": "sandbox-unavailable"}),
    ],
    ids=["noexec only", "full", "no temporary files", "read-only backups", "no loopback", "etcd runs only as root"],
)
def test_a_service(tmp_path: Path, fault: str, expected: dict[str, str]) -> None:
    assert failures(tmp_path, facts(0), fault) == expected


def test_an_image_needs_a_place_unless_the_host_has_its_version(tmp_path: Path) -> None:
    assert failures(tmp_path, CONTAINER_HOST, "") == {}
    assert failures(tmp_path, CONTAINER_HOST, "cp etcdctl etcd")["tools"] == "tools-cannot-run"
    assert "tools" not in failures(tmp_path, CONTAINER_HOST, "cp etcdctl etcd; allow /opt")


def test_the_sandbox_runs_programs_from_a_directory_that_its_user_cannot_enter(tmp_path: Path) -> None:
    extracted = f"""allow /root; chmod 700 /root; cp etcd etcdctl /root; echo > /root/image
mkdir /var/lib/requorum; ln -s /root {TOOLS}; install -d -o 1234 /var/lib/etcd
leftovers() {{ ls /srv; }}; export etcd_image=IMAGE"""
    assert failures(tmp_path, facts(0), extracted) == {}


def test_the_sandbox_runs_a_containers_etcd_despite_a_noexec_backup_directory(tmp_path: Path) -> None:
    assert (
        failures(tmp_path, facts(0), "install -d -o 1234 /var/lib/etcd; export etcd_path=/proc/$$/root$PWD/etcd") == {}
    )


def test_the_engine_must_respond(tmp_path: Path) -> None:
    assert failures(tmp_path, CONTAINER_HOST, "cp systemctl docker") == {"engine": "docker-not-running"}


def test_a_missing_etcdutl_is_noted() -> None:
    [note] = trials.requirement_notes(facts(0, machine=machine(0, etcd_version="3.6.4")))
    assert "needs its etcdutl to restore a snapshot" in note
