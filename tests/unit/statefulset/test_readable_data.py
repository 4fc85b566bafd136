"""Whatever can be read counts, and "no loss" needs evidence from every volume."""

from contextlib import closing
from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.statefulset.data.copies import Copies, Directories, list_volume
from requorum.statefulset.data.nearby import read_nearby_data
from requorum.statefulset.facts.volume import NearbyData, Volume
from requorum.statefulset.rules.causes import not_mounted
from tests.unit.statefulset.builders import EMPTY, REVISION, absent, crashing, pod, serving, survey, volume, workload
from tests.unit.statefulset.fake_inspector import FakeInspector, diagnose, refusal, work_of

AHEAD = volume(2, revision=REVISION + 10, damage=("The WAL is damaged.",))
ONE_DOWN = survey(serving(0), serving(1), crashing(2))
STUCK = absent(2, pod=pod(2, waiting="ContainerCreating"))
UNMOUNTABLE = Volume(obstacle=not_mounted("etcd-2", "No pod can mount its volume.", ""))
LOST = Decisions(lost=("etcd-2",))
KEEP_QUORUM = Decisions(survivor="etcd-0", accept_loss=True)
STOPPED = survey(*map(absent, range(3)))
RENAMED = NearbyData("/data/member.bak", "nearby/old", highest_revision=0, wal_end=300)


@pytest.mark.parametrize("cluster", [ONE_DOWN, STOPPED], ids=["serving", "stopped again"])
def test_the_advised_command_keeps_the_writes_that_a_lagging_quorum_lacks(cluster):
    volumes = {0: volume(0, last=(3, 999)), 1: volume(1, last=(3, 999)), 2: AHEAD}
    advised = refusal(diagnose(cluster, volumes), "split-history").decisions
    assert advised == Decisions(survivor="etcd-2")
    assert work_of(diagnose(cluster, volumes, advised)).rebuild.sources == ("etcd-2",)


def test_writes_that_are_given_up_are_counted_first():
    diagnosis = diagnose(ONE_DOWN, {2: AHEAD}, Decisions(survivor="etcd-0", accept_loss=True))
    assert "loses 1 key that only etcd-2 has" in diagnosis.loss
    assert "1 key" not in "".join(diagnosis.possible_loss.stable_lines)
    assert "loses 1 key that only etcd-0 has" in diagnose(ONE_DOWN, {2: AHEAD}, Decisions(survivor="etcd-2")).loss


@pytest.mark.parametrize(
    "damaged",
    [
        volume(2, revision=0, has_writes=True, last=(2, 300), damage=("Its database is damaged.",)),
        volume(2, revision=300, unapplied_writes=5, member_id=0xDEAD),
    ],
)
def test_writes_that_only_a_wal_has_are_compared_with_a_serving_members_wal(damaged):
    assert diagnose(ONE_DOWN, {2: damaged}).loss.startswith("None")
    assert not refusal(diagnose(ONE_DOWN, {2: damaged}, other_wal=("etcd-2",)), "split-history").decisions


def test_a_stuck_pod_is_offered_as_lost_only_if_its_volume_is_unreadable():
    cluster = survey(absent(0), absent(1), STUCK)
    assert refusal(diagnose(cluster, {2: UNMOUNTABLE}), "host-not-declared-lost").decisions == LOST
    diagnosis = diagnose(cluster)
    refusal(diagnosis, "pod-not-started")
    assert "--lost" not in "".join(diagnosis.advice)


def test_the_volume_of_a_lost_pod_is_salvaged_if_it_can_be_read():
    work = work_of(diagnose(survey(absent(0), absent(1), STUCK), {1: EMPTY, 2: AHEAD}, LOST))
    assert work.rebuild.sources == ("etcd-0", "etcd-2")
    assert work.forecast.revision == AHEAD.revision
    assert work.lost == ("etcd-2",)
    assert "etcd-2" not in work.rebuild.pods


def test_a_quorum_does_not_displace_the_volume_of_a_lost_pod():
    cluster = survey(serving(0), serving(1), STUCK)
    refusal(diagnose(cluster, {2: AHEAD}, LOST), "split-history")
    # With consent, nothing is left to repair. The pod is still a member, so the cluster is not healthy either.
    refusal(diagnose(cluster, {2: AHEAD}, LOST | KEEP_QUORUM), "volume-not-mounted")


def test_a_repair_beside_a_lost_pod_states_the_writes_that_only_its_volume_has():
    five = workload(spec={"replicas": 5})
    first, second, fourth = (serving(number, five, listed=(0, 1, 2, 3, 4)) for number in (0, 1, 3))
    cluster = survey(first, second, STUCK, fourth, crashing(4), of=five)
    diagnosis = diagnose(cluster, {2: AHEAD, 4: EMPTY}, LOST | KEEP_QUORUM)
    assert work_of(diagnosis).abandoned == ("etcd-2",)
    assert "1 key that only etcd-2 has" in diagnosis.loss


