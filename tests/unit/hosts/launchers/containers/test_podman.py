"""Discovery finds the files behind Quadlet's generated unit, and refuses rootless Podman."""

import pytest

from tests.unit.etcd.quadlets import DROP_IN, ENVIRONMENT, FOLDER, GENERATED, QUADLET, VOLUMES
from tests.unit.etcd.units import IMAGE, OWN, unit
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import MEMBER, error_on, found_on
from tests.unit.local_shell import stand_in


@pytest.fixture
def host(tmp_path_factory: pytest.TempPathFactory) -> FakeSystemdHost:
    return FakeSystemdHost(tmp_path_factory.mktemp("host"))


def test_quadlet_files_are_read_without_further_round_trips(host: FakeSystemdHost) -> None:
    written = {
        QUADLET: f"[Container]\nImage={IMAGE}\nVolume=data.volume:/var/lib/etcd\n{ENVIRONMENT}",
        DROP_IN: "[Container]\nEnvironment=ETCD_NAME=m7\n",
        f"{FOLDER}/volumes/data.volume": "[Volume]\nVolumeName=v\n",
    }
    host.write(
        {**written, GENERATED: f"[Unit]\nSourcePath={QUADLET}\n" + unit(f"ExecStart=/usr/bin/podman run {IMAGE}")}
    )
    host.write({f"{VOLUMES}/v/_data/member": ""})
    conf = found_on(host).conf
    assert conf is not None
    assert (conf.texts, conf.name, conf.data_dir) == (written, "m7", f"{VOLUMES}/v/_data")
    assert host.round_trips == 3  # Podman is asked about the volume and the image.


def test_unit_that_runs_podman_as_a_user_is_refused(host: FakeSystemdHost) -> None:
    host.write({OWN: unit("User=kv", f"ExecStart=/usr/bin/podman run {IMAGE}")})
    assert "rootless Podman (etcd.service has User=kv)" in error_on(host).problem.summary


def test_rootless_process_is_refused_unless_a_unit_runs_the_member(host: FakeSystemdHost) -> None:
    host.process(7, "/user.slice/user-1000.slice/user@1000.service/app.slice/kv.service/libpod-payload-1")
    assert "rootless Podman (process 7)" in error_on(host).problem.summary
    host.write({OWN: MEMBER})
    host.state("etcd.service", "active", "enabled")
    assert found_on(host).unit == "etcd.service"


def test_stopped_rootless_member_is_refused(host: FakeSystemdHost) -> None:
    """Without its Quadlet file, such a host would look blank."""
    path = "/home/kv/.config/containers/systemd/etcd.container"
    stand_in(host.root / "fakes", "podman", "exit 0")
    stand_in(host.root / "fakes", "getent", f'[ "$2" = kv ] && echo kv:x:1000:1000::{host.root}/home/kv:/bin/sh')
    host.write({"/var/lib/systemd/linger/kv": "", path: f"[Container]\nImage={IMAGE}\n"})
    problem = error_on(host).problem
    assert problem.code == "runtime-unsupported"
    assert path in problem.summary


@pytest.mark.parametrize("volume", ["", "-v /data", "-v /d:/database"])
def test_data_that_would_vanish_with_the_container_is_refused(host: FakeSystemdHost, volume: str) -> None:
    host.write({OWN: unit(f"ExecStart=/usr/bin/podman run --rm {volume} {IMAGE} etcd --data-dir=/data")})
    problem = error_on(host).problem
    assert (problem.code, problem.remedy[:11]) == ("data-in-container", "Do not stop")


def test_a_mounted_script_is_followed_through_an_init_process(host: FakeSystemdHost) -> None:
    command = f"/usr/bin/podman run -v /d:/data -v /srv/kv.sh:/start.sh {IMAGE} tini -- sh /start.sh"
    host.write({OWN: unit(f"ExecStart={command}"), "/srv/kv.sh": "exec etcd --data-dir=/data/kv\n"})
    conf = found_on(host).conf
    assert conf is not None
    assert conf.data_dir == "/d/kv"
