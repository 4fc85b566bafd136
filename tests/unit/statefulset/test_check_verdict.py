"""A check reads no volume. It reports what the members' answers and logs establish, and no more."""

from dataclasses import replace

import pytest

from requorum.run.verdict import Verdict
from requorum.statefulset.facts.log import ContainerLog
from requorum.statefulset.facts.obstacles import Obstacle
from requorum.statefulset.rules.diagnose import diagnose_without_volumes, find_faults
from tests.unit.statefulset.builders import absent, crashing, held, marker, pod, serving, survey
from tests.unit.statefulset.empty_dirs import IN_EMPTY_DIR

CRASH = ContainerLog(crash="wal: crc mismatch")
REJECTION = ContainerLog(is_rejected=True)
HEALTHY = [serving(0), serving(1), serving(2)]
UNASKED = [absent(number, pod=pod(number), obstacle=Obstacle.EXEC) for number in range(3)]
CLUSTERS = {
    "healthy": (survey(*HEALTHY), Verdict.HEALTHY),
    "one crashes": (survey(*HEALTHY[:2], crashing(2, log=CRASH)), Verdict.DEGRADED),
    "one cannot be asked": (survey(*HEALTHY[:2], UNASKED[2]), Verdict.DEGRADED),
    "a member has no pod": (survey(*HEALTHY[:2]), Verdict.DEGRADED),
    "DNS fails": (survey(*HEALTHY, dns_error="no such host"), Verdict.DEGRADED),
    "NOSPACE": (survey(*HEALTHY[:2], serving(2, alarms=("alarm:NOSPACE",))), Verdict.DEGRADED),
    "CORRUPT": (survey(*HEALTHY[:2], serving(2, alarms=("alarm:CORRUPT",))), Verdict.DEGRADED),
    "two histories": (survey(*HEALTHY[:2], serving(2, revision=5)), Verdict.UNPROVEN),
    "a marker is left": (survey(*HEALTHY, marker=marker()), Verdict.UNFINISHED),
    "a recovery has stopped all": (survey(*map(held, range(3)), marker=marker()), Verdict.UNFINISHED),
    "a majority may start": (survey(absent(0), absent(1), crashing(2, log=CRASH)), Verdict.UNPROVEN),
    "no majority can start": (survey(absent(0), crashing(1, log=REJECTION), crashing(2, log=CRASH)), Verdict.LOST),
    "the rejected may have left": (
        survey(UNASKED[0], crashing(1, log=REJECTION), crashing(2, log=REJECTION)),
        Verdict.UNPROVEN,
    ),
}


@pytest.mark.parametrize("name", CLUSTERS)
def test_only_a_cluster_without_a_fault_is_healthy(name):
    cluster, verdict = CLUSTERS[name]
    assert diagnose_without_volumes(cluster).verdict is verdict
    assert bool(find_faults(cluster)) == (verdict is not Verdict.HEALTHY)


def test_a_cluster_that_a_recovery_has_stopped_is_down():
    assert diagnose_without_volumes(survey(*map(held, range(3)), marker=marker())).down
    assert not diagnose_without_volumes(survey(*HEALTHY, marker=marker())).down


def test_keys_that_were_not_compared_are_not_called_the_same():
    replicas = [replace(replica, fingerprint=replica.fingerprint._replace(hash=None)) for replica in HEALTHY]
    [proof] = diagnose_without_volumes(survey(*replicas)).proof
    assert "not compared" in proof


def test_the_restarts_of_a_serving_member_are_reported():
    restarted = replace(serving(2), pod=pod(2, last_exit={"reason": "OOMKilled", "exitCode": 137}))
    proof = diagnose_without_volumes(survey(*HEALTHY[:2], restarted)).proof
    assert "etcd-2: Its container has restarted 4 times (last: OOMKilled" in proof[-1]


def test_a_failed_member_with_an_empty_dir_gets_no_advice_that_replaces_its_pod():
    failed = crashing(2, IN_EMPTY_DIR, reason="OOMKilled", claims={})
    cluster = survey(serving(0, IN_EMPTY_DIR), serving(1, IN_EMPTY_DIR), failed, of=IN_EMPTY_DIR)
    assert [problem.code for problem in find_faults(cluster)] == ["data-not-on-claim"]
