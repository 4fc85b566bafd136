"""The changes, problems and advice of each runtime."""

from dataclasses import replace
from pathlib import PurePosixPath

import pytest

from requorum.etcd.config import env_file
from requorum.hosts import operations
from requorum.hosts.changes.backup import SaveSnapshot
from requorum.hosts.changes.config import SetForce
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.changes.service import DisableEtcd, EnableEtcd, ReloadUnits, StartEtcd, StopEtcd
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift.facts import Master
from requorum.hosts.clients.openshift.snapshot import SaveSnapshotByOc
from requorum.hosts.diagnosis.health import boot_state_note, check_no_leftovers, check_starts_at_boot
from requorum.hosts.diagnosis.preflight.hosts import check_host
from requorum.hosts.diagnosis.preflight.runtime import runtime_conflicts
from requorum.hosts.diagnosis.preflight.start_failures import down_reasons
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Baseline
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST
from requorum.hosts.launchers.containers.pod import Pod
from requorum.hosts.launchers.facts.runtime import ASIDE, MANIFEST, PARKED
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.procedures.abort.rules import rollback_actions
from requorum.hosts.runtimes.static_pod import probe as pod_probe
from requorum.hosts.runtimes.static_pod.changes import (
    AwaitPod,
    EditManifest,
    ParkManifest,
    SaveManifest,
    StartPod,
)
from requorum.hosts.runtimes.static_pod.probe import probe_needs_all_members
from requorum.run.unknown import MissingFactError
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    conf,
    data,
    emptied,
    facts,
    healthy,
    healthy_api,
    inventory,
    machine,
    members,
    name,
    parse_sourced,
    process,
    recovery_marker,
    survey,
    unit,
    unreachable,
)
from tests.unit.hosts.runtimes.image_hosts import CONTAINER_HOST, POD_HOST
from tests.unit.pods import BARE, POD, container_unit, pod_unit

ONE, NODE = name(0), "origin-node.service"
UNIT = "etcd_container.service"
FENCE = f"/etc/systemd/system/{UNIT}.d/requorum-fence.conf"
GUARD = f"/etc/systemd/system/{UNIT}.d/requorum-force.conf"
STOP = StopEtcd(ONE, unit=UNIT, container="etcd_container")
START = StartEtcd(ONE, unit=UNIT, poll=True)


def runtime_obstacles(host):
    return host.advisor.obstacles(host)


def found(*, starts: bool = True, fenced: bool = False) -> Baseline:
    return Baseline("active" if starts else "inactive", "enabled", fenced, True, starts, "0" * 64)


def marked(facts: HostFacts, was: Baseline) -> HostFacts:
    return replace(facts, marker=replace(recovery_marker(), found=was))


def test_container_is_controlled_through_its_unit() -> None:
    assert operations.etcd.stop(CONTAINER_HOST) == [STOP]
    assert operations.etcd.start_joiner(CONTAINER_HOST, facts(1)) == [EnableEtcd(ONE, UNIT), START]
    drop_in, reload, stop = operations.fence.fence_host(CONTAINER_HOST)
    assert isinstance(drop_in, WriteFile)
    assert (drop_in.path, reload, stop) == (FENCE, ReloadUnits(ONE, FENCE, True), STOP)
    assert operations.fence.unfence_host(CONTAINER_HOST) == [RemoveFile(ONE, FENCE), ReloadUnits(ONE, FENCE, False)]


def test_pod_is_forced_through_etcd_conf() -> None:
    start = StartPod(ONE, NODE)
    parked = operations.fence.fence_host(POD_HOST)
    assert operations.etcd.force_new_cluster(POD_HOST) == [*parked, SetForce(ONE, True), start]
    assert operations.etcd.clear_start_path(POD_HOST) == [SetForce(ONE, False)]
    forced = replace(POD_HOST, processes=(process(forced=True),))
    assert operations.etcd.restart_without_force(forced) == [
        SetForce(ONE, False),
        *operations.etcd.stop(POD_HOST),
        start,
    ]


