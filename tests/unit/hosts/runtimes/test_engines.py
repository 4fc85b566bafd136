"""Docker's daemon must not start etcd by itself."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts import operations
from requorum.hosts.diagnosis.health import boot_state_note
from requorum.hosts.runtimes.engines import START_ALONE, DisableRestarts
from requorum.run.change import ChangeFailedError
from tests.unit.builders import facts
from tests.unit.etcd.quadlets import ENVIRONMENT, quadlet
from tests.unit.etcd.units import LAYOUTS, parsed
from tests.unit.hosts.runtimes.extraction import extract_script
from tests.unit.hosts.runtimes.rooted_shell import HOST, Rooted
from tests.unit.local_shell import stand_in
from tests.unit.pods import container_unit

CHANGE = DisableRestarts(HOST, "kv")


def docker_host(root: Path, state: str, *, dormant: bool = False, version: str = "Docker version 26") -> Rooted:
    """Return a host whose fake Docker reports `state` for the container. It logs what would reach the daemon."""
    host = Rooted(root)
    host.put("state", f"{state}\n")
    host.put("ran")
    script = f"""cd {root}; [ "$1" != --version ] || exec echo {version}
echo "$1" >> ran
case $1 in
  container) cat state;;
  update) ! rm exiting 2>/dev/null || {{ echo 'Cannot update container 1: container not running' >&2; exit 1; }}
    sed -i 's/^[a-z-]* /no /' state;;
  stop) sed -i s/true/false/ state;;
esac"""
    stand_in(root / "bin", "docker", script)
    if dormant:
        stand_in(root / "bin", "systemctl", '[ "$*" = "is-active -q docker.socket" ]')
    return host


@pytest.mark.parametrize(("layout", "more"), [("docker in a script", [CHANGE]), ("docker with yaml", [])])
def test_only_a_container_with_a_restart_policy_needs_the_change(layout: str, more: list[DisableRestarts]) -> None:
    host = replace(facts(0, unit=container_unit()), conf=parsed(LAYOUTS[layout][1]))
    assert operations.etcd.stop(host)[1:] == more
    assert operations.fence.fence_host(host)[3:] == more


def test_a_restart_policy_in_the_unit_of_openshift_is_found() -> None:
    unit = replace(container_unit(), exec_start="/usr/bin/docker run --name etcd_container --restart always IMAGE")
    assert operations.etcd.stop(facts(0, unit=unit))[1:] == [DisableRestarts(HOST, "etcd_container")]


@pytest.mark.parametrize("state", ["always false", "on-failure true", "no true"])
def test_the_policy_is_removed_and_the_container_stopped(tmp_path: Path, state: str) -> None:
    host = docker_host(tmp_path, state)
    assert CHANGE.do(host)
    assert (tmp_path / "state").read_text() == "no false\n"
    assert not CHANGE.do(host)


def test_a_container_that_is_just_exiting_loses_its_policy_too(tmp_path: Path) -> None:
    host = docker_host(tmp_path, "always true")
    host.put("exiting")
    assert CHANGE.do(host)
    assert (tmp_path / "state").read_text() == "no false\n"
    assert (tmp_path / "ran").read_text().count("update") == 2


def test_nothing_is_needed_without_the_container_or_with_podman(tmp_path: Path) -> None:
    assert not CHANGE.do(docker_host(tmp_path, "Error: No such container: kv"))
    assert not CHANGE.do(docker_host(tmp_path, "always false", version="podman version 4"))


def test_a_dormant_docker_is_not_woken_to_remove_the_policy(tmp_path: Path) -> None:
    with pytest.raises(ChangeFailedError, match=START_ALONE):
        CHANGE.do(docker_host(tmp_path, "always false", dormant=True))
    assert (tmp_path / "ran").read_text() == ""


def test_a_dormant_docker_is_not_woken_to_extract_the_tools(tmp_path: Path) -> None:
    result = docker_host(tmp_path, "", dormant=True).run(extract_script(), seconds=20)
    assert (result.exit, f"\n  {START_ALONE}\n" in result.stderr) == (1, True), result.stderr
    assert (tmp_path / "ran").read_text() == ""


@pytest.mark.parametrize(("install", "is_verified"), [("[Install]\nWantedBy=multi-user.target", True), ("", False)])
def test_the_quadlet_file_shows_whether_etcd_starts_at_boot(install: str, is_verified: bool) -> None:
    """`systemctl is-enabled` reports `generated` in both cases."""
    unit = replace(container_unit(), file_state="generated")
    host = replace(facts(0, unit=unit), conf=quadlet(f"{ENVIRONMENT}{install}"))
    assert (boot_state_note(host) == "") == is_verified
