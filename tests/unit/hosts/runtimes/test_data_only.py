"""The changes and refusals of the runtime that changes only data. The hosts are fakes."""

from dataclasses import replace

import pytest

from requorum.hosts.changes.backup import CopyTree
from requorum.hosts.changes.data_dir import MoveAside
from requorum.hosts.operations import etcd, fence
from requorum.hosts.operations.image_tools import remove_tools
from requorum.hosts.runtimes.data_only.changes import PlaceFence, StopLauncher, WriteFirstWal
from requorum.remote import script
from requorum.run.unknown import MissingFactError
from tests.unit.builders import emptied, healthy, members
from tests.unit.hosts.diagnosis.observed_members import DOCKER
from tests.unit.hosts.runtimes.data_only_hosts import in_container
from tests.unit.local_shell import LocalShell


def test_every_stop_follows_the_fence():
    assert list(map(type, etcd.stop(in_container(healthy(0, members(0, 1, 2)))))) == [PlaceFence, StopLauncher]


def test_a_joiner_gets_a_wal_with_its_listed_id_and_no_edit():
    survivor = healthy(0, members(0, 1, 2))
    [change] = etcd.list_members_for_joiner(in_container(emptied(1)), survivor)
    assert isinstance(change, WriteFirstWal)
    assert (change.member_id, change.cluster_id) == (survivor.members[1].id, survivor.cluster_id)


def test_a_container_that_a_stop_would_remove_is_never_stopped():
    facts = in_container(emptied(1), replace(DOCKER, is_lost_on_stop=True))
    assert [problem.code for problem in facts.advisor.obstacles(facts)] == ["container-removed-on-stop"]
    assert "stop" not in facts.advisor.keep_stopped_command(facts) + facts.advisor.restart_command(facts)
    with pytest.raises(MissingFactError):
        fence.fence_host(facts)


def test_an_emptied_member_is_fenced_before_its_supervisor_is_started():
    facts = in_container(emptied(1), is_supervisor_up=False)
    [problem] = facts.advisor.obstacles(facts)
    assert problem.code == "supervisor-not-running"
    assert problem.remedy.endswith("/proxy && systemctl start docker")


@pytest.mark.parametrize(("version", "codes"), [("3.3.25", ["runtime-unsupported"]), ("3.4.23", [])])
def test_an_etcd_without_learners_is_refused(version, codes):
    facts = in_container(emptied(1), version=version)
    assert [problem.code for problem in facts.advisor.obstacles(facts)] == codes


def test_pkill_cannot_match_the_script_that_runs_it():
    stop = StopLauncher("host", command="pkill -f etcd")
    line, sent = script.wrap(stop.script(), mark="mark", seconds=5, sudo=False, stdin=None, locked=True)
    assert "etcd" not in line
    assert b"pkill -f etcd" in sent


def test_the_fence_is_neither_backed_up_nor_moved_aside(tmp_path):
    data = tmp_path / "data"
    (data / "member").mkdir(parents=True)
    (data / "member/file").touch()
    (data / "proxy").touch()
    shell = LocalShell(variables={"etcd_fence": f"{data}/proxy"})
    CopyTree("host", str(data), f"{tmp_path}/copy").do(shell)
    MoveAside("host", str(data), f"{data}/openshift-backup-old").do(shell)
    assert list(tmp_path.rglob("proxy")) == [data / "proxy"]
    assert len(list(tmp_path.rglob("file"))) == 2


def test_note_of_a_stop_does_not_outlast_the_run() -> None:
    removals = remove_tools(in_container(healthy(0, members(0, 1, 2))))
    assert "rm /run/requorum-stopped" in [change.describe() for change in removals]
