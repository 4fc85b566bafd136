"""What has changed since a member last served: how it is read, shown, and undone."""

import io
import json
import tarfile
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.assessment.capabilities import Capabilities
from requorum.hosts.diagnosis.drift import describe_drift
from requorum.hosts.diagnosis.edit_trial import check_with_trial
from requorum.hosts.diagnosis.observations import list_observations
from requorum.hosts.diagnosis.preflight.hosts import check_name_differs, check_name_is_free
from requorum.hosts.diagnosis.preflight.listeners import check_listen_urls
from requorum.hosts.diagnosis.preflight.stopped import may_fail_again
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.network.addresses import Move
from requorum.hosts.facts.state import last_start
from requorum.hosts.facts.state.ending import Ending
from requorum.hosts.launchers.facts.process import OpenFile
from requorum.hosts.survey.drift import read_drift
from requorum.offline.backups.format import LocalFolder, config_archive
from requorum.offline.logs.causes import find_logged_causes
from requorum.run.verdict import Verdict
from tests.unit import builders as b
from tests.unit.hosts.diagnosis.messages import advice, codes

CONF = "/etc/etcd/etcd.conf"
STARTED = 1_700_000_000
WITH_STARTS = Capabilities({"start"})


def line(seconds: int, message: str, pid: int = 7) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S%z} etcd-0 etcd[{pid}]: {message}"


def record(message: str, **fields: object) -> str:
    named = {name.replace("_", "-"): value for name, value in fields.items()}
    return json.dumps({"level": "info", "msg": message, **named}, separators=(",", ":"))


def good_start(n: int = 0, *, is_json: bool = True, **variables: str) -> list[str]:
    """Return the lines that etcd 3.5, or else 3.4, logs when it starts with the settings of `b.conf`."""
    used = "recognized and used environment variable"
    environment = b.conf(n, **variables).environment
    if is_json:
        messages = [record(used, variable_name=name, variable_value=value) for name, value in environment.items()]
        messages += [record("Running: ", args=["/usr/bin/etcd"]), record("ready to serve client requests")]
    else:
        messages = [f"{used} {name}={value}" for name, value in environment.items()]
        messages += ["etcd Version: 3.4.23", "ready to serve client requests"]
    return [line(STARTED, message) for message in messages]


def with_drift(facts: HostFacts, log: list[str], *, edited_at: int = STARTED + 60, backups=()) -> HostFacts:
    start = last_start.parse("\n".join([f"file {edited_at} {CONF}", "file 1600000000 /usr/bin/etcd", *log]))
    return replace(facts, drift=read_drift(facts, start, lambda: backups))


def edited(n: int, **now: str) -> HostFacts:
    return with_drift(replace(b.stopped(n), conf=b.conf(n, **now)), good_start(n))


@pytest.mark.parametrize("is_json", [True, False])
def test_each_changed_setting_is_shown_with_both_values_and_its_file(is_json: bool) -> None:
    facts = replace(b.stopped(0), conf=b.conf(0, ETCD_ELECTION_TIMEOUT="100", ETCD_SNAPSHOT_COUNT="5"))
    log = good_start(is_json=is_json, ETCD_ELECTION_TIMEOUT="1000", ETCD_MAX_WALS="9")
    assert describe_drift(with_drift(facts, log)).splitlines() == [
        "etcd last served after its start at 2023-11-14 22:13:20 UTC. This has changed since:",
        f"  {CONF}, at 2023-11-14 22:14:20 UTC",
        "  ETCD_ELECTION_TIMEOUT was 1000, and is now 100",
        "  ETCD_MAX_WALS was 9, and is now not set",
        "  ETCD_SNAPSHOT_COUNT was not set, and is now 5",
    ]


def test_nothing_is_shown_for_a_member_whose_files_are_older_than_its_start() -> None:
    assert describe_drift(with_drift(b.stopped(0), good_start(), edited_at=STARTED)) == ""


