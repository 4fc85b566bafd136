"""Discovery from end to end: the real command on a fake host, and its interpretation."""

import pwd
import re
from dataclasses import replace

import pytest

from requorum.etcd.config.env_file import EnvFile
from requorum.hosts.launchers.facts import config_files, discovery, preamble
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.resolve import interpret
from requorum.hosts.launchers.facts.runtime import MANIFEST, TOOL
from requorum.remote import RemoteError
from requorum.remote.probes.files import parse_files
from requorum.remote.recording import recorded_output
from tests.unit.etcd.units import CONF, DEBIAN, DEFAULT, ENV, LAYOUTS, OWN, VENDOR, flags, parsed, unit, variables
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import MEMBER, SYSTEM, error_on, found_on
from tests.unit.local_shell import stand_in

pytestmark = pytest.mark.always

OTHER = unit("ExecStart=/usr/bin/etcd --name=events --data-dir=/var/lib/events")


@pytest.fixture
def host(tmp_path_factory: pytest.TempPathFactory) -> FakeSystemdHost:
    return FakeSystemdHost(tmp_path_factory.mktemp("host"))  # a path without "etcd" in it


@pytest.mark.parametrize("layout", LAYOUTS)
def test_every_layout_is_discovered_in_one_round_trip(host: FakeSystemdHost, layout: str) -> None:
    main, texts = LAYOUTS[layout]
    host.write(texts)
    conf = found_on(host).conf
    assert conf is not None
    assert (conf.path, conf.texts, conf.settings) == (main, parsed(texts).texts, parsed(texts).settings)
    assert host.round_trips == 1 + layout.startswith("docker")  # The engine is asked about the image.


def test_path_that_is_assembled_from_variables_takes_a_second_round_trip(host: FakeSystemdHost) -> None:
    command = "ExecStart=/usr/bin/etcd --config-file=${BASE}/settings"
    host.write({OWN: unit("Environment=BASE=/srv/kv", command), "/srv/kv/settings": "name: m7\n"})
    conf = found_on(host).conf
    assert (conf and conf.name, host.round_trips) == ("m7", 2)


def test_stopped_unit_is_found_whatever_its_name(host: FakeSystemdHost) -> None:
    host.write({f"{SYSTEM}/kv.service": MEMBER})
    found = found_on(host)
    bound = preamble.variables(found.conf, found.unit)
    assert (bound["etcd_unit"], bound["etcd_path"]) == ("kv.service", "/opt/kv/bin/etcd")
    assert bound["etcdctl_path"] == "/opt/kv/bin/etcdctl"


@pytest.mark.parametrize("clue", ["process", "fence", "inventory", "script"])
def test_unit_that_does_not_mention_etcd_is_found(host: FakeSystemdHost, clue: str) -> None:
    directory = SYSTEM if clue == "script" else "/lib/systemd/system"
    host.write({f"{directory}/kv.service": unit("ExecStart=/opt/kv/run"), "/opt/kv/run": f"#!/bin/sh\netcd{flags()}\n"})
    if clue == "process":
        host.process(7, "/system.slice/kv.service")
    elif clue == "fence":
        host.write({f"{SYSTEM}/kv.service.d/requorum-fence.conf": "[Unit]\nAssertPathExists=/no\n"})
    assert found_on(host, "kv.service" if clue == "inventory" else "").unit == "kv.service"


def test_masked_unit_is_read_from_the_file_that_the_mask_hides(host: FakeSystemdHost) -> None:
    host.write({VENDOR: DEBIAN, DEFAULT: variables(), f"{SYSTEM}/etcd.service.d/a.conf": "[Service]\nUser=kv\n"})
    host.link(OWN, "/dev/null")
    host.state("etcd.service", "inactive", "masked")
    assert set(found_on(host).source.paths) == {DEFAULT, VENDOR, f"{SYSTEM}/etcd.service.d/a.conf"}


def test_failed_unit_that_is_masked_is_not_chosen_on_systemd_219(host: FakeSystemdHost) -> None:
    host.write({VENDOR: DEBIAN, DEFAULT: variables(), f"{SYSTEM}/kv.service": DEBIAN})
    host.link(OWN, "/dev/null")
    host.state("etcd.service", "failed", "bad", load="masked")
    host.state("kv.service", "failed", "enabled")
    assert found_on(host).unit == "kv.service"


