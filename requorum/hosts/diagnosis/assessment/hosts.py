"""Assess each host against the kept data. The plan follows from these assessments.

Invariant: data that could not be read is replaced without a decision only if the other members are known to have every
committed write. `excess` has compared what can be read of it. The WAL of a faulty member still counts when the survivor
is chosen.

This follows `selection` and `versions`. `assessment.survivor` never chooses a member that is found faulty here.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from requorum.common.consent import LossKind
from requorum.common.wording import as_sentence
from requorum.etcd.api.responses import Api
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import quorum_of, voter_ids_of
from requorum.hosts.diagnosis.assessment.capabilities import HISTORIES, REPLACE, Capabilities, recorded_details
from requorum.hosts.diagnosis.assessment.histories import has_history, identity, is_damaged, voter_ids
from requorum.hosts.diagnosis.assessment.origins import is_blank
from requorum.hosts.diagnosis.assessment.selection import Selection, select_history
from requorum.hosts.diagnosis.assessment.survivor import Candidate
from requorum.hosts.diagnosis.lineage import first_difference, own_id
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.v2_api import NOT_QUERIED
from requorum.inventory import Inventory

REQUESTED = "It was named with `--replace`."
DECLARED_LOST = "It was named with `--lost`."
CRASHES = "etcd crashes on its data."
UNREADABLE = "Its data is damaged."
DAMAGED_MAY_HAVE_MORE = "Its data is damaged, and may include writes that the members that stay lack."
DAMAGED_HAS_MORE = "Its data is damaged, and has writes that the members that stay lack."
BOOTSTRAPPED = "Its data is gone, and it has bootstrapped another cluster."
OTHER_HISTORY = "Its data belongs to another history."


class DataStatus(Enum):
    """What a host has, compared with the kept data. A reached host gets a new member unless it is `OWN`."""

    OWN = auto()
    """The data of its own member of the kept cluster."""
    EMPTY = auto()
    """No data that was ever written to."""
    FAULTY = auto()
    """The data of a member that cannot continue with it, or is not to."""
    STALE = auto()
    """The data of a member that the kept cluster has removed."""
    OTHER_HISTORY = auto()
    """Another history, or a copy of another member's data."""
    REJOINED = auto()
    """Only what it has received since it lost its data and rejoined under its old ID."""
    UNINSPECTED = auto()
    """Unknown, because it could not be surveyed."""


@dataclass(frozen=True)
class Assessment:
    host: str
    status: DataStatus
    member: str = ""
    """What identifies its data in a marker: the member ID in hex or, for another history, its `identity`."""
    reason: str = ""
    evidence: str = ""
    """The error behind the reason. Unlike the reason, it may differ between two surveys."""
    is_unsafe_to_start: bool = False
    """An abort must not start it: it could lead a kept member, drop its peers, or serve an empty cluster."""

    def __str__(self) -> str:
        if self.reason == DECLARED_LOST:
            return f"{self.host}: The member has to be removed. {self.reason}"
        return f"{self.host}: The member has to be replaced. {self.reason} {self.evidence}".rstrip()


def assess_discarded(selection: Selection) -> list[Assessment]:
    """Assess the hosts whose history is not kept."""
    assessments = []
    for facts in selection.discarded:
        is_bootstrapped = facts.name in selection.bootstrapped
        reason = BOOTSTRAPPED if is_bootstrapped else OTHER_HISTORY
        is_unsafe = _is_unsafe_to_start(facts, selection, is_bootstrapped=is_bootstrapped)
        assessments.append(
            Assessment(facts.name, DataStatus.OTHER_HISTORY, identity(facts), reason, is_unsafe_to_start=is_unsafe)
        )
    return assessments


