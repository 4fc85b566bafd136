"""The states that only Docker Compose has: no container, a stopped Docker, and a forced container that is left over."""

import pytest

from lab import Lab, compose, layouts
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.compose_advice import AS_YAML, advised
from tests.rehearsal.helpers.engines import assert_recovered, assert_survives_recreation, etcd_processes, lose_quorum
from tests.rehearsal.helpers.runbook_runs import run
from tests.rehearsal.helpers.sabotage import sabotaged

LAUNCHER = f"""[Service]
Type=oneshot
RemainAfterExit=yes
WorkingDirectory={layouts.PROJECT}
ExecStart=/usr/bin/docker compose up -d
[Install]
WantedBy=multi-user.target
"""


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(topology="compose")


def test_removed_containers_a_stopped_docker_and_a_launching_unit(lab: Lab) -> None:
    writes, _ = lose_quorum(lab, "etcd-2")
    lab.run("etcd-2", f"{compose.COMMAND} down", timeout=60)
    lab.run("etcd-0", f"{compose.COMMAND} down --volumes", timeout=60)
    lab.run("etcd-0", f"echo '{LAUNCHER}' > /etc/systemd/system/etcd.service && systemctl enable etcd")
    lab.run("etcd-1", "systemctl stop docker.service", timeout=60)

    refused = run(lab)
    assert "docker-not-running" in refused.output, refused.output
    assert "compose-started-by-unit" in refused.output, refused.output
    assert lab.run("etcd-1", "systemctl is-active docker.service", check=False).stdout == "inactive\n"
    lab.run("etcd-0", advised(refused, "systemctl disable etcd.service"))
    lab.run("etcd-1", advised(refused, "systemctl stop docker &&"), timeout=60)
    assert lab.run("etcd-1", "docker ps --quiet").stdout == ""

    assert_recovered(lab, run(lab), writes, verdict="lost")
    assert lab.run("etcd-2", "docker ps --all --format '{{.Names}}'").stdout == "etcd-etcd-1\n"
    assert_survives_recreation(lab, writes)


@pytest.mark.bump_revision(False)
def test_nothing_starts_a_forced_container_again(lab: Lab) -> None:
    """The survivor has a YAML file, so its forced start also needs a copy of that."""
    path = f"{layouts.PROJECT}/data.yaml"
    lab.run(
        "etcd-1",
        rf"""set -e
{{ {AS_YAML}; }} > {path}
sed -i -e '/ETCD_/d' -e '/environment:/a\      ETCD_CONFIG_FILE: /etcd.yaml' -e '$a\      - {path}:/etcd.yaml:ro' \
  {layouts.PROJECT}/docker-compose.yml
{compose.COMMAND} up -d""",
        timeout=60,
    )
    lab.wait_healthy()
    writes, _ = lose_quorum(lab, "etcd-1")
    point = f"test_restart_without_force[{lab.host('etcd-1').name}] change 1"
    killed = sabotaged(lab, {"point": point, "how": "before"})
    assert killed.returncode == -9, killed.stdout

    for host in lab.hosts:
        lab.run(host, "systemctl restart docker", timeout=90)
    assert lab.run("etcd-1", f"{compose.COMMAND} start", check=False).returncode != 0
    assert [etcd_processes(lab, host) for host in lab.hosts] == ["", "", ""]
    assert_recovered(lab, run(lab), writes, verdict="unfinished")
    assert_survives_recreation(lab, writes)