def test_reboot_cannot_start_a_forced_container() -> None:
    """The unit is enabled, so etcd.conf forces only behind a guard that needs a file under /run."""
    fence, reload, armed, force, start = operations.etcd.force_new_cluster(CONTAINER_HOST)[3:]
    assert isinstance(fence, WriteFile)
    assert isinstance(armed, WriteFile)
    assert (fence.path, armed.path) == (GUARD, "/run/requorum-force")
    assert fence.content.endswith("[Unit]\nAssertPathExists=\nAssertPathExists=/run/requorum-force\n")
    assert (reload, force, start) == (ReloadUnits(ONE, GUARD, True), SetForce(ONE, True), START)
    gone = [SetForce(ONE, False), RemoveFile(ONE, GUARD), ReloadUnits(ONE, GUARD, False), RemoveFile(ONE, armed.path)]
    assert operations.etcd.clear_start_path(CONTAINER_HOST) == gone
    left = replace(CONTAINER_HOST, unit=replace(CONTAINER_HOST.unit, drop_ins=(FENCE, GUARD)), processes=())
    assert (left.unit.fenced, left.fenced) == (True, False), "the guard overrides the fence until it is removed"
    assert operations.fence.fence_host(left) == [*gone, *operations.fence.fence_host(CONTAINER_HOST)]


def test_static_pod_is_controlled_through_its_manifest() -> None:
    assert operations.etcd.stop(POD_HOST) == operations.fence.fence_host(POD_HOST) == [ParkManifest(ONE, NODE)]
    assert operations.etcd.start_joiner(POD_HOST, facts(1)) == [StartPod(ONE, NODE)]
    assert operations.fence.unfence_host(POD_HOST) == [], "moving the manifest back would start etcd"


def test_abort_moves_the_manifest_back_if_etcd_was_running() -> None:
    parked = marked(facts(0, unit=pod_unit(PARKED), processes=()), found())
    assert operations.fence.restore_fence(parked) == []
    assert operations.etcd.restore_run_state(parked) == [StartPod(ONE, NODE, serves=False)]


def test_abort_does_not_start_an_emptied_pod() -> None:
    """It would bootstrap a new cluster. Its manifest goes where OpenShift's documentation puts it."""
    parked = marked(facts(0, unit=pod_unit(PARKED), processes=()), found(starts=False))
    assert operations.fence.restore_fence(parked) == [ParkManifest(ONE, NODE, ASIDE)]
    assert operations.etcd.restore_run_state(parked) == []


BRACES = "spec:\n  containers: [{name: etcd, command: [source, /etc/etcd/etcd.conf], livenessProbe: {exec: {command: [a]}}}]\n"


def test_unremovable_probe_is_reported_before_any_change() -> None:
    """Otherwise it would show only after the host was fenced or the survivor stopped."""
    host = facts(0, unit=pod_unit(pod=Pod(manifest.parse(BRACES, MANIFEST))))
    (problem,) = runtime_obstacles(host)
    assert f"{MANIFEST}, line 2: livenessProbe must be in block style" in problem.summary
    assert problem.code == "probe-not-removable"
    assert runtime_obstacles(facts(0, unit=pod_unit(pod=BARE))) == runtime_obstacles(POD_HOST) == []
    with pytest.raises(MissingFactError, match=r"removed from .*line 2: livenessProbe must"):
        pod_probe.remove_probe(host)


def test_probe_is_removed_from_the_parked_manifest() -> None:
    """The survivor is never restarted while emptied peers are running."""
    assert pod_probe.remove_probe(facts(0, unit=pod_unit(), processes=(process(started=77),))) == [
        SaveManifest(ONE, PARKED, POD.manifest.sha256),
        EditManifest(ONE, PARKED, POD.manifest.without_probe, POD.manifest.text),
    ]


