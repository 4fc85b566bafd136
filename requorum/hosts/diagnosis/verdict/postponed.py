"""The work that has failed in a run, and that is left for a later one because the first write does not need it."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from requorum.etcd.storage.membership import quorum_of, voters_of
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, in_order
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.verdict import Verdict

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
    if work.host in diagnosis.to_start:
        diagnosis = _without_start(diagnosis, work.host)
    diagnosis = replace(diagnosis, retiring=())  # No member leaves before every new one has joined.
    joiners = tuple(name for name in diagnosis.joiners if name != work.host)
    return replace(diagnosis, joiners=joiners, missing=in_order(inventory, {*diagnosis.missing, work.host}))


def _without_start(diagnosis: HostDiagnosis, host: str) -> HostDiagnosis:
    to_start = tuple(name for name in diagnosis.to_start if name != host)
    members = tuple(name for name in diagnosis.members if name != host)
    # Nothing is forced, so the survivor is only the host through which the cluster is managed.
    survivor = members[0] if diagnosis.survivor == host else diagnosis.survivor
    return replace(diagnosis, to_start=to_start, members=members, survivor=survivor)


def can_start_without(diagnosis: HostDiagnosis, reached: Mapping[str, HostFacts], host: str) -> bool:
    """Return whether the other members regain their quorum, with every acknowledged write, if this one stays as it is."""
    if diagnosis.verdict is not Verdict.RESTARTABLE or not diagnosis.down or host not in diagnosis.to_start:
        return False
    # A voter that has lost its data, or may have, could have shared a write with this member alone.
    if diagnosis.others or diagnosis.removals or diagnosis.unknown_members:
        return False
    if set(diagnosis.missing) - set(diagnosis.plan(Postponed).hosts(JOIN)):
        return False
    data = reached[host].data
    if data is None or data.error:
        return False
    voters = voters_of(data.members)
    if len(voters) != len(data.members):  # A learner would be counted as a voter below.
        return False
    return len(diagnosis.members) - 1 >= quorum_of(len(voters))


def left_out_hosts(diagnosis: HostDiagnosis) -> set[str]:
    """Return the hosts that do not join because of what the survey has shown, or because a step has failed there."""
    return {problem.host for problem in diagnosis.left_out} | set(diagnosis.plan(Postponed).hosts(JOIN, FENCE))
