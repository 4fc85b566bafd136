"""The settings of a member that is down, and has neither data nor a log. tests/real_etcd has those of a real etcd."""

import json
import os
from dataclasses import replace

import pytest

from requorum.etcd.config.command import build_command
from requorum.etcd.config.compose.project import Created
from requorum.etcd.config.model import Port
from requorum.hosts.launchers.containers.docker import Container
from requorum.hosts.launchers.facts import preamble
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.hosts.launchers.facts.observed import parse_record
from requorum.hosts.survey.discovery.observation_sources import Sources
from requorum.remote.recording import recorded_output
from tests.unit.hosts.survey.discovery.observing import FakeRemote, as_flags, look

pytestmark = pytest.mark.always

CLUSTER = "m0=http://192.0.2.10:2380,m1=http://192.0.2.1:2380"


def flags(name="m1", address="192.0.2.1", data="/srv/lost/m1"):
    settings = {"name": name, "data-dir": data, "initial-cluster": CLUSTER}
    settings |= dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), f"http://{address}:2380")
    settings |= dict.fromkeys(("listen-client-urls", "advertise-client-urls"), f"http://{address}:2379")
    return as_flags(settings)


@pytest.fixture
def etcd(tmp_path):
    (tmp_path / "etcd").touch(0o755)
    return tmp_path / "etcd"


@pytest.fixture
def script(tmp_path):
    def write(text):
        (tmp_path / "start.sh").write_text(f"#!/bin/sh\n{text}\n")
        return f"{tmp_path}/start.sh"

    return write


def refusal(*arguments, **options):
    with pytest.raises(DiscoveryError) as error:
        look(*arguments, **options)
    assert error.value.problem.code == "settings-unknown"
    return error.value.problem


@pytest.mark.parametrize(
    "line",
    [
        "su -s /bin/sh etcd -c 'nohup {} {} &'",
        "nohup runuser -u etcd -- {} {} > /dev/null 2>&1 &",
        "sudo -u etcd {} {}",
        "exec chpst -u etcd:etcd {} {}",
        "setsid setpriv --reuid etcd --regid etcd --init-groups {} {}",
        ". /lib/lsb/init-functions\ncase $1 in\nstart) start-stop-daemon --start -b --chuid etcd --exec {0} -- {1};;\n"
        "stop) start-stop-daemon --stop --exec {0};;\nesac",
    ],
)
def test_a_script_is_followed_through_a_change_of_user(etcd, script, line):
    path = script(line.format(etcd, flags()))
    source = look(f"{path} start")
    assert (source.user, source.launch.executable, source.launcher.files) == ("etcd", str(etcd), (path,))
    assert source.parse({}).data_dir == "/srv/lost/m1"
    assert source.parse({}).locate("name") == f"--name in {path}"


def test_a_script_is_found_through_the_files_of_an_unknown_supervisor(etcd, script, tmp_path):
    (tmp_path / "jobs").write_text(f"run {script(f'./etcd {flags()}')}\n")
    line = f"watchdog -c {tmp_path}/jobs"
    assert "etcd's user." in refusal(line).summary
    source = look(line, given={"user": "etcd"})
    assert (source.launch.executable, source.directory) == (str(etcd), str(tmp_path))

    script(f"./etcd {flags(data='${DATA:-/srv/default}')}")
    assert "etcd's data-dir." in refusal(line).summary


def test_the_definition_counts_before_the_record(etcd):
    record = look(f"{etcd} {flags()} --force-new-cluster --quota-backend-bytes 1 --wal-dir /wal").record()
    conf = look(f"{etcd} {flags()} --quota-backend-bytes 2", record=record).parse({})
    assert [conf.get(name) for name in ("force-new-cluster", "quota-backend-bytes", "wal-dir")] == ["", "2", ""]


def test_a_logged_force_counts_until_a_script_with_computed_flags_is_edited(etcd, script, tmp_path):
    log = tmp_path / "etcd.log"
    log.write_text("2020-01-02 00:13:47.473555 I | embed: force new cluster\n")
    path = script(f"{etcd} {flags()} --wal-dir /wal $(options)")
    assert "force-new-cluster" not in look(path, log=log).settings
    os.utime(path, (0, 0))
    assert "force-new-cluster" in look(path, log=log).settings
    script(f"{etcd} {flags()} --wal-dir /wal $(echo --force-new-cluster)")
    assert "force-new-cluster" in look(path, log=log).settings


