"""The v2 API: parsing its output (recorded with 3.4.23), and which differences between listings are legitimate."""

import json
from pathlib import Path

import pytest

from requorum.etcd.storage import v2_keys
from requorum.etcd.storage.v2_keys import Node, V2Keys, diff_members, diff_values, diff_with_running
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state import v2_api
from requorum.hosts.launchers.facts.process import Process
from tests.unit.builders import conf, healthy_api, members, process, unit
from tests.unit.local_shell import LocalShell, stand_in

MEMBER = "2e1259d415f2a040"
SAID = f"""\
knows=backup
knows=cluster-health
asked=yes
health=member {MEMBER} is healthy: got healthy result from http://127.0.0.1:2379
health=cluster is healthy
served=yes
member={MEMBER}: name=a peerURLs=http://127.0.0.1:2380 clientURLs=http://127.0.0.1:2379 isLeader=true
"""


def test_health_output_is_parsed() -> None:
    found = v2_api.parse(SAID)
    assert (found.supports_v2, found.supports_backup, found.asked, found.served) == (True, True, True, True)
    assert found.members == (v2_api.V2Member(int(MEMBER, 16), "a", ("http://127.0.0.1:2380",)),)
    assert found.health[-1] == "cluster is healthy"
    assert found.has_quorum


def test_unhealthy_member_shows_no_quorum() -> None:
    output = f"knows=cluster-health\nasked=yes\nserved=yes\nhealth=member {MEMBER} is unhealthy: got unhealthy result from x\n"
    assert not v2_api.parse(output).has_quorum


def test_an_unstarted_member() -> None:
    found = v2_api.parse("served=yes\nmember=a0[unstarted]: peerURLs=http://10.0.0.12:2380\n")
    assert found.members == (v2_api.V2Member(0xA0, "", ("http://10.0.0.12:2380",)),)


def test_disabled_api() -> None:
    found = v2_api.parse("knows=backup\nknows=cluster-health\nasked=yes\nerror=unexpected status code 404\n")
    assert (found.served, found.error) == (False, "unexpected status code 404")


@pytest.mark.parametrize("output", ["hello\n", "served=yes\nmember=nonsense\n"])
def test_malformed_output_is_an_error(output: str) -> None:
    with pytest.raises(ValueError, match="expected"):
        v2_api.parse(output)


def test_differing_member_lists_are_reported() -> None:
    listed = healthy_api(0, members(0, 1)).members
    same = "".join(
        f"member={m.hex_id}: name={m.name} peerURLs={m.peer_urls[0]} clientURLs=x isLeader=false\n"
        for m in members(0, 1)
    )
    assert v2_api.parse(f"served=yes\n{same}").differences(listed) == []
    one = v2_api.parse("served=yes\n" + same.splitlines(keepends=True)[0])
    assert one.differences(listed) == [
        "Member a1: the v2 API lists nothing, but the v3 API lists m1 at http://10.0.0.11:2380.",
    ]


@pytest.mark.parametrize(
    ("version", "variable", "start", "wanted"),
    [
        ("3.3.25", "", "/usr/bin/etcd", True),
        ("3.3.25", "false", "/usr/bin/etcd", False),
        ("3.4.23", "", "/usr/bin/etcd", False),
        ("3.4.23", "true", "/usr/bin/etcd", True),
        ("3.4.23", "", "/usr/bin/etcd --enable-v2", True),
        ("3.5.16", "true", "/usr/bin/etcd --enable-v2=false", False),
        ("3.5.16", "", "/usr/bin/etcd --enable-v2v3=/x", False),
        ("3.6.1", "true", "/usr/bin/etcd", False),
    ],
)
def test_whether_the_api_is_enabled(version: str, variable: str, start: str, wanted: bool) -> None:
    variables = {"ETCD_ENABLE_V2": variable} if variable else {}
    running = Process(1, 1, tuple(start.split()), variables)
    assert v2_api.is_enabled(conf(0), unit(), (running,), version) is wanted
    assert v2_api.is_enabled(conf(0, **variables), unit(), (process(),), version) is v2_api.is_enabled(
        conf(0), unit(), (), version
    )
    ending = Process(1, 1, (), {})
    assert v2_api.is_enabled(conf(0, **variables), unit(), (ending,), version) is v2_api.is_enabled(
        conf(0, **variables), unit(), (), version
    )


