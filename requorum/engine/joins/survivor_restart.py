"""Decide when the process that was started with `--force-new-cluster` is replaced by a normal one.

The flag leaves every start path as soon as that process serves, and etcd reads it only at a start. So the process may
lead the joins, provided that nothing can start it again with its own arguments and that its timers suit a cluster.
"""

from __future__ import annotations

from collections.abc import Sequence

from requorum.facts.client_host import AnyFacts
from requorum.facts.clients import client_roles
from requorum.facts.host import HostFacts
from requorum.operations.membership import has_learners

_QUORUM_WITHOUT_ONE = 3
"""The smallest cluster that accepts writes while one member restarts."""


def can_restart_last(survivor: HostFacts, members: Sequence[HostFacts], hosts: Sequence[AnyFacts]) -> bool:
    """Return whether a forced survivor can keep running until the other `members` carry the quorum.

    That excludes:

    - Fewer than three members. The restart would stop writes in any case.
    - Members without learners. Each join stops writes then, and a failed one needs another forced start.
    - A container or a pod, whose own arguments keep the flag, and an etcd that a wrapper could start again.
    - Clients on `hosts` that the recovery points at the survivor alone. They would lose it a second time.
    """
    return (
        len(members) >= _QUORUM_WITHOUT_ONE
        and has_learners(survivor, members)
        and survivor.advisor.can_lead_joins_while_forced(survivor)
        and not any(client_roles(facts) for facts in hosts)
    )


def has_led_a_join(survivor: HostFacts) -> bool:
    """Return whether an earlier run has left the forced process running with other voters.

    They may need it for the quorum, so its restart waits until this run has completed the joins.
    """
    listed = survivor.api.members
    return (
        survivor.forced
        and listed is not None
        and len(listed.voters) > 1
        and survivor.advisor.can_lead_joins_while_forced(survivor)
    )
