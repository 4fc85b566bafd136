"""kubeadm's static pod on a fake host: the real commands find it, and edit its manifest where it is."""

import hashlib
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.config.manifest import with_force
from requorum.hosts.changes.backup import CopyConfiguration
from requorum.hosts.changes.files import RestoreFile
from requorum.hosts.changes.settings import EditSettings
from requorum.hosts.facts.state import service_log
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts import preamble, service
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import KUBELET, LOG, TOOL, RuntimeFacts
from requorum.hosts.launchers.facts.service import Unit
from requorum.hosts.runtimes.registry import parse_unit
from requorum.hosts.runtimes.static_pod.kubelet import set_force
from requorum.offline.logs.contact import find_leader_loss, parse_contact
from requorum.run.change import Change
from tests.unit import builders as b
from tests.unit.builders import with_advisor
from tests.unit.etcd.units import unit
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import MEMBER, SYSTEM, error_on, found_on
from tests.unit.kubeadm_manifest import HOME, MANIFEST, parsed, with_arguments
from tests.unit.local_shell import stand_in
from tests.unit.pods import pod_unit

pytestmark = pytest.mark.always

BOUND = preamble.variables(parsed(), KUBELET)
PACKAGED = {
    "/lib/systemd/system/etcd.service": unit(
        "Environment=ETCD_DATA_DIR=/var/lib/etcd/default", "ExecStart=/usr/bin/etcd"
    )
}
DATA = {"/var/lib/etcd/member/wal/0.wal": ""}
API_SERVER = {
    f"{KUBEADM.directory}/kube-apiserver.yaml": "metadata: {name: kube-apiserver}\nspec: {volumes: [{name: etcd-certs}]}\n"
}
LOGS = "/var/log/pods/kube-system_etcd-cp-0_{}/etcd/0.log"


@pytest.fixture
def host(tmp_path_factory: pytest.TempPathFactory) -> FakeSystemdHost:
    return FakeSystemdHost(tmp_path_factory.mktemp("host"))


def on(host: FakeSystemdHost, path: str) -> Path:
    return host.root / path.lstrip("/")


def put(host: FakeSystemdHost, path: str, text: str) -> Path:
    """Write a file verbatim. `host.write` would move the paths in it, and so change its checksum."""
    host.write({path: ""})
    on(host, path).write_text(text)
    return on(host, path)


def apply(host: FakeSystemdHost, change: Change) -> str:
    result = host.run(change.script(), BOUND)
    return result.stdout.strip() if result.exit == 0 else result.stderr


def unit_on(host: FakeSystemdHost, text: str = MANIFEST) -> Unit:
    active = "systemctl() { [ $2 != kubelet.service ] || printf '%s\\n' ActiveState=active UnitFileState=enabled; }\n"
    return parse_unit(host.run(active + service.COMMAND, preamble.variables(parsed(text), KUBELET)).stdout)


@pytest.mark.parametrize("place", KUBEADM.places)
def test_pod_is_found_under_its_home_path_wherever_the_manifest_is(host: FakeSystemdHost, place: str) -> None:
    host.write({place: MANIFEST, **PACKAGED})
    host.state("etcd.service", "failed", "enabled")  # installed for etcdctl
    found = found_on(host)
    assert (found.unit, found.conf and found.conf.texts, host.round_trips) == (KUBELET, {HOME: MANIFEST}, 1)
    facts = unit_on(host)
    assert (facts.runtime.profile, facts.runtime.manifest) == (KUBEADM, place)
    assert (facts.fence_active, facts.runtime.runs_at_boot) == (place == KUBEADM.parked, place == HOME)


def test_pod_and_a_units_member_need_the_inventory(host: FakeSystemdHost) -> None:
    host.write({HOME: MANIFEST.replace("path: /var/lib/etcd", "path: /srv/k8s"), f"{SYSTEM}/kv.service": MEMBER})
    assert found_on(host).unit == KUBELET, "the unit is not in use"
    host.state("kv.service", "active", "enabled")
    assert error_on(host).problem.code == "unit-ambiguous"
    assert found_on(host, "kv.service").unit == "kv.service"
    assert (found_on(host, KUBELET).unit, found_on(host, KUBELET).neighbours) == (KUBELET, ("kv.service",))


def test_manifest_that_is_left_over_from_a_move_to_a_unit_is_ignored(host: FakeSystemdHost) -> None:
    host.write({KUBEADM.aside: MANIFEST, f"{SYSTEM}/kv.service": MEMBER})
    host.state("kv.service", "failed", "enabled")
    assert found_on(host).unit == "kv.service"


