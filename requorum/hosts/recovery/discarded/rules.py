"""Decide on which hosts a run discards data that may have keys of its own."""

from requorum.common.consent import LossKind
from requorum.hosts.diagnosis.assessment.capabilities import HISTORIES, REPLACE
from requorum.hosts.diagnosis.assessment.hosts import CRASHES, UNREADABLE, DataStatus
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.inventory import Inventory


def find_discarding_hosts(diagnosis: HostDiagnosis, inventory: Inventory) -> set[str]:
    """Return those hosts, including the ones that an earlier run of the recovery has already emptied."""
    if restore := diagnosis.restore:
        is_salvage = restore.replayed is not None and restore.replayed.target is None
        # A salvage keeps all that is readable, unless the operator has chosen between members.
        has_loss = inventory.consent.allows(LossKind.ORIGINAL_DATA if is_salvage else LossKind.REBUILD)
        return set(diagnosis.members) if has_loss else set()

    hosts: set[str] = set()
    for repair in diagnosis.repairs:
        if repair.name in (HISTORIES, REPLACE) and repair.details:
            hosts.update(repair.hosts)
    if inventory.consent.accepts_some_loss:
        emptied = {member.host for member in diagnosis.having(DataStatus.EMPTY)}
        hosts.update(set(diagnosis.others) - emptied - set(diagnosis.to_start))
    only_damaged = {member.host for member in diagnosis.replaced if member.reason in (CRASHES, UNREADABLE)}
    return hosts - only_damaged