@pytest.mark.parametrize(
    "host",
    [facts(0, unit=pod_unit(pod=BARE)), facts(0), facts(0, unit=container_unit())],
    ids=["already removed", "a service", "a container"],
)
def test_nothing_to_do_without_a_probe(host: HostFacts) -> None:
    assert pod_probe.remove_probe(host) == []


def test_probe_is_restored_byte_for_byte() -> None:
    running = facts(0, unit=pod_unit(pod=BARE), processes=(process(started=77),))
    assert pod_probe.restore_probe(running) == [
        EditManifest(ONE, MANIFEST, POD.manifest.text, BARE.manifest.text),
        AwaitPod(ONE, 100, 77, may_stay=True),
        RemoveFile(ONE, SAVED_MANIFEST),
    ]
    assert pod_probe.restore_probe(POD_HOST) == []


def test_plan_restores_a_probe_that_two_steps_remove() -> None:
    """The second removal is already applied, so it must not replace the simulated original."""
    host = surveyed = facts(0, unit=pod_unit())
    for change in pod_probe.remove_probe(surveyed) * 2:
        host = change.after(host)
    assert pod_probe.restore_probe(host)[0] == EditManifest(
        ONE, MANIFEST, POD.manifest.text, POD.manifest.without_probe
    )


def test_interruption_before_the_edit_only_removes_the_saved_copy() -> None:
    kept = replace(POD, original=POD.manifest)
    assert pod_probe.restore_probe(facts(0, unit=pod_unit(PARKED, pod=kept))) == [RemoveFile(ONE, SAVED_MANIFEST)]


def test_other_edits_to_the_manifest_are_kept() -> None:
    theirs = replace(BARE.manifest, text=BARE.manifest.text.replace("rhel7/etcd:3.2.26", "rhel7/etcd:3.2.32"))
    edit = pod_probe.restore_probe(facts(0, unit=pod_unit(pod=replace(BARE, manifest=theirs))))[0]
    assert isinstance(edit, EditManifest)
    assert edit.content == POD.manifest.text.replace("rhel7/etcd:3.2.26", "rhel7/etcd:3.2.32")


def test_manifest_without_a_place_for_the_probe_is_refused() -> None:
    torn = replace(BARE.manifest, text="kind: Pod\n")
    with pytest.raises(MissingFactError, match="with other edits"):
        pod_probe.restore_probe(facts(0, unit=pod_unit(pod=replace(BARE, manifest=torn))))


def test_snapshot_of_a_pod_on_a_master_goes_through_the_api() -> None:
    config = master_config.parse("etcdClientInfo:\n  urls:\n  - https://etcd-0.example.com:2379\n")
    place = BackupPaths(PurePosixPath("/backup"), "r1", None)
    on_master = with_clients(POD_HOST, Master(config))
    [saved] = operations.backup.save_snapshot(on_master, place, "after")
    folder = "/backup/etcd-snapshot-after-r1"
    assert saved == SaveSnapshotByOc(ONE, folder, "https://etcd-0.example.com:8443", "/var/lib/etcd")
    for host in (POD_HOST, CONTAINER_HOST, with_clients(facts(0), Master(config))):
        assert operations.backup.save_snapshot(host, place, "after") == [SaveSnapshot(ONE, folder)]


@pytest.mark.parametrize(
    ("declared", "host", "expected", "code"),
    [
        ("service", POD_HOST, f"etcd.runtime to service, but etcd runs as a static-pod: "
         f"its manifest is {MANIFEST}", "runtime-mismatch"),
        ("static-pod", CONTAINER_HOST, "runs as a container: etcd_container.service runs a container", "runtime-mismatch"),
        ("container", facts(0), "runs as a service: etcd.service runs it", "runtime-mismatch"),
        ("auto", facts(0, unit=pod_unit(other_units=("etcd.service",))),
         "but etcd.service is also active or enabled", "runtime-duplicate"),
        ("auto", facts(0, unit=pod_unit(strays=("/etc/origin/node/pods/etcd.yaml.bak",))),
         "etcd.yaml.bak is a second", "manifest-duplicate"),
        ("auto", facts(0, unit=pod_unit(other_manifests=(PARKED,))), f"A recovery moved one to {PARKED}", "manifest-over-fence"),
    ],
)  # fmt: skip
def test_runtime_conflict_is_refused(declared: str, host: HostFacts, expected: str, code: str) -> None:
    [problem] = runtime_conflicts([host], declared)
    assert problem.code == code
    assert expected in problem.summary
    assert problem.remedy
    etcd = replace(inventory().etcd, runtime=declared)  # type: ignore[arg-type]
    verdict = diagnose(replace(inventory(), etcd=etcd), survey(host, healthy(1), healthy(2)))
    assert (verdict.verdict, verdict.may_continue) == (Verdict.UNPROVEN, False)


