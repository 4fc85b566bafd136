"""The real Compose agrees with how Requorum reads and edits a project, and unusual volumes and ports are followed."""

import shlex
from collections.abc import Mapping
from pathlib import Path

import pytest

from lab import Lab, compose, images, layouts
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.launchers.containers import compose_state
from requorum.hosts.launchers.facts import compose_settings, config_files
from requorum.hosts.launchers.facts.discovery_errors import UnreadFileError
from requorum.inventory import load
from requorum.remote.probes.files import Files, parse_files
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.compose_advice import advised
from tests.rehearsal.helpers.engines import WAIT_FOR_BOOT, assert_recovered
from tests.rehearsal.helpers.init_runs import init_and_follow
from tests.rehearsal.helpers.restores import back_up
from tests.rehearsal.helpers.runbook_runs import assert_outcome, run, written
from tests.unit.etcd.compose_projects import NEW, SAMPLES

HOST, FILE = "etcd-0", f"{layouts.PROJECT}/compose.yaml"


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(topology="compose")


def ask(lab: Lab, command: str) -> Files:
    return parse_files(lab.run(HOST, f"bash -c {shlex.quote(command)}").stdout)


def write(lab: Lab, texts: Mapping[str, str]) -> None:
    for path, text in texts.items():
        lab.run(HOST, f"mkdir -p $(dirname {path}) && cat > {path}", stdin=text)


def read(lab: Lab, project: Project, files: Files) -> EtcdConfig:
    try:
        return compose_settings.read_settings(HOST, project, None, files)
    except UnreadFileError as error:
        more = ask(lab, config_files.command(error.paths, error.questions))
    return read(lab, project, files | more)


def test_compose_confirms_every_sample_and_its_edit(lab: Lab, subtests: pytest.Subtests) -> None:
    lab.run(HOST, f"docker tag {images.ETCD} etcd:3")
    for number, (name, sample) in enumerate(SAMPLES.items()):
        with subtests.test(name):
            directory = f"/srv/{number}"
            write(lab, sample.texts(directory))
            conf = read(lab, sample.project(directory), Files())
            assert conf.data_dir == f"{directory}/data"
            assert ask(lab, compose_settings.command(conf.source)).answers == {}

            write(lab, conf.edits({"initial-cluster": NEW, "initial-cluster-state": "existing", "discovery": ""}))
            files = ask(lab, compose_settings.command(conf.source))
            assert NEW in files.answers["compose"] or name == "config file"
            assert compose_settings.updated(conf.source, files) == conf.source


def test_init_then_data_in_the_container_then_an_anonymous_volume_and_another_port(lab: Lab, tmp_path: Path) -> None:
    keys = ("--identity-file", str(lab.secrets / "id_ed25519"), "--known-hosts", str(lab.secrets / "known_hosts"))
    checked = init_and_follow(tmp_path, "--from-host", f"root@{lab.hosts[2].address}", *keys, "-o", "found.yaml")
    assert (checked.returncode, "verdict   healthy" in checked.stdout) == (0, True), checked.stdout
    assert {host.address for host in load(tmp_path / "found.yaml").etcd.hosts} == {host.address for host in lab.hosts}

    lab.etcdctl(HOST, "put", "kept", "the-value")
    original = lab.run(HOST, f"cat {FILE}").stdout
    create = f"{compose.COMMAND} down && {compose.COMMAND} create"
    fill = f"{create} && docker cp {lab.record.spec.data_dir_of(lab.host(HOST))}/. etcd:/etcd-data && docker start etcd"
    write(lab, {FILE: original.replace("      - data:/etcd-data\n", "")})
    lab.run(HOST, create)
    before = lab.run(HOST, f"echo {compose.CONTAINER}").stdout
    assert "docker cp etcd:/etcd-data" in run(lab).output
    assert lab.run(HOST, f"echo {compose.CONTAINER}").stdout == before

    write(lab, {FILE: original.replace("data:/etcd-data", "/etcd-data").replace("2379:2379", "12379:2379")})
    lab.run(HOST, fill)
    lab.break_hosts(lab.hosts[1:], "destroyed")
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert "the-value" in lab.etcdctl("etcd-1", "get", "kept").stdout


