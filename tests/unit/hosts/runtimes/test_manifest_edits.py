"""Save and edit a pod's manifest and await its restart, with bash in a temporary root directory."""

import os
import subprocess
import time
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST
from requorum.hosts.launchers.containers.pod import Pod
from requorum.hosts.launchers.facts.runtime import MANIFEST
from requorum.hosts.runtimes.static_pod.changes import AwaitPod, SaveManifest
from requorum.run.change import ChangeFailedError
from tests.unit.builders import facts
from tests.unit.hosts.runtimes.rooted_shell import HOST, Rooted, sha256
from tests.unit.pods import POD, pod_unit


@pytest.fixture
def host(tmp_path: Path) -> Rooted:
    return Rooted(tmp_path)


def test_stale_saved_manifest_is_replaced(host: Rooted) -> None:
    """An earlier recovery left it because a host never came back, and a playbook has rewritten the manifest since."""
    host.put(SAVED_MANIFEST, "stale\n")
    at, kept = host.put(MANIFEST, "a\nprobe\n"), host.root / SAVED_MANIFEST.lstrip("/")
    change = SaveManifest(HOST, MANIFEST, sha256("a\nprobe\n"))
    assert change.do(host)
    assert kept.read_text() == "a\nprobe\n"
    at.write_text("a\n")
    assert not change.do(host), "repeated after the edit"
    assert kept.read_text() == "a\nprobe\n"
    kept.unlink()
    with pytest.raises(ChangeFailedError, match="has changed since it was read"):
        change.do(host)
    assert not kept.exists()


def test_simulated_save_records_the_current_manifest() -> None:
    stale = Pod(POD.manifest, replace(POD.manifest, text="stale\n"))
    found = SaveManifest(HOST, MANIFEST, POD.manifest.sha256).after(facts(0, unit=pod_unit(pod=stale)))
    assert found.unit.pod is not None
    assert found.unit.pod.original == POD.manifest


def test_restart_of_an_edited_pod_is_awaited(host: Rooted) -> None:
    """The old process is also identified by its start time, because process IDs are reused."""
    ticks = int(Path("/proc/self/stat").read_text().rpartition(")")[2].split()[19])
    same, other = AwaitPod(HOST, os.getpid(), ticks), AwaitPod(HOST, os.getpid(), ticks + 1)
    for change, lives, holds in ((same, True, False), (other, True, True), (other, False, False)):
        (host.root / "lives").unlink(missing_ok=True)
        if lives:
            host.put("lives")
        assert (host.run(f"holds() {{\n{change.test()}\n}}\nholds", seconds=10).exit == 0) == holds


@pytest.mark.parametrize(("may_stay", "age", "holds"), [(True, 90, True), (True, 5, False), (False, 90, False)])
def test_edit_that_restores_the_last_seen_manifest_needs_no_restart(
    host: Rooted, may_stay: bool, age: int, holds: bool
) -> None:
    """A run was killed right after an edit. The abort that restores the manifest must not wait for a restart."""
    ticks = int(Path("/proc/self/stat").read_text().rpartition(")")[2].split()[19])
    edited = time.time() - age
    os.utime(host.put(MANIFEST, "pod"), (edited, edited))
    host.put("lives")
    # This process may have started after the edit, so pretend that it started at boot.
    change = AwaitPod(HOST, os.getpid(), ticks, may_stay)
    script = change.test().replace("- old_pod_ticks * 1000", "- 0 * 1000")
    assert (host.run(f"holds() {{\n{script}\n}}\nholds", seconds=10).exit == 0) == holds


@pytest.mark.parametrize(("edited", "holds"), [(-0.5, True), (0.5, False)])
def test_pod_started_after_the_edit_counts_as_restarted(host: Rooted, edited: float, holds: bool) -> None:
    """A run resumed just after a kill must not wait for a restart that has already happened."""
    with subprocess.Popen(["sleep", "20"]) as pod:
        ticks = int(Path(f"/proc/{pod.pid}/stat").read_text().rpartition(")")[2].split()[19])
        at = time.time() + edited
        os.utime(host.put(MANIFEST, "pod"), (at, at))
        change = AwaitPod(HOST, pod.pid, ticks, may_stay=True)
        assert (host.run(f"holds() {{\n{change.test()}\n}}\nholds", seconds=10).exit == 0) == holds
        pod.kill()
