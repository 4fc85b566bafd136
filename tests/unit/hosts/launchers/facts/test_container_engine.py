"""Discovery takes a unit's volumes and image from the container engine. The engines here are fakes."""

import json
from pathlib import Path

import pytest

from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.unit import UnitSource
from requorum.hosts.launchers.containers.docker import ENGINE
from tests.unit.etcd.units import IMAGE, OWN, unit
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import error_on, found_on
from tests.unit.local_shell import LocalShell, stand_in

MOVED = "/srv/volumes/kv/_data"


def host_with(root: Path, engine: str, answers: dict[str, str], flag: str = "--data-dir=/data") -> FakeSystemdHost:
    """Return a host whose fake engine answers the commands that match a pattern, and fails otherwise."""
    host = FakeSystemdHost(root)
    host.write({OWN: unit(f"ExecStart=/usr/bin/{engine} run --name kv -v kv:/data {IMAGE} etcd {flag}")})
    cases = "".join(f"{pattern}) echo '{answer}';;\n" for pattern, answer in answers.items())
    stand_in(root / "fakes", engine, f'touch {root}/asked\ncase "$*" in\n{cases}*) exit 125;;\nesac')
    return host


def volume(**fields: object) -> dict[str, str]:
    return {"volume?inspect*kv": json.dumps({"Driver": "local", "Mountpoint": MOVED, **fields})}


def conf_of(host: FakeSystemdHost) -> EtcdConfig:
    conf = found_on(host).conf
    assert conf is not None
    return conf.source.parse(conf.texts)


@pytest.mark.parametrize(
    ("answers", "path"),
    [
        (volume(), MOVED),
        (volume(Options={"device": "/ssd", "o": "bind"}), "/ssd"),
        ({"info*VolumePath*": "/srv/volumes"}, MOVED),
    ],
)
def test_the_engine_says_where_a_volume_is(tmp_path: Path, answers: dict[str, str], path: str) -> None:
    assert conf_of(host_with(tmp_path, "podman", answers)).data_dir == path


def test_a_configuration_file_is_found_in_a_moved_volume(tmp_path: Path) -> None:
    host = host_with(tmp_path, "podman", volume(), "--config-file=/data/etcd.yaml")
    host.write({f"{MOVED}/etcd.yaml": "data-dir: /data/m1\n"})
    assert conf_of(host).data_dir == f"{MOVED}/m1"


@pytest.mark.parametrize("answers", [volume(Driver="rbd"), volume(Options={"device": ":/export", "type": "nfs"})])
def test_a_volume_that_is_not_on_the_host_is_refused(tmp_path: Path, answers: dict[str, str]) -> None:
    assert "/data comes from the volume kv" in error_on(host_with(tmp_path, "podman", answers)).problem.summary


def test_a_stopped_docker_is_not_asked_and_its_volume_is_not_assumed_to_be_empty(tmp_path: Path) -> None:
    host = host_with(tmp_path, "docker", {})
    host.write({f"{MOVED}/member/wal/0.wal": ""})
    error = error_on(host)
    assert (error.problem.code, error.is_blank) == ("volume-not-located", False)
    host.write({"/etc/docker/daemon.json": '{"data-root":\n "/srv/"}'})
    assert conf_of(host).data_dir == MOVED
    host.write({"/srv/volumes/kv/opts.json": '{"MountOpts": "bind", "MountDevice": "/ssd"}'})
    assert conf_of(host).data_dir == "/ssd"
    assert not (tmp_path / "asked").exists()


@pytest.mark.parametrize(
    ("shown", "text"),
    [
        ("ActiveState=active", ""),
        ("ExecStart=dockerd --data-root=/big", ""),
        ("ExecStart=dockerd --config-file FILE", '{"graph": "/big"}'),
        ("EnvironmentFiles=FILE (ignore_errors=yes)", "# OPTIONS=--data-root /old\nOPTIONS='-g /big'"),
    ],
)
def test_data_root_of_docker(tmp_path: Path, shown: str, text: str) -> None:
    (tmp_path / "file").write_text(text)
    stand_in(tmp_path, "docker", "[ $1 = info ] && echo /big")
    shell = LocalShell(stand_in(tmp_path, "systemctl", f"echo '{shown.replace('FILE', str(tmp_path / 'file'))}'"))
    assert shell.run(f"{ENGINE}docker_root", seconds=30).stdout == "/big\n"


@pytest.mark.parametrize(("has", "is_moved"), [(f"{IMAGE} old", True), (f"{IMAGE} new", False), ("other old", False)])
def test_a_pulled_image_is_noticed(tmp_path: Path, has: str, is_moved: bool) -> None:
    source = conf_of(host_with(tmp_path, "podman", volume() | {"container*kv": has, "image?inspect*": "new"})).source
    assert isinstance(source, UnitSource)
    assert [one.remedy.splitlines()[-1] for one in source.image_problems] == [f"  podman tag old {IMAGE}"] * is_moved
