"""Which members and WALs a salvage counts as voters."""

from types import SimpleNamespace

import pytest

from requorum.etcd.storage.raft_snapshot import ConfState
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.offline.salvage.voters import read_voters
from requorum.offline.salvage.wals import ClusterLog

THREE_VOTERS = ConfState(10, frozenset({1, 2, 3}), frozenset())
COMMIT = 20


def log_of(changes: list[tuple[int, str, int]], member_ids: list[int]) -> ClusterLog:
    """Return a log that continues `THREE_VOTERS`, with a WAL for each of these members."""
    entries = [ConfChange(index, kind, member_id, "", ()) for index, kind, member_id in changes]
    log = ClusterLog(current=[SimpleNamespace(first=11, commit=COMMIT, changes=entries)])
    for member_id in member_ids:
        remains = SimpleNamespace(has_end=True, stretches=[SimpleNamespace(node_ids={member_id})])
        log.members.append(SimpleNamespace(last_index=30, remains=remains))
    return log


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        pytest.param([(11, "add-learner", 4)], ["1 of 3"], id="learner"),
        pytest.param([(11, "add-learner", 4), (12, "promote", 4)], ["2 of 4"], id="promoted"),
        pytest.param([(11, "add-learner", 4), (COMMIT + 1, "promote", 4)], ["1 of 3", "2 of 4"], id="uncommitted"),
        pytest.param(
            [(11, "add-learner", 5), (12, "add-learner", 4), (13, "promote", 4)], ["2 of 4"], id="second learner"
        ),
        pytest.param([(11, "add", 4), (12, "remove", 4)], ["1 of 3"], id="removed"),
    ],
)
def test_only_one_wal_of_each_voter_counts(changes: list[tuple[int, str, int]], expected: list[str]) -> None:
    memberships = read_voters(log_of(changes, [1, 1, 4]), [], [THREE_VOTERS])
    assert [f"{len(voters.wals)} of {voters.count}" for voters in memberships] == expected


def test_the_end_of_a_wal_does_not_show_the_voters() -> None:
    assert read_voters(log_of([(11, "add", 4)], [4]), [], []) == []
