"""The work that has failed in a run, and that is left for a later one because the first write does not need it."""

from __future__ import annotations

from dataclasses import dataclass, replace

from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, in_order
from requorum.inventory import Inventory

JOIN = "join"
FENCE = "fence"
"""etcd is only stopped on the host, which does not join either."""


@dataclass(frozen=True)
class PostponedWork:
    host: str
    subject: str
    """`JOIN`, `FENCE`, or the role of the steps that are postponed on the host."""
    reason: str
    """What has failed, and how to correct it."""


@dataclass(frozen=True)
class Postponed:
    """The postponed work of a run. It is one of a diagnosis's plans."""

    work: tuple[PostponedWork, ...] = ()

    def hosts(self, *subjects: str) -> list[str]:
        """Return the hosts on which one of these subjects is postponed."""
        return [work.host for work in self.work if work.subject in subjects]

    @property
    def beside_etcd(self) -> list[PostponedWork]:
        """The work for clients of etcd and the like. Unlike a join, only the recovery's markers show that it is left."""
        return [work for work in self.work if work.subject not in (JOIN, FENCE)]


def with_postponed(diagnosis: HostDiagnosis, work: PostponedWork, inventory: Inventory) -> HostDiagnosis:
    """Return the diagnosis without this work. A host whose join is postponed counts as missing."""
    diagnosis = diagnosis.with_plan(Postponed((*diagnosis.plan(Postponed).work, work)))
    if work.subject not in (JOIN, FENCE):
        return diagnosis
    joiners = tuple(name for name in diagnosis.joiners if name != work.host)
    return replace(diagnosis, joiners=joiners, missing=in_order(inventory, {*diagnosis.missing, work.host}))


def left_out_hosts(diagnosis: HostDiagnosis) -> set[str]:
    """Return the hosts that do not join because of what the survey has shown, or because a step has failed there."""
    return {problem.host for problem in diagnosis.left_out} | set(diagnosis.plan(Postponed).hosts(JOIN, FENCE))