def test_a_secret_is_neither_shown_nor_advised() -> None:
    facts = replace(b.stopped(0), conf=b.conf(0, ETCD_AUTH_TOKEN="jwt,new-secret"))
    facts = with_drift(facts, good_start(ETCD_AUTH_TOKEN="jwt,old-secret"))
    assert "ETCD_AUTH_TOKEN had another value" in describe_drift(facts)
    assert "secret" not in repr(facts.drift)
    assert facts.drift.undo == {}


def test_a_forced_start_and_the_initial_cluster_are_never_undone() -> None:
    log = good_start(ETCD_FORCE_NEW_CLUSTER="true", ETCD_INITIAL_CLUSTER="m0=http://10.0.0.10:2380")
    assert with_drift(b.stopped(0), log).drift.settings == ()


def test_the_variables_of_an_earlier_failed_start_are_not_taken_for_those_of_the_good_one() -> None:
    failed = line(STARTED - 5, "recognized and used environment variable ETCD_MAX_WALS=x", pid=6)
    assert with_drift(b.stopped(0), [failed, *good_start(is_json=False)]).drift.settings == ()


def test_a_flag_that_etcd_has_not_logged_is_not_called_new() -> None:
    unit = replace(b.unit(b.STOPPED), exec_start="/usr/bin/etcd --max-wals=${ETCD_MAX_WALS}")
    facts = replace(b.stopped(0), unit=unit, conf=b.conf(0, ETCD_MAX_WALS="9"))
    assert with_drift(facts, good_start(is_json=False)).drift.settings == ()


def test_without_a_good_start_the_backup_has_the_old_value_but_justifies_no_undo(tmp_path: Path) -> None:
    saved = b.conf(0, ETCD_MAX_WALS="9").text.encode()
    with tarfile.open(tmp_path / config_archive(b.name(0)), "w:gz") as archive:
        entry = tarfile.TarInfo("./etcd.conf")
        entry.size = len(saved)
        archive.addfile(entry, io.BytesIO(saved))
    taken_at = datetime.fromtimestamp(STARTED, UTC)
    manifest = SimpleNamespace(contents=[config_archive(b.name(0))], is_encrypted=False, taken_at=taken_at)
    backup = SimpleNamespace(manifest=manifest, is_in_future=False, folder=LocalFolder(tmp_path))
    facts = with_drift(b.stopped(0), [], backups=[backup])
    assert "ETCD_MAX_WALS was 9 in the backup of 2023-11-14 22:13:20 UTC, and is now not set" in describe_drift(facts)
    assert facts.drift.undo == {}

    (tmp_path / config_archive(b.name(0))).write_bytes(b"damaged")
    assert with_drift(b.stopped(0), [], backups=[backup]).drift.settings == ()


def without_wal(n: int) -> HostFacts:
    """Return a member whose `wal-dir` was set although its WAL was not moved."""
    facts = replace(b.emptied(n), conf=b.conf(n, ETCD_WAL_DIR="/fast/wal"))
    machine = replace(facts.machine, ports=frozenset(), nearby_data=("/var/lib/etcd/member/wal",))
    return replace(with_drift(facts, good_start(n)), machine=machine, unused_data=b.data(n))


@pytest.mark.parametrize("third", [without_wal(2), b.stopped(2)])
def test_an_undo_comes_before_a_force(third: HostFacts) -> None:
    found = diagnose(b.inventory(), b.survey(without_wal(0), without_wal(1), third), capabilities=WITH_STARTS)
    assert found.verdict is Verdict.RESTARTABLE
    assert not found.may_continue
    assert codes(found)[:2] == [("misplaced-data", b.name(0)), ("misplaced-data", b.name(1))]
    assert "remove `ETCD_WAL_DIR`" in advice(found)
    assert not any(problem.decisions for problem in found.problems)


def test_no_undo_is_advised_if_it_would_leave_no_majority() -> None:
    found = diagnose(b.inventory(), b.survey(without_wal(0), b.emptied(1), b.emptied(2)), capabilities=WITH_STARTS)
    assert found.verdict is not Verdict.RESTARTABLE