@pytest.mark.parametrize(("at", "further"), [(MANIFEST, (ASIDE,)), (PARKED, (ASIDE,))])
def test_old_copy_set_aside_by_an_operator_is_no_conflict(at: str, further: tuple[str, ...]) -> None:
    assert runtime_conflicts([facts(0, unit=pod_unit(at, other_manifests=further))], "auto") == []


def test_advice_on_which_of_two_manifests_to_remove() -> None:
    """On a fenced host, never the one that the recovery parked. Otherwise a member keeps its running manifest."""
    host = facts(0, unit=pod_unit(other_manifests=(PARKED,)))
    [fenced] = runtime_conflicts([replace(host, marker=recovery_marker())], "auto")
    [unfenced] = runtime_conflicts([host], "auto")
    assert f"mv {MANIFEST} /root/" in fenced.remedy
    assert f"mv {PARKED}" not in fenced.remedy
    assert "If this host is listed" in unfenced.remedy
    assert f"mv {PARKED} /root/" in unfenced.remedy
    # The recovery does not know the member that `kubeadm join` has added since.
    [joined] = runtime_conflicts([replace(host, marker=recovery_marker(), api=healthy(0).api)], "auto")
    assert f"mv {PARKED} /root/" in joined.remedy
    assert "old data" not in joined.remedy


@pytest.mark.parametrize(("declared", "host"), [("auto", POD_HOST), ("static-pod", POD_HOST), ("service", facts(0))])
def test_matching_runtime_is_no_conflict(declared: str, host: HostFacts) -> None:
    assert runtime_conflicts([host], declared) == []


@pytest.mark.parametrize("host", [POD_HOST, CONTAINER_HOST, facts(0)], ids=["pod", "container", "service"])
def test_each_runtime_passes_the_preflight_check(host: HostFacts) -> None:
    assert check_host(host, PurePosixPath("/backup")) == []


@pytest.mark.parametrize(
    ("host", "expected", "code"),
    [
        (facts(0, unit=pod_unit(node="inactive")), f"{NODE} is inactive. Only this service starts", "node-service-inactive"),
        (facts(0, unit=replace(pod_unit(), exec_start="exec etcd")),
         f"{MANIFEST} does not read /etc/etcd/etcd.conf.\nRequorum found no other settings", "config-not-read"),
        (facts(0, unit=replace(container_unit(), exec_start="docker run I")),
         "etcd.conf.\nRequorum found no other settings", "config-not-read"),
        (facts(0, unit=container_unit(), conf=conf(0, ETCD_DEBUG='"x"')), "line 8, has quotes", "config-quoted-value"),
        (facts(0, unit=pod_unit(), conf=parse_sourced("A=1 ETCD_FORCE_NEW_CLUSTER=0")),
         "sets ETCD_FORCE_NEW_CLUSTER.", "config-sets-force"),
    ],
)  # fmt: skip
def test_runtime_obstacle_is_reported(host: HostFacts, expected: str, code: str) -> None:
    [problem] = runtime_obstacles(host)
    assert problem.code == code
    assert expected in str(problem)


