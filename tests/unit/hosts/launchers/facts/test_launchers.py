"""What stops and starts a member without an editable definition is recognized, on a fake host. Its Docker is stopped."""

import json
import shlex
from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.hosts.launchers.containers.docker import Container
from requorum.hosts.launchers.facts import discovery
from requorum.hosts.launchers.facts.container_data import data_in_plain_container
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.hosts.launchers.facts.observed import RECORD, Launcher, ObservedSource, launcher_of
from requorum.hosts.launchers.kinds.search import Clues
from requorum.hosts.survey.describe import describe_commands
from requorum.hosts.survey.discovery.discover import discover
from requorum.hosts.survey.discovery.launchers import recognize
from requorum.inventory.model import Launching
from requorum.remote import RemoteError
from tests.unit.etcd.units import CONF, OWN, flags, unit, variables
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import MEMBER, SYSTEM, error_on, found_on
from tests.unit.hosts.launchers.facts.supervised_member import SETTINGS, SUPERVISOR
from tests.unit.local_shell import stand_in

pytestmark = pytest.mark.slow


@pytest.fixture
def host(tmp_path_factory: pytest.TempPathFactory) -> FakeSystemdHost:
    return FakeSystemdHost(tmp_path_factory.mktemp("host"))


def source_on(host: FakeSystemdHost, start: str = "") -> ObservedSource:
    source = discover("h", host, given=Launching(start, start and "false", settings=SETTINGS)).source  # type: ignore[arg-type]
    assert isinstance(source, ObservedSource)
    return source


def launcher_on(host: FakeSystemdHost, start: str = "") -> Launcher:
    return source_on(host, start).launcher


def refusal_on(host: FakeSystemdHost, start: str = "") -> str:
    with pytest.raises(DiscoveryError) as raised:
        source_on(host, start)
    return raised.value.problem.code


def add_container(
    host: FakeSystemdHost, name: str = "kv", command: str = "etcd", *, volume: str = "kv", has_rm: bool = False
) -> None:
    stand_in(host.root / "fakes", "docker", f"touch {host.root}/woken")
    config = {
        "ID": f"id-{name}",
        "Name": f"/{name}",
        "State": {},
        "Config": {
            "Image": "a/etcd:3",
            "Cmd": shlex.split(command),
            "Env": ["ETCD_LISTEN_PEER_URLS=http://127.0.0.1:1"],
        },
        "MountPoints": {"/data": {"Type": "volume", "Name": volume, "Destination": "/data"}} if volume else {},
    }
    files = {"config.v2.json": config, "hostconfig.json": {"RestartPolicy": {"Name": "no"}, "AutoRemove": has_rm}}
    host.write({f"/var/lib/docker/containers/{name}/{file}": json.dumps(value) for file, value in files.items()})


def test_container_is_found_without_waking_docker_and_told_from_a_leftover(host: FakeSystemdHost) -> None:
    add_container(host)
    source = source_on(host)
    assert (source.launcher.start, source.launcher.unit) == ("docker start kv", "docker.service")
    add_container(host, "old")
    assert refusal_on(host) == "several-members-on-host"
    host.write({RECORD: source.record()})
    assert launcher_on(host).stop == "docker stop kv"
    assert not (host.root / "woken").exists()


@pytest.mark.parametrize(("named", "starts"), [("docker.service", "docker start kv"), ("", None)])
def test_stopped_container_beside_a_running_etcd_is_the_member_only_if_docker_is_named(host, named, starts) -> None:
    add_container(host)
    discovered = discovery.parse(host.run(discovery.command(named)).stdout)
    stopped = replace(discovered.containers[0], status="exited")
    discovered = replace(discovered, containers=(stopped,), processes={77: "/system.slice/queue.service"})
    recognized = recognize("h", discovered, Clues(named, Launching(), ()))
    assert (recognized and recognized.launcher.start) == starts


@pytest.mark.parametrize(("started", "kind"), [("-a kv", "unit"), ("kv web", "container")])
def test_unit_is_used_if_it_attaches_to_that_container_alone(host: FakeSystemdHost, started: str, kind: str) -> None:
    add_container(host, command="dumb-init --single-child -- kolla_start")
    host.write({f"{SYSTEM}/container-kv.service": unit(f"ExecStart=/usr/bin/docker start {started}")})
    launcher = launcher_on(host)
    assert (launcher.kind, launcher.engine) == (kind, "docker")