def test_the_advised_command_keeps_the_data_of_a_lost_pod_that_has_no_node():
    unscheduled = pod(2)
    del unscheduled.manifest["spec"]["nodeName"]
    unscheduled.manifest["status"] = {"conditions": [{"type": "PodScheduled", "status": "False"}]}
    cluster = survey(serving(0), serving(1), absent(2, pod=unscheduled))
    advised = LOST | refusal(diagnose(cluster, {2: AHEAD}, LOST), "split-history").decisions
    work = work_of(diagnose(cluster, {2: AHEAD}, advised))
    assert work.rebuild.sources == work.lost == ("etcd-2",)


@pytest.mark.parametrize("second", [volume(1), EMPTY], ids=["start", "rebuild"])
def test_an_unread_volume_rules_out_no_loss(second):
    diagnosis = diagnose(survey(absent(0), absent(1), STUCK), {1: second, 2: UNMOUNTABLE}, LOST)
    assert diagnosis.loss.startswith("Possible. The data of etcd-2 was not read")


def test_a_renamed_directory_is_ignored_only_if_a_member_continues_its_wal():
    volumes = {2: replace(EMPTY, nearby=(RENAMED,))}
    assert diagnose(ONE_DOWN, volumes).loss.startswith("None")
    problem = refusal(diagnose(ONE_DOWN, volumes, other_wal=(RENAMED.label,)), "misplaced-data")
    assert "member.bak" in problem.summary
    assert "/data/etcd/member" in problem.remedy
    given_up = diagnose(ONE_DOWN, volumes, Decisions(survivor="etcd-0", accept_loss=True), other_wal=(RENAMED.label,))
    assert "1 key that only /data/member.bak has" in given_up.loss


def test_a_renamed_directory_is_named_after_clients_have_written_to_the_new_store():
    volumes = {0: volume(0, nearby=(RENAMED,))}
    diagnosis = diagnose(survey(serving(0, listed=(0,))), volumes, other_wal=(RENAMED.label,))
    assert "member.bak" in "".join(diagnosis.proof)


def test_a_renamed_wal_directory_is_found_with_its_database(shell, tmp_path):
    claim = tmp_path / "claim"
    for suffix in ("", ".bak"):
        for path in (claim / f"member{suffix}/snap/db", claim / f"wal{suffix}/{0:016x}-{0:016x}.wal"):
            path.parent.mkdir(parents=True)
            path.write_bytes(b"key")
    directories = Directories(str(claim), f"{claim}/wal", f"{claim}/requorum-r2", f"{claim}/requorum-r2")
    with closing(Copies(tmp_path / "copies")) as copies:
        [data] = read_nearby_data(shell, "etcd-1", directories, list_volume(shell, directories), copies)
        assert copies.input(data.label).wal_dir
    assert data.place == f"{claim}/member.bak and {claim}/wal.bak"


@pytest.mark.parametrize(
    ("ahead", "other_history", "is_ignored"), [(0, (), True), (1, (), False), (0, ("old",), False)]
)
def test_a_copy_is_ignored_only_if_the_serving_cluster_has_its_writes(monkeypatch, ahead, other_history, is_ignored):
    monkeypatch.setattr(FakeInspector, "shares_served_history", lambda self, name, serving: name not in other_history)
    copy = NearbyData("/data/old/member", "old", REVISION + ahead)
    diagnosis = diagnose(ONE_DOWN, {2: replace(EMPTY, nearby=(copy,))})
    assert [problem.code for problem in diagnosis.problems] == ([] if is_ignored else ["misplaced-data"])


@pytest.mark.parametrize(
    ("fields", "other_wal", "is_ignored"),
    [
        pytest.param({"wal_end": 300}, (), True, id="as long"),
        pytest.param({"wal_end": 299}, (), False, id="shorter"),
        pytest.param({"wal_end": 300}, (RENAMED.label,), False, id="other entries"),
        pytest.param({"wal_end": 300, "damage": ("Its database is damaged.",)}, (), False, id="damaged"),
    ],
)
def test_without_quorum_only_an_intact_volume_can_continue_a_renamed_wal(fields, other_wal, is_ignored):
    volumes = {0: volume(0, **fields), 1: EMPTY, 2: replace(EMPTY, nearby=(RENAMED,))}
    diagnosis = diagnose(STOPPED, volumes, other_wal=other_wal)
    assert [problem.code for problem in diagnosis.problems] == ([] if is_ignored else ["misplaced-data"])


@pytest.mark.parametrize("wal_end", [0, REVISION + 11], ids=["unreadable", "longer"])
def test_a_renamed_wal_that_may_go_beyond_the_serving_cluster_is_not_ignored(wal_end):
    refusal(diagnose(ONE_DOWN, {2: replace(EMPTY, nearby=(replace(RENAMED, wal_end=wal_end),))}), "misplaced-data")
