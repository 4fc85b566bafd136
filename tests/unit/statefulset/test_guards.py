"""Each guard of a rule decides by itself, and at its exact boundary."""

from dataclasses import replace

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.etcd.storage.auth_store import AuthStore
from requorum.etcd.storage.keyless import Keyless
from requorum.statefulset.facts.fence import FENCE, Fence
from requorum.statefulset.facts.volume import NearbyData
from requorum.statefulset.rules.fence import choose_new_members
from requorum.statefulset.rules.misplaced import find_misplaced_data
from requorum.statefulset.rules.pod_files import check_no_open_data
from requorum.statefulset.rules.probes import are_out_of_step, find_fatal_alarm
from requorum.statefulset.rules.traps import check_settings
from tests.unit.statefulset.builders import (
    ARGUMENTS,
    EMPTY,
    PODS,
    REVISION,
    absent,
    crashing,
    leaderless,
    serving,
    survey,
    volume,
    workload,
)
from tests.unit.statefulset.fake_inspector import FakeInspector, diagnose, work_of
from tests.unit.statefulset.killed_pods import HEALTH, killed

STOPPED = survey(*map(absent, range(3)))
ONE_DOWN = survey(serving(0), serving(1), crashing(2))
DAMAGE = ("Its WAL is truncated.",)
LAST_INDEX = volume(0).last[1]
KEYLESS = Keyless(AuthStore(1, {}, {}), False, frozenset(), LAST_INDEX, frozenset([0xA0]), REVISION)
NEW_USER = replace(KEYLESS, auth=AuthStore(2, {}, {}))
OTHER_LEASE = replace(KEYLESS, leases=frozenset([7]))
INTACT = {number: volume(number, keyless=KEYLESS, last_keyless=KEYLESS) for number in range(3)}


@pytest.mark.parametrize(
    ("fields", "is_ahead"),
    [
        ({"committed": LAST_INDEX}, False),
        ({"committed": LAST_INDEX + 1}, True),
        ({"committed": LAST_INDEX + 1, "cluster_id": 0xC0}, False),
        ({"last": (2, LAST_INDEX + 1)}, False),
        ({"keyless": NEW_USER}, True),
    ],
)
def test_a_damaged_volume_can_be_ahead_at_the_same_revision(fields, is_ahead):
    volumes = INTACT | {2: volume(2, damage=DAMAGE, **fields)}
    assert diagnose(ONE_DOWN, volumes).may_continue != is_ahead
    assert diagnose(STOPPED, volumes).may_continue != is_ahead
    assert work_of(diagnose(STOPPED, volumes, Decisions(survivor="etcd-2"))).stops_all == is_ahead


@pytest.mark.parametrize(
    ("fields", "is_compared"),
    [
        ({}, False),
        ({"keyless": OTHER_LEASE}, True),
        ({"keyless": KEYLESS, "last_keyless": NEW_USER}, True),
        ({"keyless": OTHER_LEASE, "member_id": 0}, False),
    ],
)
def test_a_wal_is_compared_if_the_databases_leave_a_doubt(fields, is_compared):
    volumes = INTACT | {2: volume(2, damage=DAMAGE, **fields)}
    assert diagnose(ONE_DOWN, volumes).may_continue
    assert diagnose(ONE_DOWN, volumes, other_wal=("etcd-2",)).may_continue != is_compared


@pytest.mark.parametrize(("term", "is_forgotten"), [(0, False), (1, True), (2, False)])
def test_a_user_is_forgotten_only_by_a_term_that_is_known_to_be_later(term, is_forgotten):
    volumes = INTACT | {2: volume(2, keyless=NEW_USER, last=(term, LAST_INDEX))}
    assert diagnose(STOPPED, volumes).may_continue != is_forgotten