def _is_unsafe_to_start(facts: HostFacts, selection: Selection, *, is_bootstrapped: bool) -> bool:
    """Return whether an abort has to leave a discarded member stopped."""
    if selection.exposed:
        return True  # Its leader could again send entries to a kept member that has no quorum of its own.
    if facts.unit.forces and len(voter_ids(facts)) > 1:
        return True  # Its settings have --force-new-cluster, so a start would remove its peers.
    if not is_bootstrapped:
        return False
    if is_blank(facts):
        return True  # Clients would be served an empty cluster.
    # A bootstrapped cluster can have the old IDs, so a kept member that is running would follow its leader.
    kept_hosts = selection.kept.sources if selection.kept else ()
    return any(kept.unit.is_running or kept.processes for kept in kept_hosts)


def note_interference(survey: Survey, selection: Selection) -> Survey:
    """Return the survey with what the running members of other histories do to the kept ones."""
    noted = dict(survey)
    # What these serve comes from the other cluster's leader, so only their disks count.
    for facts in selection.in_mixed_quorum:
        noted[facts.name] = as_stopped(facts, facts.on_disk)
    # A running copy of a kept member takes that member's connections, so sound members stop responding.
    # Without this note they would be blamed for it, and offered for replacement.
    running = {identity(facts) for facts in selection.discarded if facts.processes}
    if selection.kept and any(identity(facts) in running for facts in selection.kept.sources):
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
    selection = select_history(inventory, reached, Capabilities(discarded=recorded_details(reached, HISTORIES)))
    discarded = [facts.name for facts in selection.settled]
    if not selection.problems:  # While a decision is missing, the selection is only a recommendation.
        discarded += selection.bootstrapped
    return discarded


def find_begun_replacements(inventory: Inventory, survey: Survey) -> dict[str, str]:
    """Return why an unfinished recovery replaces a member, by host.

    The fence may have cut off the service log, and a stopped member cannot be compared, so the marker has to remember.
    """
    reached = reached_hosts(survey)
    recorded = recorded_details(reached, REPLACE)
    reasons = {}
    for facts in reached:
        if facts.name == inventory.etcd.survivor:
            continue  # The operator has since chosen to keep this data.
        # The record names the member and not its host, or the new member on that host would be replaced too.
        member = _hex_id(facts)
        if member not in recorded:
            continue
        # Without the flag, the operator no longer gives this member up. Its data has to be judged afresh.
        if recorded[member] != DECLARED_LOST or inventory.consent.keeps_stopped(facts.name):
            reasons[facts.name] = recorded[member]
    return reasons


def find_sound(inventory: Inventory, survey: Survey, ranked: Sequence[Candidate]) -> list[Candidate]:
    """Return the candidates that could be the survivor, and that neither crash nor are to be taken out."""
    suspect = set(find_begun_replacements(inventory, survey))
    for facts in reached_hosts(survey):
        if (facts.data and facts.data.crash) or find_request(inventory, facts.name):
            suspect.add(facts.name)
    return [candidate for candidate in ranked if candidate.name not in suspect and not candidate.refusal]


def find_request(inventory: Inventory, name: str) -> str:
    """Return how the operator has asked for a host's member to be taken out; empty if they have not."""
    if inventory.consent.keeps_stopped(name):
        return DECLARED_LOST
    return REQUESTED if inventory.host(name).replace else ""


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
            return Assessment(name, DataStatus.UNINSPECTED)
        member = _hex_id(facts)
        # This comes first, because a replacement that has already removed the member would make it look stale.
        if name in begun:
            return Assessment(name, DataStatus.FAULTY, member, begun[name])
        if facts not in current:
            return Assessment(name, DataStatus.STALE, member)
        reason = _find_fault(facts, inventory, current, sound, rejected.get(name, ""))
        if name in given_up:
            reason = DAMAGED_HAS_MORE
        if reason:
            return Assessment(name, DataStatus.FAULTY, member, reason, _describe_error(facts.data))
        return Assessment(name, DataStatus.OWN if has_history(facts) else DataStatus.EMPTY, member)

    return [assess(name) for name in survey]


def _hex_id(facts: HostFacts) -> str:
    member_id = own_id(facts)
    return f"{member_id:x}" if member_id else ""