def test_drop_ins_apply_by_name_and_etc_hides_the_same_name_elsewhere(host: FakeSystemdHost) -> None:
    def named(name: str) -> str:
        return f"[Service]\nEnvironment=ETCD_NAME={name}\n"

    drop_ins = {
        f"{OWN}.d/1.conf": named("first"),
        f"{OWN}.d/2.conf": named("own"),
        f"{VENDOR}.d/2.conf": named("vendor"),
    }
    host.write({VENDOR: DEBIAN, **drop_ins})
    conf = found_on(host).conf
    assert (conf and conf.name) == "own"


def test_instance_of_a_template_is_found(host: FakeSystemdHost) -> None:
    template = unit("EnvironmentFile=/etc/kv/%i", "ExecStart=/usr/bin/etcd")
    host.write({f"{SYSTEM}/etcd@.service": template, "/etc/kv/main": variables()})
    host.link(f"{SYSTEM}/multi-user.target.wants/etcd@main.service", "../etcd@.service")
    found = found_on(host)
    assert (found.unit, found.source.paths[0], host.round_trips) == ("etcd@main.service", "/etc/kv/main", 1)


@pytest.mark.parametrize("named", ["", "etcd2.service"])
def test_alias_is_the_same_unit(host: FakeSystemdHost, named: str) -> None:
    host.write({VENDOR: DEBIAN, DEFAULT: variables()})
    host.link(f"{SYSTEM}/etcd2.service", f"{host.root}{VENDOR}")
    for name in ("etcd.service", "etcd2.service"):
        host.write({f"/fakes/{name}": "Id=etcd.service\nNames=etcd.service etcd2.service\n"})
    assert found_on(host, named).unit == "etcd.service"


@pytest.mark.parametrize(
    "lines",
    [
        ["ExecStart=/usr/bin/etcd gateway start --endpoints=a:2379"],
        ["ExecStart=/usr/bin/etcd grpc-proxy start"],
        ["ExecStart=/usr/bin/etcd --proxy=on --data-dir=/var/lib/proxy"],
        ["ExecStart=/usr/bin/etcdctl snapshot save /backup/etcd"],
        ['ExecStart=/bin/sh -c "for m in a b; do etcdctl defrag; done"'],
        ["ExecStart=/usr/bin/tar cf /backup/a.tar /var/lib/etcd"],
        ["ExecStart=/usr/bin/kube-apiserver --etcd-servers=https://a:2379"],
        ["Type=oneshot", "ExecStart=/usr/bin/etcd --data-dir=/tmp/verify"],
    ],
    ids=lambda lines: lines[-1][10:45],
)
def test_enabled_unit_that_is_no_member_is_ignored(host: FakeSystemdHost, lines: list[str]) -> None:
    host.write({f"{SYSTEM}/kv.service": MEMBER, f"{SYSTEM}/etcd-extra.service": unit(*lines)})
    host.state("etcd-extra.service", "active", "enabled", type_="oneshot" if len(lines) > 1 else "simple")
    assert found_on(host).unit == "kv.service"


@pytest.mark.parametrize("state", ["disabled", "masked"])
def test_unused_unit_of_a_package_is_ignored(host: FakeSystemdHost, state: str) -> None:
    host.write({f"{SYSTEM}/kv.service": MEMBER, VENDOR: DEBIAN})
    host.state("kv.service", "inactive", "enabled" if state == "disabled" else "disabled")
    host.state("etcd.service", "inactive", state)
    assert found_on(host).unit == "kv.service"


@pytest.mark.parametrize("state", [("inactive", "enabled"), ("failed", "disabled"), ("active", "disabled")])
def test_two_units_in_use_are_ambiguous_until_the_inventory_names_one(
    host: FakeSystemdHost, state: tuple[str, str]
) -> None:
    """The one that still runs may well be the other cluster's."""
    host.write({f"{SYSTEM}/kv.service": MEMBER, f"{SYSTEM}/events.service": OTHER})
    host.state("kv.service", *state)
    host.state("events.service", "active", "enabled")
    host.process(7, "/system.slice/events.service")
    problem = error_on(host).problem
    assert problem.code == "unit-ambiguous"
    assert f"kv.service ({', '.join(state)}; member m1, data in /var/lib/etcd)" in problem.summary
    assert "events.service (active, enabled; member events, data in /var/lib/events)" in problem.summary
    assert "`unit: NAME`" in problem.remedy
    found = found_on(host, "kv.service")
    assert (found.unit, found.neighbours) == ("kv.service", ("events.service",))


