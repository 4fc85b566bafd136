"""A survivor's etcd is running but may not start at boot. The recovery enables it or warns, and no step fails."""

from collections.abc import Callable

import pytest

from lab import Lab, masters, pods
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, left_behind, run, written

Labs = Callable[..., Lab]


@pytest.mark.parametrize(
    ("topology", "unit"),
    [("external", "etcd.service"), ("static-pod", pods.UNIT)],
)
def test_disabled_survivor_is_enabled(labs: Labs, topology: str, unit: str) -> None:
    """etcd was started by hand or by a cluster manager. The plan shows that it will be enabled, and step 61 enables it."""
    lab = labs(topology=topology)
    if topology == "static-pod":
        masters.wait_ready(lab)
    survivor, *lost = lab.hosts
    lab.run(survivor, f"systemctl disable {unit}")
    checked = run(lab, "checks/")
    assert checked.exit == 1, checked.output
    assert f"FAILED   17  {survivor.name}: etcd starts at boot" in checked.output, checked.output
    writes = written(lab)
    lab.break_hosts([host.short for host in lost], "destroyed")
    planned = run(lab, "--plan")
    assert planned.exit == 0, planned.output
    assert f"systemctl enable {unit}" in planned.report.read_text(encoding="utf-8")
    says = [
        "3 of 3 members",
        *(["`oc exec` cannot save a snapshot without quorum"] if topology == "static-pod" else []),
    ]
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="lost", says=says)
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def test_unclear_boot_state_is_only_a_warning(labs: Labs) -> None:
    """Another unit may start one that is `enabled-runtime`, `static` or `linked`, so step 61 must not fail for it."""
    lab = labs()
    lab.run("etcd-0", "systemctl disable etcd && systemctl enable --runtime etcd")
    checked = run(lab, "checks/")
    assert checked.exit == 0, checked.output
    warning = "`systemctl is-enabled etcd` reports enabled-runtime"
    assert warning in checked.flat
    writes = written(lab)
    lab.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members", warning])
    assert_cluster_complete(lab, writes)