def store(first: int, *, last: int | None = None, **keys: tuple[str | None, int]) -> V2Keys:
    """Return a listing. `a=("v", 3)` is the key /a with the value v and the index 3."""
    nodes = {f"/{key}": Node(*node) for key, node in keys.items()}
    return V2Keys(first, first if last is None else last, nodes)


def test_expiring_keys_are_left_out_with_their_children() -> None:
    nodes = [
        {"key": "/a", "value": "x", "createdIndex": 4, "modifiedIndex": 4, "nodes": None},
        {"key": "/t", "value": "v", "createdIndex": 5, "modifiedIndex": 5, "ttl": 9, "expiration": "soon", "nodes": None},
        {
            "key": "/d", "dir": True, "value": "", "createdIndex": 6, "modifiedIndex": 6, "ttl": 9, "expiration": "soon",
            "nodes": [{"key": "/d/k", "value": "1", "createdIndex": 7, "modifiedIndex": 7, "nodes": None}],
        },
        {"key": "/bare", "dir": True, "value": "", "createdIndex": 8, "modifiedIndex": 8, "nodes": None},
    ]  # fmt: skip
    found = v2_keys.parse(
        "8\n" + json.dumps({"action": "get", "node": {"key": "", "dir": True, "nodes": nodes}}) + "\n8\n"
    )
    assert dict(found.nodes) == {"/a": Node("x", 4), "/bare": Node(None, 8)}
    assert found.expiring == {"/t", "/d"}


def test_value_may_contain_other_line_separators() -> None:
    """Go's JSON does not escape U+0085, which Python treats as a line break."""
    text = '{"node": {"nodes": [{"key": "/a", "value": "x\x85y", "modifiedIndex": 4}]}}'
    assert v2_keys.parse(f"8\n{text}\n8\n").nodes == {"/a": Node("x\x85y", 4)}


@pytest.mark.parametrize("output", ["", "8\n{}\n8\n", '8\n{"node": {"nodes": [{}]}}\n8\n', "8\nno JSON\n8\n"])
def test_malformed_listing_is_an_error(output: str) -> None:
    with pytest.raises(ValueError, match="expected the keys of a v2 store"):
        v2_keys.parse(output)


def test_later_store_may_have_newer_changes_but_no_older_ones() -> None:
    kept = store(9, a=("1", 3), b=("1", 4), c=("1", 5))
    assert kept.regressions_in(store(12, a=("2", 10), b=("1", 4), c=("1", 5), d=("new", 11))) == []
    assert kept.regressions_in(store(12, a=("2", 3), b=("1", 4), c=("1", 5)))[0].startswith("/a: ")
    assert kept.regressions_in(store(12, a=("1", 2), b=("1", 4), c=("1", 5)))[0].startswith("/a: "), (
        "the index went back"
    )
    assert kept.regressions_in(store(12, a=("1", 3), b=("1", 4), c=("1", 5), d=("old", 4)))[0].startswith("/d: ")
    assert kept.missing_in(store(12, a=("1", 3))) == ["/b", "/c"]


def test_key_that_gained_a_ttl_is_not_missing() -> None:
    later = V2Keys(12, 12, {}, frozenset({"/d"}))
    assert store(9, **{"d/k": ("1", 3), "e": ("1", 4)}).missing_in(later) == ["/e"]


def test_values_are_compared_where_indexes_are_not_kept() -> None:
    assert diff_values({"/a": "1", "/d": None}, {"/a": "1", "/d": None}) == []
    found = diff_values({"/a": "1", "/x": ""}, {"/a": "2", "/b": None})
    assert [line.partition(":")[0] for line in found] == ["/a", "/b", "/x"]