@pytest.mark.parametrize("cluster", [STOPPED, ONE_DOWN], ids=["stopped", "serving"])
@pytest.mark.parametrize(
    ("revision", "keyless", "is_shared", "is_ignored"),
    [
        (REVISION, KEYLESS, True, True),
        (REVISION + 1, KEYLESS, True, False),
        (REVISION, NEW_USER, True, False),
        (REVISION, KEYLESS, None, False),
    ],
)
def test_another_directory_is_ignored_only_if_a_member_has_all_of_it(cluster, revision, keyless, is_shared, is_ignored):
    inspector = FakeInspector({"etcd-0": INTACT[0]})
    inspector.shares_history = inspector.shares_served_history = lambda *names: is_shared
    volumes = {"etcd-2": replace(EMPTY, nearby=(NearbyData("/data/old", "old", revision, last_keyless=keyless),))}
    if not cluster.serving:
        assert find_misplaced_data(cluster, volumes | {"etcd-0": volume(0, damage=DAMAGE)}, inspector)
        volumes["etcd-0"] = INTACT[0]
    assert bool(find_misplaced_data(cluster, volumes, inspector)) != is_ignored


@pytest.mark.parametrize(
    ("revision", "files", "is_at_risk"), [(1, EMPTY, False), (2, EMPTY, True), (REVISION + 1, volume(0), False)]
)
def test_a_stop_endangers_only_writes_whose_files_are_gone(revision, files, is_at_risk):
    cluster = survey(serving(0, revision=revision))
    assert any(check_no_open_data(cluster, {"etcd-0": files}, UNDECIDED)) == is_at_risk


@pytest.mark.parametrize(
    ("probes", "is_serving", "is_fatal"),
    [
        ({"livenessProbe": HEALTH | {"periodSeconds": 299}}, True, True),
        ({"livenessProbe": HEALTH | {"periodSeconds": 300}}, True, False),
        ({"livenessProbe": HEALTH | {"failureThreshold": 89}}, True, True),
        ({"livenessProbe": HEALTH | {"failureThreshold": 90}}, True, False),
        ({"livenessProbe": {"exec": {"command": ["healthcheck.sh"]}}}, True, False),
        ({"startupProbe": HEALTH}, True, False),
        ({"startupProbe": HEALTH}, False, True),
    ],
)
def test_an_alarm_is_fatal_in_advance_only_if_the_probe_is_certain_to_stop_etcd(probes, is_serving, is_fatal):
    template = workload(**probes)
    replica = serving(0, template, alarms=("NOSPACE",)) if is_serving else absent(0, template)
    assert bool(find_fatal_alarm(survey(replica, of=template), ["NOSPACE"])) == is_fatal


def test_members_are_out_of_step_only_if_too_few_run_for_a_quorum():
    waiting = replace(killed(2), log=replace(killed(2).log, lacked_leader=True))
    assert are_out_of_step([leaderless(0), waiting], quorum=2)
    assert not are_out_of_step([leaderless(0), leaderless(1), waiting], quorum=2)
    assert not are_out_of_step([crashing(0), waiting], quorum=2)
    assert not are_out_of_step([waiting], quorum=1)


@pytest.mark.parametrize(("size", "fields", "is_refused"), [(1, {}, False), (2, {}, True), (2, {"claims": {}}, False)])
def test_a_forced_template_is_refused_if_several_pods_could_be_started_with_it(size, fields, is_refused):
    template = workload(args=[*ARGUMENTS, "--force-new-cluster"])
    cluster = survey(*(absent(number, template, **fields) for number in range(size)), of=template)
    assert any(check_settings(cluster)) == is_refused


@pytest.mark.parametrize("intact", ["etcd-0", "etcd-2"])
def test_a_rebuild_behind_a_fence_leaves_no_gap_and_prefers_intact_data(intact):
    fence = Fence("r1", ("etcd-1", "etcd-2"), size=3)
    template = workload(metadata={"annotations": {FENCE: fence.text()}}, spec={"podManagementPolicy": "Parallel"})
    cluster = replace(STOPPED, workload=template)
    assert choose_new_members(cluster, ["etcd-1"], PODS, [intact], old_voters=3) == (intact,)
    assert choose_new_members(replace(cluster, has_ordinals=False), ["etcd-1"], PODS, [intact], 3) == ("etcd-0",)