@pytest.mark.parametrize("is_same_member", [False, True])
def test_data_of_a_stopped_unit_is_a_neighbours_if_it_is_another_member(
    host: FakeSystemdHost, is_same_member: bool
) -> None:
    other = MEMBER.replace("/var/lib/etcd", "/var/lib/events")
    other = other if is_same_member else other.replace(":2380", ":2382")
    host.write({f"{SYSTEM}/kv.service": MEMBER, f"{SYSTEM}/events.service": other})
    assert found_on(host, "kv.service").neighbour_data == (() if is_same_member else ("/var/lib/events",))


def test_process_of_a_neighbour_is_not_the_members(host: FakeSystemdHost) -> None:
    def is_running(**bound: str) -> bool:
        return host.run(f"{IS_RUNNING}etcd_lives", bound).exit == 0

    host.process(7, "/system.slice/events.service")
    assert is_running()
    assert is_running(etcd_neighbours="vents.service")
    assert not is_running(etcd_neighbours="a.service events.service")
    host.process(8, "/system.slice/kv.service", name="etcd-v3.5.9")
    assert is_running(etcd_neighbours="events.service", etcd_comm="etcd-v3.5.9")


def test_second_unit_on_the_same_data_is_no_neighbour(host: FakeSystemdHost) -> None:
    """Its process must be seen, or the data could be moved from under it."""
    host.write({f"{SYSTEM}/kv.service": MEMBER, f"{SYSTEM}/old.service": MEMBER})
    assert found_on(host, "kv.service").neighbours == ()


def test_unknown_unit_in_the_inventory_lists_the_candidates(host: FakeSystemdHost) -> None:
    host.write({f"{SYSTEM}/kv.service": MEMBER})
    problem = error_on(host, "kw.service").problem
    assert (problem.code, "kv.service (inactive" in problem.summary) == ("unit-not-found", True)


@pytest.mark.parametrize("has", ["nothing", "data", "process"])
def test_host_without_a_unit_is_described_truthfully(host: FakeSystemdHost, has: str) -> None:
    if has == "process":
        host.process(7, "/user.slice/session-3.scope")
    files = {"data": "/var/lib/etcd/default/member/wal/0.wal"}
    host.write({files[has]: ""} if has in files else {})
    host.process(8, "/system.slice/gateway.service", "gateway")
    error = error_on(host)
    assert error.problem.code == ("etcd-without-unit" if has == "process" else "etcd-not-found")
    expected = {
        "nothing": "no etcd process is running. /var/lib/etcd contains no data",
        "data": "There is etcd data in /var/lib/etcd/default/member",
        "process": "etcd is running as process 7 (in /user.slice/session-3.scope), but",
    }
    assert expected[has] in error.problem.summary
    assert error.is_blank == (has == "nothing") == ("--lost" in error.problem.remedy)


@pytest.mark.parametrize("optional", ["", "-"])
@pytest.mark.parametrize("has_data", [False, True])
def test_unit_without_its_file_is_not_taken_for_etcds_defaults(
    host: FakeSystemdHost, optional: str, has_data: bool
) -> None:
    host.write({OWN: unit(f"EnvironmentFile={optional}{ENV}", "ExecStart=/usr/bin/etcd")})
    host.write({"/var/lib/etcd/member/wal/0.wal": ""} if has_data else {})
    error = error_on(host)
    assert (error.problem.code, error.is_blank) == ("config-missing", not has_data)
    assert f"{ENV}, which does not exist" in error.problem.summary


@pytest.mark.parametrize(
    "lines",
    [
        ["ExecStart=/usr/bin/etcd --config-file /etc/etcd/gone.yaml"],
        ["Environment=ETCD_CONFIG_FILE=/etc/etcd/gone.yaml", "ExecStart=/usr/bin/etcd"],
    ],
    ids=["flag", "variable"],
)
def test_missing_yaml_file_is_not_replaced_by_the_environment_file(host: FakeSystemdHost, lines: list[str]) -> None:
    """etcd would not start again, and would ignore the variables if it did."""
    host.write({OWN: unit(f"EnvironmentFile={ENV}", *lines), ENV: variables()})
    problem = error_on(host).problem
    assert problem.code == "config-missing"
    assert "/etc/etcd/gone.yaml" in problem.summary


