"""When a StatefulSet's NOSPACE alarm only has to be disarmed."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum.statefulset.rules.quota import is_alarm_leftover
from tests.unit.statefulset.builders import ARGUMENTS, serving, survey, workload

GIB = 1 << 30


@pytest.mark.parametrize(
    ("running", "template", "is_leftover"),
    [(8 * GIB, 8 * GIB, True), (2 * GIB, 8 * GIB, False), (8 * GIB, 2 * GIB, False), ("$(QUOTA)", "$(QUOTA)", False)],
    ids=["raised", "rollout stalled", "lowered again", "unknown"],
)
def test_every_quota_must_be_known_to_have_room(running: object, template: object, is_leftover: bool) -> None:
    old, new = (workload(args=[*ARGUMENTS, f"--quota-backend-bytes={quota}"]) for quota in (running, template))
    replica = serving(0, old)
    replica = replace(replica, settings=new.settings(replica.name))
    assert is_alarm_leftover(survey(replica, of=new), 2 * GIB) == is_leftover


def test_a_tiny_quota_must_have_room_for_a_large_write() -> None:
    tiny = workload(args=[*ARGUMENTS, "--quota-backend-bytes=4000000"])
    assert not is_alarm_leftover(survey(serving(0, tiny), of=tiny), 2_700_000)
