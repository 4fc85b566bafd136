"""The settings of an etcd under Podman are read from, and written to, the files that the operator wrote."""

import re

import pytest

from requorum.common.parsing.file_secrets import redact_file
from requorum.etcd.config import traced
from requorum.etcd.config.docker import STORAGE_CONF, parse_run
from requorum.etcd.config.manual_force import unforced_files
from requorum.etcd.config.model import ConfigError, EtcdConfig, MissingFileError, NotEtcdError, Port
from requorum.etcd.config.unit import UnitSource
from requorum.etcd.config.unit_force import overlay_for
from requorum.hosts.launchers.facts.config_files import paths_of
from tests.unit.etcd.quadlets import DROP_IN, ENVIRONMENT, FOLDER, GENERATED, QUADLET, VOLUMES, quadlet
from tests.unit.etcd.units import CLUSTER, CONTINUED, IMAGE, OWN, SETTINGS, flags, parsed, unit, variables

VOLUME = f"{FOLDER}/data.volume"


def values(conf: EtcdConfig) -> dict[str, str]:
    return {name: conf.get(name) for name in conf.settings}


@pytest.mark.parametrize(
    ("lines", "more"),
    [
        (ENVIRONMENT.replace("NAME=m1", "NAME=%H"), {}),
        ("Environment=" + variables('"{}={}" '), {}),
        ("Exec=etcd --name=old\nExec=etcd" + flags(CONTINUED), {}),
        ("Entrypoint=/bin/etcd\nExec=" + flags(), {}),
        ('Entrypoint=["etcd"' + flags(', "--{}={}"') + "]", {}),
        ('Entrypoint=["sh", "-c", "exec \\"etcd\\" ' + flags() + '"]', {}),
        ("PodmanArgs=" + variables(" -e {}={}"), {}),
        ("EnvironmentFile=./etcd.env", {f"{FOLDER}/etcd.env": variables()}),
        ("Environment=ETCD_WAL_DIR=/old", {DROP_IN: f"[Container]\nEnvironment=\n{ENVIRONMENT}"}),
        (f"Environment={' '.join(re.findall('ETCD_[A-Z_]+', ENVIRONMENT))}\n[Service]\n{ENVIRONMENT}", {}),
        (f"EnvironmentHost=true\n[Service]\n{ENVIRONMENT}", {}),
        (ENVIRONMENT.replace(CLUSTER, "${PEERS}") + "[Service]\nEnvironmentFile=/e", {"/e": f"PEERS={CLUSTER}\n"}),
    ],
)
def test_settings_are_edited_where_they_are_written(lines: str, more: dict[str, str]) -> None:
    conf, path, new = quadlet(lines, more), next(iter(more), QUADLET), "m1=https://192.0.2.9:2380"
    assert values(conf) == SETTINGS
    assert conf.edits({"initial-cluster": new}) == {path: conf.texts[path].replace(CLUSTER, new)}
    assert conf.source.needs_reload(path) == (path in (QUADLET, DROP_IN))
    added = conf.source.parse(conf.source.edit(conf.texts, {"initial-cluster-state": "existing"}))
    assert values(added) == SETTINGS | {"initial-cluster-state": "existing"}
    assert added.launch is not None
    assert (added.launch.image, added.launch.container) == (IMAGE, "systemd-etcd")


def test_variables_of_the_service_do_not_reach_the_container() -> None:
    assert values(quadlet(f"{ENVIRONMENT}[Service]\nEnvironment=ETCD_NAME=other")) == SETTINGS


@pytest.mark.parametrize(
    ("line", "more", "expected"),
    [
        ("Volume=/srv/e:/var/lib/etcd:Z", {}, "/srv/e"),
        ("Volume=./e:/var/lib/etcd", {}, f"{FOLDER}/e"),
        ("Volume=e:/var/lib/etcd", {}, f"{VOLUMES}/e/_data"),
        ("Volume=e:/var/lib/etcd", {STORAGE_CONF: '[storage]\ngraphroot = "/big"\n'}, "/big/volumes/e/_data"),
        ("Volume=data.volume:/var/lib/etcd", {VOLUME: "[Volume]"}, f"{VOLUMES}/systemd-data/_data"),
        ("Volume=data.volume:/var/lib/etcd", {VOLUME: "[Volume]\nDevice=/srv/e\nOptions=bind"}, "/srv/e"),
        (
            "Mount=type=volume,source=data.volume,dst=/var/lib",
            {VOLUME: "[Volume]\nVolumeName=v"},
            f"{VOLUMES}/v/_data/etcd",
        ),
        ("Pod=db.pod", {f"{FOLDER}/db.pod": "[Pod]\nVolume=/srv/e:/var/lib/etcd"}, "/srv/e"),
    ],
)
def test_data_directory_on_the_host(line: str, more: dict[str, str], expected: str) -> None:
    conf = quadlet(ENVIRONMENT + line, more)
    assert conf.data_dir == conf.source.parse(conf.texts).data_dir == expected


