"""The survivor may be forced a second time once per recovery, and only if nothing can be lost."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.etcd.api.responses import Member, MemberList
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.marker import Marker
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.joins.join import dropped_voter, more_voters
from requorum.hosts.recovery.run import Run
from requorum.remote import UnexpectedOutputError, UnreachableError
from tests.unit.builders import (
    CLUSTER,
    data,
    facts,
    healthy,
    inventory,
    member,
    members,
    name,
    node,
    peer,
    recovery_marker,
    survey,
)

AGAIN = replace(recovery_marker(), way_back="a1")
TIMED_OUT = UnexpectedOutputError(name(0), expected="an answer", found="context deadline exceeded", advice="look")
GONE = UnreachableError(name(1), expected="a connection", found="no route to host", advice="is it on?")


def cluster(
    *,
    listed: tuple[Member, ...] = members(0, 1),
    forced: Marker | None = recovery_marker(),  # noqa: B008 (a frozen value)
    marked: Marker | None = recovery_marker(),  # noqa: B008
    voter: bool | Exception = False,
    disk: DataDir | None = None,
    log: DataDir | None = None,
    before: tuple[Member, ...] = (),
) -> Cluster:
    """Return a cluster with the survivor on host 0 and another voter on host 1.

    Args:
        voter: Whether that voter is healthy, or the error that asking it raises.
        disk: The survivor's data. If given, `member list` fails.
        log: The survivor's data, if `member list` works.
        before: The survivor's member list in the survey, if it was healthy then.
    """

    def is_healthy() -> bool:
        if isinstance(voter, Exception):
            raise voter
        return voter

    found = survey(healthy(0, before) if before else facts(0), facts(1), facts(2))
    answer = MemberList(CLUSTER, listed) if disk is None else TIMED_OUT
    survivor = Survivor(
        name=name(0),
        forced_by=forced,
        marker=marked,
        answer=answer,
        surveyed=found[name(0)],
        data=disk or log or data(0, error="it is being written to"),
    )
    run = SimpleNamespace(inventory=inventory(), survey=found, reached=found)
    member_of = lambda host: SimpleNamespace(name=host, is_healthy=is_healthy)  # noqa: E731
    return cast("Cluster", SimpleNamespace(survivor=survivor, run=run, member=member_of))


class Survivor(SimpleNamespace):
    @property
    def members(self) -> MemberList:
        if isinstance(self.answer, Exception):
            raise self.answer
        return cast("MemberList", self.answer)


def test_voters_are_read_from_disk_if_member_list_fails() -> None:
    """In etcd 3.5 `member list` needs quorum."""
    listed = (*members(0, 1), member(2, learner=True))
    dropped, host = dropped_voter(cluster(disk=data(0, listed)))
    assert (dropped, host.name) == (member(1), name(1))
    with pytest.raises(UnexpectedOutputError, match=r"context deadline exceeded\) or on disk \(it is torn"):
        dropped_voter(cluster(disk=data(0, error="it is torn")))


@pytest.mark.parametrize("voter", [False, GONE])
def test_the_unhealthy_one_of_two_voters_is_dropped(voter: bool | Exception) -> None:
    dropped, host = dropped_voter(cluster(voter=voter))
    assert (dropped, host.name) == (member(1), name(1))


def test_a_single_member_that_no_recovery_forced_may_be_forced() -> None:
    """It was forced manually or never had more members, and accepted writes until a voter was added that did not start."""
    dropped, _ = dropped_voter(cluster(forced=None, before=members(0)))
    assert dropped == member(1)


def test_a_learner_does_not_count() -> None:
    dropped, _ = dropped_voter(cluster(listed=members(0, 1, 2, learners=[2])))
    assert dropped == member(1)


@pytest.mark.parametrize(
    ("found", "reason"),
    [
        (cluster(forced=None), "no record of a forced start"),
        (cluster(forced=None, before=members(0, 1)), "no record of a forced start"),
        (cluster(marked=AGAIN), "already forced it a second time"),
        (cluster(marked=None), "no recovery marker"),
        (cluster(listed=members(0, 1, 2)), "3 voters: m0, m1, m2"),
        (cluster(listed=members(0)), "1 voters: m0"),
        (cluster(listed=members(1, 2)), "2 voters: m1, m2"),
        (cluster(voter=True), "is healthy"),
        (cluster(listed=(member(0), replace(member(7), peer_urls=("https://10.9.9.9:2380",)))), "host is unreachable"),
    ],
)
def test_a_second_forced_start_is_refused_otherwise(found: Cluster, reason: str) -> None:
    with pytest.raises(UnexpectedOutputError, match=reason):
        dropped_voter(found)


def test_a_third_voter_that_is_only_in_the_wal_counts() -> None:
    """The survivor has not applied the promotion yet. The others may have, and may form a quorum."""
    third = ConfChange(100, "promote", node(2), "m2", (peer(2),))
    listed = (*members(0, 1), member(2, learner=True))
    pending = data(0, listed, changes=(third,), consistent=99)
    assert more_voters(pending, member(1)) == ["m2"]
    assert more_voters(data(0, listed), member(1)) == []
    assert more_voters(data(0, members(0)), member(1)) == [], "the survivor is the only voter already"
    with pytest.raises(UnexpectedOutputError, match="and also m2 in its WAL"):
        dropped_voter(cluster(listed=listed, log=pending))


@pytest.mark.parametrize(("listed", "kept"), [(members(0, 1), ""), (members(0, 2), f"{node(1):x}")])
def test_a_join_rollback_that_did_not_happen_is_cleared_from_the_marker(
    tmp_path: Path, listed: tuple[Member, ...], kept: str
) -> None:
    """If the voter is still in a healthy quorum, nothing was forced. If it was dropped, the marker must remember that."""
    found = survey(healthy(0, listed, marker=replace(recovery_marker(), way_back=f"{node(1):x}")), facts(1), facts(2))
    run = Run("recovery", inventory(), tmp_path, "r3", "eve@desk", 1, ())
    run.survey, run.diagnosis, run.recovery = found, diagnose(run.inventory, found), recovery_marker().recovery
    assert run.marker.way_back == kept
