"""The state, problems and simulated changes of a Compose service."""

from dataclasses import replace

import pytest

from requorum.etcd.config.compose.project import Difference, Mount
from requorum.hosts import operations
from requorum.hosts.diagnosis.health import boot_state_note
from requorum.hosts.diagnosis.keep_stopped import stays_stopped
from requorum.hosts.runtimes.compose.changes import force_changes
from tests.unit.hosts.runtimes.compose_hosts import FILE, SOURCE, host


@pytest.mark.parametrize(
    ("state", "flag", "codes"),
    [
        ("Engine=up", "", []),
        ("", "", ["docker-not-running"]),
        ("Engine=up Launcher=db.service Attached=db.service", "", ["compose-started-by-unit"]),
        ("Engine=up", "--force-new-cluster=false", ["config-sets-force"]),
    ],
)
def test_obstacles(state: str, flag: str, codes: list[str]) -> None:
    found = host(state, flag=flag)
    assert [problem.code for problem in found.advisor.obstacles(found)] == codes


@pytest.mark.parametrize("has_data", [True, False])
def test_only_an_emptied_member_is_kept_from_starting_with_docker(has_data: bool) -> None:
    found = host("Policy=always PolicyFile=/docker/hostconfig.json", has_data=has_data)
    (problem,) = found.advisor.obstacles(found)
    assert ("/docker/hostconfig.json && systemctl restart docker" in problem.remedy) is not has_data


@pytest.mark.parametrize(
    ("state", "starts"), [("Policy=no", False), ("Policy=always", True), ("Policy=no Launcher=db.service", True)]
)
def test_what_starts_etcd_at_boot(state: str, starts: bool) -> None:
    assert stays_stopped(host(state)) is not starts
    assert (boot_state_note(host(state)) == "") is starts


def test_a_planned_forced_start_ends_without_the_fence_and_the_force() -> None:
    found, states = host("Engine=up Policy=always"), []
    for change in operations.etcd.force_new_cluster(found):
        found = change.after(found)
        states.append((found.unit.fenced, found.unit.forced, found.forced))
    assert states == [(True, False, False), (True, False, False), (True, True, False), (False, False, True)]


def test_a_container_that_differs_from_its_files_is_not_re_created() -> None:
    found = host("Engine=up")
    source = replace(SOURCE, differences=(Difference("`user` from 1000 to 0"),))
    found = replace(found, conf=source.parse(found.conf.texts))
    assert [problem.code for problem in found.advisor.obstacles(found)] == ["settings-not-applied"]


def test_docker_relabels_the_forced_copy_of_a_configuration_file() -> None:
    source = replace(SOURCE, rendered=replace(SOURCE.rendered, mounts=(Mount("/e.yaml", "/srv/e.yaml"),)))
    conf = source.parse({FILE: "services: {etcd: {command: etcd --config-file /e.yaml}}", "/srv/e.yaml": "name: a\n"})
    assert "etcd.yaml:/e.yaml:ro,Z" in force_changes(replace(host(""), conf=conf), "etcd")[-1].describe()