def test_quotes_matter_only_to_docker() -> None:
    quoted = conf(0, ETCD_DEBUG='"x"')
    assert runtime_obstacles(facts(0, unit=pod_unit(), conf=quoted)) == runtime_obstacles(facts(0, conf=quoted)) == []
    assert any(
        problem.code == "config-quoted-value" for problem in down_reasons(facts(0, unit=container_unit(), conf=quoted))
    )


def test_pod_in_back_off_is_judged_by_its_data() -> None:
    """The liveness probe has killed it. It has no process, but no data is lost."""
    waiting = pod_unit(state="activating/no process yet: starting, or in back-off")
    hosts = [facts(n, unit=waiting, data=data(n), processes=()) for n in (0, 1)]
    verdict = diagnose(inventory(), survey(*hosts, replace(emptied(2), unit=waiting)))
    assert verdict.verdict is Verdict.RESTARTABLE
    lost = diagnose(inventory(), survey(hosts[0], *(replace(emptied(n), unit=waiting) for n in (1, 2))))
    assert (lost.verdict, lost.survivor) == (Verdict.LOST, ONE)


@pytest.mark.parametrize(
    ("pod", "server", "needs_all"),
    [
        (POD, "3.4.23", True),  # the container's etcdctl version is unknown
        (POD, "3.3.0", True),
        (POD, "3.2.26", False),
        (replace(POD, etcdctl_version="3.2.26"), "3.4.23", False),
        (replace(POD, etcdctl_version="3.10.1"), "3.2.26", True),
        (replace(POD, manifest=replace(POD.manifest, probes_cluster=False)), "3.4.23", False),
        (BARE, "3.4.23", False),
    ],
)
def test_probe_that_needs_all_members_is_recognized(pod: Pod, server: str, needs_all: bool) -> None:
    host = facts(0, unit=pod_unit(pod=pod), machine=replace(machine(0), etcd_version=server))
    assert probe_needs_all_members(host) == needs_all
    assert not probe_needs_all_members(facts(0))


def test_strict_probe_is_removed_from_a_running_pod_and_the_restart_awaited() -> None:
    host = facts(0, unit=pod_unit(), data=data(0), processes=(process(),))
    assert pod_probe.remove_probe_while_running(host) == [
        SaveManifest(ONE, MANIFEST, POD.manifest.sha256),
        EditManifest(ONE, MANIFEST, POD.manifest.without_probe, POD.manifest.text),
        AwaitPod(ONE, host.processes[0].pid, host.processes[0].started),
    ]
    content = replace(host, unit=pod_unit(pod=replace(POD, etcdctl_version="3.2.26")))
    for other in (content, facts(0)):
        assert pod_probe.remove_probe_while_running(other) == []
    braces = (
        "spec: {containers: [{name: etcd, livenessProbe: {exec: {command: [etcdctl, cluster-health]}}, image: x}]}\n"
    )
    with pytest.raises(MissingFactError, match=f"can be removed from {MANIFEST}"):
        pod_probe.remove_probe_while_running(replace(host, unit=pod_unit(pod=Pod(manifest.parse(braces, MANIFEST)))))


def test_removed_probe_is_pending_once_all_members_are_present() -> None:
    bare = healthy(0, unit=pod_unit(pod=BARE))
    whole = diagnose(inventory(), survey(bare, healthy(1, unit=pod_unit()), healthy(2, unit=pod_unit())))
    assert whole.verdict is Verdict.UNFINISHED
    assert any("liveness probe has yet to be restored" in line for line in whole.proof)
    alone = replace(bare, api=healthy_api(0, members(0)))
    gone = diagnose(inventory(lost=(1, 2)), survey(alone, unreachable(1), unreachable(2)))
    assert gone.verdict is Verdict.HEALTHY


def test_leftovers_are_reported() -> None:
    left = check_no_leftovers(facts(0, unit=pod_unit(PARKED, pod=BARE, forced=True), processes=()))
    assert {one.code for one in left} == {"recovery-leftover"}
    assert any(PARKED in str(problem) for problem in left)
    assert any(SAVED_MANIFEST in str(problem) for problem in left)
    assert any(env_file.PATH in str(problem) for problem in left)
    assert check_no_leftovers(POD_HOST) == check_no_leftovers(CONTAINER_HOST) == []


