"""etcd is found by its process and not by names, and what stops with it is named. The host is a fake."""

import json
import subprocess
from types import SimpleNamespace

import pytest

from requorum.etcd.config.start_journal import find_last_start
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.hosts.launchers.facts.companions import find_for_definition
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.hosts.launchers.facts.observed import RECORD
from requorum.hosts.launchers.kinds.supervisord import _quote_for_shell
from requorum.hosts.procedures.consequences import describe_companions
from requorum.hosts.survey.discovery.discover import discover
from requorum.inventory.model import Launching
from requorum.run.description import NOT_BINDING
from tests.unit.etcd.units import unit
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import SYSTEM
from tests.unit.hosts.launchers.facts.supervised_member import SETTINGS, SUPERVISOR
from tests.unit.local_shell import stand_in

pytestmark = pytest.mark.slow

GROUP = "/system.slice/docker-id-pg.scope"
VARIABLES = ["ETCD_LISTEN_PEER_URLS=http://127.0.0.1:1"]


@pytest.fixture
def host(tmp_path_factory):
    return FakeSystemdHost(tmp_path_factory.mktemp("host"))


def add_container(host, name, variables=(), mount="/data", labels=None):
    stand_in(host.root / "fakes", "docker", "exit 1")
    config = {
        "ID": f"id-{name}",
        "Name": f"/{name}",
        "State": {},
        "Config": {"Image": "patroni:16", "Cmd": ["run"], "Env": variables, "Labels": labels},
        "MountPoints": {mount: {"Type": "volume", "Name": name, "Destination": mount}},
    }
    files = {"config.v2.json": config, "hostconfig.json": {"RestartPolicy": {"Name": "always"}}}
    host.write({f"/var/lib/docker/containers/{name}/{file}": json.dumps(value) for file, value in files.items()})


def find(host, start="", stop="", peers=()):
    return discover("h", host, given=Launching(start, stop, settings=SETTINGS), observed=peers)


@pytest.fixture(scope="module")
def peer(tmp_path_factory):
    host = FakeSystemdHost(tmp_path_factory.mktemp("peer"))
    add_container(host, "pg")
    add_container(host, "client", VARIABLES)
    for pid, name in enumerate(("etcd", "docker-init", "sh", "tee", "sleep", "postgres", "postgres"), 10):
        host.process(pid, GROUP, name=name)
    host.process(30, "/system.slice/docker-id-client.scope", name="nginx")
    return find(host)


def test_the_process_shows_the_container_and_its_other_programs(peer):
    assert peer.source.launcher.stop == "docker stop pg"
    assert peer.companions == ("postgres", "sleep")


def test_without_a_process_the_commands_a_peer_or_the_record_show_it(host, peer):
    add_container(host, "pg")
    add_container(host, "client")
    with pytest.raises(DiscoveryError):
        find(host)
    assert find(host, "docker start pg", "docker stop -t 5 pg").conf.launch.container == "pg"
    assert find(host, peers=[peer.conf]).conf.launch.container == "pg"
    host.write({RECORD: peer.source.record()})
    assert find(host).conf.launch.container == "pg"


def test_a_peers_image_counts_only_with_its_mounts_and_without_a_rival(host, peer):
    add_container(host, "client", mount="/other")
    with pytest.raises(DiscoveryError):
        find(host, peers=[peer.conf])
    add_container(host, "pg2")
    assert find(host, peers=[peer.conf]).conf.launch.container == "pg2"
    add_container(host, "pg3")
    with pytest.raises(DiscoveryError):
        find(host, peers=[peer.conf])


def test_a_likeness_does_not_outweigh_another_launcher(host, peer):
    add_container(host, "pg")
    host.write(SUPERVISOR)
    assert find(host, peers=[peer.conf]).source.launcher.kind == "supervisord"


def test_variables_show_a_compose_container_unless_another_service_is_etcd(host):
    labels = {"project": "db", "service": "pg", "project.working_dir": "/opt/db", "project.config_files": "c.yaml"}
    add_container(host, "pg", VARIABLES, labels={f"com.docker.compose.{key}": text for key, text in labels.items()})
    path = host.root / "var/lib/docker/containers/pg/config.v2.json"
    path.write_text(path.read_text().replace(str(host.root), ""))
    host.write({"/opt/db/c.yaml": "services: {pg: {image: patroni}}"})
    assert find(host).source.launcher.stop == "docker stop pg"
    host.write({"/opt/db/c.yaml": "services: {pg: {image: patroni}, kv: {image: etcd}}"})
    with pytest.raises(DiscoveryError):
        find(host)


