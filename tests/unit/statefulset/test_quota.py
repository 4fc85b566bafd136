"""A full quota is repaired in the mildest way that ends the NOSPACE alarm."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.usage import Usage
from requorum.remote.probes.disk import Room
from requorum.statefulset.rules.quota import is_alarm_leftover
from requorum.statefulset.rules.work import Forecast
from tests.unit.statefulset.builders import (
    ARGUMENTS,
    EMPTY,
    REVISION,
    absent,
    listing,
    serving,
    survey,
    volume,
    workload,
)
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of

GIB = 1 << 30
STOPPED = survey(*map(absent, range(3)))


@pytest.mark.parametrize(
    ("running", "template", "is_leftover"),
    [(8 * GIB, 8 * GIB, True), (2 * GIB, 8 * GIB, False), (8 * GIB, 2 * GIB, False), ("$(QUOTA)", "$(QUOTA)", False)],
    ids=["raised", "rollout stalled", "lowered again", "unknown"],
)
def test_every_quota_must_be_known_to_have_room(running: object, template: object, is_leftover: bool) -> None:
    old, new = (workload(args=[*ARGUMENTS, f"--quota-backend-bytes={quota}"]) for quota in (running, template))
    replica = serving(0, old)
    replica = replace(replica, settings=new.settings(replica.name))
    assert is_alarm_leftover(survey(replica, of=new), 2 * GIB) == is_leftover


def test_a_tiny_quota_must_have_room_for_a_large_write() -> None:
    tiny = workload(args=[*ARGUMENTS, "--quota-backend-bytes=4000000"])
    assert not is_alarm_leftover(survey(serving(0, tiny), of=tiny), 2_700_000)


@pytest.mark.parametrize(("running", "is_rebuilt"), [(2 * GIB, True), (8 * GIB, False)], ids=["stalled", "finished"])
def test_keys_that_fill_the_quota_of_the_running_pods_take_a_rebuild(running, is_rebuilt):
    old, new = (workload(args=[*ARGUMENTS, f"--quota-backend-bytes={quota}"]) for quota in (running, 8 * GIB))
    replicas = []
    for number in range(3):
        replica = serving(number, old, alarms=("alarm:NOSPACE",))
        replicas.append(replace(replica, settings=new.settings(replica.name)))
    work = work_of(diagnose(survey(*replicas, of=new), {0: volume(0, live_size=2 * GIB)}))
    assert (work.stops_all, work.frees_space) == (is_rebuilt, not is_rebuilt)


def test_a_start_ends_the_alarm_unless_that_cannot_succeed():
    full = {number: volume(number, alarms=frozenset(["NOSPACE"]), usage=Usage(number, ())) for number in range(3)}
    full[1] = replace(full[1], revision=REVISION + 1)
    work = work_of(diagnose(STOPPED, full))
    assert (work.frees_space, work.stops_all, work.usage) == (True, False, full[1].usage)
    refusal(diagnose(STOPPED, full | {1: replace(full[1], live_size=2 * GIB)}), "quota-full")
    no_room = replace(full[2], listing=listing(room=Room(1000)))
    assert refusal(diagnose(STOPPED, full | {2: no_room}), "data-no-space").host == "etcd-2"


@pytest.mark.parametrize(("size", "is_full"), [(GIB, False), (2 * GIB, True)])
def test_a_rebuild_frees_space_if_its_snapshot_fills_the_quota(size, is_full):
    work = work_of(diagnose(STOPPED, {1: EMPTY, 2: EMPTY}, predicted=Forecast("the volumes", REVISION, 100, size)))
    assert (work.frees_space, work.compacts_snapshot) == (is_full, False)


def test_the_full_quota_of_a_single_member_is_repaired_unless_the_current_keys_fill_it():
    single = workload(spec={"replicas": 1})
    cluster = survey(serving(0, single, listed=(0,), alarms=("alarm:NOSPACE",)), of=single)
    assert work_of(diagnose(cluster)).frees_space
    refusal(diagnose(cluster, {0: volume(0, voters=1, live_size=2 * GIB)}), "quota-full")
