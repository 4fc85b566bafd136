"""Which fatal errors in etcd's service log are blamed on its data."""

import pytest

from requorum.etcd.storage.data_dir import Crash
from requorum.hosts.survey.surveyor import Surveyor
from requorum.offline.logs.errors import parse_copy_crash, parse_crash, parse_exit_causes
from tests.unit.builders import stopped

AT = 1_700_000_000
JOURNAL, POD = "2023-11-14T22:13:20+0000 etcd-2 etcd[71]: ", "2023-11-14T22:13:20.123456789Z "
TORN = "panic: invalid page type: 0: 0"
BEHIND = "panic: tocommit(90) is out of range [lastIndex(12)]. Was the raft log corrupted, truncated, or lost?"
OPEN = '{"level":"panic","msg":"failed to recover v3 backend from snapshot","error":"%s"}'
RANGE = "panic: runtime error: index out of range [0] with length 0"


def log(*lines: str, prefix: str = JOURNAL, changed: int = AT) -> str:
    return "\n".join([str(changed), *(prefix + line for line in lines)])


@pytest.mark.parametrize("prefix", [JOURNAL, POD])
def test_damage_is_told_from_data_that_peers_contradict(prefix: str) -> None:
    assert parse_crash(log("ready to serve client requests", TORN, prefix=prefix)) == Crash(TORN)
    assert parse_crash(log(BEHIND, prefix=prefix)) == Crash(BEHIND, is_damaged=False)


def test_an_old_etcd_logs_a_fatal_error_without_its_level() -> None:
    assert parse_crash(log("open wal error: wal: file not found"))
    assert parse_crash(log("walpb: crc mismatch"))
    assert parse_crash(log("open wal error: wal: permission denied")) is None


def test_the_record_before_the_panic_gives_the_cause() -> None:
    panic = "panic: failed to recover v3 backend from snapshot"
    assert parse_crash(log(OPEN % "failed to find database snapshot file", panic))
    assert parse_crash(log(OPEN % "open db: permission denied", panic)) is None


def test_a_runtime_error_counts_only_in_the_database_library() -> None:
    bolt, other = "go.etcd.io/bbolt.(*Cursor).first(0xc0)", "go.etcd.io/etcd/embed.StartEtcd(0xc0)"
    assert parse_crash(log(RANGE, "goroutine 1 [running]:", "runtime.sigpanic()", bolt, other)) == Crash(RANGE)
    assert parse_crash(log(RANGE, "goroutine 1 [running]:", other, bolt)) is None


def test_any_panic_of_raft_means_that_peers_contradict_the_data() -> None:
    panic = "panic: entry 7 conflict with committed entry [committed(9)]"
    frame = "go.etcd.io/etcd/raft/v3.(*raftLog).maybeAppend(0xc0)"
    assert parse_crash(log(panic, "goroutine 1 [running]:", frame)) == Crash(panic, is_damaged=False)


def test_a_copy_is_blamed_only_for_a_fatal_error_that_is_not_about_the_host() -> None:
    assert parse_copy_crash("\npanic: something new\n") == Crash("panic: something new")
    assert parse_copy_crash("2023-11-14 22:13:20.1 C | etcdserver: something new")
    for said in ("Killed", "fatal error: runtime: out of memory", OPEN % "write db: no space left on device"):
        assert parse_copy_crash(said) is None


@pytest.mark.parametrize(
    "output",
    [
        "",
        log(TORN, changed=AT + 5),
        log(TORN, "raft INFO: 8e9e is starting a new election at term 2"),
        log(TORN) + "\n2023-11-14T23:00:00+0000 etcd-2 etcd[80]: flag provided but not defined: -x",
    ],
    ids=["no log", "files put back", "started since", "another failure since"],
)
def test_an_outdated_crash_does_not_count(output: str) -> None:
    assert parse_crash(output) is None


@pytest.mark.parametrize(("lacking", "counts"), [(1, True), (0, False)])
def test_a_panic_about_an_entry_counts_until_the_wal_has_it(
    lacking: int, counts: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    member = stopped(0)
    crash = parse_crash(log(BEHIND.replace("90", str(member.data.log.last_index + lacking))))
    monkeypatch.setattr(Surveyor, "crash", lambda *_: crash)
    monkeypatch.setattr(Surveyor, "data", lambda *_: member.data)
    monkeypatch.setattr(Surveyor, "contact", lambda *_: ())
    surveyed = Surveyor({member.name: None}, "/backup").with_data(member, may_have_ended=False)
    assert bool(surveyed.data.crash) is counts


def test_the_data_is_not_blamed_for_what_explain_blames_on_the_host() -> None:
    error = OPEN % "read db: input/output error"
    assert parse_crash(log(error)) is None
    assert parse_copy_crash(error) is None


def test_the_data_is_not_blamed_for_being_from_a_newer_release() -> None:
    error = '{"level":"fatal","msg":"discovery failed","error":"%s"}'
    assert parse_copy_crash(error % "something else") is not None
    assert parse_copy_crash(error % r"version \"3.7.0\" is not supported") is None


def test_only_a_current_fatal_error_of_k3s_names_a_cause() -> None:
    fatal = 'level=fatal msg="bootstrap data already found and encrypted with different token"'
    [cause] = parse_exit_causes(log(fatal, "Container web was OOMKilled"))
    assert cause.situation == "bootstrap-data-differs"
    assert parse_exit_causes(log(fatal, "8e9e is starting a new election at term 2")) == ()
