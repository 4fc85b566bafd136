"""Old copies of data near the place of a member's that is gone: what holds nothing new is in nobody's way. Pure."""

from __future__ import annotations

from dataclasses import replace

from requorum.diagnosis.hazards.foreign_cluster import foreign_cluster_on_disk
from requorum.diagnosis.survivor import Candidate
from requorum.diagnosis.unreachable import Survey
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts.host import HostFacts, UnreachableHost


def drop_stale_copies(survey: Survey, newest: Candidate) -> tuple[Survey, list[str]]:
    """The survey without the data near by that is proven to hold nothing new beside `newest`, and what to tell of it.

    What cannot be read, or compared, stays: it may hold what is nowhere else.
    """
    holder, found, told = survey[newest.name], dict(survey), list[str]()
    for name, facts in survey.items():
        if isinstance(facts, UnreachableHost) or isinstance(holder, UnreachableHost):
            continue
        old = {
            one.folder: one.data
            for one in facts.near
            if newest.name in one.shared and _is_old(replace(facts, data=one.data, marker=None), newest, holder)
        }
        near_by = tuple(path for path in facts.machine.near_by if path not in old)
        found[name] = replace(facts, machine=replace(facts.machine, near_by=near_by))
        told += [
            f"{name}: {path} is an old copy, and holds nothing new: {_held(data, newest)}" for path, data in old.items()
        ]
    return found, told


def _is_old(copy: HostFacts, newest: Candidate, holder: HostFacts) -> bool:
    """The newest log goes on behind all that the copy holds, and nothing says that they are of two histories.

    Emptied hosts found a cluster under the old IDs, with a log that may end lower and hold what clients wrote last; the
    first writes may be the same in both. Their etcds have started later than any whose requests are in the log of before.
    """
    data, log = copy.data, holder.data
    if data is None or log is None or data.error or data.last is None:
        return False
    ends = data.last <= newest.last and data.last[1] <= newest.kept and (data.revision or 0) <= newest.revision
    return (
        ends and 0 < data.last_start <= log.last_start and not foreign_cluster_on_disk([holder, copy], starts=False)[0]
    )


def _held(data: DataDir, newest: Candidate) -> str:
    term, index = data.last or (0, 0)
    return (
        f"it ends in entry {index} of term {term}, at revision {data.revision}, and {newest.name} in entry {newest.last[1]} of "
        f"term {newest.last[0]}, at revision {newest.revision}"
    )
