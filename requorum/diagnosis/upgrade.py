"""What a recovery means for a later upgrade of etcd."""

from __future__ import annotations

from collections.abc import Iterable

from requorum.diagnosis.verdict import Diagnosis, Verdict
from requorum.etcd.versions import capabilities
from requorum.facts.host import HostFacts


def upgrade_notes(diagnosis: Diagnosis, hosts: Iterable[HostFacts]) -> list[str]:
    """Return a warning if members have joined as learners, and a host's etcd does not store their promotion.

    An unfinished recovery counts, because the interrupted run may have added every member.
    """
    if diagnosis.verdict is Verdict.RESTORE or not (diagnosis.joiners or diagnosis.verdict is Verdict.UNFINISHED):
        return []
    versions = {facts.machine.etcd_version: capabilities(facts.machine.etcd_version) for facts in hosts}
    affected = [version for version, can in versions.items() if can.has_learners and not can.stores_promotions]
    if not affected:
        return []
    return [
        "Before you upgrade to etcd 3.6, upgrade every member to 3.5.26 or a later 3.5. "
        f"The database of etcd {' and '.join(affected)} still lists rejoined members as learners, so 3.6 may not start."
    ]
