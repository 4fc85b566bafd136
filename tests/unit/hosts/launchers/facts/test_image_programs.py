"""Which etcdctl and etcdutl are used if both the image and the host have them. The host and the programs are fakes."""

from pathlib import Path

import pytest

from requorum.hosts.facts.machine import system as machine
from requorum.hosts.facts.shell import CTL
from requorum.hosts.launchers.containers.docker import DOCKER
from requorum.hosts.launchers.facts import preamble
from requorum.hosts.launchers.facts.runtime import CONTAINER, ETCD, FIND, NODE_UNITS, SERVICE, TOOLS
from tests.unit.etcd.quadlets import quadlet
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.local_shell import stand_in

RUNNING = "/proc/7/root/usr/bin"
BOTH = CTL + 'ctl version; "$(tool etcdutl)" version'


def host_with(root: Path, directory: str, script: str = "echo image") -> FakeSystemdHost:
    host = FakeSystemdHost(root)
    host.process(7, "/system.slice/kv.service")
    for name in ("etcdctl", "etcdutl"):
        host.write({f"{directory}/{name}": ""})
        stand_in(host.root / directory.lstrip("/"), name, script)
        stand_in(host.root / "fakes", name, f"echo {name} version: 3.3.25")
    return host


@pytest.mark.parametrize("directory", [RUNNING, TOOLS])
@pytest.mark.parametrize("unit", [DOCKER, SERVICE, CONTAINER, NODE_UNITS[0]])
def test_image_comes_first(tmp_path: Path, unit: str, directory: str) -> None:
    bound = preamble.variables(quadlet("") if unit in (DOCKER, SERVICE) else None, unit)
    assert host_with(tmp_path, directory).run(BOTH, bound).stdout == "image\nimage\n"


@pytest.mark.parametrize(("script", "neighbours"), [("exit 127", []), ("echo image", ["kv.service"])])
def test_host_comes_before_a_broken_or_foreign_image(tmp_path: Path, script: str, neighbours: list[str]) -> None:
    bound = preamble.variables(quadlet(""), SERVICE, neighbours=neighbours)
    assert host_with(tmp_path, RUNNING, script).run(BOTH, bound).stdout.count("3.3.25") == 2


def test_stopped_container_is_not_judged_by_the_hosts_programs(tmp_path: Path) -> None:
    script = f"{CTL}{FIND}{ETCD}find_runtime; etcd_log() {{ echo etcd Version: 3.6.1; }}\n{machine._VERSIONS}"
    found = host_with(tmp_path, "/elsewhere").run(script, preamble.variables(quadlet(""), SERVICE))
    assert found.stdout.split() == ["etcd=3.6.1", "etcd_from=assumed", "etcdctl=3.6.1"]