def moved(n: int, **more: str) -> HostFacts:
    url = b.peer(n).replace("2380", "2390")
    facts = edited(n, ETCD_INITIAL_ADVERTISE_PEER_URLS=url, ETCD_LISTEN_PEER_URLS=url, **more)
    return replace(facts, move=Move((), f"10.0.0.{10 + n}", facts.conf, listed=(b.peer(n),)))


def test_new_peer_urls_are_undone_unless_the_clients_have_new_ones_too() -> None:
    found = diagnose(b.inventory(), b.survey(*map(moved, b.THREE)), capabilities=WITH_STARTS)
    assert {code for code, _ in codes(found)} == {"peer-url-mismatch"}
    assert f"set `ETCD_INITIAL_ADVERTISE_PEER_URLS={b.peer(0)}`" in advice(found)

    migrated = [moved(n, ETCD_ADVERTISE_CLIENT_URLS=f"http://10.0.0.{10 + n}:2389") for n in b.THREE]
    assert diagnose(b.inventory(), b.survey(*migrated), capabilities=WITH_STARTS).verdict is Verdict.LOST


@pytest.mark.parametrize(
    ("error", "is_started"), [("--election-timeout[100ms] should be at least", False), ("no route to host", True)]
)
def test_a_start_is_not_repeated_if_its_error_names_a_changed_setting(error: str, is_started: bool) -> None:
    ending = Ending(STARTED + 70, status=1, errors=(error,))
    members = [replace(edited(n, ETCD_ELECTION_TIMEOUT="100"), ending=ending) for n in b.THREE]
    found = diagnose(b.inventory(), b.survey(*members), capabilities=WITH_STARTS)
    assert found.acts is is_started
    assert ("remove `ETCD_ELECTION_TIMEOUT`" in advice(found)) is not is_started


def test_a_failed_start_may_fail_again_until_something_changes() -> None:
    failed = Ending(STARTED, status=1, errors=("some error",))
    assert may_fail_again(replace(b.stopped(0), ending=failed))
    assert not may_fail_again(replace(b.stopped(0), ending=replace(failed, changed=(CONF,))))
    assert not may_fail_again(b.stopped(0))


def test_a_refusal_quotes_the_telling_error_once() -> None:
    errors = ("listen tcp 10.0.0.10:2380: bind: address already in use", "etcdserver: request timed out")
    facts = replace(b.stopped(0), ending=Ending(STARTED, status=1, errors=errors))
    [quoted] = list_observations([facts], [Problem("members-stopped", "", "Something else.")])
    assert quoted.endswith(errors[0])
    assert not list(list_observations([facts], [Problem("member-exits", facts.name, errors[0])]))


@pytest.mark.parametrize(
    ("urls", "kept"),
    [
        ("http://0.0.0.0:2379,http://127.0.0.1:2379", "http://0.0.0.0:2379"),
        ("http://localhost:2379,http://[::]:2379,http://10.0.0.10:4001", "http://[::]:2379,http://10.0.0.10:4001"),
        ("http://0.0.0.0:2379,https://0.0.0.0:2379", ""),
        ("http://10.0.0.10:2379,http://127.0.0.1:2379", ""),
        ("http://0.0.0.0:2379,unix://localhost:2379", ""),
    ],
)
def test_listen_urls_that_overlap_are_named(urls: str, kept: str) -> None:
    problems = check_listen_urls(replace(b.stopped(0), conf=b.conf(0, ETCD_LISTEN_CLIENT_URLS=urls)))
    assert [dict(problem.edit) for problem in problems] == ([{"listen-client-urls": kept}] if kept else [])


def test_an_edit_that_leaves_its_problem_is_not_advised() -> None:
    def check(facts: HostFacts, advised: str) -> list[Problem]:
        problem = Problem("member-name-invalid", facts.name, "It is m0.", "Rename it.", edit=(("name", advised),))
        return [problem] if facts.conf.name == "m0" else []

    assert check_with_trial(b.stopped(0), lambda facts: check(facts, "m7"))[0].remedy == "Rename it."
    assert "no value that corrects" in check_with_trial(b.stopped(0), lambda facts: check(facts, "m0"))[0].remedy


