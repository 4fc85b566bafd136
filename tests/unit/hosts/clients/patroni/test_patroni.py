"""Patroni is recognized in the data, its outdated keys are removed, and an unsafe election needs a decision."""

import base64
import json
import subprocess
import threading
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.data_dir import inspect_data
from requorum.etcd.storage.patroni import PatroniCluster, PatroniFinder
from requorum.etcd.storage.protobuf import encode, encode_field
from requorum.etcd.storage.requests import V2, Delete, Txn, read_request
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.removal import committed_records, removal_requests
from requorum.hosts.clients.patroni import fixture as patroni
from requorum.hosts.diagnosis.assessment.survivor import candidates
from requorum.hosts.procedures.consequences import membership_changes
from requorum.hosts.recovery.run import Run
from requorum.offline.backups.key_store import KeyIndex
from requorum.run.patroni.facts import NodeState, parse_states, search_command, states_command
from requorum.run.patroni.rules import check_election, choose_kept_keys, describe_removal, list_tasks
from tests.unit.builders import data, emptied, inventory, members, stopped
from tests.unit.etcd.wal_writer import FIRST, Writer
from tests.unit.hosts.procedures.bump.bump_decisions import decided

REPORT = b'{"conn_url":"postgres://a","api_url":"url"}'
CLUSTER = PatroniCluster(b"/db/orders", nodes={name: name for name in "abc"}, leader="a")
REPLICA = NodeState(timeline=2, position=100, is_streaming=True)
DEMOTED = NodeState(timeline=2, position=100, followers=frozenset("b"))


def bash(script: str) -> str:
    return subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False, timeout=30).stdout


def test_clusters_are_found_in_keys_and_entries() -> None:
    finder = PatroniFinder()
    finder.add_key(b"/citus/1/members/a", REPORT)
    finder.add_key(b"/citus/1/config", b'{"loop_wait":5,"retry_timeout":"x"}')
    finder.add_key(b"/citus/1/failsafe", b'{"b":"other"}')
    finder.add_entry(encode_field(4, encode(b"/citus/1/leader", b"a")))
    finder.add_entry(encode(1, b"PUT", b"/1/old/members/a", REPORT), is_applied=True)
    finder.add_entry(encode_field(4, encode(b"/removed/members/a", REPORT)), is_applied=True)
    finder.add_key(b"/retired/config", b'{"loop_wait":5}')
    for key, value in {
        b"/app/members/a": b"[]",
        b"/app/config": b"\xff",
        b"/app/leader": b"a",
        b"/pod": REPORT,
    }.items():
        finder.add_key(key, value)
    assert finder.clusters == (
        PatroniCluster(b"/citus/1", False, {"a": "url", "b": "other"}, "a", 25),
        PatroniCluster(b"/old", True, {"a": "url"}),
    )


def test_every_matching_key_of_a_snapshot_is_found() -> None:
    wanted = [b"\0\xff/config", *(b"/a/members/%04d" % number for number in range(2500))]
    index = KeyIndex((key, number, 0, 1) for number, key in enumerate([*wanted, b"/a/configs", b"e"]))
    assert [one.key for one in index.matching(b"/members/", b"/config")] == wanted


@pytest.mark.parametrize(
    ("database", "answer"), [(b"\0/a/members/b\x10\n\xff" + REPORT, ""), (b"/pods/a" + REPORT, "no\n"), (None, "")]
)
def test_search_denies_only_what_it_has_read(tmp_path: Path, database: bytes | None, answer: str) -> None:
    (tmp_path / FIRST).write_bytes(bytes(100))
    if database:
        (tmp_path / "db").write_bytes(database)
    assert bash(search_command(str(tmp_path), str(tmp_path), 2)) == answer


