"""Recoveries of an etcd that runs as a static pod on OpenShift masters."""

import pytest

from lab import Lab, masters, pods, wait
from lab.spec import Host
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.image_runtimes import (
    assert_recovered,
    files,
    lost_hosts,
    remove_etcd_containers,
    survivor_of,
)
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import assert_outcome, broken, run


@pytest.fixture
def lab(labs: Labs) -> Lab:
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    return lab


def set_times(lab: Lab, *hosts: Host, **seconds: float) -> None:
    """Shorten the node service's timings and restart it. The restart leaves containers running."""
    text = str(pods.timing(**seconds).content)
    for host in hosts:
        lab.run(host, f"mkdir -p $(dirname /{pods.TIMING}) && cat > /{pods.TIMING}", stdin=text)
        lab.run(host, f"systemctl restart {pods.UNIT}")


def with_parked_manifest(lines: set[str]) -> set[str]:
    """Return the `files` of an emptied host after --abort: its original manifest is in the stopped directory."""
    active, parked = f"/{pods.FOLDER}/etcd.yaml ", f"/{pods.STOPPED}/etcd.yaml "
    return {"pods-stopped", *(line.replace(active, parked) for line in lines)}


def test_all_manifests_were_moved_out_beforehand(lab: Lab) -> None:
    """No container is left to show the etcd version, and the plan depends on the survivor's.

    Step 20 extracts etcd from the image and stops the run. The rerun plans with the known version.
    """
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    for host in (*lost_hosts(lab), survivor_of(lab)):  # Without the survivor, emptied hosts would bootstrap a cluster.
        lab.run(host, f"mkdir -p /{pods.STOPPED} && mv /{pods.FOLDER}/etcd.yaml /{pods.STOPPED}/")
        remove_etcd_containers(lab, [host])
    remove_etcd_containers(lab, [host.short for host in lab.hosts])  # A container may have started late.
    assert_outcome(run(lab, "--plan"), exit=0, outcome="plan", verdict="lost")
    assert_outcome(run(lab), exit=1, outcome="failed", verdict="lost", problems=["version-found-late"])
    assert_recovered(lab, run(lab), writes, before, verdict="lost")


def test_no_probe_kills_the_survivor_until_an_abort_restores_the_manifests(lab: Lab) -> None:
    """No emptied peer is running either, so none can bootstrap a cluster."""
    broken(lab, lost_hosts(lab), "destroyed")
    before = files(lab)
    survivor = survivor_of(lab)
    set_times(lab, lab.host(survivor), probe_delay=2, probe_period=1, backoff_first=1)
    kill(lab, before=At(step="back_up_data"))

    def has_outlived_probe() -> bool:
        return int(lab.run(survivor, "ps -o etimes= -C etcd", check=False).stdout or 0) > 20

    wait.until(has_outlived_probe, "etcd has run for longer than the probe would allow", 60)
    assert [lab.run(host, "pidof etcd", check=False).stdout for host in lost_hosts(lab)] == ["", ""]
    pid_without_probe = lab.run(survivor, "pidof etcd").stdout

    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    assert pid_without_probe not in lab.run(survivor, "pidof etcd", check=False).stdout
    for host, lines in files(lab).items():
        original = set(before[host])
        assert set(lines) == (original if host == survivor else with_parked_manifest(original)), host


@pytest.mark.bump_revision(False)
def test_resume_on_masters_that_have_rebooted(lab: Lab) -> None:
    """No API server starts without quorum, so the node service stops no pod, and Requorum signals etcd itself.

    A fenced, emptied pod leaves no container and no log, so its etcd version must have been recorded earlier.
    Without a bump, the pod is forced through etcd.conf.
    """
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed", reboot_survivor=True)
    set_times(lab, *lab.hosts, backoff_first=1, backoff_most=10)  # The real back-off lasts minutes.
    kill(lab, after=At(step="remove_survivor_probe", change="EditManifest"))
    fenced = lost_hosts(lab)[0]
    lab.reboot(fenced)
    remove_etcd_containers(lab, [fenced])
    assert_recovered(lab, run(lab), writes, before, verdict="lost")
