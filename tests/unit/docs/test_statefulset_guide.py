"""The guide for StatefulSets agrees with the code and with the lab."""

import re
from itertools import product
from pathlib import Path
from typing import Any

import pytest
import yaml

from lab.statefulset.namespace import RULES
from requorum.statefulset.access.permissions import TO_READ_DATA, TO_RECOVER
from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.hosts.launchers.facts.discoveries import error_on

GUIDE = "docs/guides/statefulset.md"
PAGE = (Path(__file__).parents[3] / GUIDE).read_text(encoding="utf-8")


def read_role(page: str) -> dict[str, Any]:
    [role] = re.findall(r"```yaml\n(apiVersion: rbac.*?)```", page, re.DOTALL)
    return dict(yaml.safe_load(role))


def list_granted(page: str) -> set[tuple[str, str, str]]:
    granted: set[tuple[str, str, str]] = set()
    for rule in read_role(page)["rules"]:
        granted.update(product(rule["apiGroups"], rule["resources"], rule["verbs"]))
    return granted


def test_the_role_allows_a_recovery_and_is_the_rehearsed_one() -> None:
    assert list_granted(PAGE) >= set(TO_RECOVER)
    assert read_role(PAGE)["rules"] == list(RULES)


def test_the_cronjob_gets_the_rehearsed_role() -> None:
    page = (Path(__file__).parents[3] / "docs/guides/cronjob.md").read_text(encoding="utf-8")
    assert re.findall(r"--role=(\S+)", page) == [read_role(PAGE)["metadata"]["name"]]
    assert "kind: Role" not in page


def test_a_backup_needs_no_patch_as_both_pages_say() -> None:
    assert "patch" not in {permission.verb for permission in TO_READ_DATA}


def test_a_host_with_such_pods_points_to_the_guide(tmp_path_factory: pytest.TempPathFactory) -> None:
    host = FakeSystemdHost(tmp_path_factory.mktemp("host"))
    for pod, uid in (("my-kv-0", "1a-2b"), ("my-kv-1", "3c-4d")):
        host.write({f"/var/log/pods/shop_{pod}_{uid}/etcd/0.log": "", f"/var/lib/kubelet/pods/{uid}/etc-hosts": ""})
    remedy = error_on(host).problem.remedy
    assert remedy.count("requorum init --statefulset shop/my-kv -o my-kv.yaml\n") == 1
    assert GUIDE in remedy