def test_nodes_are_asked_for_their_state() -> None:
    class FakePatroni(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            assert self.path == "/patroni"
            self.send_response(200)
            self.end_headers()
            state = {"role": "replica", "timeline": 2, "xlog": {"received_location": 100, "replayed_location": 90}}
            self.wfile.write(json.dumps({**state, "replication": [{"application_name": "b"}]}).encode())

    with HTTPServer(("127.0.0.1", 0), FakePatroni) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        urls = ["", "http://no name/patroni", f"http://127.0.0.1:{server.server_port}/patroni"]
        assert "no name" not in states_command(urls)
        assert parse_states(bash(states_command(urls)) + "0 \n1 e30=\n", urls) == {urls[2]: DEMOTED}


@pytest.mark.parametrize(
    ("states", "is_safe"),
    [
        pytest.param({"a": DEMOTED, "b": REPLICA, "c": NodeState(1, 50)}, True, id="all respond"),
        pytest.param({"a": DEMOTED, "b": REPLICA}, True, id="a replica is missing"),
        pytest.param({"a": replace(DEMOTED, is_leader=True)}, True, id="failsafe primary"),
        pytest.param(dict.fromkeys("abc", REPLICA), False, id="the primary is newer than the data"),
        pytest.param(
            {"a": replace(DEMOTED, is_streaming=True), "b": replace(REPLICA, followers=frozenset("ac")), "c": REPLICA},
            True,
            id="the primary follows an old leader key",
        ),
        pytest.param({}, False, id="none responds"),
        pytest.param({"a": DEMOTED}, False, id="minority"),
        pytest.param({"a": NodeState(), "b": NodeState(2, 90), "c": NodeState(2, 90)}, False, id="primary is down"),
        pytest.param({"a": DEMOTED, "b": replace(REPLICA, is_cascading=True)}, False, id="only a cascade"),
        pytest.param({"a": DEMOTED, "b": REPLICA, "c": NodeState(1, 200)}, False, id="old timeline is longer"),
        pytest.param({"a": DEMOTED, "b": REPLICA, "c": NodeState(1, 50, True)}, False, id="former primary runs"),
        pytest.param({"a": replace(DEMOTED, position=101, may_promote=False), "b": REPLICA}, False, id="nofailover"),
    ],
)
def test_unsafe_election_needs_a_decision(states: dict[str, NodeState], is_safe: bool) -> None:
    flags = [(problem.code, str(problem.decisions)) for problem in check_election(CLUSTER, states, "etcd-0")]
    assert flags == ([] if is_safe else [("patroni-election-unsafe", "--accept-failover")])


def test_what_can_prevent_an_election_is_read() -> None:
    finder = PatroniFinder()
    finder.add_key(b"/a/members/a", REPORT)
    config = b'{"loop_wait":10,"pause":true,"standby_cluster":{"host":"source"},"maximum_lag_on_failover":"7"}'
    values = {b"/a/config": config, b"/a/initialize": b"42", b"/a/status": b'{"optime":900}'}
    for key in finder.wanted_keys:
        finder.add_key(key, values.get(key, b""))
    [one] = finder.clusters
    assert (one.is_paused, one.is_standby, one.maximum_lag, one.system_id, one.position) == (True, True, 7, "42", 900)
    finder.add_key(b"/a/config", b'{"loop_wait":10,"pause":"off","standby_cluster":{}}')
    assert [(one.is_paused, one.is_standby) for one in finder.clusters] == [(False, False)]
    answer = {"role": "standby_leader", "pause": True, "database_system_identifier": "42", "xlog": {"location": 1}}
    state = parse_states("0 " + base64.b64encode(b"\r\n\r\n" + json.dumps(answer).encode()).decode(), ["a"])["a"]
    assert (state.is_standby_leader, state.is_primary, state.is_paused, state.system_id) == (True, False, True, "42")


@pytest.mark.parametrize(
    ("tags", "may_promote"),
    [
        ({}, True),
        ({"failover_priority": 0}, False),
        ({"failover_priority": 0, "nofailover": False}, True),
        ({"failover_priority": 2, "nofailover": True}, False),
    ],
)
def test_nofailover_overrides_the_priority(tags: dict[str, int], may_promote: bool) -> None:
    response = b"\r\n\r\n" + json.dumps({"role": "replica", "tags": tags}).encode()
    assert parse_states("0 " + base64.b64encode(response).decode(), ["a"])["a"].may_promote == may_promote


PAUSED = replace(CLUSTER, is_paused=True)
STANDBY = replace(PAUSED, is_standby=True)
PRIMARY = replace(DEMOTED, is_leader=True)
STANDBY_LEADER = replace(PRIMARY, is_standby_leader=True, is_streaming=True)


def nodes(first: NodeState, **common) -> dict[str, NodeState]:
    states = {"a": first, "b": REPLICA, "c": replace(REPLICA, is_streaming=False)}
    return {name: replace(one, **common) for name, one in states.items()}


@pytest.mark.parametrize(
    ("cluster", "states", "kept", "obstacle"),
    [
        pytest.param(STANDBY, nodes(STANDBY_LEADER, is_paused=True), ("leader", "config"), "", id="paused standby"),
        pytest.param(
            replace(STANDBY, leader="b"), nodes(STANDBY_LEADER, is_paused=True), ("config",), "", id="old leader"
        ),
        pytest.param(STANDBY, nodes(STANDBY_LEADER), (), "", id="resumed since"),
        pytest.param(STANDBY, nodes(PRIMARY, is_paused=True), (), "", id="promoted since"),
        pytest.param(PAUSED, nodes(STANDBY_LEADER, is_paused=True), ("leader",), "is paused", id="standby since"),
        pytest.param(CLUSTER, nodes(DEMOTED, is_paused=True), (), "is paused", id="paused since"),
        pytest.param(PAUSED, nodes(DEMOTED, is_paused=True), ("config",), "", id="paused without a primary"),
        pytest.param(PAUSED, nodes(NodeState(is_leader=True), is_paused=True), ("config",), "", id="stopped primary"),
        pytest.param(STANDBY, {}, ("config",), "", id="no answer"),
        pytest.param(CLUSTER, nodes(DEMOTED, may_promote=False), (), "nofailover", id="nofailover"),
        pytest.param(CLUSTER, nodes(STANDBY_LEADER, may_promote=False), (), "nofailover", id="nofailover standby"),
        pytest.param(CLUSTER, nodes(PRIMARY, may_promote=False), (), "", id="nofailover primary"),
        pytest.param(replace(CLUSTER, position=111, maximum_lag=10), nodes(DEMOTED), (), "11 bytes", id="lag"),
        pytest.param(replace(CLUSTER, position=110, maximum_lag=10), nodes(DEMOTED), (), "", id="allowed lag"),
        pytest.param(replace(CLUSTER, system_id="1"), nodes(PRIMARY, system_id="2"), (), "initialize", id="upgraded"),
        pytest.param(replace(CLUSTER, system_id="1"), nodes(PRIMARY, system_id="1"), (), "", id="same database"),
    ],
)
def test_cluster_without_an_election_keeps_keys_or_needs_a_decision(cluster, states, kept, obstacle) -> None:
    chosen = choose_kept_keys(cluster, states)
    problems = [one for one in check_election(chosen, states, "etcd-0") if one.code == "patroni-no-leader"]
    assert chosen.kept == kept
    assert [obstacle in one.summary for one in problems] == [True] * bool(obstacle)
    assert (b"/db/orders/config" in chosen.stale_keys) is ("config" not in kept)
    assert ("will elect" in describe_removal([chosen])) is (not kept)
    assert bool(list_tasks([chosen], Decisions())) is ("config" in kept)


def test_an_accepted_failover_leaves_the_task_to_restore_patronis_settings() -> None:
    """A paused cluster elects no leader, so no node may write the removed settings again."""
    [task] = list_tasks([CLUSTER], Decisions(accept_failover=True))
    assert "patroni.dynamic.json" in task


def test_timelines_of_replicas_count_only_once_etcd_is_stopped() -> None:
    states = {
        "a": NodeState(timeline=2, position=90),
        "b": replace(REPLICA, timeline=1),
        "c": replace(DEMOTED, timeline=1),
    }
    assert check_election(CLUSTER, states, "etcd-0", is_preliminary=True) == []
    assert "would not win" in check_election(CLUSTER, states, "etcd-0")[0].summary


def test_appended_removal_does_not_raise_the_survivors_rank() -> None:
    requests = removal_requests([b"/a/leader"], [b"/b/leader"])
    assert list(map(read_request, requests)) == [Txn((), (Delete(b"/a/leader", b""),), ()), V2("DELETE", "/1/b/leader")]
    wal, db = Writer(), data(0, members(0, 1, 2)).db
    assert db is not None
    wal.entry(1, 2)
    wal.state(2, 1)
    records = committed_records([Entry(index, 2, 0, one) for index, one in enumerate(requests, 2)], 1000, wal.crc)
    before, after = (
        inspect_data([(FIRST, wal.content + more + bytes(4096))], replace(db, consistent_index=1))
        for more in (b"", records)
    )
    assert (before.has_removal, after.has_removal, after.commit, after.own_entries) == (False, True, 3, {2, 3})
    assert dict(before.samples) == dict(after.samples)
    one, other = candidates([stopped(0, before), stopped(1, after)], keep_tail=True)
    assert one.rank == other.rank


def outage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, voters: int = 3) -> Run:
    monkeypatch.setattr(patroni, "_read_clusters", lambda remote, facts: (CLUSTER,))
    survivor = stopped(0, data(0, members(*range(voters))))
    run = decided(tmp_path, inventory(voters), survivor, *map(emptied, range(1, voters)))
    monkeypatch.setattr(type(run.remotes[survivor.name]), "run", lambda *_, **__: SimpleNamespace(stdout=""))
    return run


