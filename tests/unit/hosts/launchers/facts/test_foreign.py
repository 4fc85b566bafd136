"""An etcd that another tool has to recover is named, on a fake host. Its Docker is stopped."""

import socket
from pathlib import Path

import pytest

from requorum.cli.init.draft import DraftHost
from requorum.cli.init.from_host import draft_from_host
from requorum.etcd.config.compose.project import Created
from requorum.hosts.launchers.containers.docker import Container
from requorum.hosts.launchers.facts.foreign import check_command, scripts_command
from requorum.hosts.launchers.facts.offline import find_data_dir
from requorum.inventory import Ssh
from requorum.inventory.init_errors import MemberListError
from tests.unit.etcd.units import DEBIAN, DEFAULT, OWN, VENDOR, flags, unit
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import MEMBER, SYSTEM, error_on, found_on
from tests.unit.hosts.launchers.facts.foreign_hosts import add_container, service

pytestmark = pytest.mark.always

ROOT = Path(__file__).parents[5]
BITNAMI = ["/opt/bitnami/scripts/etcd/entrypoint.sh", "/opt/bitnami/scripts/etcd/run.sh"]


@pytest.fixture
def host(tmp_path_factory: pytest.TempPathFactory) -> FakeSystemdHost:
    return FakeSystemdHost(tmp_path_factory.mktemp("host"))


def salvage(path: str) -> str:
    return f"\n  requorum salvage {path} -o snapshot.db"


def assert_named(host: FakeSystemdHost, code: str, found: str, tool: str) -> None:
    error = error_on(host)
    assert (error.problem.code, error.is_blank) == (code, False)
    assert found in error.problem.summary
    assert tool in error.problem.remedy


@pytest.mark.parametrize("has_package", [False, True], ids=["alone", "with the package that has etcdctl"])
@pytest.mark.parametrize(
    ("program", "path"),
    [
        ("k3s", "/var/lib/rancher/k3s/server/db/etcd/member"),
        ("rke2", "/usr/local/lib/systemd/system/rke2-server.service"),
    ],
)
def test_distribution_is_named(host: FakeSystemdHost, program: str, path: str, has_package: bool) -> None:
    host.write({path: "", **({VENDOR: DEBIAN, DEFAULT: ""} if has_package else {})})
    assert_named(host, "etcd-managed-elsewhere", path, f"`runtime: {program}`")


@pytest.mark.parametrize(
    "files",
    [
        {f"{SYSTEM}/k3s.service.env": "K3S_TOKEN=hush\nK3S_DATA_DIR='/big/k3s'\n"},
        {f"{SYSTEM}/k3s.service.env": "K3S_DATA_DIR=/old\n", "/etc/rancher/k3s/config.yaml": "data-dir: /big/k3s\n"},
        {"/etc/rancher/k3s/config.yaml": 'data-dir: "/big/k3s/"\n# data-dir: /old\n'},
        {f"{SYSTEM}/k3s.service": unit("ExecStart=/bin/k3s \\\n  server \\\n\t'--data-dir' \\\n\t'/big/k3s'")},
    ],
)
def test_a_distributions_data_directory_is_found(host: FakeSystemdHost, files: dict[str, str]) -> None:
    host.write({f"{SYSTEM}/k3s.service": "", **files})
    assert_named(host, "etcd-managed-elsewhere", "in /big/k3s/server.", "`runtime: k3s`")


def test_sqlite_is_not_called_etcd(host: FakeSystemdHost) -> None:
    host.write({f"{SYSTEM}/k3s.service": "", "/var/lib/rancher/k3s/server/db/state.db": ""})
    assert_named(host, "etcd-not-found", "SQLite", "Do not use")
    host.write({"/etc/rancher/k3s/config.yaml": "cluster-init: true\n"})
    assert error_on(host).problem.code == "etcd-managed-elsewhere"


