"""A cause outside etcd is named, and the data is left alone."""

import pytest

from requorum.remote.probes.disk import Room
from requorum.run.verdict import Verdict
from requorum.statefulset.facts.log import parse_container_log
from requorum.statefulset.facts.obstacles import Obstacle
from requorum.statefulset.rules.diagnose import find_faults
from requorum.statefulset.rules.work import Work
from tests.unit.statefulset.builders import (
    EMPTY,
    PODS,
    absent,
    claims,
    crashing,
    leaderless,
    listing,
    pod,
    serving,
    survey,
    volume,
    workload,
)
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of

PROBED = workload(livenessProbe={"tcpSocket": {"port": 1}})
NO_SPACE = '2026-12-01T10:00:00Z {"level":"fatal","msg":"failed to save","error":"write: no space left on device"}'
CAUSES = {
    "claim-pending": absent(2, pod=pod(2, waiting="ContainerCreating"), claims=claims(2, "Pending")),
    "claim-being-deleted": crashing(2, claims=claims(2, deletionTimestamp="2026-12-01T10:00:00Z")),
    "image-pull-failed": absent(2, pod=pod(2, waiting="ImagePullBackOff")),
    "pod-out-of-memory": crashing(2, code=137, reason="OOMKilled"),
    "pod-not-started": absent(2, pod=pod(2, waiting="CreateContainerConfigError")),
    "volume-not-mounted": absent(2, pod=pod(2, waiting="ContainerCreating")),
    "node-unreachable": absent(2, pod=pod(2), node_error="no route to host"),
    "probe-kills-etcd": crashing(2, PROBED, code=143),
    "member-exits": crashing(2),
    "member-not-serving": leaderless(2),
    "etcdctl-missing": absent(2, pod=pod(2), obstacle=Obstacle.NO_ETCDCTL),
}


@pytest.mark.parametrize("code", CAUSES)
def test_the_cause_is_named_and_nothing_is_given_up(code):
    cluster = survey(serving(0), serving(1), CAUSES[code])
    diagnosis = diagnose(cluster)
    assert refusal(diagnosis, code).host == "etcd-2"
    assert not any(problem.decisions for problem in diagnosis.problems)
    assert [problem.code for problem in find_faults(cluster)] == [code]


def test_a_member_that_runs_out_of_memory_is_not_replaced_even_if_it_is_empty():
    limited = workload(resources={"limits": {"memory": "64Mi"}}, livenessProbe={})
    killed = crashing(2, limited, code=137, reason="OOMKilled")
    problem = refusal(diagnose(survey(serving(0), serving(1), killed), {2: EMPTY}), "pod-out-of-memory")
    assert "OOMKilled" in problem.summary
    assert "64Mi" in problem.summary


def test_pods_are_restarted_once_the_template_gives_them_more_memory():
    killed = [crashing(number, code=137, reason="OOMKilled") for number in range(3)]
    refusal(diagnose(survey(*killed)), "pod-out-of-memory")
    corrected = workload()
    corrected.manifest["status"]["updateRevision"] = "etcd-newer"
    assert work_of(diagnose(survey(*killed, of=corrected))) == Work(start=PODS, kept=PODS)


def test_a_full_volume_is_named_until_it_is_enlarged():
    cluster = survey(serving(0), serving(1), crashing(2, log=parse_container_log(NO_SPACE)))
    full = volume(2, listing=listing(room=Room(0)))
    assert "data-etcd-2" in refusal(diagnose(cluster, {2: full}), "volume-full").remedy
    assert work_of(diagnose(cluster)) == Work(start=("etcd-2",), kept=PODS)


def test_a_dns_failure_causes_no_rebuild():
    cluster = survey(*map(leaderless, range(3)), dns_error="lookup etcd-0.peers: no such host")
    assert "Service peers" in refusal(diagnose(cluster), "dns-failed").remedy


def test_intact_members_that_elect_no_leader_are_not_rebuilt():
    refusal(diagnose(survey(*map(leaderless, range(3)))), "member-not-serving")


def test_a_refused_login_is_not_taken_for_an_outage():
    error = "etcdserver: authentication failed, invalid user ID or password"
    diagnosis = diagnose(
        survey(*(absent(number, pod=pod(number), error=error, obstacle=Obstacle.LOGIN) for number in range(3)))
    )
    refusal(diagnosis, "auth-refused")
    assert diagnosis.verdict is Verdict.UNPROVEN


def test_a_check_names_a_rejected_member_and_one_without_a_pod():
    log = parse_container_log(
        '2026-12-01T10:00:00Z {"level":"fatal","error":"member a1 has already been bootstrapped"}'
    )
    faults = find_faults(survey(leaderless(0), crashing(1, log=log), absent(2)))
    assert [fault.code for fault in faults] == ["member-not-serving", "repair-needed", "member-stopped"]
    assert faults[1].summary.startswith("The other members reject this one.")


def test_a_logged_cause_gets_its_remedy_until_etcd_has_got_further():
    text = "2026-12-01T10:00:00Z mkdir /data: permission denied for root:hunter2\n"
    cluster = survey(serving(0), serving(1), crashing(2, log=parse_container_log(text)))
    problem = refusal(diagnose(cluster), "member-exits")
    assert "cannot access its files" in problem.summary
    assert "hunter2" not in problem.summary
    assert "Give etcd's user access" in problem.remedy
    assert parse_container_log(f"{text}2026-12-01T10:01:00Z ready to serve client requests").causes == ()
