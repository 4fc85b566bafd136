"""Assess each host against the kept data. The plan follows from these assessments.

Invariant: data that could not be read is replaced without a decision only if the other members are known to have every
committed write. `excess` has compared what can be read of it. The WAL of a faulty member still counts when the survivor
is chosen.

This follows `selection` and `versions`. `assessment.survivor` never chooses a member that is found faulty here.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from requorum.common.consent import LossKind
from requorum.common.wording import as_sentence
from requorum.etcd.api.responses import Api
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import quorum_of, voter_ids_of
from requorum.hosts.diagnosis.assessment.histories import has_history, identity, is_damaged, voter_ids
from requorum.hosts.diagnosis.assessment.means import HISTORIES, REPLACE, Means, recorded_details
from requorum.hosts.diagnosis.assessment.origins import is_blank
from requorum.hosts.diagnosis.assessment.selection import Selection, select_history
from requorum.hosts.diagnosis.assessment.survivor import Candidate
from requorum.hosts.diagnosis.lineage import first_difference, own_id
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.v2_api import NOT_QUERIED
from requorum.inventory import Inventory

REQUESTED = "It was named with `--replace`."
CRASHES = "etcd crashes on its data."
UNREADABLE = "Its data is damaged."
DAMAGED_MAY_HAVE_MORE = "Its data is damaged, and may include writes that the members that stay lack."
DAMAGED_HAS_MORE = "Its data is damaged, and has writes that the members that stay lack."
BOOTSTRAPPED = "Its data is gone, and it has bootstrapped another cluster."
OTHER_HISTORY = "Its data belongs to another history."


class Standing(Enum):
    """What a host has, compared with the kept data. A reached host gets a new member unless it is `OWN`."""

    OWN = auto()
    """The data of its own member of the kept cluster."""
    EMPTY = auto()
    """No data that was ever written to."""
    FAULTY = auto()
    """The data of a member that cannot continue with it, or is not to."""
    STALE = auto()
    """The data of a member that the kept cluster has removed."""
    APART = auto()
    """Another history, or a copy of another member's data."""
    REJOINED = auto()
    """Only what it has received since it lost its data and rejoined under its old ID."""
    UNINSPECTED = auto()
    """Unknown, because it could not be surveyed."""


@dataclass(frozen=True)
class Assessment:
    host: str
    standing: Standing
    member: str = ""
    """What identifies its data in a marker: the member ID in hex or, for another history, its `identity`."""
    reason: str = ""
    evidence: str = ""
    """The error behind the reason. Unlike the reason, it may differ between two surveys."""
    is_unsafe_to_start: bool = False
    """An abort must not start it: it could lead a kept member, drop its peers, or serve an empty cluster."""

    def __str__(self) -> str:
        return f"{self.host}: The member has to be replaced. {self.reason} {self.evidence}".rstrip()


def assess_discarded(selection: Selection) -> list[Assessment]:
    is_running = selection.kept is not None and any(f.unit.is_running or f.processes for f in selection.kept.hosts)

    def assess(facts: HostFacts) -> Assessment:
        is_new = facts.name in selection.bootstrapped
        is_unsafe = bool(selection.exposed) or (bool(facts.unit.forces) and len(voter_ids(facts)) > 1)
        is_unsafe |= is_new and (is_running or is_blank(facts))
        reason = BOOTSTRAPPED if is_new else OTHER_HISTORY
        return Assessment(facts.name, Standing.APART, identity(facts), reason, is_unsafe_to_start=is_unsafe)

    return [assess(facts) for facts in selection.discarded]


def note_interference(survey: Survey, selection: Selection) -> Survey:
    """Return the survey with what the running members of other histories do to the kept ones."""
    # What these serve comes from the other cluster's leader, so only their disks count.
    noted = {**survey, **{facts.name: as_stopped(facts, facts.on_disk) for facts in selection.entangled}}
    running = {identity(facts) for facts in selection.discarded if facts.processes}
    if selection.kept and running & set(map(identity, selection.kept.hosts)):
        for facts in reached_hosts(noted):
            if not facts.api.is_healthy:
                noted[facts.name] = replace(facts, is_disturbed=True)
    return noted


def as_stopped(facts: HostFacts, data: DataDir | None) -> HostFacts:
    """Return the facts of a host with this data from its disk, and without the responses of its member."""
    return replace(facts, api=Api(None, None, linear=False, error=""), v2=NOT_QUERIED, data=data)


def find_discarded_before_abort(inventory: Inventory, survey: Survey) -> list[str]:
    """Return the hosts with a discarded history, which an abort must not take for the result of the forced start.

    The markers of earlier releases do not record a bootstrapped cluster.
    """
    reached = reached_hosts(survey)
    selection = select_history(inventory, reached, Means(discarded=recorded_details(reached, HISTORIES)))
    bootstrapped = [] if selection.problems else selection.bootstrapped
    return [*(facts.name for facts in selection.settled), *bootstrapped]


def find_begun_replacements(inventory: Inventory, survey: Survey) -> dict[str, str]:
    """Return why an unfinished recovery replaces a member, by host.

    The fence may have cut off the service log, and a stopped member cannot be compared, so the marker has to remember.
    """
    recorded = recorded_details(reached_hosts(survey), REPLACE)
    return {
        facts.name: recorded[_hex_id(facts)]
        for facts in reached_hosts(survey)
        if _hex_id(facts) in recorded and facts.name != inventory.etcd.survivor
    }