def test_a_log_that_contradicts_an_unchanged_script_leaves_the_directory_unknown(etcd, script, tmp_path):
    log = tmp_path / "etcd.log"
    path = script(f"{etcd} {flags(data='${DATA:-/srv/default}')} >> {log} 2>&1")
    assert look(path).launcher.log_files == (str(log),)
    log.write_text("2020-01-02 00:13:47.473555 I | embed: data dir = /srv/inherited\n")
    assert look(path).parse({}).data_dir == "/srv/default"
    os.utime(path, (0, 0))
    assert "Its log shows /srv/inherited" in refusal(path).summary


def test_neither_a_branch_nor_the_inventory_hides_a_forced_start(etcd, script):
    path = script(f"if probe; then {etcd} {flags()}; else {etcd} {flags()} --force-new-cluster; fi")
    assert look(path, given={"force-new-cluster": "false"}).settings["force-new-cluster"].value == "true"


def test_a_value_of_the_others_needs_evidence_on_this_host(etcd, script, tmp_path):
    peer = look(f"{etcd} {flags('m0', '192.0.2.10', f'{tmp_path}/m0')}").parse({})
    path = script(f"{etcd} {flags(name='$(whoami)', data='$(where)')}")
    (tmp_path / "m1/member/snap").mkdir(parents=True)
    problem = refusal(path, peers=[peer])
    assert "etcd's name, data-dir." in problem.summary
    assert f"{tmp_path}/m1" in problem.remedy

    (tmp_path / "m1/member/wal").mkdir()
    source = look(path, peers=[peer])
    assert (source.parse({}).name, source.parse({}).data_dir) == ("m1", f"{tmp_path}/m1")
    assert source.origins == f"{path}, the other members"


def test_the_others_only_suggest_the_settings_of_a_host_without_data(etcd, script):
    peer = look(f"cd /home/kv && {etcd} {flags('m0', '192.0.2.10', 'data')}").parse({})
    with pytest.raises(DiscoveryError) as error:
        look(peers=[peer])
    suggestions = error.value.unknown.suggestions
    assert suggestions["working-directory"] == "/home/kv"
    conf = look(peers=[peer], given=suggestions).parse({})
    assert (conf.name, conf.data_dir, conf.peer_urls) == ("m1", "/home/kv/data", ("http://192.0.2.1:2380",))


def test_the_paths_of_a_container_are_read_through_its_volumes(tmp_path):
    (tmp_path / "etcd.yml").write_text("name: m1\ndata-dir: /inner/data\n")
    words = ("etcd", "--config-file=/inner/etcd.yml")
    created = Created("etcd:3.5", command=words, mounts=((str(tmp_path), "/inner"),), ports=(Port("", 1, 2379),))
    source = look(container=Container("abc", "etcd", "unknown", created=created, is_isolated=True))
    conf = source.parse({})
    assert (conf.data_dir, conf.client_ports) == (f"{tmp_path}/data", {1})
    assert conf.locate("name") == f"name in {tmp_path}/etcd.yml"
    assert parse_record(source.record()).launch == source.launch


def test_no_secret_is_recorded(etcd, script):
    remote = FakeRemote()
    source = look(f"PASSWORD=hush {script(f'{etcd} {flags()} --initial-cluster-token hush')}", remote=remote)
    assert source.settings["initial-cluster-token"].value == "hush"
    assert "hush" not in source.record() + "".join(remote.asked)
    assert {recorded_output(command, "hush") for command in remote.asked} == {"[4 characters not recorded]"}


def test_a_damaged_or_newer_record_shows_nothing(etcd):
    record = look(f"{etcd} {flags()}").record()
    assert look(record=record).record() == record
    for text in (record[:50], "[]", json.dumps(json.loads(record) | {"version": 2})):
        assert "data-dir" in refusal(record=text).summary


@pytest.fixture
def fake_process(monkeypatch):
    def start(line, variables, user="root"):
        def read(sources):
            process = sources.read_command(build_command(line.split(), variables, "/home/kv"), "the process")
            return {7: process.adding({"program": line.split()[0], "user": user})}

        monkeypatch.setattr(Sources, "read_processes", read)

    return start


