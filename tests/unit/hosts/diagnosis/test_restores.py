"""What the markers and the data on the hosts show about a restore."""

from dataclasses import replace

import pytest

from requorum.etcd.restore import Restore, RestoredMember
from requorum.hosts.diagnosis.restores import find_restored_cluster, find_superseded, find_unfinished, is_outdated
from tests.unit.builders import data, emptied, healthy, members, name, names, peer, recovery_marker, stopped

MEMBERS = tuple(RestoredMember(name(n), f"m{n}", (peer(n),)) for n in (0, 1))
RESTORE = Restore("0" * 64, "snapshot.db", MEMBERS, token="new", revision=50, absent=names(3))
MARKER = replace(recovery_marker(), restore=RESTORE, forces=False)
EARLIER = replace(MARKER, recovery="20250101-0000", restore=replace(RESTORE, token="earlier"))
LATER = replace(MARKER, recovery="20270101-0000", restore=replace(RESTORE, token="later"))
LATER_RECOVERY = replace(LATER, restore=None)
FINISHED = replace(healthy(0, cluster=RESTORE.cluster_id), restored_by=MARKER)


def restored(n, **more):
    return data(n, cluster=RESTORE.cluster_id, **more)


@pytest.mark.parametrize(
    ("on_disk", "expected"),
    [
        pytest.param(restored(1), True, id="at the revision of the snapshot"),
        pytest.param(restored(1, revision=49), False, id="bootstrapped with its token"),
        pytest.param(restored(1, error="bad"), False, id="damaged"),
        pytest.param(replace(restored(1, error="busy"), busy=True, db=None), True, id="busy"),
        pytest.param(data(1), False, id="old cluster"),
    ],
)
def test_only_usable_data_belongs_to_the_restored_cluster(on_disk, expected):
    assert (name(1) in find_restored_cluster([FINISHED, stopped(1, on_disk)]).names) is expected


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        pytest.param(stopped(2), True, id="it lists a restored member"),
        pytest.param(stopped(2, data(2, members(0, 2))), True, id="it lists only one of them"),
        pytest.param(stopped(3, data(3, members(3))), True, id="it was absent"),
        pytest.param(stopped(2, data(2, members(2))), False, id="it is unrelated"),
        pytest.param(stopped(1), False, id="it took part"),
        pytest.param(emptied(3), False, id="it has no data"),
        pytest.param(stopped(2, restored(2)), False, id="it has the restored data"),
        pytest.param(replace(stopped(2), restored_by=EARLIER), True, id="earlier restore"),
        pytest.param(replace(stopped(2), restored_by=MARKER), False, id="it has joined since"),
        pytest.param(replace(stopped(2), restored_by=LATER), False, id="later restore"),
        pytest.param(stopped(2, marker=LATER), False, id="later unfinished restore"),
        pytest.param(stopped(2, marker=MARKER), True, id="marked by this restore"),
        pytest.param(stopped(2, marker=LATER_RECOVERY), True, id="only marked by a later recovery"),
        pytest.param(replace(stopped(2), forced_by=LATER_RECOVERY), False, id="forced since"),
    ],
)
def test_a_restore_supersedes_only_the_cluster_that_it_has_replaced(host, expected):
    assert find_superseded([FINISHED, host]) == ({host.name: name(0)} if expected else {})


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        (stopped(0), True),
        (replace(stopped(0), restored_by=EARLIER), True),
        (FINISHED, False),
        (stopped(0, marker=replace(MARKER, forces=True)), False),
    ],
    ids=["unmarked", "earlier restore", "finished", "forced"],
)
def test_a_restore_is_resumed_until_it_is_finished_or_a_member_is_forced(other, expected):
    assert (find_unfinished([stopped(1, marker=MARKER), other]) is not None) is expected


@pytest.mark.parametrize(
    ("host", "other", "expected"),
    [
        pytest.param(stopped(1), stopped(0, marker=MARKER), False, id="unfinished"),
        pytest.param(stopped(1), replace(stopped(0), restored_by=EARLIER), False, id="earlier restore"),
        pytest.param(stopped(1), replace(stopped(0), restored_by=LATER), True, id="later restore"),
        pytest.param(stopped(1), stopped(0, marker=LATER_RECOVERY), True, id="later recovery"),
        pytest.param(stopped(1, restored(1)), FINISHED, True, id="finished"),
        pytest.param(healthy(1), FINISHED, True, id="it serves the old cluster"),
        pytest.param(healthy(1, cluster=RESTORE.cluster_id), FINISHED, False, id="it serves the restored cluster"),
    ],
)
def test_the_marker_of_a_restore_is_void_once_no_run_can_use_it(host, other, expected):
    assert is_outdated(host, MARKER, [host, other]) is expected