def test_units_that_start_the_project_are_found(lab: Lab) -> None:
    directory, units = layouts.PROJECT, "/etc/systemd/system"
    starting = {
        "continued": f"/usr/bin/docker compose \\\n  -f {FILE} \\\n  up -d",
        "dropped-in": "/bin/true",
        "script": f"{directory}/start.sh",
        "shell": f"/bin/sh -c 'cd {directory}; docker compose up'",
    }
    harmless = {
        "other": f"/usr/bin/docker compose -f {directory}-ui/compose.yaml up",
        "pull": f"/usr/bin/docker compose -f {FILE} pull",
    }
    template = "[Service]\nType=oneshot\nExecStart={}\n[Install]\nWantedBy=multi-user.target\n"
    texts = {f"{units}/{name}.service": template.format(line) for name, line in (starting | harmless).items()}
    texts[f"{units}/dropped-in.service.d/a.conf"] = f"[Service]\nExecStart=/usr/bin/docker compose -f {FILE} start\n"
    texts[f"{directory}/start.sh"] = '#!/bin/sh\ncd "${0%/*}"\ndocker compose up -d\n'
    write(lab, texts)
    lab.run(HOST, f"systemctl enable {' '.join(starting | harmless)}")
    script = f"etcd_compose_directory={directory}\n{compose_state.FUNCTION}launchers"
    found = compose_state.parse(lab.run(HOST, f"bash -c {shlex.quote(script)}").stdout)
    assert found.launchers == tuple(f"{name}.service" for name in starting)


def test_a_recovery_keeps_the_image_settings_and_volume_of_each_container(lab: Lab, tmp_path: Path) -> None:
    """The survivor's data root is set by a variable of Docker's unit, and its files depend on the operator's shell."""
    lab.run(
        HOST,
        rf"""set -e
{compose.COMMAND} down; systemctl stop docker
cd /var/lib/docker; mkdir .moved; mv * .moved
mkdir -p /etc/systemd/system/docker.service.d
printf '%s\n' [Service] Environment=ROOT=$PWD/.moved ExecStart= 'ExecStart=/usr/sbin/dockerd -H fd:// --data-root $ROOT' \
  > /etc/systemd/system/docker.service.d/root.conf
systemctl daemon-reload; systemctl start docker
{compose.COMMAND} up -d; docker commit --pause=false -c 'ENV NEW=1' etcd {images.ETCD}""",
        timeout=120,
    )
    lab.wait_healthy()
    writes = written(lab, 20)
    assert_outcome(run(lab, "checks/"), exit=1, outcome="failed", verdict="healthy", says=["docker tag "])
    back_up(lab, tmp_path / "backups")

    lab.run(
        "etcd-1",
        rf"""set -e
sed -i -e '/ETCD_CLIENT_CERT_AUTH/s/true/${{AUTH:-false}}/' -e '$a\      - ~/dumps:/dumps' {layouts.PROJECT}/docker-compose.yml
HOME=/home/op AUTH=true {compose.COMMAND} up -d""",
        timeout=60,
    )
    lab.wait_healthy()
    lab.break_hosts(lab.hosts[1:], "destroyed")
    for host in reversed(lab.hosts):  # Without the survivor, the emptied members would bootstrap a cluster.
        lab.run(host, f"{WAIT_FOR_BOOT}; docker stop -t 2 {compose.CONTAINER}", timeout=90)
    refused = run(lab)
    said = " ".join(refused.output.split())
    assert (
        "ETCD_CLIENT_CERT_AUTH from true to false; the mount at /dumps from /home/op/dumps to /root/dumps." in said
    ), refused.output
    lab.run(HOST, advised(refused, "docker tag "))
    lab.run("etcd-1", f"cd {layouts.PROJECT} && echo AUTH=true >> .env && sed -i 's,~,/home/op,' docker-compose.yml")
    assert_recovered(lab, run(lab), writes, verdict="lost")
    assert_outcome(run(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")
