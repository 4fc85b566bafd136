"""A cluster that serves from new directories, while its hosts still have the old data."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.hazards.left_behind import find_data_left_behind
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import ExtraWrites, NearbyData
from requorum.run.verdict import Verdict
from tests.unit.builders import conf, data, emptied, healthy, inventory, member, members, name, stopped, survey


def left(folder: str, copy: DataDir) -> NearbyData:
    return NearbyData(folder, copy, extra=ExtraWrites((copy.revision or 13) - 1))


def at_revision(facts: HostFacts, revision: int, raft_index: int = 100) -> HostFacts:
    status = replace(facts.api.status, revision=revision, raft_index=raft_index)
    return replace(facts, api=replace(facts.api, status=status))


def diagnose_with(*copies: NearbyData, revision: int = 1, data_dir: str = "/data/etcd") -> HostDiagnosis:
    hosts = [at_revision(healthy(n), revision) for n in range(3)]
    hosts[0] = replace(hosts[0], left_behind=copies, conf=conf(0, ETCD_DATA_DIR=data_dir))
    return diagnose(inventory(), survey(*hosts))


def test_the_printed_command_puts_the_newest_copy_in_place_and_deletes_nothing(tmp_path: Path) -> None:
    for folder in ("member", "old data"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "db").write_text(folder)
    copies = (left("/older", data(0, revision=7)), left(f"{tmp_path}/old data", data(0)))
    [problem] = diagnose_with(*copies, data_dir=str(tmp_path)).problems
    assert "/older (revision 7)" in problem.summary
    [swap] = [line for line in problem.remedy.splitlines() if "cp -a" in line]
    subprocess.run(["bash", "-c", swap], check=True)
    assert sorted(path.read_text() for path in tmp_path.glob("*/db")) == ["member", "old data", "old data"]
    assert (tmp_path / "member/db").read_text() == "old data"

    (tmp_path / "member/db").write_text("later writes")
    subprocess.run(["bash", "-c", swap], check=False)
    assert (tmp_path / "member/db").read_text() == "later writes"


def test_another_members_data_is_named_but_not_copied() -> None:
    [problem] = diagnose_with(left("/old", data(1))).problems
    assert problem.code == "data-left-behind"
    assert "cp -a" not in problem.remedy


def test_a_wal_next_to_an_unreadable_database_is_copied_and_then_salvaged() -> None:
    [problem] = diagnose_with(left("/old", replace(data(0), db=None, error="the database cannot be read"))).problems
    assert "The database in /old is unreadable, but its WAL has up to 12 writes" in problem.summary
    assert "cp -aT /old" in problem.remedy
    assert "salvages" in problem.remedy


def test_a_few_writes_do_not_make_a_store_the_right_one() -> None:
    [problem] = diagnose_with(left("/old", data(0)), revision=3).problems
    assert (problem.code, problem.decisions) == ("data-left-behind", Decisions())
    assert "  # touch /old/requorum-unwanted" in problem.remedy.splitlines()


def test_a_stopped_member_is_not_started_beside_data_with_more_writes() -> None:
    host = replace(stopped(0, data(0, members(0), revision=3)), left_behind=(left("/old", data(0, members(0))),))
    assert [problem.code for problem in diagnose(inventory(1), survey(host)).problems] == ["data-left-behind"]


@pytest.mark.parametrize(("count", "verdict"), [(1, Verdict.UNPROVEN), (3, Verdict.HEALTHY)])
def test_only_a_restore_of_several_members_counts_as_the_operators_decision(count: int, verdict: Verdict) -> None:
    hosts = [at_revision(healthy(n, members(*range(count))), 40, raft_index=6) for n in range(count)]
    hosts[0] = replace(hosts[0], left_behind=(left("/old", data(0)),))
    assert diagnose(inventory(count), survey(*hosts)).verdict is verdict


def test_the_data_of_a_member_that_the_cluster_has_replaced_is_no_reason_to_refuse() -> None:
    assert diagnose_with(left("/old", data(7, members(7, 1, 2))), revision=3).verdict is Verdict.HEALTHY


def test_emptied_hosts_do_not_join_a_lone_member_that_has_less_than_their_renamed_data() -> None:
    lone = at_revision(healthy(0, members(0), cluster=9), 40, raft_index=6)
    host = replace(emptied(1), left_behind=(left("/old", data(1)),))
    assert [problem.code for problem in diagnose(inventory(2), survey(lone, host)).problems] == ["misplaced-data"]


@pytest.mark.parametrize(("own_name", "verdict"), [("m0", Verdict.UNPROVEN), ("shop", Verdict.HEALTHY)])
def test_a_volume_of_a_member_with_another_name_is_another_applications(own_name: str, verdict: Verdict) -> None:
    url = "http://localhost:2380"
    listed = (replace(member(0), peer_urls=(url,)),)
    host = at_revision(healthy(0, listed), 3)
    host = replace(
        host,
        conf=conf(0, among=(), ETCD_NAME=own_name, ETCD_INITIAL_ADVERTISE_PEER_URLS=url),
        machine=replace(host.machine, volume_data=("/volumes/old",)),
        left_behind=(left("/volumes/old", data(0, listed)),),
    )
    assert diagnose(inventory(1), survey(host)).verdict is verdict


def test_a_cluster_that_has_overtaken_the_other_data_gets_a_warning() -> None:
    diagnosis = diagnose_with(left("/old", data(0)), revision=60)
    assert (diagnosis.verdict, diagnosis.problems) == (Verdict.HEALTHY, ())
    assert any("/old (revision 50)" in line for line in diagnosis.proof)


def test_the_operator_chooses_between_volumes() -> None:
    copies = (left("/volumes/shop", data(0, revision=7)), left("/volumes/search", data(0)))
    machine = replace(healthy(0).machine, volume_data=("/volumes/shop", "/volumes/search"))
    [problem] = find_data_left_behind([replace(healthy(0), left_behind=copies, machine=machine)])
    assert "another application's" in problem.summary
    assert [line[:6] for line in problem.remedy.splitlines() if "cp -a" in line] == ["  # cd"] * 2


def test_every_member_is_stopped_before_any_data_is_copied():
    [problem] = diagnose_with(left("/old", data(0))).problems
    before_copy = problem.remedy.partition("cp -a")[0]
    assert "systemctl disable --now etcd" in before_copy
    assert all(name(n) in before_copy for n in range(3))


def test_a_copy_is_not_put_next_to_the_new_wal_in_another_directory():
    host = replace(healthy(0), left_behind=(left("/old", data(0)),), conf=conf(0, ETCD_WAL_DIR="/srv/wal"))
    [problem] = find_data_left_behind([host])
    assert "cp -a" not in problem.remedy