def test_an_agent_is_not_called_a_server(host: FakeSystemdHost) -> None:
    host.write(
        {"/usr/lib/systemd/system/rke2-server.service": "", "/var/lib/rancher/rke2/agent/kubelet.kubeconfig": ""}
    )
    assert_named(host, "etcd-not-found", "an agent of RKE2", "on the servers")
    host.write({"/var/lib/rancher/rke2/server/tls/server-ca.crt": ""})
    assert error_on(host).problem.code == "etcd-managed-elsewhere"


def test_stateful_set_is_named_except_on_a_control_plane(host: FakeSystemdHost) -> None:
    data = "/var/lib/kubelet/pods/1a-2b/volumes/kubernetes.io~csi/pvc-1/mount/data"
    host.write({"/var/log/pods/kube-system_etcd-cp-1_1a2b/etcd/0.log": "", "/var/lib/kubelet/pods/1a2b/etc-hosts": ""})
    host.write({"/var/log/pods/shop_deleted-0_3c-4d/etcd/0.log": ""})
    assert error_on(host).problem.code == "etcd-not-found"
    host.write({"/var/log/pods/shop_kv-0_1a-2b/etcd/0.log": "", f"{data}/member/snap/db": ""})
    assert_named(host, "etcd-managed-elsewhere", "StatefulSet: shop/kv-0.", salvage(f"'{data}'"))
    host.write({"/etc/kubernetes/pki/etcd/server.crt": ""})
    assert error_on(host).problem.code == "manifest-missing"


@pytest.mark.parametrize(
    ("command", "path"),
    [
        (("etcd",), "/d/variable"),
        (("etcd", "--data-dir=/data/a b/"), "/d/a b"),
        (("etcd", "--data-dir", "data"), "/d"),
        (("sh", "-c", "exec etcd --data-dir '/data/a' --name a"), "/d/a"),
        (("sh", "-c", "exec etcd --data-dir /data/$NAME"), ""),
        (("etcd", "--data-dir=/unmounted"), ""),
    ],
)
def test_data_directory_of_a_container(command: tuple[str, ...], path: str) -> None:
    created = Created(command=command, environment={"ETCD_DATA_DIR": "/data/variable"}, mounts=(("/d", "/data"),))
    assert find_data_dir(created) == path


def test_init_advises_talos_for_a_host_without_ssh() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(MemberListError, match="copy /var/lib/etcd etcd-data\n  requorum salvage etcd-data -o"):
            draft_from_host(DraftHost("cp", "127.0.0.1", Ssh(port=closed.getsockname()[1])))


def test_member_next_to_k3s_and_a_container_is_found(host: FakeSystemdHost) -> None:
    host.write({f"{SYSTEM}/k3s.service": unit("ExecStart=/usr/local/bin/k3s server"), OWN: MEMBER})
    add_container(host, "old", {}, "bitnami/etcd")
    assert (found_on(host).unit, host.round_trips) == ("etcd.service", 1)


@pytest.mark.parametrize(
    ("labels", "code", "tool"),
    [
        ([{"io.rancher.rke.container.name": "etcd"}], "etcd-managed-elsewhere", "rke etcd snapshot-restore"),
        ([service("a"), {}], "several-members-on-host", "etcdutl snapshot restore"),
    ],
)
def test_containers_are_named(host: FakeSystemdHost, labels: list[dict[str, str]], code: str, tool: str) -> None:
    for number, own in enumerate(labels):
        add_container(host, f"kv-{number}", own)
    assert_named(host, code, "kv-0 (image coreos/etcd:v3, Docker is stopped)", tool)
    assert salvage("DATA_DIR") in error_on(host).problem.remedy


def test_stopped_member_of_the_same_project_is_named_without_compose(host: FakeSystemdHost) -> None:
    add_container(host, "kv-a", service("a"))
    add_container(host, "kv-b", service("b"), is_retired=True)
    assert_named(host, "several-members-on-host", "on this host: a, b.", salvage("etcd-copies"))