def test_a_new_name_is_not_one_that_a_member_has() -> None:
    twin = replace(b.emptied(3), name="m1", conf=b.conf(3, ETCD_NAME="m1"))
    [problem] = check_name_differs(twin, b.healthy(1))
    assert dict(problem.edit) == {"name": "m1-2"}


def test_of_two_namesakes_only_the_one_without_data_is_asked_for_a_new_name() -> None:
    twin = replace(b.emptied(3), conf=b.conf(3, ETCD_NAME="m1"))
    hosts = [twin, b.healthy(0), b.healthy(1)]
    assert [problem.host for facts in hosts for problem in check_name_is_free(facts, hosts)] == [twin.name]


def test_a_store_below_a_mount_is_not_preferred_to_the_data_on_that_mount() -> None:
    hidden = (OpenFile(3, "/var/lib/etcd/member/snap/db (not seen from the host)"),)
    alone = b.members(0)
    facts = replace(b.healthy(0, alone), processes=(replace(b.process(), only_open=hidden),))
    found = diagnose(b.inventory(1), b.survey(replace(facts, unused_data=b.data(0, alone, revision=900))))
    assert codes(found) == [("data-dir-deleted", b.name(0))]
    assert "other data, at revision 900" in found.problems[0].summary
    assert "Restore that mount" not in advice(found)


def test_an_error_is_quoted_if_the_screen_shows_another_cause_but_not_once_it_is_over() -> None:
    facts = replace(b.stopped(0), ending=Ending(STARTED + 5, status=1, errors=("unknown unit",)))
    problems = [
        Problem("disk-full", b.name(1), "It is full.", "Free space."),
        Problem("member-exits", facts.name, "unknown unit"),
    ]
    assert len(list(list_observations([facts], problems))) == 1
    has_served_since = replace(facts, drift=replace(facts.drift, started_at=STARTED + 9))
    assert not list(list_observations([has_served_since], problems))


def test_a_start_is_not_repeated_if_etcd_has_rejected_its_changed_settings() -> None:
    errors = ('error parsing CompactionRetention: time: unknown unit "day"',)
    ending = Ending(STARTED + 70, status=1, errors=errors, logged_causes=find_logged_causes(errors))
    members = [replace(edited(n, ETCD_AUTO_COMPACTION_RETENTION="1day"), ending=ending) for n in b.THREE]
    found = diagnose(b.inventory(), b.survey(*members), capabilities=WITH_STARTS)
    assert not found.acts
    assert "remove `ETCD_AUTO_COMPACTION_RETENTION`" in advice(found)


def test_a_start_with_a_new_wal_beside_the_old_database_is_no_good_start() -> None:
    def start(seconds: int, pid: int, *wal: str) -> list[str]:
        messages = ["etcd Version: 3.4.23", "data dir = /var/lib/etcd/", *wal, "heartbeat = 100ms"]
        return [line(seconds, text, pid) for text in (*messages, *["ready to serve client requests"] * 2)]

    log = [*start(STARTED, 7), *start(STARTED + 70, 8, "dedicated WAL dir = /fast/wal")]
    members = []
    for n in b.THREE:
        on_new_wal = replace(
            b.leaderless(n, b.data(n, last=(2, 9), commit=9)), conf=b.conf(n, ETCD_WAL_DIR="/fast/wal")
        )
        members.append(replace(with_drift(on_new_wal, log), unused_data=b.data(n)))
    found = diagnose(b.inventory(), b.survey(*members), capabilities=WITH_STARTS)
    assert {code for code, _ in codes(found)} == {"misplaced-data"}
    assert advice(found).index("Stop etcd") < advice(found).index("remove `ETCD_WAL_DIR`")

    moved_with_its_wal = replace(b.leaderless(0), conf=b.conf(0, ETCD_WAL_DIR="/fast/wal"))
    assert not with_drift(moved_with_its_wal, log).drift