def find_sound(inventory: Inventory, survey: Survey, ranked: Sequence[Candidate]) -> list[Candidate]:
    """Return the candidates that could be the survivor, and that neither crash nor are to be replaced."""
    suspect = set(find_begun_replacements(inventory, survey))
    for facts in reached_hosts(survey):
        if (facts.data and facts.data.crash) or inventory.host(facts.name).replace:
            suspect.add(facts.name)
    return [candidate for candidate in ranked if candidate.name not in suspect and not candidate.refusal]


def assess_hosts(
    inventory: Inventory,
    survey: Survey,
    current: Sequence[HostFacts],
    sound: Sequence[Candidate],
    rejected: Mapping[str, str],
    given_up: Collection[str] = (),
) -> list[Assessment]:
    """Assess the hosts within one history.

    Args:
        current: The reached hosts of the kept history whose members have not been removed.
        sound: The result of `find_sound`.
        rejected: Why a member is replaced although its own facts show no fault, by host.
        given_up: The hosts that cannot start, and whose further writes the operator gives up.
    """
    begun = find_begun_replacements(inventory, survey)

    def assess(name: str) -> Assessment:
        facts = survey[name]
        if not isinstance(facts, HostFacts):
            return Assessment(name, Standing.UNINSPECTED)
        member, data = _hex_id(facts), facts.data
        if name in begun:
            return Assessment(name, Standing.FAULTY, member, begun[name])
        if facts not in current:
            return Assessment(name, Standing.STALE, member)
        reason = _find_fault(facts, inventory, current, sound, rejected.get(name, ""))
        if name in given_up:
            reason = DAMAGED_HAS_MORE
        if reason:
            error = as_sentence(data.error) if data else ""
            if not error and data and data.crash:
                said, is_predicted = data.crash.message, data.crash.is_predicted
                error = f"It cannot start, because {said}." if is_predicted else f"Its last error was: {said}"
            return Assessment(name, Standing.FAULTY, member, reason, error)
        return Assessment(name, Standing.OWN if has_history(facts) else Standing.EMPTY, member)

    return [assess(name) for name in survey]


def _hex_id(facts: HostFacts) -> str:
    return f"{member:x}" if (member := own_id(facts)) else ""


def _find_fault(
    facts: HostFacts, inventory: Inventory, current: Sequence[HostFacts], sound: Sequence[Candidate], rejection: str
) -> str:
    """Return why a member has to be replaced; empty if it need not be, or may not be without a decision."""
    data = facts.data
    if data is None or data.empty or data.unwritten:
        return rejection
    if data.error:
        return _judge_unreadable_data(facts, data, inventory, current, sound)
    if _is_to_blame_for_crash(data, current, sound):
        return CRASHES
    if inventory.host(facts.name).replace:
        return REQUESTED
    return rejection


def _judge_unreadable_data(
    facts: HostFacts, data: DataDir, inventory: Inventory, current: Sequence[HostFacts], sound: Sequence[Candidate]
) -> str:
    """Return why unreadable data may be replaced; empty if it may not, since it could be the only copy of a write."""
    if inventory.consent.is_lost(facts.name):  # The operator has already decided about this host.
        return ""
    if data.unread or data.busy or facts.machine.data_hidden:
        return ""  # Data that was not fetched, was being written or is not mounted is not known to be damaged.
    if _is_redundant(facts, data, current, sound):
        return UNREADABLE
    undamaged = [member.name for member in current if has_history(member) and not is_damaged(member)]
    if inventory.consent.allows(LossKind.UNREADABLE_DATA, naming=undamaged):
        return DAMAGED_MAY_HAVE_MORE
    return ""


def _is_redundant(facts: HostFacts, data: DataDir, current: Sequence[HostFacts], sound: Sequence[Candidate]) -> bool:
    """Return whether the running cluster, or else the stopped members, have every committed write of damaged data."""
    healthy = [member for member in current if member.api.is_healthy]
    if healthy:
        return _is_in_quorum(facts, data, healthy)
    return _is_on_disk(facts, data, current, sound)


def _is_to_blame_for_crash(data: DataDir, current: Sequence[HostFacts], sound: Sequence[Candidate]) -> bool:
    """Return whether etcd crashes because of this member's own data.

    If peers contradict the newest data, it is they who may be wrong. A crash that shows no damage therefore counts only
    if a quorum serves, or if a sound member has a WAL that is at least as new.
    """
    if not data.crash:
        return False
    if data.crash.is_damaged or any(facts.api.is_healthy for facts in current):
        return True
    last_entry = data.last or (0, 0)
    return any(candidate.last >= last_entry for candidate in sound)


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
    voters = voter_ids_of(best.members)
    startable = voters & {one.node_id for one in sound if not one.half_forced}
    if len(startable) >= quorum_of(len(voters)) and (data.log or data.db):
        return True
    if data.last is None or not data.samples.keys() & other[1].samples.keys():  # It may be of another history.
        return False
    return data.last_committed <= data.last[1] and data.last <= best.last_keepable


def _is_within(data: DataDir, revision: int, last: tuple[int, int]) -> bool:
    term, index = last
    return (data.revision or 0) <= revision and data.last_committed <= index and data.last_term <= term