def test_configuration_file_with_the_name_of_a_manifest_is_none(host: FakeSystemdHost) -> None:
    service_file = unit(f"ExecStart=/usr/bin/etcd --config-file={KUBEADM.aside}")
    host.write({KUBEADM.aside: "name: m7\ndata-dir: /srv/kv\n", f"{SYSTEM}/kv.service": service_file})
    assert found_on(host).unit == "kv.service"


@pytest.mark.parametrize("moved", ["/etc/kubernetes/stopped/etcd.yaml", f"{HOME}.bak"])
@pytest.mark.parametrize("is_running", [False, True])
def test_moved_manifest_is_located(host: FakeSystemdHost, moved: str, is_running: bool) -> None:
    host.write({moved: MANIFEST, **DATA, **API_SERVER, **PACKAGED})
    if is_running:
        host.process(7, "/kubepods/x")
    host.process(6, "/system.slice/other.service")
    error = error_on(host)
    assert (error.problem.code, error.is_blank) == ("manifest-missing", False)
    assert f"  mv {moved} {HOME if is_running else KUBEADM.aside}" in error.problem.remedy.splitlines()


def test_manifest_from_before_an_upgrade_is_not_recommended(host: FakeSystemdHost) -> None:
    host.write({"/etc/kubernetes/tmp/kubeadm-backup-manifests-1/etcd.yaml": MANIFEST, **DATA, **API_SERVER})
    assert "mv FILE " in error_on(host).problem.remedy


def test_node_that_was_reset_is_blank(host: FakeSystemdHost) -> None:
    on(host, KUBEADM.directory).mkdir(parents=True)
    error = error_on(host)
    assert (error.problem.code, error.is_blank, "--lost" in error.problem.remedy) == (
        "manifest-missing",
        True,
        True,
    )


@pytest.mark.parametrize("has_login", [False, True])
def test_a_copy_of_a_manifest_is_advised_only_if_the_kubelet_can_run_it(host: FakeSystemdHost, has_login: bool) -> None:
    on(host, KUBEADM.directory).mkdir(parents=True)
    if has_login:
        host.write({"/etc/kubernetes/kubelet.conf": ""})
    error = error_on(host)
    assert ("copy another member's" in error.host_remedy, error.is_reset_node) == (has_login, not has_login)


def test_damaged_manifest_is_reported_with_its_line(host: FakeSystemdHost) -> None:
    host.write({HOME: with_arguments("- a: b")})
    problem = error_on(host).problem
    assert (problem.code, f"{HOME}, line 26" in problem.summary) == ("config-unreadable", True)


def test_copies_that_the_kubelet_runs_are_strays(host: FakeSystemdHost) -> None:
    host.write(
        dict.fromkeys((HOME, f"{HOME}.bak", f"{HOME}~", f"{KUBEADM.directory}/.etcd.swp"), MANIFEST) | API_SERVER
    )
    assert unit_on(host).runtime.strays == (f"{HOME}.bak", f"{HOME}~")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (with_force(MANIFEST), (True, ())),
        (with_arguments("- --force-new-cluster"), (False, (HOME,))),
        (with_arguments("- --force-new-cluster=false"), (False, ())),
    ],
    ids=["requorum", "operator", "off"],
)
def test_whose_force_it_is(host: FakeSystemdHost, text: str, expected: tuple[bool, tuple[str, ...]]) -> None:
    put(host, KUBEADM.parked, text)
    facts = unit_on(host, text)
    assert (facts.forced, facts.forces) == expected


def test_forced_process_is_requorums_only_with_a_marker_on_kubeadm() -> None:
    forced = (replace(b.process(), argv=("etcd", "--force-new-cluster")),)
    pod = with_advisor(replace(pod_unit(), runtime=RuntimeFacts("static-pod", KUBELET, profile=KUBEADM)))
    marked = replace(b.facts(0, unit=pod), processes=forced, marker=b.recovery_marker())
    assert marked.manually_forced == ()
    assert replace(marked, marker=None).manually_forced == replace(marked, unit=pod_unit()).manually_forced == forced


