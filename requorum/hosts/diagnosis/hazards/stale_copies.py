"""Old copies of data near an empty data directory. A copy that contains nothing new does not block a recovery."""

from dataclasses import replace
from typing import NamedTuple

from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.assessment.histories import are_contradictory
from requorum.hosts.diagnosis.assessment.survivor import Candidate
from requorum.hosts.diagnosis.unreachable import Survey
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import NearbyData
from requorum.run.unknown import UnreachableHost


class WithoutStaleCopies(NamedTuple):
    survey: Survey
    descriptions: list[str]


def drop_stale_copies(survey: Survey, newest: Candidate) -> WithoutStaleCopies:
    """Return the survey without the nearby copies that `newest` is known to include, and a description of each.

    A copy that cannot be read or compared stays, because it may contain writes that exist nowhere else.
    """
    newest_host = survey[newest.name]
    reduced = dict(survey)
    descriptions = []
    for name, facts in survey.items():
        if isinstance(facts, UnreachableHost) or isinstance(newest_host, UnreachableHost):
            continue
        stale = {copy.folder: copy.data for copy in facts.nearby_data if _is_stale(copy, facts, newest, newest_host)}
        remaining = tuple(path for path in facts.machine.nearby_data if path not in stale)
        reduced[name] = replace(facts, machine=replace(facts.machine, nearby_data=remaining))
        for path, data in stale.items():
            descriptions.append(f"{name}: {path} is an old copy and contains nothing new. {_compare(data, newest)}")
    return WithoutStaleCopies(reduced, descriptions)


def _is_stale(copy: NearbyData, host: HostFacts, newest: Candidate, newest_host: HostFacts) -> bool:
    """Return whether the newest WAL includes everything in a copy on `host`, and nothing suggests two histories."""
    # Without a record in common, the newest data may be a new cluster that has merely overtaken the original.
    if newest.name not in copy.shared:
        return False
    data = copy.data
    if newest_host.data is None or data.error or data.last is None:
        return False  # The two cannot be compared.
    if data.last > newest.last:
        return False  # By Raft's rule, first the term and then the index, the copy is newer.
    _, last_index = data.last
    if last_index > newest.last_kept:
        return False  # It has entries beyond those that a forced start keeps.
    if (data.revision or 0) > newest.revision:
        return False  # Its database is ahead, whatever its WAL says.
    # Emptied hosts can bootstrap a cluster under the old IDs. Its WAL may end at a lower index and still contain the
    # clients' latest writes, and its first writes may be identical. But its etcd processes started later than any whose
    # requests are in the earlier WAL. A start time of 0 is unknown, and does not rule that out.
    if not 0 < data.last_start <= newest_host.data.last_start:
        return False
    # The host's marker is about its own data directory, and says nothing about the copy.
    return not are_contradictory(newest_host, replace(host, data=data, marker=None))


def _compare(data: DataDir, newest: Candidate) -> str:
    term, index = data.last or (0, 0)
    return (
        f"It ends at entry {index} of term {term}, revision {data.revision}. "
        f"{newest.name} ends at entry {newest.last[1]} of term {newest.last[0]}, revision {newest.revision}."
    )
