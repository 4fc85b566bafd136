"""A join leaves a task on the versions that do not store a promotion."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.common.wording import Lasting
from requorum.statefulset.fixture import StatefulSet
from tests.unit.statefulset.builders import serving


def task_after_join(served: str, in_image: str) -> str:
    replica = serving(0)
    replica = replace(replica, status=replace(replica.status, version=served))
    statefulset = StatefulSet.__new__(StatefulSet)
    statefulset.survey = SimpleNamespace(replicas={replica.name: replica})
    statefulset.run = SimpleNamespace(version=in_image)
    [task] = statefulset.advise_on_join()
    return task


@pytest.mark.parametrize(("served", "in_image"), [("3.5.1", ""), ("3.5.30", "3.5.19")])
def test_one_affected_version_is_enough(served: str, in_image: str) -> None:
    task = task_after_join(served, in_image)
    assert isinstance(task, Lasting)
    assert f"etcd {in_image or served} does not store" in task
    assert "3.5.32" in task


@pytest.mark.parametrize("version", ["3.4.23", "3.5.0", "3.5.20", "3.6.0"])
def test_other_versions_leave_no_task(version: str) -> None:
    assert task_after_join(version, "") == ""
