"""The real Compose and systemd agree with how Requorum reads and edits a project."""

import shlex
from collections.abc import Mapping

import pytest

from lab import Lab, images, layouts
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.launchers.containers import compose_state
from requorum.hosts.launchers.facts import compose_settings, config_files
from requorum.hosts.launchers.facts.discovery_errors import UnreadFileError
from requorum.remote.probes.files import Files, parse_files
from tests.rehearsal.conftest import Labs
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
