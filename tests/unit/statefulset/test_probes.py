"""The cause behind a failing probe is named and repaired."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.protobuf import encode
from requorum.offline.backups.snapshot_file import open_store, read_file
from requorum.offline.salvage.compaction import write_compacted
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.statefulset.examination import describe_replica
from requorum.statefulset.facts.log import parse_container_log
from requorum.statefulset.rules.diagnose import find_faults
from requorum.statefulset.rules.probes import (
    describe_fatal_alarm,
    find_tolerated_pause,
    is_killed_by_probe,
    may_be_killed_for,
)
from requorum.statefulset.rules.work import Forecast, Work
from tests.unit.statefulset.builders import ARGUMENTS, EMPTY, PODS, crashing, leaderless, serving, survey, workload
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of
from tests.unit.statefulset.killed_pods import HEALTH, PROBED, alarm, all_killed, killed, volumes_with

SCRIPT = {"exec": {"command": ["/scripts/healthcheck.sh"]}}
FULL = Forecast("the volumes", 400, key_count=100, size=2 << 30)
NO_LEADER = '"msg":"serving /health false; no leader"'


def test_a_member_with_an_alarm_is_not_shown_as_serving():
    replica = serving(0, alarms=("memberID:160 alarm:CORRUPT",))
    assert describe_replica(replica, None)["etcd state"] == "refuses writes (CORRUPT)"


def serving_full(of):
    return survey(*(serving(number, of, alarms=("memberID:160 alarm:NOSPACE",)) for number in range(3)), of=of)


@pytest.mark.parametrize(
    ("messages", "code"),
    [
        ([alarm("NOSPACE")], "alarm-nospace"),
        ([alarm("CORRUPT")], "alarm-corrupt"),
        ([NO_LEADER], "member-not-serving"),
        ([NO_LEADER, '"msg":"raft.node: a0 elected leader a1 at term 3"'], "probe-kills-etcd"),
        ([alarm("NOSPACE"), '"msg":"alarm disarmed","alarm":"NOSPACE"'], "probe-kills-etcd"),
    ],
)
def test_a_check_names_the_cause(messages, code):
    assert {problem.code for problem in find_faults(all_killed(*messages))} == {code}


@pytest.mark.parametrize("cluster", [all_killed(), all_killed(of=workload(livenessProbe=SCRIPT)), serving_full(PROBED)])
def test_the_quota_is_repaired_while_the_members_are_stopped(cluster):
    work = work_of(diagnose(cluster, volumes_with("NOSPACE"), predicted=FULL))
    assert work.stops_all
    assert work.compacts_snapshot
    assert not work.frees_space
    assert work_of(diagnose(cluster, volumes_with("NOSPACE", size=2 << 30))).compacts_snapshot
    assert not work_of(diagnose(cluster, volumes_with("NOSPACE"))).compacts_snapshot, "the quota was raised"
    problem = refusal(diagnose(cluster, volumes_with("NOSPACE", live_size=2 << 30), predicted=FULL), "quota-full")
    assert problem.remedy.startswith("Set `quota-backend-bytes`")


@pytest.mark.parametrize(
    "probe",
    [
        SCRIPT,
        {"httpGet": {"path": "/livez"}},
        {"httpGet": {"path": "/health?exclude=NOSPACE"}},
        HEALTH | {"failureThreshold": 100_000},
        HEALTH | {"periodSeconds": 600},
    ],
)
def test_members_that_survive_the_alarm_keep_running(probe):
    assert work_of(diagnose(serving_full(workload(livenessProbe=probe)))) == Work(frees_space=True, kept=PODS)


def test_an_unknown_quota_is_not_taken_for_the_default():
    hidden = workload(args=[*ARGUMENTS, "--quota-backend-bytes=$(QUOTA)"], livenessProbe=HEALTH)
    large = volumes_with("NOSPACE", live_size=3 << 30)
    assert work_of(diagnose(all_killed(of=hidden), large, predicted=FULL)).compacts_snapshot


def test_corrupt_members_with_other_keys_need_a_survivor():
    cluster = all_killed(alarm("CORRUPT"))
    refusal(diagnose(cluster, volumes_with("CORRUPT")), "split-history")
    work = work_of(diagnose(cluster, volumes_with("CORRUPT"), Decisions(survivor="etcd-1", accept_loss=True)))
    assert work.rebuild.sources == ("etcd-1",)


def test_members_that_never_run_at_the_same_time_are_started_together():
    cluster = survey(leaderless(0, PROBED), killed(1, NO_LEADER), killed(2, NO_LEADER), of=PROBED)
    assert work_of(diagnose(cluster)) == Work(start=PODS, kept=PODS)
    refusal(diagnose(all_killed()), "probe-kills-etcd")


def test_a_member_is_started_once_the_cause_is_gone():
    cluster = survey(serving(0, PROBED), serving(1, PROBED), killed(2, alarm("NOSPACE")), of=PROBED)
    assert work_of(diagnose(cluster)) == Work(start=("etcd-2",), kept=PODS)


def test_a_compacted_snapshot_keeps_its_revision_and_only_the_current_keys(tmp_path):
    def at(revision):
        return revision.to_bytes(8, "big") + b"_" + bytes(8)

    records = [
        (at(2), encode(b"a", 2, 2, 1, b"old" * 100_000)),
        (at(3), encode(b"a", 2, 3, 2, b"new")),
        (at(4), encode(b"b", 4, 4, 1, b"deleted")),
        (at(5) + b"t", encode(b"b")),
    ]
    write_database(tmp_path / "full", {b"key": records, b"meta": [(b"consistent_index", at(9)[:8])]})
    compacted = write_compacted(read_file(tmp_path / "full", "full"), tmp_path / "small")
    assert compacted.revision == 5
    assert compacted.size < 100_000
    with open_store(compacted) as store:
        assert list(store.contents()[b"key"]) == [records[1]]


def test_a_script_that_exits_with_0_is_quoted():
    log = parse_container_log("2026-12-01T10:00:00Z Exiting: no member id\n")
    exited = crashing(2, PROBED, code=0, reason="Completed", log=log)
    [problem] = find_faults(survey(serving(0, PROBED), serving(1, PROBED), exited, of=PROBED))
    assert problem.code == "member-exits"
    assert "no member id" in problem.summary


def test_only_restarts_that_have_happened_are_reported():
    assert "would stop" in describe_fatal_alarm(serving_full(PROBED), "NOSPACE")
    assert "keeps stopping" in describe_fatal_alarm(all_killed(), "NOSPACE")


@pytest.mark.parametrize(
    ("probe", "fatal"),
    [
        ({"tcpSocket": {"port": 2379}}, []),
        ({"grpc": {"port": 2379}}, []),
        ({"httpGet": {"path": "/readyz"}}, ["CORRUPT"]),
        ({"httpGet": {"path": "/readyz?exclude=data_corruption"}}, []),
        ({"exec": {"command": ["curl", "localhost:2381/health?exclude=NOSPACE"]}}, ["CORRUPT"]),
        (HEALTH, ["CORRUPT", "NOSPACE"]),
    ],
)
def test_a_probe_fails_only_for_the_alarms_that_it_asks_about(probe, fatal):
    assert [kind for kind in ("CORRUPT", "NOSPACE") if may_be_killed_for(kind, {"livenessProbe": probe})] == fatal


def test_a_member_that_ran_out_of_memory_was_not_stopped_by_its_probe():
    assert is_killed_by_probe(crashing(0, PROBED, code=137))
    assert not is_killed_by_probe(crashing(0, PROBED, code=137, reason="OOMKilled"))


def test_pods_without_claims_are_not_replaced_to_end_an_alarm():
    cluster = serving_full(PROBED)
    replicas = [replace(replica, claims={}) for replica in cluster.serving]
    assert work_of(diagnose(survey(*replicas, of=PROBED))) == Work(frees_space=True, kept=PODS)


@pytest.mark.parametrize(("version", "is_unsafe"), [("3.5.5", True), ("3.5.6", False)])
def test_a_rebuild_does_not_defragment_running_members_of_an_unsafe_version(version, is_unsafe):
    cluster = survey(leaderless(0), crashing(1), crashing(2))
    work = work_of(diagnose(cluster, {1: EMPTY, 2: EMPTY}, predicted=FULL, version=version))
    assert (work.compacts_snapshot, work.frees_space) == (is_unsafe, not is_unsafe)


@pytest.mark.parametrize(
    ("container", "seconds"),
    [
        ({"livenessProbe": {"httpGet": {"path": "/livez"}}}, 21),
        ({"livenessProbe": {"exec": {}, "periodSeconds": 30, "failureThreshold": 5, "timeoutSeconds": 5}}, 125),
        ({"livenessProbe": {"tcpSocket": {"port": 2379}}}, float("inf")),
        ({"readinessProbe": {"httpGet": {"path": "/health"}}}, float("inf")),
    ],
)
def test_only_a_liveness_probe_that_asks_etcd_limits_a_pause(container, seconds):
    assert find_tolerated_pause(container) == seconds