def advised_fix(line, **options):
    with pytest.raises(DiscoveryError) as error:
        look(line, **options)
    assert error.value.problem.code == "settings-overridden"
    return error.value.problem.remedy.split("`")[1]


@pytest.mark.parametrize(
    "variable",
    ["ETCD_DATA_DIR=/srv/x", "ETCD_WAL_DIR=/wal", "ETCD_PEER_CERT_FILE=/a.crt", "ETCD_CLIENT_CERT_AUTH=true"],
)
def test_a_start_command_must_have_the_variables_that_etcd_inherited(etcd, fake_process, variable):
    line = f"{etcd} {flags(data='').replace('--data-dir', '')}"
    fake_process(line, dict([variable.split("=")]))
    assert advised_fix(f"nohup {line} &") == variable
    for start in (f"{variable} nohup {line} &", f"chpst -e ./env {line}", f"{line} $(options)", "opaque"):
        assert look(start).directory == "/home/kv"


def test_a_start_command_must_switch_to_etcds_user_and_keep_its_directory(etcd, fake_process):
    line = f"{etcd} {flags(data='data')}"
    fake_process(line, {}, "kv")
    assert advised_fix(line) == "runuser -u kv --"
    for switch in ("runuser -u kv --", "nice sudo -iu kv"):
        assert look(f"{switch} {line}").parse({}).data_dir == "/home/kv/data"
    fake_process(f"{etcd} --name m1", {})
    assert advised_fix(f"cd /srv && {etcd} --name m1") == "--data-dir=/home/kv/m1.etcd"


@pytest.mark.parametrize(("launcher", "wrapper"), [("", "chpst -e ./env"), ("pm2 start", "")])
def test_logged_variables_count_where_the_definition_sets_nothing(etcd, script, tmp_path, launcher, wrapper):
    log = tmp_path / "etcd.log"
    variables = {"ETCD_FORCE_NEW_CLUSTER": "true", "ETCD_WAL_DIR": "/wal", "ETCD_NAME": "old"}
    used = "recognized and used environment variable"
    entries = [{"msg": used, "variable-name": name, "variable-value": value} for name, value in variables.items()]
    entries.append({"msg": "Running: ", "args": [str(etcd)]})
    head = {"level": "info", "ts": "2020-01-01T00:00:00.000Z"}
    log.write_text("".join(json.dumps(head | entry, separators=(",", ":")) + "\n" for entry in entries))
    path = script(f"exec {wrapper} {etcd} {flags()}")

    def values():
        conf = look(f"{launcher} {path}", log=log, given={"user": "root"}).parse({})
        return [conf.get(name) for name in ("force-new-cluster", "wal-dir", "name")]

    assert values() == ["", "/wal", "m1"]
    os.utime(path, (0, 0))
    assert values() == ["true", "/wal", "m1"]
    assert advised_fix(f"{etcd} {flags()}", log=log) == "ETCD_WAL_DIR=/wal"


def test_a_container_that_is_gone_is_known_from_its_wrapper(script):
    """Flatcar's wrapper passes its variables through a pipe, and starts Docker behind another program."""
    path = script(
        "on_host=$ETCD_DATA_DIR\nETCD_DATA_DIR=/var/lib/etcd\n"
        "/usr/libexec/sdnotify-proxy /run/notify docker run --name member -v $on_host:/var/lib/etcd:rw "
        '--env-file <(env; echo A=b) --entrypoint /usr/local/bin/etcd ${IMAGE:-$URL:$TAG} "$@"'
    )
    line = f"ETCD_DATA_DIR=/srv/kv URL=a/etcd TAG=v3 {path} {flags().replace('--data-dir /srv/lost/m1', '')}"
    assert "force-new-cluster" in refusal(line).summary, "the pipe may have further settings"
    source = look(line, given={"wal-dir": "", "force-new-cluster": "", "user": "etcd"})
    assert (source.launch.image, source.launch.container) == ("a/etcd:v3", "member")
    assert source.parse({}).data_dir == "/srv/kv"


def test_bin_dir_has_the_program_of_a_container_whose_image_is_unknown(etcd):
    source = look(f"{etcd} {flags()}")
    source = replace(source, launcher=replace(source.launcher, engine="docker"))
    assert preamble.variables(source.parse({}), "", "/opt/bin")["etcd_path"] == "/opt/bin/etcd"
