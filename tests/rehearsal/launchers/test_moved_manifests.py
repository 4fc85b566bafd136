"""An operator or a playbook has moved static pod manifests, before a recovery or during one."""

from collections.abc import Callable

from lab import Lab, masters, pods
from requorum.hosts.launchers.facts.runtime import ASIDE
from tests.rehearsal.helpers.hazards import put
from tests.rehearsal.helpers.image_runtimes import (
    MANIFEST,
    assert_recovered,
    files,
    given,
    lost_hosts,
    remove_exited_containers,
    survivor_of,
)
from tests.rehearsal.helpers.openshift_masters import assert_masters_serve
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, broken, left_behind, run
from tests.rehearsal.helpers.sabotage import sabotaged

Labs = Callable[..., Lab]


def test_all_manifests_were_moved_out_beforehand(labs: Labs) -> None:
    """No container is left to show the etcd version, and the plan depends on the survivor's.

    Step 20 extracts etcd from the image and stops the run. The rerun plans with the known version.
    """
    lab = given(labs, "static-pod")
    before = files(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    for host in (*lost_hosts(lab), survivor_of(lab)):  # without the survivor, emptied hosts would bootstrap a cluster
        lab.run(host, lab.runtime.stop, timeout=120)
    remove_exited_containers(lab, [host.short for host in lab.hosts])
    for mode in ("--preconditions", "--plan"):
        dry_run = run(lab, mode)
        assert dry_run.exit == 0, dry_run.output
        assert "is not known yet" in dry_run.report.read_text(encoding="utf-8")
    first = run(lab)
    says = ["[version-found-late]", "Run the same command again to make a new plan."]
    assert_outcome(first, exit=1, outcome="failed", verdict="lost", says=says)
    done = run(lab)
    assert_recovered(lab, done, writes, before, verdict="lost")


def test_missing_manifest_is_refused_despite_a_packaged_unit(labs: Labs) -> None:
    """`etcd.service` is disabled but not masked. It would be a second etcd, so the run explains how to find the manifest."""
    lab = given(labs, "static-pod")
    before, survivor = files(lab), survivor_of(lab)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    for host in lost_hosts(lab):  # without the survivor they would bootstrap a cluster
        lab.run(host, lab.runtime.stop, timeout=120)
    unit = "[Service]\nExecStart=/usr/bin/etcd\n[Install]\nWantedBy=multi-user.target\n"
    lab.run(survivor, lab.runtime.stop, timeout=120)
    lab.run(survivor, f"mv {ASIDE} /root/ && rmdir $(dirname {ASIDE}); systemctl unmask etcd")
    put(lab, survivor, "/usr/lib/systemd/system/etcd.service", unit)
    lab.run(survivor, "systemctl daemon-reload")
    done = run(lab)
    says = ["[manifest-missing]", "It was moved elsewhere", "Do not unmask or start etcd.service."]
    assert_outcome(done, exit=6, outcome="refused", verdict="unproven", says=says)
    lab.run(survivor, f"mkdir -p $(dirname {ASIDE}) && mv /root/etcd.yaml {ASIDE}")
    lab.run(survivor, "rm /usr/lib/systemd/system/etcd.service; systemctl mask etcd")
    first = run(lab)  # may stop to plan again, because no container shows the survivor's etcd version
    done = first if first.exit == 0 else run(lab)
    assert_recovered(lab, done, writes, before, verdict="lost")


def test_api_and_controllers_were_moved_out_with_etcd(labs: Labs) -> None:
    """OpenShift's documentation says to move all manifests. etcd recovers first, the API server once they are back."""
    lab = given(labs, "static-pod")
    writes = broken(lab, lost_hosts(lab), "destroyed")
    moved = [f"/{pods.FOLDER}/{name}.yaml" for name in ("apiserver", "controller")]
    for host in lab.hosts:
        lab.run(host, f"mkdir -p /{pods.STOPPED}; mv {' '.join(moved)} /{pods.STOPPED}/")
    first = run(lab)
    move_back = [f"mv {one.replace(pods.FOLDER, pods.STOPPED)} /{pods.FOLDER}/" for one in moved]
    assert_outcome(first, exit=1, outcome="failed", verdict="lost", says=move_back)
    assert_cluster_complete(lab, writes)
    for host in lab.hosts:
        lab.run(host, f"{'; '.join(move_back)}; rmdir /{pods.STOPPED}")
    masters.wait_ready(lab)
    # On a busy machine, the restored liveness probes may kill the pods, which then wait in back-off.
    lab.wait_healthy(within=300)
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert_masters_serve(lab, list(lab.hosts), [], "after")


def test_manifest_recreated_on_a_fenced_host_is_refused(labs: Labs) -> None:
    """A playbook recreates the manifest that a recovery moved out, so etcd runs again. Runs refuse until one is removed."""
    lab = given(labs, "static-pod")
    before, lost = files(lab), lost_hosts(lab)
    writes = broken(lab, lost, "destroyed")
    killed = sabotaged(
        lab, {"point": f"test_stop_survivor[{lab.host(survivor_of(lab)).name}] change 1", "how": "before"}
    )
    assert killed.returncode == -9, killed.stdout
    parked = "/etc/origin/node/pods-stopped-requorum/etcd.yaml"
    lab.run(lost[0], f"cp -a {parked} {MANIFEST}")
    found = files(lab)
    for arguments in ((), ("--abort",)):
        done = run(lab, *arguments)
        assert done.exit == 6, done.output
        assert f"{lab.host(lost[0]).name}: There are two etcd manifests." in done.flat, done.output
        assert f"A recovery moved one to {parked}, and the node service runs {MANIFEST}." in done.flat
        assert f"A playbook has probably recreated {MANIFEST}" in done.flat
        assert files(lab) == found
    lab.run(lost[0], f"mv {MANIFEST} /root/")
    remove_exited_containers(lab, lost)
    assert_recovered(lab, run(lab), writes, before, verdict="lost")
