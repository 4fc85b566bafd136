"""Recoveries under Docker Compose. The three hosts of the lab are configured differently."""

import re

import pytest

from lab import Lab, compose, layouts
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.compose_advice import AS_YAML, advised
from tests.rehearsal.helpers.engines import (
    WAIT_FOR_BOOT,
    assert_recovered,
    assert_survives_recreation,
    etcd_processes,
    lose_quorum,
)
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import assert_outcome, left_behind, not_undone, run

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
    assert refused.exit == 6, refused.output
    assert {"docker-not-running", "compose-started-by-unit"} <= refused.problems, refused.output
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
    kill(lab, after=At(step="force_new_cluster", change="StartService"))
    assert "ETCD_FORCE_NEW_CLUSTER" in etcd_processes(lab, "etcd-1")

    for host in lab.hosts:
        lab.run(host, "systemctl restart docker", timeout=90)
    assert lab.run("etcd-1", f"{compose.COMMAND} start", check=False).returncode != 0
    assert [etcd_processes(lab, host) for host in lab.hosts] == ["", "", ""]
    assert_recovered(lab, run(lab), writes, verdict="unfinished")
    assert_survives_recreation(lab, writes)


def test_abort_restores_files_and_restart_policies(lab: Lab) -> None:
    survivor = lab.host("etcd-2")
    _, lost = lose_quorum(lab, survivor.short)
    before = lab.checksums()
    kill(lab, before=At(step="force_new_cluster"))
    assert etcd_processes(lab, survivor) == ""

    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    # An emptied member stays stopped, so what its failed starts created is now fingerprinted. That must not be a WAL.
    attempts = tuple(f"{host.name}: {lab.record.spec.data_dir_of(host)}/member" for host in lost)
    # Compose starts the survivor in a new container, which must have the same name and restart policy.
    recreated = re.compile(rf"{survivor.name}: container /etcd-etcd-1: \w+ always → \w+ always")
    for difference in not_undone(before, lab.checksums(), ran_on=True):
        is_attempt = difference.startswith(attempts) and ": absent → " in difference and ".wal" not in difference
        assert is_attempt or recreated.fullmatch(difference), difference
    assert left_behind(lab) == []
    assert etcd_processes(lab, survivor) != ""


def test_survivor_with_an_anonymous_volume_and_another_port(lab: Lab) -> None:
    """Compose must hand the volume on to each new container, and must leave the project's other service alone."""
    survivor = lab.host("etcd-0")
    lab.etcdctl(survivor, "put", "kept", "the-value")
    lab.run(
        survivor,
        rf"""set -e
{compose.COMMAND} down
sed -i -e 's,data:/etcd-data,/etcd-data,' -e 's/2379:2379/12379:2379/' {layouts.PROJECT}/compose.yaml
{compose.COMMAND} create
docker cp {lab.record.spec.data_dir_of(survivor)}/. etcd:/etcd-data
docker start etcd""",
        timeout=60,
    )
    lab.break_hosts(lab.hosts[1:], "destroyed")
    inspect = f"{WAIT_FOR_BOOT}; docker inspect -f '{{{{.Id}}}} {{{{.State.Pid}}}}' etcd-{compose.OTHER_SERVICE}-1"
    other_service = lab.run("etcd-2", inspect).stdout

    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert done.summary["missing"] == []
    assert "the-value" in lab.etcdctl("etcd-1", "get", "kept").stdout
    assert lab.run("etcd-2", inspect).stdout == other_service
