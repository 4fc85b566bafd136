"""The check before an upgrade to etcd 3.6, which is the same for every deployment."""

from __future__ import annotations

from collections.abc import Mapping

from requorum.plugin.steps.step import postcondition, skip, warn
from requorum.run.upgrade import ServingMember, examine_upgrade


def report_upgrade(members: Mapping[str, ServingMember | None]) -> None:
    """Be the step that warns of obstacles. It never fails, because they do no harm before the upgrade."""
    with postcondition("the members' data was searched for obstacles to etcd 3.6"):
        findings = examine_upgrade(members)
        for problem in findings.problems:
            warn(problem)
        if findings.unknown:
            skip(findings.unknown)
