"""The guide for StatefulSets agrees with the code and with the lab."""

from __future__ import annotations

import re
from itertools import product
from pathlib import Path

import pytest
import yaml

from lab.statefulset.namespace import RULES
from requorum.statefulset.access.permissions import TO_RECOVER
from tests.unit.facts.deployment.test_discovery import error_on
from tests.unit.facts.fake_systemd_host import FakeSystemdHost

GUIDE = "docs/guides/statefulset.md"
PAGE = (Path(__file__).parents[3] / GUIDE).read_text(encoding="utf-8")


def test_the_role_allows_a_recovery_and_is_the_rehearsed_one() -> None:
    [role] = re.findall(r"```yaml\n(apiVersion: rbac.*?)```", PAGE, re.DOTALL)
    rules = yaml.safe_load(role)["rules"]
    granted = set()
    for rule in rules:
        granted.update(product(rule["apiGroups"], rule["resources"], rule["verbs"]))
    assert granted >= set(TO_RECOVER)
    assert rules == list(RULES)


def test_a_host_with_such_pods_points_to_the_guide(tmp_path_factory: pytest.TempPathFactory) -> None:
    host = FakeSystemdHost(tmp_path_factory.mktemp("host"))
    for pod, uid in (("my-kv-0", "1a-2b"), ("my-kv-1", "3c-4d")):
        host.write({f"/var/log/pods/shop_{pod}_{uid}/etcd/0.log": "", f"/var/lib/kubelet/pods/{uid}/etc-hosts": ""})
    remedy = error_on(host).problem.remedy
    assert remedy.count("requorum init --statefulset shop/my-kv -o my-kv.yaml\n") == 1
    assert GUIDE in remedy
