"""What a run refuses and advises where it cannot edit etcd's settings. The hosts are fakes."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.config.model import Setting
from requorum.hosts.diagnosis.addresses import new_settings
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.diagnosis.health import check_no_extra_initial_members, check_no_missing_initial_members
from requorum.hosts.diagnosis.manual_edits import unchanged_settings_tasks
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import is_other_etcd
from requorum.hosts.launchers.facts.observed import RECORD, Launcher
from tests.unit.builders import emptied, healthy, leaderless, members, name, names, peer, process, stopped
from tests.unit.hosts.diagnosis import moved_members as addresses
from tests.unit.hosts.diagnosis.observed_members import DOCKER, observed
from tests.unit.hosts.procedures.quota import full_members as quota
from tests.unit.hosts.procedures.quota.full_members import GIB, Examine, codes

examine = quota.examine

SUPERVISORD = Launcher("supervisord", "the program etcd", "supervisorctl start etcd", "supervisorctl stop etcd")
UNFORCE = {"force-new-cluster": None}


def paste(advice: str, fake: str) -> list[str]:
    """Run the first command of the advice with a fake program, and return the lines that it prints."""
    line = next(line for line in advice.splitlines() if line.startswith("  "))
    done = subprocess.run(["bash", "-c", f"{fake}\n{line}"], capture_output=True, text=True, check=False)
    return done.stdout.splitlines()


def test_an_ordinary_recovery_needs_no_edit(examine: Examine) -> None:
    run = examine(*map(observed, (leaderless(0), emptied(1), emptied(2))))
    assert run.acts, codes(run)
    assert run.current_diagnosis.joiners == names(1, 2)


@pytest.mark.parametrize("flagged", [healthy(2), stopped(2), emptied(2)], ids=["serving", "stopped", "emptied"])
def test_a_force_flag_is_refused_until_it_is_off(examine: Examine, flagged: HostFacts) -> None:
    run = examine(healthy(0), healthy(1), observed(flagged, force_new_cluster="true"))
    assert codes(run) == ["forced-by-hand"]
    assert "remove `--force-new-cluster`" in run.current_diagnosis.advice[0]
    assert not codes(examine(healthy(0), healthy(1), observed(flagged, force_new_cluster="false")))


def test_a_quota_needs_an_edit_only_if_compaction_is_not_enough(examine: Examine) -> None:
    hosts = [observed(quota.full(n)) for n in range(3)]
    assert examine(*hosts).acts
    for asked in (0, 4 * GIB):
        problem = examine(*hosts, live=2 * GIB, quota=asked).current_diagnosis.problems[0]
        assert f"set `quota-backend-bytes` to `{4 * GIB}`" in problem.remedy
        assert not problem.decisions
        edited = [replace(observed(one, quota_backend_bytes=str(4 * GIB)), processes=(process(),)) for one in hosts]
        assert examine(*edited, live=2 * GIB, quota=asked).acts


def test_a_new_address_is_refused_until_the_urls_are_edited() -> None:
    def moved(address: str) -> HostFacts:
        facts = observed(replace(stopped(2), conf=addresses.settings(2, address)))
        return addresses.located(facts, facts.conf, addresses.new(2))

    others = [addresses.stayed(n, healthy(n)) for n in (0, 1)]
    [problem] = addresses.verdict(*others, moved(addresses.old(2))).problems
    assert f"set `--listen-peer-urls=http://{addresses.new(2)}:2380`" in problem.remedy
    edited = moved(addresses.new(2))
    assert addresses.verdict(*others, edited).acts
    assert new_settings(edited, [edited]) == {}


@pytest.mark.parametrize(("facts", "last"), [(healthy(0), ["start"]), (emptied(0), [])], ids=["serving", "emptied"])
def test_the_old_container_is_kept_and_only_a_serving_member_starts(facts: HostFacts, last: list[str]) -> None:
    advice = advise_edit(observed(facts), UNFORCE)
    assert "docker create --name etcd-new --volumes-from etcd" in advice
    assert paste(advice, "docker() { echo $1; }") == ["inspect", "update", "stop", "rename", "rename", *last]
    assert paste(advice, "docker() { echo $1; [[ $* != *etcd-new* ]]; }") == ["inspect"]


def test_supervisord_reads_the_edit_behind_a_fence(tmp_path: Path) -> None:
    advice = advise_edit(observed(emptied(0), SUPERVISORD, data_dir=str(tmp_path)), UNFORCE)
    assert paste(advice, f"supervisorctl() {{ echo $* $(ls {tmp_path}); }}") == ["update etcd proxy", "stop etcd proxy"]
    assert not list(tmp_path.iterdir())
    assert 'settings: {force-new-cluster: "false"}' in advice


@pytest.mark.parametrize("setting", ["name", "wal-dir"])
def test_nobody_is_told_to_edit_the_log_or_the_record(setting: str) -> None:
    place = observed(healthy(0)).conf.locate(setting)
    assert DOCKER.name in place
    assert RECORD not in place


@pytest.mark.parametrize(
    ("spelling", "advice"),
    [
        ("ETCD_INITIAL_CLUSTER_STATE", "`ETCD_INITIAL_CLUSTER_STATE=existing`"),
        ("", "`initial-cluster-state` to `existing`"),
        (None, "`initial-cluster-state` to `existing`"),
    ],
    ids=["variable", "spelling unknown", "not observed"],
)
def test_no_flag_is_advised_where_the_launcher_may_set_the_variable(spelling: str | None, advice: str) -> None:
    """etcd exits if it gets both."""
    facts = observed(healthy(0))
    settings = {key: value for key, value in facts.conf.settings.items() if key != "initial-cluster-state"}
    if spelling is not None:
        settings["initial-cluster-state"] = Setting("new", "the log", 0, spelling)
    facts = replace(facts, conf=replace(facts.conf.source, settings=settings).parse({}))
    [task] = unchanged_settings_tasks([facts], is_complete=False)
    assert advice in task
    assert "--initial" not in task


def test_unsafe_settings_are_left_to_do() -> None:
    safe = observed(healthy(0), initial_cluster_state="existing")
    assert not unchanged_settings_tasks([safe, healthy(1), healthy(2)], is_complete=True)
    hosts = [safe, observed(healthy(1)), observed(healthy(2), initial_cluster=f"m2={peer(2)}")]
    state, listed = unchanged_settings_tasks(hosts, is_complete=True)
    assert state.startswith(f"{name(1)}: ")
    assert "time, set `--initial-cluster-state=existing`." in state
    assert f"`--initial-cluster=m0={peer(0)},m1={peer(1)},m2={peer(2)}`" in listed
    [both] = unchanged_settings_tasks(hosts, is_complete=False)
    assert "--initial-cluster=" not in both


def test_an_outdated_list_is_only_a_note_in_a_check() -> None:
    facts = observed(healthy(0))
    assert not check_no_extra_initial_members(facts, members(0, 1), {})
    assert [note.code for note in check_no_missing_initial_members(facts, members(0, 1), {})] == [
        "initial-cluster-extra"
    ]


def test_another_program_of_the_supervisor_is_not_the_member() -> None:
    other = replace(process(), argv=("etcd", "--name=test", "--data-dir=/srv/test"), group="/system.slice/etcd.service")
    assert not is_other_etcd(healthy(0), other)
    assert is_other_etcd(observed(healthy(0), SUPERVISORD), other)


def test_a_start_command_that_has_the_flag_is_not_offered() -> None:
    launcher = Launcher(
        "commands",
        "the inventory's start command",
        "etcd --force-new-cluster",
        "pkill etcd",
        has_operators_commands=True,
    )
    assert launcher.start not in advise_edit(observed(healthy(0), launcher), UNFORCE)


@pytest.mark.parametrize("reuses", [True, False])
def test_a_unit_needs_a_new_container_only_if_it_attaches_to_one(reuses: bool) -> None:
    launcher = replace(DOCKER, kind="unit", unit="etcd.service", reuses_container=reuses)
    assert ("docker create" in advise_edit(observed(healthy(0), launcher), UNFORCE)) is reuses


def test_an_older_podman_gets_an_alternative_to_update() -> None:
    advice = advise_edit(observed(stopped(0), replace(DOCKER, engine="podman")), UNFORCE)
    assert "needs Podman 5.1" in advice
    assert "podman rm etcd-old-" in advice
    assert "Podman" not in advise_edit(observed(stopped(0)), UNFORCE)
