"""A defragmentation has the same safeguards wherever Requorum makes one."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import EMPTIED, HEALTHY, LOST_QUORUM, UNREACHABLE, serving, stopped
from tests.unit.safeguards.outcome import Plan
from tests.unit.safeguards.situation import NAMES, Situation, Sizes

MB = 10**6
FRAGMENTED = Situation(HEALTHY, sizes=Sizes(600 * MB, 300 * MB, 1000 * MB), defragment=True)
HUGE = Sizes(200_000 * MB, 90_000 * MB, 400_000 * MB)
SLOW_TO_COPY = Sizes(1920 * MB, 800 * MB, 2000 * MB)
"""Too much for the lease of 60 seconds that the fakes have."""
HAZARDS = {
    "lost quorum": (replace(FRAGMENTED, members=LOST_QUORUM), "defragment-unhealthy"),
    "a stopped member": (replace(FRAGMENTED, members=(serving(), serving(), stopped())), "defragment-unhealthy"),
    "an emptied member": (replace(FRAGMENTED, members=(serving(), serving(), EMPTIED)), "defragment-unhealthy"),
    "a dead host": (replace(FRAGMENTED, members=(serving(), serving(), UNREACHABLE)), "defragment-unhealthy"),
    "an alarm": (replace(FRAGMENTED, alarm="NOSPACE"), "defragment-unhealthy"),
    "an unfinished recovery": (replace(FRAGMENTED, is_unfinished=True), "defragment-unhealthy"),
    "a slow disk": (replace(FRAGMENTED, members=(serving(), serving(), serving(sync_seconds=2))), "disk-slow"),
    "an unsafe version": (replace(FRAGMENTED, version="3.5.5"), "defragment-unsafe-version"),
    "a short lease": (replace(FRAGMENTED, sizes=SLOW_TO_COPY), "defragment-too-long"),
    "a small disk": (
        replace(FRAGMENTED, sizes=HUGE, settings={"quota-backend-bytes": str(HUGE.quota)}),
        "data-no-space",
    ),
}


@pytest.fixture(params=["service", "statefulset"])
def recover(request, tmp_path, monkeypatch):
    return lambda situation: FAKES[request.param](situation, tmp_path, monkeypatch).recover()


@pytest.mark.parametrize("hazard", HAZARDS)
def test_refused(recover, hazard):
    situation, code = HAZARDS[hazard]
    result = recover(situation)
    assert result.plan is None
    assert result.errors
    assert all(error.endswith(f"({code})") for error in result.errors), result.errors


def test_every_member_that_gains_enough_is_defragmented(recover):
    assert recover(FRAGMENTED).plan == Plan(defragments=NAMES)


def test_the_operator_can_accept_a_turn_that_may_outlast_a_lease(recover):
    situation = replace(FRAGMENTED, sizes=SLOW_TO_COPY, flags=Decisions(accept_pause=True))
    assert recover(situation).plan == Plan(defragments=NAMES)


def test_a_plain_recovery_offers_no_turn_that_may_outlast_a_lease(recover):
    result = recover(Situation(HEALTHY, sizes=SLOW_TO_COPY))
    assert result.plan is None
    assert "--defragment --accept-pause" in result.errors[0]


@pytest.mark.parametrize("file", [600, 960])
def test_a_small_gain_changes_nothing_and_never_leads_to_a_compaction(recover, file):
    result = recover(replace(FRAGMENTED, sizes=Sizes(file * MB, (file - 49) * MB, 1000 * MB)))
    assert (result.plan, result.errors) == (None, [])


@pytest.mark.parametrize(("file", "plan"), [(949, None), (950, Plan(defragments=NAMES))])
def test_a_plain_recovery_offers_it_from_95_percent(recover, file, plan):
    result = recover(Situation(HEALTHY, sizes=Sizes(file * MB, 300 * MB, 1000 * MB)))
    assert (result.plan, result.errors) == (plan, [])


def test_a_plain_recovery_offers_nothing_on_an_unsafe_version(recover):
    result = recover(Situation(HEALTHY, sizes=Sizes(960 * MB, 300 * MB, 1000 * MB), version="3.5.0"))
    assert result.plan is None
    assert "Upgrade etcd to 3.5.6" in result.errors[0]