def test_unit_that_cannot_be_interpreted_is_reported_rather_than_skipped(host: FakeSystemdHost) -> None:
    host.write({f"{SYSTEM}/kv.service": unit("ExecStart=/usr/bin/etcd --name 'open")})
    problem = error_on(host).problem
    assert (problem.code, "systemctl cat kv.service" in problem.remedy) == ("config-unreadable", True)


def test_file_that_only_root_may_read_asks_for_sudo(host: FakeSystemdHost) -> None:
    host.write({VENDOR: DEBIAN})
    found = discovery.parse(host.batch({"": discovery.command()})[""].stdout)
    denied = parse_files(f"unreadable={DEFAULT}: Permission denied\n")
    with pytest.raises(DiscoveryError, match=rf"(?s){DEFAULT} cannot be read: Permission denied.*sudo: true"):
        interpret("h", replace(found, files=found.files | denied))


@pytest.mark.parametrize(("runs", "expected"), [({}, "etcd.service"), ({MANIFEST: ""}, "origin-node.service")])
def test_static_pod_and_host_that_lost_its_unit_use_the_usual_file(
    host: FakeSystemdHost, runs: dict[str, str], expected: str
) -> None:
    host.write({CONF: variables(), **runs})
    found = found_on(host)
    assert (found.unit, found.source, found.conf and found.conf.name) == (expected, EnvFile(), "m1")


def test_failure_of_systemctl_is_not_a_host_without_etcd(host: FakeSystemdHost) -> None:
    command = discovery.command().replace("systemctl show", "systemctl fail")
    host.batch = lambda *_: {"discovery": host.run(command)}  # type: ignore[method-assign, assignment]
    with pytest.raises(RemoteError, match="the fake systemctl does not know fail"):
        found_on(host)


def test_no_key_leaves_the_host_and_no_content_is_recorded(host: FakeSystemdHost) -> None:
    settings = variables() + "ETCD_KEY_FILE=/etc/tls/server\nPASSWORD_FILE=/etc/tls/password\nTOKEN=hunter2\n"
    secrets = {"/etc/tls/server": "etcd\n-----BEGIN EC PRIVATE KEY-----\n", "/etc/tls/password": "hunter3\n"}
    host.write({VENDOR: DEBIAN, DEFAULT: settings, **secrets})
    found = found_on(host)
    assert set(host.printed) == {VENDOR, DEFAULT}
    for command in (discovery.command(), config_files.command(found.source.paths)):
        record = recorded_output(command, host.run(command).stdout)
        assert DEFAULT in record
        assert not re.search(r"hunter|[A-Za-z0-9+]{30}", record)
    assert "hunter" not in str(preamble.variables(found.conf, found.unit))


@pytest.mark.parametrize("where", ["beside", "beside the link's target", "bin_dir"])
@pytest.mark.parametrize("name", ["etcdctl", "etcdutl"])
def test_tools_are_found_off_the_path(host: FakeSystemdHost, where: str, name: str) -> None:
    directory = stand_in(stand_in(host.root / "release", "etcd", ""), name, "")
    etcd = directory / "etcd" if where == "beside" else host.root / "etcd"
    (host.root / "etcd").symlink_to(directory / "etcd" if "link" in where else "/bin/true")
    conf = parsed({OWN: unit(f"ExecStart={etcd}")})
    bound = preamble.variables(conf, "etcd.service", str(directory) if where == "bin_dir" else "")
    hidden = "type() { return 1; }\n"  # this machine may have the tools in PATH
    assert host.run(f"{hidden}{TOOL}tool {name}", bound).stdout == f"/release/{name}\n"


@pytest.mark.parametrize("user", ["root", "0"])
@pytest.mark.parametrize("path", ["${HOME}/kv", "kv"])
def test_home_directory_comes_from_the_hosts_user_database(host: FakeSystemdHost, user: str, path: str) -> None:
    host.write({OWN: unit(f"User={user}", "WorkingDirectory=~", f"ExecStart=/usr/bin/etcd --data-dir={path}")})
    conf = found_on(host).conf
    assert (conf and conf.data_dir, host.round_trips) == (f"{pwd.getpwuid(0).pw_dir}/kv", 1)


def test_second_discovery_ignores_the_launcher_that_the_first_has_bound(host: FakeSystemdHost) -> None:
    host.write({OWN: MEMBER})
    found = discovery.parse(host.run(f"etcd_launcher=unit\n{discovery.command()}").stdout)
    assert [candidate.name for candidate in found.candidates] == ["etcd.service"]