@pytest.mark.parametrize("flags", [[], ["--accept-failover"]])
def test_paused_standby_cluster_keeps_its_keys(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, flags) -> None:
    run = outage(tmp_path, monkeypatch)
    monkeypatch.setattr(patroni, "_read_clusters", lambda *_: (STANDBY,))
    monkeypatch.setattr(patroni, "parse_states", lambda *_: nodes(STANDBY_LEADER, is_paused=True))
    run.decide(Decisions.parse(flags))
    run.diagnosis = patroni.add_patroni(run)
    assert run.diagnosis.acts
    assert "keeps leader and config" in dict(membership_changes(run))["Patroni"]
    assert any("patronictl resume" in task for task in run.client_manual_tasks())


@pytest.mark.parametrize(("voters", "may_lose"), [(3, True), (2, False)])
def test_keys_are_removed_only_if_writes_may_be_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, voters: int, may_lose: bool
) -> None:
    run = outage(tmp_path, monkeypatch, voters)
    run.decide(Decisions.parse(["--accept-failover"]))
    run.diagnosis = patroni.add_patroni(run)
    assert ("/db/orders" in dict(membership_changes(run)).get("Patroni", "")) is may_lose


def test_a_run_that_cannot_remove_the_keys_claims_no_removal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run = outage(tmp_path, monkeypatch)
    monkeypatch.setattr(patroni, "_describe_obstacle", lambda facts, db: "No sandbox works.")
    [problem] = patroni.add_patroni(run).problems
    run.decide(problem.decisions)
    found = patroni.add_patroni(run)
    assert (problem.code, found.acts, found.patroni) == ("patroni-keys-remain", True, ())
    assert any("keys are not removed" in text for _, text in membership_changes(run.with_diagnosis(found)))