def _describe_error(data: DataDir | None) -> str:
    """Return why Requorum cannot read the data, or else why etcd crashes on it; empty if neither applies."""
    if data is None:
        return ""
    error = as_sentence(data.error)
    if error or not data.crash:
        return error
    if data.crash.is_predicted:
        return f"It cannot start, because {data.crash.message}."
    return f"Its last error was: {data.crash.message}"


def _find_fault(
    facts: HostFacts, inventory: Inventory, current: Sequence[HostFacts], sound: Sequence[Candidate], rejection: str
) -> str:
    """Return why a member has to be replaced; empty if it need not be, or may not be without a decision."""
    data = facts.data
    # A member that serves has no `data`, and one that was never written to has no files that could be at fault.
    if data is None or data.empty or data.unwritten:
        return rejection
    if data.error:
        return _judge_unreadable_data(facts, data, inventory, current, sound)
    if _is_to_blame_for_crash(data, current, sound):
        return CRASHES
    return find_request(inventory, facts.name) or rejection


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
    # The loss counts as accepted only in favour of a survivor whose own data is usable.
    undamaged = [member.name for member in current if has_history(member) and not is_damaged(member)]
    if inventory.consent.allows(LossKind.UNREADABLE_DATA, naming=undamaged):
        return DAMAGED_MAY_HAVE_MORE
    if undamaged and inventory.host(facts.name).replace:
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
    """Return whether the member has taken part in the running cluster, and no readable part of its data is ahead."""
    statuses = [peer.api.status for peer in healthy if peer.api.status]
    listed = healthy[0].api.members
    if not statuses or not listed:
        return False
    member = listed.of(facts.conf.peer_urls)
    if member is None:
        return False  # A quorum does not vouch for the writes of a member that it does not know.
    if not member.client_urls:
        # A cluster that emptied hosts have bootstrapped lists the member too, but has never learned its client URLs.
        return False
    newest = max(statuses, key=lambda status: status.raft_index)
    if newest.revision <= 1 and data.db is None:
        return False  # The quorum has never had a write, so the unreadable database may have all of the real data.
    return _is_within(data, newest.revision, (newest.raft_term, newest.raft_index))


def _is_on_disk(facts: HostFacts, data: DataDir, current: Sequence[HostFacts], sound: Sequence[Candidate]) -> bool:
    """Return whether the sound members have every write of damaged data: they are a quorum, or have its whole WAL."""
    if not sound:
        return False
    best = sound[0]
    best_host, best_data = next((host, host.data) for host in current if host.name == best.name and host.data)
    if data.cluster_id not in (None, best.cluster_id):
        return False  # These members know nothing of another cluster's writes.
    if first_difference((facts, data), (best_host, best_data)):
        return False  # It is another history under the same cluster ID.
    if not _is_within(data, best.max_revision, best.last):
        return False

    # A majority has every committed entry, but an interrupted forced start has cut off the end of its member's WAL.
    voters = voter_ids_of(best.members)
    startable = voters & {candidate.node_id for candidate in sound if not candidate.half_forced}
    # Data of which nothing can be read passes the checks above, even if it is of another history.
    is_partly_readable = bool(data.log or data.db)
    if len(startable) >= quorum_of(len(voters)) and is_partly_readable:
        return True

    # Without a majority, the best member must be seen to have the whole WAL.
    if data.last is None:
        return False
    if data.samples.keys().isdisjoint(best_data.samples):
        return False  # No entry can be compared, so it may be of another history.
    if data.last_committed > data.last[1]:
        return False  # The WAL has lost its end, so it does not show how far the member got.
    return data.last <= best.last_keepable


def _is_within(data: DataDir, revision: int, last: tuple[int, int]) -> bool:
    """Return whether no readable part of the data is beyond this revision, or this term and index."""
    term, index = last
    return (data.revision or 0) <= revision and data.last_committed <= index and data.last_term <= term