def test_a_refusal_has_the_programs(host):
    add_container(host, "pg", VARIABLES)
    host.process(10, GROUP, name="patroni")
    with pytest.raises(DiscoveryError) as raised:
        discover("h", host)
    assert raised.value.companions == ("patroni",)


def test_a_supervisors_programs_count_only_if_its_unit_is_stopped(host):
    host.write(SUPERVISOR)
    host.process(10, "/system.slice/supervisor.service", name="nginx")
    assert find(host).companions == ()
    assert find(host, "systemctl start supervisor", "systemctl stop supervisor").companions == ("nginx",)


def add_unit(host, *lines):
    host.write({f"{SYSTEM}/etcd.service": unit("ExecStart=/usr/bin/etcd --data-dir /kv", *lines)})
    host.process(10, "/system.slice/etcd.service")


@pytest.mark.parametrize(("mode", "names"), [("mixed", ("confd",)), ("process", ())])
def test_a_plain_units_programs_take_no_round_trip(host, mode, names):
    add_unit(host, f"KillMode={mode}")
    host.process(11, "/system.slice/etcd.service", name="confd")
    assert discover("h", host).companions == names
    assert host.round_trips == 1


@pytest.mark.parametrize("node_unit", ["origin-node.service", "atomic-openshift-node.service", "kubelet.service"])
def test_the_node_service_does_not_stop_with_a_static_pod(node_unit):
    kubelet = SimpleNamespace(name="hyperkube", executable="hyperkube", group=f"/system.slice/{node_unit}")
    found = SimpleNamespace(programs=[kubelet], candidates=[], containers=[], processes={}, is_run_by_platform=True)
    assert find_for_definition(found, node_unit, None) == ()


def test_a_chroot_with_other_data_than_the_hosts_is_refused(host):
    add_unit(host)
    host.write({"/proc/10/ns/net": "", "/proc/10/root/kv/member/snap/db": ""})
    host.link("/proc/self", "10")
    with pytest.raises(DiscoveryError, match="another root directory"):
        discover("h", host)


def test_the_confirmation_names_the_programs_of_stopped_hosts_and_is_not_bound_by_them():
    survey = {name: HostWithoutMember(name, "", "", companions=("patroni",)) for name in "abc"}
    [(label, text)] = describe_companions(SimpleNamespace(survey=survey), ["a", "c"])
    assert text == "a, c. Stopping etcd there also stops patroni."
    assert label in NOT_BINDING


def test_supervisord_uses_no_shell():
    line = _quote_for_shell("printf %s, $HOME a&b 'c d'\n> /x/$(printenv N)/y")
    printed = subprocess.check_output(["sh", "-c", line], env={"N": "1 2", "PATH": "/usr/bin:/bin"}, text=True)
    assert printed == "$HOME,a&b,c d,>,/x/1 2/y,"


def journal(pid, service, directory):
    fields = {"_BOOT_ID": "b", "_PID": str(pid), "__REALTIME_TIMESTAMP": f"{pid}000000", "_SYSTEMD_UNIT": service}
    fields["_CMDLINE"] = f"/opt/etcd --data-dir {directory}"
    messages = ("etcd Version: 3.4.23", f"data dir = {directory}")
    return "".join(json.dumps({**fields, "MESSAGE": message}) + "\n" for message in messages)


def test_the_journal_shows_a_start_unless_it_may_be_another_etcds():
    output = journal(1, "monit", "/kv") + journal(2, "monit", "/kv") + journal(3, "other", "/a b")
    last = find_last_start(output, "monit".__eq__)
    assert (last.seconds, last.start.arguments) == (2, ["/opt/etcd", "--data-dir", "/kv"])
    assert find_last_start(output, bool) is None
    with_space = find_last_start(output, "other".__eq__).start
    assert (with_space.arguments, with_space.effective) == ([], {"data-dir": "/a b"})


def test_the_settings_of_a_stopped_member_come_from_the_journal(host):
    host.write({"/fakes/entries": journal(1, "monit.service", "/kv") + journal(2, "etcd.service", "/packaged")})
    stand_in(host.root / "fakes", "journalctl", 'tac "${0%/*}/entries"')
    given = Launching("monit start etcd", "monit stop etcd", settings={"user": "root"})
    assert discover("h", host, given=given).conf.data_dir == "/kv"
