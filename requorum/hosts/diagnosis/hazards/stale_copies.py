"""Old copies of data near an empty data directory. A copy that contains nothing new does not block a recovery."""

from __future__ import annotations

from dataclasses import replace

from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.assessment.histories import are_contradictory
from requorum.hosts.diagnosis.assessment.survivor import Candidate
from requorum.hosts.diagnosis.unreachable import Survey
from requorum.hosts.facts.host import HostFacts
from requorum.run.unknown import UnreachableHost


def drop_stale_copies(survey: Survey, newest: Candidate) -> tuple[Survey, list[str]]:
    """Return the survey without the nearby copies that `newest` is known to include, and a description of each.

    A copy that cannot be read or compared stays, because it may contain writes that exist nowhere else.
    """
    newest_host, result, descriptions = survey[newest.name], dict(survey), list[str]()
    for name, facts in survey.items():
        if isinstance(facts, UnreachableHost) or isinstance(newest_host, UnreachableHost):
            continue
        stale = {
            copy.folder: copy.data
            for copy in facts.nearby_data
            if newest.name in copy.shared
            and _is_stale(replace(facts, data=copy.data, marker=None), newest, newest_host)
        }
        remaining = tuple(path for path in facts.machine.nearby_data if path not in stale)
        result[name] = replace(facts, machine=replace(facts.machine, nearby_data=remaining))
        descriptions += [
            f"{name}: {path} is an old copy and contains nothing new. {_compare(data, newest)}"
            for path, data in stale.items()
        ]
    return result, descriptions


def _is_stale(copy: HostFacts, newest: Candidate, newest_host: HostFacts) -> bool:
    """Return whether the newest WAL includes everything in the copy, and nothing suggests two histories.

    Emptied hosts can bootstrap a cluster under the old IDs. Its WAL may end at a lower index and still contain the
    clients' latest writes, and its first writes may be identical. It is recognised by its start times: its etcd
    processes started later than any whose requests are in the earlier WAL.
    """
    data, newest_data = copy.data, newest_host.data
    if data is None or newest_data is None or data.error or data.last is None:
        return False
    return (
        data.last <= newest.last
        and data.last[1] <= newest.last_kept
        and (data.revision or 0) <= newest.revision
        and 0 < data.last_start <= newest_data.last_start
        and not are_contradictory(newest_host, copy)
    )


def _compare(data: DataDir, newest: Candidate) -> str:
    term, index = data.last or (0, 0)
    return (
        f"It ends at entry {index} of term {term}, revision {data.revision}. "
        f"{newest.name} ends at entry {newest.last[1]} of term {newest.last[0]}, revision {newest.revision}."
    )