@pytest.mark.parametrize(
    ("start", "is_lost"),
    [
        ("", True),
        ("docker start kv", True),
        ("docker network create n; docker volume create kv; docker start kv", True),
        ("docker network create n; docker run --rm --network n --name kv -v kv:/data a/etcd:3", False),
        ("docker run --rm --name kv -v kv:/data a/etcd:3", False),
    ],
)
def test_container_with_rm_is_lost_unless_it_is_created_again(host: FakeSystemdHost, start: str, is_lost: bool) -> None:
    add_container(host, has_rm=True)
    assert launcher_on(host, start).is_lost_on_stop == is_lost


def test_data_must_be_on_the_host_and_outlast_a_stop(host: FakeSystemdHost) -> None:
    add_container(host, volume="")
    assert refusal_on(host) == "data-in-container"
    add_container(host, volume="a" * 64, has_rm=True)
    assert refusal_on(host, "docker run --rm --name kv a/etcd:3") == "data-in-container"
    add_container(host, volume="a" * 64)
    assert launcher_on(host).kind == "container"


def test_program_of_a_stopped_supervisord(host: FakeSystemdHost) -> None:
    host.write(SUPERVISOR)
    launcher = launcher_on(host)
    assert launcher.stop == "/opt/py/bin/supervisorctl -c /srv/sv/main.conf stop db:kv"
    assert launcher.unit == "supervisor.service"
    assert launcher.log_files == ("/srv/sv/conf.d/kv.log", "/var/log/sv/kv-stderr---supervisor-x1.log")
    assert launcher.files == ("/srv/sv/main.conf", "/srv/sv/conf.d/kv.ini", "/opt/kv/run.sh")
    given = launcher_on(host, "systemctl start supervisor")
    assert (given.kind, given.unit, given.log_files) == ("commands", launcher.unit, launcher.log_files)


def test_two_programs_are_ambiguous(host: FakeSystemdHost) -> None:
    host.write({**SUPERVISOR, "/srv/sv/conf.d/b.ini": "[program:events]\ncommand=etcd --name events\n"})
    assert refusal_on(host) == "unit-ambiguous"


@pytest.mark.parametrize(
    ("name", "command"),
    [
        ("etcd.service", "/usr/bin/python3 /opt/kv/launch.py"),
        ("etcd.service", "/usr/bin/runc run etcd"),
        ("etcd-member.service", "/usr/lib/flatcar/etcd-wrapper $ETCD_OPTS"),
        ("kv.service", "/bin/sh -c 'etcd $(cat /flags)'"),
    ],
)
def test_unit_that_cannot_be_followed(host: FakeSystemdHost, name: str, command: str) -> None:
    host.write({f"{SYSTEM}/{name}": unit(f"ExecStart={command}")})
    host.state(name, "failed", "enabled")
    assert launcher_on(host).start == f"systemctl start {name}"


def test_stopped_unit_whose_script_computes_the_settings(host: FakeSystemdHost) -> None:
    host.write(
        {f"{SYSTEM}/kv.service": unit("ExecStart=/opt/kv/run"), "/opt/kv/run": "#!/bin/sh\netcd $(cat /flags)\n"}
    )
    host.state("kv.service", "failed", "enabled")
    assert launcher_on(host).unit == "kv.service"


def test_wrapper_that_gets_the_usual_file_keeps_its_runtime(host: FakeSystemdHost) -> None:
    host.write({OWN: unit(f"EnvironmentFile={CONF}", "ExecStart=/opt/kv/launch"), CONF: variables()})
    assert (found_on(host).source.paths, host.round_trips) == ((CONF,), 2)