def test_flatcars_unused_unit_is_ignored(host: FakeSystemdHost) -> None:
    host.write({f"{SYSTEM}/etcd-member.service": unit("ExecStart=/usr/lib/flatcar/etcd-wrapper $ETCD_OPTS")})
    host.state("etcd-member.service", "inactive", "disabled")
    host.write({OWN: MEMBER})
    assert found_on(host).unit == "etcd.service"


@pytest.mark.parametrize("runner", ["unit", "compose"])
def test_bitnami_is_refused(host: FakeSystemdHost, runner: str) -> None:
    if runner == "unit":
        host.write({OWN: unit(f"ExecStart=/usr/bin/docker run -v /d:/var/lib/etcd bitnami/etcd:3.5{flags()}")})
    else:
        add_container(host, "kv", service("etcd"), "bitnami/etcd:3.5")
    assert_named(host, "entry-script-changes-members", "bitnami/etcd:3.5", "ETCD_START_FROM_SNAPSHOT")


@pytest.mark.parametrize(
    ("image", "words", "is_refused"),
    [
        ("mirror.example.com/kv", BITNAMI, True),
        ("mirror.example.com/etcd:3.5.16-debian-12-r1", [], True),
        ("bitnamilegacy/etcd", [], True),
        ("bitnami/etcd", [BITNAMI[0], "etcd"], False),
        ("etcd", ["sh", "-c", "etcdctl member add a; exec etcd"], True),
        ("etcd", ["sh", "-c", "etcdctl member list; exec etcd"], False),
    ],
)
def test_only_a_command_that_changes_members_is_refused(image: str, words: list[str], is_refused: bool) -> None:
    assert bool(check_command("h", image, words)) is is_refused


@pytest.mark.parametrize(
    ("before", "members", "is_refused"),
    [
        ("chown -R etcd /bitnami", "a=http://a:2380", False),
        ("chown -R etcd /bitnami", "a=http://a:2380,b=http://b:2380", True),
        ("export ETCD_INITIAL_CLUSTER=$ALL", "", True),
        ("etcdctl member remove 1", "", True),
    ],
)
def test_a_shell_may_call_bitnamis_scripts_for_a_single_member(before: str, members: str, is_refused: bool) -> None:
    words = (BITNAMI[0], "bash", "-c", f"{before}\nexec {' '.join(BITNAMI)}")
    created = Created(command=words, environment={"ETCD_INITIAL_CLUSTER": members})
    container = Container("1", "kv", "running", created=created, labels=service("etcd"))
    problem = check_command("h", "bitnami/etcd:3.5", words, container=container)
    assert bool(problem) is is_refused
    if problem:
        assert " up --no-start --no-deps --force-recreate etcd\n" in problem.remedy
    else:
        assert scripts_command(container) == ""


def test_a_mirror_of_bitnami_is_recognized_by_its_mount_point(host: FakeSystemdHost) -> None:
    host.write({OWN: unit("ExecStart=/usr/bin/podman run -v /d:/bitnami/etcd mirror.example.com/etcd:3")})
    assert_named(host, "entry-script-changes-members", "Bitnami", "entrypoint")
    assert salvage("/d/data") in error_on(host).problem.remedy


@pytest.mark.parametrize("state", ["enabled", "disabled", "masked"])
def test_another_applications_etcd_is_not_preferred_to_a_stopped_unit(host: FakeSystemdHost, state: str) -> None:
    host.write({OWN: MEMBER})
    host.state("etcd.service", "inactive", state)
    add_container(host, "gateway-etcd", service("etcd"), "bitnami/etcd")
    assert_named(host, "unit-ambiguous", "gateway-etcd", "unit: NAME")


def test_a_service_that_was_stopped_for_good_does_not_rival_a_unit(host: FakeSystemdHost) -> None:
    host.write({OWN: MEMBER})
    host.state("etcd.service", "active", "enabled")
    add_container(host, "old", service("etcd"), "bitnami/etcd", is_retired=True)
    assert found_on(host).unit == "etcd.service"