@pytest.mark.parametrize("place", KUBEADM.places)
def test_no_edit_or_rollback_moves_the_manifest(host: FakeSystemdHost, place: str) -> None:
    """Writing a parked manifest to its home path would start etcd."""
    file, edited = put(host, place, MANIFEST), parsed().edited({"initial-cluster-state": "existing"})
    file.chmod(0o600)
    backup = on(host, "/var/backups/config")
    # A fake `mv` records the temporary files, which the kubelet would run unless they begin with a dot.
    stand_in(host.root / "fakes", "mv", f'[ -d "$2" ] || basename "$2" >> {host.root}/temporary; exec /bin/mv "$@"')
    facts = replace(b.facts(0), conf=parsed(edited))
    before, after = (hashlib.sha256(text.encode()).hexdigest() for text in (MANIFEST, edited))
    for change, expected in (
        (CopyConfiguration("h", "/etc/etcd", "/var/backups/config", required=(HOME,)), MANIFEST),
        (EditSettings("h", HOME, edited, before=MANIFEST), edited),
        (set_force(facts, present=True), with_force(edited)),
        (set_force(facts, present=False), edited),
        (RestoreFile("h", HOME, f"{backup}/other-files{on(host, HOME)}", before, after), MANIFEST),
    ):
        assert [apply(host, change), apply(host, change)] == ["requorum: done", "requorum: already applied"]
        assert (file.read_text(), file.stat().st_mode & 0o777) == (expected, 0o600)
        assert [path for path in on(host, "/etc").rglob("*") if path.is_file()] == [file]
    assert [name[0] for name in (host.root / "temporary").read_text().split()] == ["."] * 4


def test_force_is_not_inserted_into_a_manifest_that_has_changed(host: FakeSystemdHost) -> None:
    file = put(host, KUBEADM.parked, f"# new\n{MANIFEST}")
    assert "has changed since it was read" in apply(host, set_force(replace(b.facts(0), conf=parsed()), present=True))
    assert file.read_text() == f"# new\n{MANIFEST}"


def test_log_continues_across_pods(host: FakeSystemdHost) -> None:
    lost = "raft.node: a1 lost leader b2 at term 3"
    old = put(host, LOGS.format("f0"), f"2026-01-02T03:04:05.678+01:00 stderr F {lost}\n")
    put(host, LOGS.format("0a"), "2026-01-02T03:05:00.1+01:00 stderr F started\n")
    host.run(f"touch -d '1 hour ago' {old}")
    assert host.run(f"{LOG}etcd_log 5", BOUND).stdout == f"{lost}\nstarted\n"
    assert find_leader_loss(parse_contact(host.run(service_log.CONTACT_COMMAND, BOUND).stdout)) == 1767319445


def test_log_comes_from_crictl_if_it_is_elsewhere(host: FakeSystemdHost) -> None:
    fake = """case $* in
  'ps --all --latest --quiet --name ^etcd$ --label io.kubernetes.pod.namespace=kube-system') echo c0ffee;;
  'logs --timestamps --tail 5 c0ffee') echo '2026-01-02T03:04:05.678Z no space left' >&2;;
  *) exit 64;;
esac"""
    stand_in(host.root / "fakes", "crictl", fake)
    assert host.run(f"{LOG}etcd_log 5", BOUND).stdout == "no space left\n"


@pytest.mark.parametrize("is_workload", [False, True])
def test_etcd_of_an_ordinary_pod_is_not_the_member(host: FakeSystemdHost, is_workload: bool) -> None:
    host.process(7, "/kubepods/x")
    host.write({"/proc/1/ns/net": "", "/proc/7/ns/own": "", "/proc/7/root/usr/bin/etcdctl": ""})
    host.link("/proc/7/ns/net", "own" if is_workload else "../../1/ns/net")
    on(host, "/proc/7/root/usr/bin/etcdctl").chmod(0o755)
    stand_in(host.root / "fakes", "etcdctl", "echo an old package")
    assert host.run(f"{IS_RUNNING}etcd_lives", BOUND).exit == is_workload
    expected = "/fakes/etcdctl\n" if is_workload else "/proc/7/root/usr/bin/etcdctl\n"
    assert host.run(f"{TOOL}tool etcdctl", BOUND).stdout == expected


def test_hosts_etcdutl_is_not_used_for_an_image_without_one(host: FakeSystemdHost) -> None:
    stand_in(host.root / "fakes", "etcdutl", "echo of another version")
    assert host.run(f"{TOOL}tool etcdutl", BOUND).stdout == "/fakes/etcdutl\n"
    host.process(7, "/kubepods/x")
    host.write({"/proc/7/root/usr/local/bin/etcdctl": ""})
    on(host, "/proc/7/root/usr/local/bin/etcdctl").chmod(0o755)
    found = host.run(f"{TOOL}tool etcdutl || tool etcdctl", BOUND)
    assert found.stdout == "/proc/7/root/usr/local/bin/etcdctl\n"
