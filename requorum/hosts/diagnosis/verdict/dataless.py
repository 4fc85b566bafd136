"""Judge the hosts that have no data, and that a recovery only fences and lets join.

Invariant: the first write needs one thing of such a host, which is that it cannot start a second cluster or vote in the
old one. Anything else that is wrong there postpones only its own join.
"""

from collections.abc import Collection
from pathlib import PurePosixPath

from requorum.etcd.storage.membership import quorum_of
from requorum.hosts.diagnosis.keep_stopped import stays_stopped
from requorum.hosts.diagnosis.preflight.hosts import force_flags
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.remote import lock
from requorum.run.diagnosis import Exercise


def is_dataless(diagnosis: HostDiagnosis, facts: HostFacts) -> bool:
    """Return whether the run takes this host out of the cluster, and there is no write to back up on it."""
    if facts.name not in diagnosis.others or diagnosis.restore:
        return False
    exercise = diagnosis.plan(Exercise)
    if exercise.name == "preview" and facts.name in exercise.hosts:
        return True  # That is what it assumes.
    if facts.name in (*diagnosis.other_cluster, *diagnosis.stale_members, *diagnosis.rejoined):
        return False  # It has run in a cluster since it lost its data.
    if facts.db_only_revision or facts.machine.data_hidden:
        return False
    if facts.data is not None and facts.data.error:
        return False  # What could not be read may be data.
    # etcd creates a WAL without writes if it starts after its data was lost.
    return not facts.has_data or (facts.data is not None and facts.data.unwritten)


def is_fence_unwritable(facts: HostFacts) -> bool:
    """Return whether the survey shows that the host has no fence, and cannot be given one."""
    if facts.unit.fenced:
        return False
    if "flock" in facts.machine.missing:
        return True  # Every change needs the host lock.
    files = PurePosixPath(facts.unit.runtime.fence), PurePosixPath(lock.PATH)
    return any(file.is_relative_to(path) for file in files for path in facts.machine.unwritable)


def can_stay_unfenced(names: Collection[str], survey: Survey) -> bool:
    """Return whether it is enough to stop these dataless hosts, although a reboot would start etcd there again.

    They must be too few for a quorum, even together with every host that the survey could not inspect.
    """
    reached = reached_hosts(survey)
    starting = [facts for facts in reached if facts.name in names and not stays_stopped(facts)]
    possible_votes = len(starting) + len(survey) - len(reached)
    for facts in starting:
        if force_flags(facts):
            return False  # It would need no other vote.
        # An etcd without data takes its members from `initial-cluster`. By default, that lists only itself.
        listed = len(dict(facts.conf.initial_cluster)) or 1
        if possible_votes >= quorum_of(min(listed, len(survey))):
            return False
    return True
