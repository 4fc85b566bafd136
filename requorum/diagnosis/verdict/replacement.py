"""Find the members that have data, and must be replaced all the same.

Invariant: data that could not be read is replaced without a decision only if the other members are known to have every
committed write. Data that could be read is still judged by every rule, and its WAL counts when the survivor is chosen.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from requorum.diagnosis.preflight.stopped import has_failed_start
from requorum.diagnosis.verdict.lineage import first_difference, own_id
from requorum.diagnosis.verdict.survivor import Candidate
from requorum.diagnosis.wording import as_sentence
from requorum.etcd.storage.data_dir import Crash, DataDir
from requorum.facts.host import HostFacts
from requorum.inventory import Inventory

REPAIR_NAME = "replace"
"""In a marker, the details of this repair give the reason for each member ID."""

REQUESTED = "It was named with `--replace`."
CRASHES = "etcd crashes on its data."
START_FAILED = "Starting it has not helped, and no cause outside etcd was found."
UNREADABLE = "Its data is damaged."


@dataclass(frozen=True)
class Replacement:
    """A member that is removed, so that its host can join again without its data."""

    host: str
    member: str
    """Its ID in hex; empty if that cannot be read."""
    reason: str
    evidence: str = ""
    """The error behind the reason. Unlike the reason, it may differ between two surveys."""
    is_confirmed: bool = False
    """A marker shows that the replacement has begun."""

    def __str__(self) -> str:
        return f"{self.host} has to be replaced. {self.reason} {self.evidence}".rstrip()


def find_replacements(
    inventory: Inventory, reached: Sequence[HostFacts], current: Sequence[HostFacts], ranked: Sequence[Candidate]
) -> Iterator[Replacement]:
    """Yield the replacements. `current` are the reached hosts that are not stale, and `ranked` their candidates."""
    recorded = recorded_reasons(reached)
    # The fence may have cut off the log, and a stopped member cannot be compared, so the marker has to remember.
    begun = {f.name for f in reached if _hex_id(f) in recorded and f.name != inventory.etcd.survivor}
    suspect = {f.name for f in current if (f.data and f.data.crash) or inventory.host(f.name).replace} | begun
    sound = [candidate for candidate in ranked if candidate.name not in suspect and not candidate.refusal]
    for facts in reached:
        member, data = _hex_id(facts), facts.data
        if facts.name in begun:
            yield Replacement(facts.name, member, recorded[member], is_confirmed=True)
        elif facts in current and (reason := _reason(facts, inventory, current, sound)):
            said = _describe_crash(data.crash) if data and data.crash else ""
            yield Replacement(facts.name, member, reason, as_sentence(data.error) if data and data.error else said)


def recorded_reasons(reached: Sequence[HostFacts]) -> dict[str, str]:
    """Return the reason for each replacement that has begun, by member ID in hex."""
    repairs = (work for facts in reached if facts.marker for work in facts.marker.repairs)
    return {member: reason for work in repairs if work.name == REPAIR_NAME for member, reason in work.details}


def _describe_crash(crash: Crash) -> str:
    return (
        f"It cannot start, because {crash.message}." if crash.is_predicted else f"Its last error was: {crash.message}"
    )


def _hex_id(facts: HostFacts) -> str:
    return f"{member:x}" if (member := own_id(facts)) else ""


def _reason(facts: HostFacts, inventory: Inventory, current: Sequence[HostFacts], sound: Sequence[Candidate]) -> str:
    data, host = facts.data, inventory.host(facts.name)
    healthy = [one for one in current if one.api.is_healthy]
    if data is None or data.empty or data.unwritten:
        return facts.rejection
    if data.error:
        if host.lost or data.unread or data.busy or facts.machine.data_hidden:
            return ""
        is_redundant = _is_in_quorum(facts, data, healthy) if healthy else _is_on_disk(facts, data, current, sound)
        return UNREADABLE if is_redundant else ""
    # If peers contradict the newest data, it is they who may be wrong.
    if data.crash and (data.crash.is_damaged or healthy or any(one.last >= (data.last or (0, 0)) for one in sound)):
        return CRASHES
    if healthy and has_failed_start(facts, current):
        return START_FAILED
    return REQUESTED if host.replace else facts.rejection


def _is_in_quorum(facts: HostFacts, data: DataDir, healthy: Sequence[HostFacts]) -> bool:
    """Return whether the member has taken part in the running cluster, and no readable part of its data is ahead.

    A cluster that emptied hosts have bootstrapped lists the member too, but has never learned its client URLs.
    """
    status = max((f.api.status for f in healthy if f.api.status), key=lambda one: one.raft_index, default=None)
    listed = healthy[0].api.members
    member = listed.of(facts.conf.peer_urls) if listed else None
    if status is None or member is None or not member.client_urls or (status.revision <= 1 and data.db is None):
        return False
    return _is_within(data, status.revision, (status.raft_term, status.raft_index))


def _is_on_disk(facts: HostFacts, data: DataDir, current: Sequence[HostFacts], sound: Sequence[Candidate]) -> bool:
    """Return whether the sound members have every write of damaged data: they are a quorum, or have its whole WAL."""
    if not sound:
        return False
    best = sound[0]
    other = next((one, one.data) for one in current if one.name == best.name and one.data)
    if data.cluster_id not in (None, best.cluster_id) or first_difference((facts, data), other):
        return False
    if not _is_within(data, best.max_revision, best.last):
        return False
    voters = {member.id for member in best.members if not member.is_learner}
    startable = voters & {one.node_id for one in sound if not one.half_forced}
    if len(startable) > len(voters) // 2 and (data.log or data.db):
        return True
    if data.last is None or not data.samples.keys() & other[1].samples.keys():  # It may be of another history.
        return False
    return data.last_committed <= data.last[1] and data.last <= best.last_keepable


def _is_within(data: DataDir, revision: int, last: tuple[int, int]) -> bool:
    term, index = last
    return (data.revision or 0) <= revision and data.last_committed <= index and data.last_term <= term
