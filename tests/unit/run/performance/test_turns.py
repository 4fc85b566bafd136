"""The rule for a member's defragmentation, and the order of its requests."""

import math
import re
from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.etcd.api.responses import Status
from requorum.k3s.performance import list_turn_commands
from requorum.run.change import ChangeFailedError
from requorum.run.performance.turns import Limits, plan_turn, take_turn

MB = 10**6


def serving(count=3, version="3.5.16"):
    """Return the members m1, m2 and so on. The first is the leader."""
    return {f"m{n}": Status(7, n, version, 1, 42, 2, 99, MB, is_learner=False) for n in range(1, count + 1)}


class FakeClient:
    def __init__(self, status, refusals=0):
        self._status = status
        self._refusals = refusals
        self.requests = []

    def status(self):
        return self._status

    def wait_for_compaction(self, seconds):
        self.requests.append("wait")

    def remove_defragmented_file(self):
        self.requests.append("remove")

    def move_leader(self, successor):
        self.requests.append(f"move to {successor}")
        self._refusals -= 1
        if self._refusals >= 0:
            raise ChangeFailedError("request timed out")
        self._status = replace(self._status, leader=successor)

    def defragment(self, seconds):
        self.requests.append("defragment")


def requests_of(name, members, refusals=0, **circumstances):
    client = FakeClient(members[name], refusals)
    take_turn(plan_turn(name, members, **circumstances), client, 60)
    return client.requests


@pytest.mark.parametrize("is_outage", [False, True])
@pytest.mark.parametrize(
    ("name", "members", "expected"),
    [
        ("m1", serving(), ["wait", "move to 2", "defragment"]),
        ("m2", serving(), ["wait", "defragment"]),
        ("m1", serving(1), ["wait", "defragment"]),
        ("m1", serving(version="3.2.32"), ["wait", "defragment"]),
        ("m1", serving(version="3.4.3"), ["wait", "remove", "move to 2", "defragment"]),
    ],
)
def test_the_leader_hands_over_first_if_it_can(name, members, expected, is_outage):
    assert requests_of(name, members, is_outage=is_outage) == expected


def test_a_learner_is_no_successor():
    members = serving()
    members["m2"] = replace(members["m2"], is_learner=True)
    assert plan_turn("m1", members).successor == 3


def test_a_failed_handover_is_repeated():
    assert requests_of("m1", serving(), refusals=1) == ["wait", "move to 2", "move to 2", "defragment"]


def test_a_member_that_stays_the_leader_is_not_defragmented():
    client = FakeClient(serving()["m1"], refusals=math.inf)
    with pytest.raises(ChangeFailedError, match=r"(?s)request timed out.*--accept-pause"):
        take_turn(plan_turn("m1", serving()), client, 60)
    assert "defragment" not in client.requests


@pytest.mark.parametrize("reason", ["is_outage", "accepts_pause"])
def test_an_outage_or_a_consent_does_not_wait_for_the_handover(reason):
    assert requests_of("m1", serving(), refusals=math.inf, **{reason: True})[-1] == "defragment"


@pytest.mark.parametrize(
    ("limits", "is_risky"),
    [
        (Limits(375 * MB, lease_seconds=30), False),
        (Limits(376 * MB, lease_seconds=30), True),
        (Limits(8000 * MB), False),
        (Limits(25 * MB, lease_seconds=None), False),
        (Limits(26 * MB, lease_seconds=None), True),
        (Limits(499 * MB, probe_seconds=20), False),
        (Limits(500 * MB, probe_seconds=20), True),
    ],
)
@pytest.mark.parametrize("count", [1, 3])
def test_a_turn_that_could_outlast_a_lease_or_a_probe_needs_consent(count, limits, is_risky):
    risks = plan_turn("m1", serving(count), limits).risks
    assert [(risk.code, str(risk.decisions)) for risk in risks] == [
        ("defragment-too-long", "--accept-pause")
    ] * is_risky


def test_nothing_prolongs_an_outage():
    turn = plan_turn("m1", serving(version="3.5.5"), Limits(8000 * MB, 2, 1), is_outage=True)
    assert (turn.obstacles, turn.risks) == ((), ())


def test_no_consent_allows_an_unsafe_version():
    with pytest.raises(ChangeFailedError, match=r"3\.5\.6 or later"):
        requests_of("m2", serving(version="3.5.5"), accepts_pause=True)


@pytest.mark.parametrize(("affected", "fixed"), [("3.2.28", "3.2.29"), ("3.3.18", "3.3.19"), ("3.4.3", "3.4.4")])
def test_a_leftover_file_is_removed_where_etcd_would_reuse_it(affected, fixed):
    assert "remove" in requests_of("m2", serving(version=affected))
    assert "remove" not in requests_of("m2", serving(version=fixed))


@pytest.mark.parametrize(
    ("name", "count", "requests"),
    [
        ("m1", 3, ["transfer-leadership", "status", "defragment"]),
        ("m2", 3, ["status", "defragment"]),
        ("m1", 1, ["defragment"]),
    ],
)
def test_the_commands_for_k3s_follow_the_rule(name, count, requests):
    members = serving(count)
    server = SimpleNamespace(gateway="https://127.0.0.1:2382", settings=SimpleNamespace(server_dir="/server"))
    commands = list_turn_commands(plan_turn(name, members), server, members[name])
    assert re.findall(r"/v3/maintenance/(\S+)", " ".join(commands)) == requests
