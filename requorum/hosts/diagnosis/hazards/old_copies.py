"""Give a host's facts to the rule that recognizes an old copy of its member's data."""

from dataclasses import replace

from requorum.hosts.diagnosis.hazards.misplaced_data import has_unverified_copy
from requorum.hosts.facts.host import HostFacts
from requorum.run.old_copies import Voter, may_be_old_copy


def may_have_old_copy(facts: HostFacts) -> bool:
    """Return whether Requorum or anyone else may have replaced a member's data with an older copy."""
    return has_unverified_copy(facts) or may_be_old_copy(as_voter(facts))


def as_voter(facts: HostFacts) -> Voter:
    """Return what a host shows of its member."""
    machine, data = facts.machine, facts.data
    voter = Voter(facts.name, 0, facts.contact, wal_times=machine.wal_times, clock_offset=machine.clock_offset)
    voter = replace(voter, place=machine.machine_id or facts.name)
    if facts.processes:
        # Without the uptime, the process counts as just started.
        age = min(process.age(machine.uptime) for process in facts.processes)
        voter = replace(voter, started_at=machine.clock - max(0, age))
    # The WAL of an emptied host, or one that a restore has made, is new but is no copy.
    if data is not None and not data.unwritten and not facts.has_restored_data:
        voter = replace(voter, member_id=data.node_id or 0, last=data.last)
    return voter
