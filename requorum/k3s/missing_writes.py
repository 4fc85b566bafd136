"""Give the servers' logs to the rule that finds the period in which a restore can lack writes."""

from __future__ import annotations

import time
from collections.abc import Mapping

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import voter_ids_of
from requorum.k3s.copies import Copy
from requorum.k3s.facts import Server, Survey
from requorum.offline.logs.contact import correct_clock
from requorum.run.loss import MissingWrites
from requorum.run.loss_period import Survivor, Voter, find_missing_writes


def find_missing(newest: Copy, voters: Mapping[int, str], survey: Survey) -> MissingWrites:
    """Return which writes the newest data can lack. `voters` has the name of each voter's server, by its ID."""
    inspection, server = newest.inspection, newest.server
    others = []
    for member_id, name in voters.items():
        if member_id != inspection.member_id:
            other = survey.servers.get(name)
            others.append(_as_voter(other, member_id) if other else Voter(name, member_id))
    survivor = Survivor(
        _as_voter(server, inspection.member_id),
        last_term=inspection.last[0],
        last_index=inspection.last[1],
        election_seconds=server.election_seconds,
        renewed_at=_correct_lease(inspection.renewed_at, survey),
    )
    data = DataDir(inspection.log, inspection.database.summary, "", raft=inspection.raft)
    has_all_voters = not inspection.damage and voter_ids_of(data.eventual_members) == set(voters)
    return find_missing_writes(survivor, others, time.time(), has_all_voters=has_all_voters)


def _correct_lease(renewed_at: int | None, survey: Survey) -> float | None:
    """Return the earliest that a lease's time can be on the control node's clock. Any server may have written it."""
    if renewed_at is None:
        return None
    return renewed_at - max(0, *(server.clock_offset for server in survey.servers.values()))


def _as_voter(server: Server, member_id: int) -> Voter:
    events = correct_clock(server.contact, server.clock_offset)
    return Voter(server.name, member_id, events, is_running=bool(server.etcd_pid))