def test_backup_of_a_running_store() -> None:
    before, after = store(9, a=("1", 3), b=("1", 4)), store(11, a=("1", 3), b=("2", 10), c=("new", 11))
    assert diff_with_running(store(5, a=("1", 2), b=("2", 4)), before, after) == [], (
        "a concurrent change may or may not be in the backup"
    )
    assert diff_with_running(store(5, b=("2", 4)), before, after)[0].startswith("/a: missing")
    assert diff_with_running(store(5, a=("0", 2), b=("2", 4)), before, after)[0].startswith("/a: ")
    steady = store(9, a=("1", 3))
    assert diff_with_running(store(5, a=("1", 2), z=("1", 3)), steady, steady) == [
        "/z: in the backup, but never in the store"
    ]


def test_members_of_one_cluster() -> None:
    survivor = store(9, a=("1", 3), b=("1", 4))
    assert diff_members(survivor, store(9, a=("1", 3), b=("1", 4))) == []
    assert diff_members(survivor, store(9, a=("1", 3))) == ["/b: missing"]
    assert diff_members(survivor, store(9, a=("1", 3), b=("1", 4), c=("1", 5))) == ["/c: unexpected"]
    assert diff_members(survivor, store(12, a=("1", 3), c=("1", 11))) == [], "it is ahead, and b may have been deleted"
    assert diff_members(survivor, store(7, a=("2", 3)))[0].startswith("/a: "), "it is behind"
    crossed = store(8, last=10, a=("9", 3), b=("x", 2))
    assert [line.partition(":")[0] for line in diff_members(survivor, crossed)] == ["/a"]


def test_ctl2_within_runs_in_its_own_shell(tmp_path: Path) -> None:
    """That shell must be given every function that it needs."""
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdctl", 'printf "<%s>" "${@: -3}"'))
    output = shell.run(f"{CTL}{v2_api.CTL2}ctl2_within 5 watch --after-index=7 '/a key'", seconds=10)
    assert (output.exit, output.stdout, output.stderr) == (0, "<watch><--after-index=7></a key>", "")
    within = "ctl2() { beside_etcd etcdctl apart; asked_for /proc/self/comm; }; ctl2_within 5"
    assert shell.run(f"{CTL}{v2_api.CTL2}{within}", seconds=10).stderr == ""  # etcdctl is in an image


@pytest.mark.parametrize(
    ("script", "is_there"), [('rm "$0"; exit 127', False), ("exit 1", True)], ids=["gone", "fails"]
)
def test_an_etcdctl_that_ended_with_its_container_is_not_judged(tmp_path: Path, script: str, is_there: bool) -> None:
    stand_in(tmp_path, "etcdctl", script)
    stand_in(tmp_path, "systemctl", "exit 0")
    found = v2_api.parse(LocalShell(tmp_path).run(v2_api.COMMAND, seconds=20).stdout)
    assert (found.there, found.supports_v2) == (is_there, False)


@pytest.mark.parametrize(
    ("version", "v3_exit", "asks_v2"), [("3.5.16", 0, False), ("3.5.16", 1, True), ("3.4.23", 0, True)]
)
def test_a_healthy_3_5_gets_no_v2_request_in_its_wal(tmp_path: Path, version: str, v3_exit: int, asks_v2: bool) -> None:
    etcdctl = f"""case $* in
        *status*) echo '[{{"Status":{{"version":"{version}","leader":7}}}}]' ;;
        *'endpoint health'*) echo 'a is healthy: by v3'; exit {v3_exit} ;;
        *cluster-health*) echo 'member a is healthy: by v2' ;;
    esac"""
    stand_in(tmp_path, "etcdctl", etcdctl)
    script = v2_api.WITH_HEALTH_COMMAND.removesuffix("print_v2_api\n") + "print_v2_responses"
    status = v2_api.parse(LocalShell(tmp_path).run(script, seconds=20).stdout)
    assert status.has_quorum
    assert ("by v2" in str(status.health)) == asks_v2
