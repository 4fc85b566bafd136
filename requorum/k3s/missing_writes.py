"""Give the servers' logs to the rule that finds the period in which a restore can lack writes."""

import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime

from requorum.audit.journal.records import Checkpoint
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import voter_ids_of
from requorum.k3s.copies import Copy
from requorum.k3s.facts import Server, Survey, read_status
from requorum.remote import Remote
from requorum.run.checkpoints import Serving, take_checkpoint
from requorum.run.loss import Loss, MissingWrites
from requorum.run.loss_period import find_missing_writes
from requorum.run.old_copies import Voter, find_doubt, with_doubt


def take_servers_checkpoint(began_at: datetime, survey: Survey, remotes: Mapping[str, Remote]) -> Checkpoint | None:
    """Record for a check how far the cluster of the serving servers has come."""
    serving = []
    for server in survey.servers.values():
        if server.is_serving and server.api.status:
            serving.append(Serving(_as_voter(server, server.member_id), server.api.status))
    return take_checkpoint("check", began_at, serving, lambda name: read_status(remotes[name], survey.servers[name]))


def find_missing(
    newest: Copy, voters: Mapping[int, str], survey: Survey, checkpoints: Sequence[Checkpoint]
) -> MissingWrites:
    """Return which writes the newest data can lack. `voters` has the name of each voter's server, by its ID."""
    inspection = newest.inspection
    others = []
    for member_id, name in voters.items():
        if member_id != inspection.member_id:
            other = survey.servers.get(name)
            others.append(_as_voter(other, member_id) if other else Voter(name, member_id))
    data = DataDir(inspection.log, inspection.database.summary, "", raft=inspection.raft)
    has_all_voters = not inspection.damage and voter_ids_of(data.eventual_members) == set(voters)
    renewed_at = _correct_lease(inspection.renewed_at, survey)
    survivor = replace(_with_data(newest), cluster_id=data.cluster_id or 0, revision=data.revision or 0)
    return find_missing_writes(
        survivor, others, time.time(), renewed_at=renewed_at, has_all_voters=has_all_voters, checkpoints=checkpoints
    )


def with_old_copies(loss: Loss, kept: Iterable[Copy], voter_count: int) -> Loss:
    """Return the loss of a cluster without quorum. It is not "None" if the majority depends on old copies."""
    voters = [_with_data(copy) for copy in kept if copy.inspection.log]
    return with_doubt(loss, find_doubt(voters, voter_count))


def _correct_lease(renewed_at: int | None, survey: Survey) -> float | None:
    """Return the earliest that a lease's time can be on the control node's clock. Any server may have written it."""
    if renewed_at is None:
        return None
    return renewed_at - max(0, *(server.clock_offset for server in survey.servers.values()))


def _as_voter(server: Server, member_id: int) -> Voter:
    voter = Voter(server.name, member_id, server.contact, server.etcd_started_at)
    return replace(voter, clock_offset=server.clock_offset, place=server.ssh_address)


def _with_data(copy: Copy) -> Voter:
    voter = _as_voter(copy.server, copy.inspection.member_id)
    return replace(voter, last=copy.inspection.last, wal_times=copy.server.wal_times)