@pytest.mark.parametrize("name", ["supervisor", "cron", "ssh", "rc-local"])
def test_opaque_unit_that_runs_other_things_is_never_chosen(host: FakeSystemdHost, name: str) -> None:
    host.write(
        {
            f"{SYSTEM}/{name}.service": unit("ExecStart=/opt/all"),
            "/opt/all": f"#!/bin/sh\netcd $(cat /opt/more){flags()} &\nweb\n",
        }
    )
    host.process(7, f"/system.slice/{name}.service")
    problem = error_on(host).problem
    stop = "systemctl stop supervisor.service" if name == "supervisor" else "STOP_COMMAND"
    assert (problem.code, problem.remedy.splitlines()[-1]) == ("etcd-without-unit", f"  stop_command: {stop}")


def test_the_commands_of_a_supervisor_are_suggested(host: FakeSystemdHost) -> None:
    host.process(7, "/system.slice/runit.service")
    assert error_on(host).question == Launching("systemctl start runit.service", "systemctl stop runit.service")


def test_commands_win_over_a_unit_and_are_not_run(host: FakeSystemdHost) -> None:
    host.write({OWN: MEMBER})
    launcher = launcher_on(host, "touch /etc/ran; systemctl start etcd")
    assert (launcher.kind, launcher.unit) == ("commands", "etcd.service")
    assert not (host.root / "etc/ran").exists()


@pytest.mark.parametrize(
    ("files", "code"),
    [
        ({f"{SYSTEM}/k3s.service": ""}, "etcd-managed-elsewhere"),
        ({"/opt/kv/run": "#!/bin/sh\netcdctl member add a\nexec etcd\n"}, "entry-script-changes-members"),
        ({OWN: MEMBER, f"{OWN}.d/requorum-fence.conf": "[Unit]\n"}, "runtime-unsupported"),
    ],
)
def test_commands_do_not_lift_a_refusal(host: FakeSystemdHost, files: dict[str, str], code: str) -> None:
    host.write(files)
    assert refusal_on(host, "/opt/kv/run") == code


def test_question_without_an_answer_is_not_repeated(host: FakeSystemdHost) -> None:
    """The fake host removes its root from the path, so its answer is about another one."""
    with pytest.raises(RemoteError, match="an answer about how etcd is started"):
        source_on(host, f"{host.root}/run.sh")


def test_confirmation_shows_each_pair_of_commands_once(host: FakeSystemdHost) -> None:
    conf = source_on(host, "sv up kv").parse({})
    hosts = [SimpleNamespace(name="a", conf=conf), SimpleNamespace(name="b", conf=conf)]
    text = "To stop and start etcd on a, b, Requorum runs:\n  false\n  sv up kv"
    assert describe_commands(hosts) == [("Commands", text)]  # type: ignore[arg-type]


def test_container_that_was_set_aside_for_an_edit_is_ignored(host: FakeSystemdHost) -> None:
    add_container(host)
    add_container(host, "kv-old-20270101-120000")
    launcher = launcher_on(host)
    assert launcher.start == "docker start kv"
    assert launcher.reuses_container


@pytest.mark.parametrize(
    "lines", [["ExecStart=/opt/kv/launch"], [f"EnvironmentFile={CONF}", "ExecStart=/usr/bin/runc run etcd"]]
)
def test_usual_file_is_read_if_the_settings_cannot_be_observed(host: FakeSystemdHost, lines: list[str]) -> None:
    host.write({OWN: unit(*lines), CONF: variables()})
    assert found_on(host).source.paths == (CONF,)
    assert launcher_on(host).kind == "unit"
    host.write({CONF: ""})
    assert error_on(host).problem.code == "settings-unknown"
    host.write({f"{OWN}.d/requorum-fence.conf": "[Unit]\n"})
    assert found_on(host).source.paths == (CONF,)


def test_advice_to_pause_warns_about_the_quorum() -> None:
    remedy = data_in_plain_container("h", Container("abc", "kv", "running"), "/data").remedy
    assert remedy.index("If the quorum needs it") < remedy.index("docker pause")


def test_rc_local_that_can_be_followed_keeps_its_runtime(host: FakeSystemdHost) -> None:
    host.write({f"{SYSTEM}/rc-local.service": unit("ExecStart=/opt/all"), "/opt/all": f"#!/bin/sh\netcd{flags()} &\n"})
    deployment = discover("h", host)
    assert (deployment.unit, launcher_of(deployment.conf)) == ("rc-local.service", None)