def test_boot_problems() -> None:
    assert check_starts_at_boot(POD_HOST) == check_starts_at_boot(CONTAINER_HOST) == []
    assert PARKED in check_starts_at_boot(facts(0, unit=pod_unit(PARKED), processes=()))[0].summary
    disabled = replace(pod_unit(), file_state="disabled")
    assert "origin-node.service is not enabled" in check_starts_at_boot(facts(0, unit=disabled))[0].summary
    assert [one.code for one in check_starts_at_boot(facts(0, unit=disabled))] == ["not-started-at-boot"]
    assert "etcd.service is disabled" in check_starts_at_boot(facts(0, unit=unit(file_state="disabled")))[0].summary


@pytest.mark.parametrize(("host", "unit"), [(facts(0), "etcd.service"), (CONTAINER_HOST, UNIT), (POD_HOST, NODE)])
def test_disabled_member_is_enabled(host: HostFacts, unit: str) -> None:
    """For a static pod, the unit to enable is the node service."""
    assert operations.etcd.enable_at_boot(host) == []
    disabled = DisableEtcd(ONE, unit).after(host)
    assert check_starts_at_boot(disabled)[0].remedy == f"Run:\n  systemctl enable {unit.removesuffix('.service')}"
    assert operations.etcd.enable_at_boot(disabled) == [EnableEtcd(ONE, unit)]
    assert EnableEtcd(ONE, unit).after(disabled) == host
    was = marked(host, replace(found(), enabled="disabled"))
    assert operations.etcd.restore_boot_state(was) == [DisableEtcd(ONE, unit)]
    assert f"Disable {unit} again." in rollback_actions(was)
    assert operations.etcd.restore_boot_state(host) == operations.etcd.restore_boot_state(marked(host, found())) == []


@pytest.mark.parametrize("state", ["static", "linked", "indirect", "enabled-runtime", "generated", ""])
def test_unit_that_may_start_at_boot_is_no_problem(state: str) -> None:
    host = facts(0, unit=unit(file_state=state))
    assert (check_starts_at_boot(host), operations.etcd.enable_at_boot(host)) == ([], [])
    assert f"`systemctl is-enabled etcd` reports {state or 'nothing'}" in boot_state_note(host)
    assert boot_state_note(facts(0)) == boot_state_note(facts(0, unit=unit(file_state="masked"))) == ""


def test_nothing_is_enabled_for_a_parked_manifest() -> None:
    """The manifest must be moved back. The node service may be enabled already."""
    parked = facts(0, unit=pod_unit(PARKED), processes=())
    assert operations.etcd.enable_at_boot(parked) == []
    was = replace(found(), etcd="deactivating", enabled="disabled")
    assert operations.etcd.restore_boot_state(marked(POD_HOST, was)) == []
    off = facts(0, unit=pod_unit(PARKED, node_at_boot=False), processes=())
    assert operations.etcd.start_joiner(off, facts(1)) == [EnableEtcd(ONE, NODE), StartPod(ONE, NODE)]
    assert StartPod(ONE, NODE).after(off).unit.file_state == "disabled"
    assert StartPod(ONE, NODE).after(parked).unit.file_state == "enabled"


def test_abort_announces_that_the_probe_is_restored() -> None:
    host = marked(facts(0, unit=pod_unit(pod=BARE), conf=conf(0)), replace(found(), conf=conf(0).sha256))
    assert rollback_actions(host) == ["Restore the liveness probe in the manifest."]


@pytest.mark.parametrize(
    ("launcher", "path"),
    [(pod_unit(), MANIFEST), (replace(container_unit(), fragment="/a.service"), "/a.service")],
    ids=["pod", "container"],
)
def test_a_backup_has_the_file_that_defines_the_member(launcher, path) -> None:
    host = facts(0, unit=launcher)
    assert path in host.advisor.definition_files(host)
