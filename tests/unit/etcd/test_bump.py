"""The decision whether to bump the revision."""

from __future__ import annotations

from typing import Any

import pytest

from requorum.etcd.bump import MARGIN, Bump, Reason, decide_bump, restore_flags

OLD = {"tools": {"a": "3.5.16", "b": "3.4.26", "c": ""}}


def decide(wanted: bool | None, **facts: Any) -> Bump:
    return decide_bump(wanted, **{"is_kubernetes": True, "tools": {"a": "3.5.10", "b": "3.4.27"}, **facts})


@pytest.mark.parametrize(
    ("wanted", "facts"), [(None, {}), (True, {"is_kubernetes": False}), (True, {"may_have_lost_writes": False})]
)
def test_bumps(wanted: bool | None, facts: dict[str, Any]) -> None:
    bump = decide(wanted, **facts)
    assert restore_flags(bump.amount) == ("--bump-revision", "1000000000", "--mark-compacted")
    assert (bump.reason, bump.problems, bump.clients_to_restart) == (None, (), "")
    assert "will be bumped by 1,000,000,000" in bump.announcement


@pytest.mark.parametrize(
    ("wanted", "facts", "reason", "clients"),
    [
        (False, {}, Reason.DISABLED, "kubelet"),
        (None, {"is_kubernetes": False}, Reason.NOT_KUBERNETES, "every client that watches"),
        (None, {"loses_v2": True}, Reason.V2_DATA, "kubelet"),
        (None, OLD, Reason.OLD_TOOLS, "kubelet"),
    ],
)
def test_lists_clients_instead(wanted: bool | None, facts: dict[str, Any], reason: Reason, clients: str) -> None:
    bump = decide(wanted, **facts)
    assert (bump.amount, restore_flags(bump.amount), bump.reason, bump.problems) == (0, (), reason, ())
    assert clients in bump.result


@pytest.mark.parametrize("wanted", [None, False])
def test_no_client_is_restarted_if_nothing_is_lost(wanted: bool | None) -> None:
    bump = decide(wanted, may_have_lost_writes=False)
    assert (bump.amount, bump.reason) == (0, Reason.NOTHING_LOST)
    assert "Restart" not in bump.result


@pytest.mark.parametrize(("facts", "hosts"), [(OLD, ["b", "c"]), ({"loses_v2": True}, [""])])
def test_true_that_cannot_be_honoured_is_a_problem(facts: dict[str, Any], hosts: list[str]) -> None:
    bump = decide(True, **facts)
    assert bump.amount == 0
    assert [(problem.code, problem.host) for problem in bump.problems] == [("bump-impossible", one) for one in hosts]


def test_amount_covers_an_earlier_bump() -> None:
    assert decide(None, behind=MARGIN + 7).amount == 2 * MARGIN + 7
    assert decide(None, behind=-7).amount == MARGIN
