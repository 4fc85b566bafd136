"""A recovery does not start members on an image that is only staged, and advice says what an edit restarts."""

from dataclasses import replace

import pytest

from requorum.statefulset.rules.rollout import advise_on_quota, describe_rollout
from tests.unit.statefulset.builders import EMPTY, PLAIN, absent, crashing, serving, survey, workload
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of

PARTITION = {"type": "RollingUpdate", "rollingUpdate": {"partition": 2}}


def staged(strategy, image="registry.invalid/etcd:3.6.4"):
    changed = workload(spec={"updateStrategy": strategy}, image=image)
    changed.manifest["status"] |= {"currentRevision": PLAIN.revision, "updateRevision": "etcd-new"}
    return changed


@pytest.mark.parametrize("strategy", [PARTITION, {"type": "OnDelete"}])
def test_a_withheld_image_is_refused_with_the_way_back(strategy):
    cluster = survey(crashing(0), serving(1), serving(2), of=staged(strategy))
    assert "etcd=registry.invalid/etcd:3.5.16" in refusal(diagnose(cluster, {0: EMPTY}), "update-staged").remedy


def test_without_an_old_pod_the_earlier_image_is_unknown():
    cluster = survey(absent(0), absent(1), absent(2), of=staged(PARTITION))
    assert "set image" not in refusal(diagnose(cluster), "update-staged").remedy


def test_a_missing_pod_does_not_hide_the_withheld_image_of_later_ones():
    cluster = survey(absent(0), crashing(1), crashing(2), of=staged({"type": "OnDelete"}))
    assert "keeps etcd-1, etcd-2 on" in refusal(diagnose(cluster), "update-staged").summary


def test_a_member_above_the_partition_is_replaced():
    cluster = survey(serving(0), serving(1), crashing(2), of=staged(PARTITION))
    assert work_of(diagnose(cluster, {2: EMPTY})).replaced == ("etcd-2",)


@pytest.mark.parametrize("strategy", [PARTITION, {"type": "OnDelete"}])
def test_a_staged_template_with_the_same_image_is_no_obstacle(strategy):
    cluster = survey(crashing(0), serving(1), serving(2), of=staged(strategy, PLAIN.container["image"]))
    assert work_of(diagnose(cluster, {0: EMPTY})).replaced == ("etcd-0",)


@pytest.mark.parametrize(("tag", "is_upgrade"), [("3.6.4", True), ("3.5.16", False)])
def test_a_restarted_member_is_said_to_get_the_new_template(tag, is_upgrade):
    cluster = survey(crashing(0), serving(1), serving(2), of=staged({}, f"registry.invalid/etcd:{tag}"))
    description = describe_rollout(cluster, ["etcd-0"])
    assert "and etcd-0 will start with the new one" in description
    assert (tag in description) == is_upgrade
    assert describe_rollout(cluster, []) == ""


@pytest.mark.parametrize(
    ("spec", "has_quorum", "is_protected"),
    [
        ({"podManagementPolicy": "Parallel"}, True, True),
        ({"podManagementPolicy": "Parallel"}, False, False),
        ({"podManagementPolicy": "Parallel", "updateStrategy": {"type": "OnDelete"}}, True, False),
        ({"podManagementPolicy": "OrderedReady"}, True, False),
    ],
)
def test_an_edit_for_a_failed_member_does_not_restart_the_quorum(spec, has_quorum, is_protected):
    edited = workload(spec=spec)
    other = serving if has_quorum else crashing
    cluster = survey(crashing(0, edited, reason="OOMKilled"), other(1, edited), other(2, edited), of=edited)
    assert ('"type": "OnDelete"' in refusal(diagnose(cluster), "pod-out-of-memory").remedy) == is_protected


def test_after_that_edit_the_recovery_starts_only_the_failed_member():
    cluster = survey(
        crashing(0, reason="OOMKilled"),
        serving(1),
        serving(2),
        of=staged({"type": "OnDelete"}, PLAIN.container["image"]),
    )
    assert work_of(diagnose(cluster)).restarted == ("etcd-0",)


def test_the_advice_on_the_quota_depends_on_what_an_edit_restarts():
    members = [serving(0), serving(1), serving(2)]
    assert "delete one pod" not in advise_on_quota(survey(*members), 4096)
    assert "delete one pod" in advise_on_quota(survey(*members, of=staged({"type": "OnDelete"})), 4096)
    assert "Writes stop" in advise_on_quota(survey(serving(0, listed=(0,))), 4096)
    assert "4096" not in advise_on_quota(survey(*(replace(member, claims={}) for member in members)), 4096)