def test_what_cannot_be_known_is_refused() -> None:
    with pytest.raises(MissingFileError, match=VOLUME):
        quadlet("Volume=data.volume:/d")
    with pytest.raises(ConfigError, match="only while the container runs"):
        quadlet("Volume=data.volume:/d", {VOLUME: "[Volume]\nDevice=/dev/sdb"})
    with pytest.raises(ConfigError, match="line 4: ETCD_NAME is computed"):
        quadlet("Secret=name,type=env,target=ETCD_NAME")
    with pytest.raises(ConfigError, match="line 4: a quote in Exec="):
        quadlet('Exec=etcd "')
    with pytest.raises(NotEtcdError):
        parsed({OWN: unit(f"ExecStart=/usr/bin/podman --root /other run {IMAGE}")})


@pytest.mark.parametrize(
    "lines",
    [
        "Secret=tls\nExec=etcd --key-file=/run/secrets/tls",
        "Secret=source=tls,target=/certs/key\nVolume=/etc/tls:/certs\nExec=etcd --peer-key-file=/certs/key",
        "Secret=tls,type=mount,target=etcd.yaml\nExec=etcd --config-file=/run/secrets/etcd.yaml",
    ],
)
def test_a_needed_file_in_a_secret_is_refused(lines: str) -> None:
    with pytest.raises(ConfigError, match="comes from the Podman secret tls"):
        quadlet(lines)
    assert values(quadlet(f"{ENVIRONMENT}{lines.splitlines()[0]}")) == SETTINGS


@pytest.mark.parametrize(
    ("mount", "forced"),
    [
        ("-v /etc/kv/e.yaml:/c/e.yaml:ro,Z", "-v COPY:/c/e.yaml:ro,Z FORCE"),
        ("--mount type=bind,src=/etc/kv/e.yaml,dst=/c/e.yaml", "--mount type=bind,src=COPY,dst=/c/e.yaml FORCE"),
        ("-v %E/kv/e.yaml:/c/e.yaml", "-v COPY:/c/e.yaml FORCE"),
        ("-v /etc/kv:/c:Z", "-v /etc/kv:/c:Z FORCE -v COPY:/c/e.yaml:ro,Z"),
    ],
)
def test_the_forced_copy_of_a_file_is_mounted_once_and_relabelled(mount: str, forced: str) -> None:
    line = f"ExecStart=/usr/bin/podman run {{}} {IMAGE} etcd --config-file /c/e.yaml"
    conf = parsed({OWN: unit(line.format(mount)), "/etc/kv/e.yaml": "name: m1\n"})
    assert isinstance(conf.source, UnitSource)
    overlay = overlay_for(conf.source, conf.texts, {})
    forced = forced.replace("COPY", "".join(overlay.copies)).replace("FORCE", "-e ETCD_FORCE_NEW_CLUSTER=true")
    assert line.format(forced) in traced.join(overlay.drop_in, conf.texts)


def test_ports_and_image_file() -> None:
    ports = ("12379-12380:2379-2380", "[::1]:81:2381/tcp", "53:53/udp", "2382", "192.0.2.1::2383")
    lines = "Image=e.image\n" + "".join(f"PublishPort={port}\n" for port in ports)
    launch = quadlet(lines, {f"{FOLDER}/e.image": "[Image]\nImage=etcd:1"}).launch
    assert launch is not None
    assert launch.image == "etcd:1"
    assert launch.ports == (Port("", 12379, 2379), Port("", 12380, 2380), Port("::1", 81, 2381))


def test_force_repeats_the_generated_command() -> None:
    run = "ExecStart=/usr/bin/podman --log-level info run --cgroups=split -d" + variables(" --env {}={}")
    conf = quadlet(ENVIRONMENT, {GENERATED: unit(f"{run} {IMAGE}")})
    assert GENERATED in set(paths_of(conf.source)) - set(conf.texts)
    source = conf.source.parse(conf.texts).source
    assert isinstance(source, UnitSource)
    drop_in = traced.join(overlay_for(source, conf.texts, {}).drop_in, source.generated)
    assert f"ExecStart=\n{run} -e ETCD_FORCE_NEW_CLUSTER=true {IMAGE}\n" in drop_in


def test_operators_force_is_removed_from_the_quadlet_file() -> None:
    conf = quadlet(f"Environment=ETCD_FORCE_NEW_CLUSTER=true\n{ENVIRONMENT}")
    assert unforced_files(conf) == quadlet(ENVIRONMENT).texts


def test_engine_is_the_program_that_runs() -> None:
    assert parse_run("/usr/bin/podman container run docker.io/etcd").engine == "podman"
    assert parse_run("/usr/bin/docker run podman/etcd").engine == "docker"


def test_secrets_are_not_recorded() -> None:
    text = "[Container]\nEnvironment=PASS=hunter2\nPodmanArgs=--creds a:hunter2\nExec=etcd --name=m1 --discovery-password=hunter2"
    shown = redact_file(QUADLET, text)
    assert "hunter2" not in shown
    assert "Exec=etcd --name=m1" in shown


def test_a_manual_force_is_removed_from_the_quadlet_file() -> None:
    forced = quadlet(f"{ENVIRONMENT}Environment=ETCD_FORCE_NEW_CLUSTER=true\n")
    assert unforced_files(forced) == {
        QUADLET: forced.texts[QUADLET].replace("Environment=ETCD_FORCE_NEW_CLUSTER=true\n", "")
    }
