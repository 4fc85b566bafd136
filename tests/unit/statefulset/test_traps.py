"""A setup that would turn a recovery into harm is handled, or refused before any change.

test_transfer.py covers truncated output, test_files.py Bitnami's files, and test_pods.py scaling and `OrderedReady`.
"""

import struct
from contextlib import closing

import pytest

from requorum.statefulset.data.copies import Copies
from requorum.statefulset.rules.abort import plan_rollback
from requorum.statefulset.rules.traps import describe_gitops, describe_removal_hook
from tests.unit.statefulset.builders import (
    ARGUMENTS,
    EMPTY,
    PLAIN,
    absent,
    claims,
    crashing,
    environment,
    held,
    leaderless,
    rebuilding,
    serving,
    survey,
    workload,
)
from tests.unit.statefulset.empty_dirs import IN_EMPTY_DIR
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of

RESTORING = workload(env=environment(ETCD_DISASTER_RECOVERY="yes"))
ARGO = {"labels": {"argocd.argoproj.io/instance": "shop"}}


def diagnose_outage(of):
    return diagnose(survey(leaderless(0, of), crashing(1, of), crashing(2, of), of=of), {1: EMPTY, 2: EMPTY})


def diagnose_one_down(of):
    return diagnose(survey(serving(0, of), serving(1, of), crashing(2, of), of=of), {2: EMPTY})


def test_a_chart_that_would_overwrite_the_data_is_refused_until_that_is_off():
    remedy = refusal(diagnose_outage(RESTORING), "chart-restores-snapshot").remedy
    assert "--context=prod --namespace=shop set env statefulset/etcd -c etcd ETCD_DISASTER_RECOVERY=no" in remedy
    assert work_of(diagnose_outage(workload(env=environment(ETCD_DISASTER_RECOVERY="no")))).stops_all


@pytest.mark.parametrize("begun", [None, rebuilding("installing")], ids=["a start", "a resumed rebuild"])
def test_such_a_chart_is_never_started_without_quorum(begun):
    cluster = survey(*(absent(number, RESTORING) for number in range(3)), of=RESTORING, marker=begun)
    refusal(diagnose(cluster), "chart-restores-snapshot")


def test_such_a_chart_is_not_started_by_a_rollback():
    cluster = survey(*(absent(number, RESTORING) for number in range(3)), of=RESTORING, marker=rebuilding("stopping"))
    assert [problem.code for problem in plan_rollback(cluster).problems] == ["chart-restores-snapshot"]


def test_a_member_of_such_a_chart_is_replaced_unless_a_restore_is_pending():
    replicas = (serving(0, RESTORING), serving(1, RESTORING), crashing(2, RESTORING))
    assert work_of(diagnose(survey(*replicas, of=RESTORING), {2: EMPTY})).replaced == ("etcd-2",)
    refusal(diagnose(survey(*replicas, of=RESTORING, has_restore_list=True), {2: EMPTY}), "chart-restores-snapshot")


