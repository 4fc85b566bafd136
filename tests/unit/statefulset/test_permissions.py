"""A run begins only on the inventory's cluster, and with the permissions that it needs."""

from dataclasses import replace

import pytest
import yaml

from requorum.remote import RemoteError
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.permissions import TO_CHECK, TO_RECOVER, check_permissions, require_access
from tests.unit.statefulset.builders import (
    PLAIN,
    TARGET,
)
from tests.unit.statefulset.fake_api import FakeApi


def test_a_check_prints_the_role_without_which_a_recovery_is_refused(fake_program):
    fake_program("kubectl", '[ "$3 $4" = "config view" ]')
    api = FakeApi(PLAIN)
    api.denied_verbs = {"patch"}
    kubectl = Kubectl(TARGET, proxy=api)
    [problem] = check_permissions(TARGET, require_access(kubectl, TO_CHECK))
    role = yaml.safe_load(problem.remedy.partition("\n")[2])
    assert problem.code == "permission-missing"
    assert role["metadata"]["namespace"] == "shop"
    assert role["rules"] == [
        {"apiGroups": ["apps"], "resources": ["statefulsets"], "verbs": ["patch"]},
        {"apiGroups": [""], "resources": ["pods"], "verbs": ["patch"]},
    ]
    with pytest.raises(RemoteError, match="patch statefulsets"):
        require_access(kubectl, TO_RECOVER)


def test_a_recovery_reads_no_secret_or_node_and_cannot_delete_a_claim():
    assert not {wanted.resource for wanted in TO_RECOVER} & {"secrets", "nodes", "persistentvolumes"}
    assert {wanted.resource for wanted in TO_RECOVER if wanted.verb == "delete"} == {"pods"}


def test_a_context_of_the_same_name_for_another_cluster_is_refused(fake_program):
    fake_program("kubectl", '[ "$1 $3 $4" = "--context=prod config view" ] && echo https://staging.invalid')
    kubectl = Kubectl(replace(TARGET, server="https://prod.invalid"), proxy=FakeApi(PLAIN))
    with pytest.raises(RemoteError, match="staging"):
        require_access(kubectl, TO_CHECK)
