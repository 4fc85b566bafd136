"""An etcd inside another program is refused before anything changes. Docker is a fake that has the container's files."""

import json
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.hosts.launchers.facts.observed import parse_record
from requorum.hosts.runtimes.registry import runtime_of
from requorum.hosts.survey.discovery.discover import discover
from requorum.inventory.model import EtcdHost, Launching, Ssh
from requorum.remote.manual import as_root
from requorum.run.unknown import MissingFactError
from tests.unit.builders import facts
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.supervised_member import SETTINGS
from tests.unit.hosts.runtimes.data_only_hosts import in_container
from tests.unit.local_shell import stand_in

ETCD = "\x7fELF etcd Version: %s"
OTHER = "\x7fELF go.etcd.io/etcd/server/v3/embed"
KNOWN = {name: value for name, value in SETTINGS.items() if name != "program"}
COMMANDS = Launching("docker start vectors", "docker stop vectors", settings=KNOWN)
DOCKER = """[ "$1" = cp ] || exit 0
[ ! -e {root}/broken ] || {{ echo 'Cannot connect to the Docker daemon' >&2; exit 1; }}
path=${{3#*:}}
[ -e {root}/image$path ] || {{ echo "Could not find the file $path in container" >&2; exit 1; }}
tar -cC {root}/image .$path"""


@pytest.fixture
def host(tmp_path_factory: pytest.TempPathFactory) -> FakeSystemdHost:
    host = FakeSystemdHost(tmp_path_factory.mktemp("host"))
    host.host = EtcdHost("h", "192.0.2.1", lost=False, ssh=Ssh(), is_local=True)
    stand_in(host.root / "fakes", "docker", DOCKER.format(root=host.root))
    add_container(host, "exited")
    return host


def add_container(host: FakeSystemdHost, status: str, volume: str = "/srv/vectors") -> None:
    environment = ["PATH=/app/bin", "ETCD_DATA_DIR=/data"]
    config = {
        "ID": "id-vectors",
        "Name": "/vectors",
        "State": {"Status": status},
        "Config": {"Image": "a/vectors:2", "Cmd": ["vectors", "run"], "Env": environment},
        "MountPoints": {"/data": {"Type": "bind", "Source": volume, "Destination": "/data"}},
    }
    files = {"config.v2.json": config, "hostconfig.json": {"RestartPolicy": {"Name": "no"}}}
    host.write({f"/var/lib/docker/containers/a/{name}": json.dumps(value) for name, value in files.items()})
    host.write({"/image/app/bin/vectors": OTHER})


def refusal(host: FakeSystemdHost, given: Launching):
    with pytest.raises(DiscoveryError) as raised:
        discover("h", host, given=given)
    return raised.value.problem


@pytest.mark.parametrize(
    "given",
    [
        COMMANDS,
        Launching(settings=KNOWN),
        Launching("/opt/vectors.sh start", "/opt/vectors.sh stop", settings=KNOWN),
        replace(COMMANDS, settings={**KNOWN, "program": "/app/bin/vectors"}),
    ],
    ids=["commands", "no commands", "a script", "the program is named"],
)
def test_container_without_etcd_is_refused(host: FakeSystemdHost, given: Launching) -> None:
    host.write({"/opt/vectors.sh": "#!/bin/sh\ndocker $1 vectors\n"})
    problem = refusal(host, given)
    assert problem.code == "runtime-unsupported"
    assert "salvage etcd-data.tar.gz" in problem.remedy


def test_the_printed_restore_gives_new_ids_at_each_use(host: FakeSystemdHost, tmp_path: Path) -> None:
    [restore] = [line for line in refusal(host, COMMANDS).remedy.splitlines() if "snapshot restore" in line]
    stand_in(tmp_path, "etcdutl", 'echo "$@"')
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    first, second = (subprocess.check_output(["sh", "-c", restore], env=environment, text=True) for _ in range(2))
    assert first.partition("--initial-cluster-token ")[2] != second.partition("--initial-cluster-token ")[2]


def test_container_that_only_has_the_variable_is_no_member(host: FakeSystemdHost) -> None:
    assert refusal(host, Launching()).code == "etcd-not-found"


@pytest.mark.parametrize(
    "files",
    [{"/image/app/bin/etcd": "#!/bin/sh"}, {"/image/app/bin/vectors": ETCD}, {"/broken": ""}],
    ids=["etcd", "renamed etcd", "no answer"],
)
def test_container_that_may_have_etcd_is_accepted(host: FakeSystemdHost, files: dict[str, str]) -> None:
    host.write(files)
    assert discover("h", host, given=COMMANDS).source.embedded is None


@pytest.mark.parametrize(("content", "is_refused"), [(OTHER, True), (ETCD, False), ("#!/bin/sh", False)])
def test_program_on_the_host_is_judged_without_running_it(tmp_path: Path, content: str, is_refused: bool) -> None:
    host = FakeSystemdHost(tmp_path)
    host.host = EtcdHost("h", "192.0.2.1", lost=False, ssh=Ssh(), is_local=True)
    host.write({"/opt/pd/server": content})
    given = Launching("sv up pd", "sv down pd", settings={**KNOWN, "program": "/opt/pd/server"})
    if is_refused:
        assert refusal(host, given).code == "runtime-unsupported"
    else:
        assert discover("h", host, given=given).source.embedded is None


def test_running_container_can_be_read_but_is_never_stopped(host: FakeSystemdHost) -> None:
    add_container(host, "running")
    host.process(7, "/system.slice/docker-id-vectors.scope", "run", name="vectors")
    assert refusal(host, COMMANDS).code == "runtime-unsupported", "its process is not known to be the member's"
    source = discover("h", host, given=replace(COMMANDS, settings={**KNOWN, "program": "vectors"})).source
    assert parse_record(source.record()).embedded is None
    member = in_container(facts(0))
    member = replace(member, conf=replace(member.conf, source=replace(member.conf.source, embedded=source.embedded)))
    assert [problem.code for problem in member.advisor.obstacles(member)] == ["runtime-unsupported"]
    with pytest.raises(MissingFactError):
        runtime_of(member).fence(member)


def test_recovery_that_has_fenced_the_container_can_be_aborted(host: FakeSystemdHost, tmp_path: Path) -> None:
    add_container(host, "exited", str(tmp_path))
    (tmp_path / "proxy").touch()
    assert discover("h", host, given=COMMANDS).source.embedded.code == "runtime-unsupported"


def test_command_for_the_operator_passes_through_ssh_and_sudo_unchanged(tmp_path: Path) -> None:
    stand_in(tmp_path, "ssh", 'exec sh -c "${@: -1}"')
    stand_in(tmp_path, "sudo", 'exec "$@"')
    host = EtcdHost("h", "192.0.2.1", lost=False, ssh=Ssh(user="admin", sudo=True))
    line = as_root(host, """printf %s '$a "b" `c` \\d'""")
    printed = subprocess.check_output(["bash", "-c", line], env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, text=True)
    assert printed == '$a "b" `c` \\d'