def test_claims_that_scaling_deletes_are_refused_only_if_a_controller_could_restore_that():
    deleting = {"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}}
    assert work_of(diagnose_outage(workload(spec=deleting))).stops_all
    refusal(diagnose_outage(workload(spec=deleting, metadata=ARGO)), "claims-deleted-on-scale")


def test_a_hook_that_removes_members_is_named_and_abort_does_not_promise_to_undo_it():
    hooked = workload(lifecycle={"preStop": {"exec": {"command": ["/opt/bitnami/scripts/etcd/prestop.sh"]}}})
    plan = plan_rollback(survey(*map(held, range(3)), of=hooked, marker=rebuilding("stopping")))
    assert "stays removed" in " ".join(plan.left)
    assert "removeMemberOnContainerTermination" in describe_removal_hook(hooked)
    assert describe_removal_hook(PLAIN) == ""


@pytest.mark.parametrize("diagnose_fault", [diagnose_outage, diagnose_one_down])
class TestEveryRecovery:
    def test_a_pod_with_data_in_an_empty_dir_is_never_stopped(self, diagnose_fault):
        refusal(diagnose_fault(IN_EMPTY_DIR), "data-not-on-claim")

    def test_nor_is_one_whose_wal_is_outside_its_claim(self, diagnose_fault):
        refusal(diagnose_fault(workload(args=[*ARGUMENTS, "--wal-dir=/data-wal/wal"])), "data-not-on-claim")

    def test_an_operators_statefulset_is_refused(self, diagnose_fault):
        owned = workload(metadata={"ownerReferences": [{"kind": "Etcd", "name": "main", "controller": True}]})
        assert "Etcd main" in refusal(diagnose_fault(owned), "etcd-managed-elsewhere").summary

    def test_an_unknown_data_directory_is_not_guessed(self, diagnose_fault):
        hidden = workload(args=[*ARGUMENTS, "--data-dir=$(FROM_A_CONFIG_MAP)"])
        assert "data-dir" in refusal(diagnose_fault(hidden), "config-setting-missing").summary

    def test_no_member_is_started_with_force_new_cluster(self, diagnose_fault):
        """Each pod would remove the others, and serve as a cluster of one."""
        diagnosis = diagnose_fault(workload(env=environment(ETCD_FORCE_NEW_CLUSTER="true")))
        refusal(diagnosis, "config-sets-force")


def test_a_pod_that_still_has_an_empty_dir_from_an_earlier_template_is_never_stopped():
    cluster = survey(leaderless(0, IN_EMPTY_DIR), crashing(1), crashing(2))
    assert refusal(diagnose(cluster, {1: EMPTY, 2: EMPTY}), "data-not-on-claim").host == "etcd-0"


def test_a_claim_that_only_one_pod_can_mount_is_refused():
    exclusive = crashing(2, claims=claims(2, mode="ReadWriteOncePod"))
    refusal(diagnose(survey(serving(0), serving(1), exclusive)), "claim-exclusive")


@pytest.mark.parametrize(
    ("metadata", "controller", "pause"),
    [
        (ARGO, "Argo CD", "argocd app set shop --sync-policy none"),
        (
            {"annotations": {"argocd.argoproj.io/tracking-id": "team_shop:apps/StatefulSet:shop/etcd"}},
            "Argo CD",
            "argocd app set team/shop --sync-policy none",
        ),
        (
            {"labels": {"helm.toolkit.fluxcd.io/name": "db", "helm.toolkit.fluxcd.io/namespace": "ops"}},
            "Flux",
            "flux suspend helmrelease db -n ops --context prod",
        ),
        (
            {"labels": {"kustomize.toolkit.fluxcd.io/name": "db", "kustomize.toolkit.fluxcd.io/namespace": "ops"}},
            "Flux",
            "flux suspend kustomization db -n ops --context prod",
        ),
    ],
)
def test_a_gitops_controller_is_named_with_the_command_that_pauses_it(metadata, controller, pause):
    sentence, command = describe_gitops(workload(metadata=metadata)).splitlines()
    assert controller in sentence
    assert command.strip() == pause


def test_the_labels_of_helm_name_no_controller():
    assert describe_gitops(workload(metadata={"labels": {"app.kubernetes.io/instance": "shop"}})) == ""


def database_without_buckets() -> bytes:
    """Return what bbolt writes to a new file: two meta pages, a free list and an empty leaf."""
    header = struct.Struct("<QHHI")
    pages = []
    for number in (0, 1):
        meta = struct.pack("<IIIIQQQQQ", 0xED0CDAED, 2, 4096, 0, 3, 0, 2, 4, number)
        fnv = 0xCBF29CE484222325
        for byte in meta:
            fnv = (fnv ^ byte) * 0x100000001B3 % 2**64
        pages.append(header.pack(number, 0x04, 0, 0) + meta + struct.pack("<Q", fnv))
    pages += [header.pack(2, 0x10, 0, 0), header.pack(3, 0x02, 0, 0)]
    return b"".join(page.ljust(4096, b"\0") for page in pages)


@pytest.mark.parametrize(
    ("database", "has_writes"),
    [
        pytest.param(database_without_buckets(), False, id="a failed bootstrap"),
        pytest.param(bytes(1 << 17) + b"value" * 1000, True, id="a large database without its beginning"),
        pytest.param(b"\xa5" * (32 << 10), True, id="a small database that was overwritten"),
    ],
)
def test_only_a_database_without_buckets_counts_as_empty(tmp_path, database, has_writes):
    (tmp_path / "etcd-0/member/snap").mkdir(parents=True)
    (tmp_path / "etcd-0/member/snap/db").write_bytes(database)
    with closing(Copies(tmp_path)) as copies:
        assert copies.inspect("etcd-0").has_writes is has_writes
