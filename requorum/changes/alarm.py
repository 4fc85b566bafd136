"""Disarm the alarm that etcd raises when its database reaches the quota."""

from __future__ import annotations

from dataclasses import dataclass, replace

from requorum.changes.base import Change
from requorum.facts.host import HostFacts


@dataclass(frozen=True)
class DisarmNoSpace(Change):
    """Disarm NOSPACE. Until then etcd refuses writes, even with a larger quota.

    `alarm disarm` clears every alarm, so this change fails if CORRUPT is raised too.
    """

    def describe(self) -> str:
        return "etcdctl alarm disarm"

    def test(self) -> str:
        return "raised=$(ctl alarm list) && [[ $raised != *NOSPACE* ]]"

    def act(self) -> str:
        return """case $(ctl alarm list) in
  *CORRUPT*) echo "The CORRUPT alarm is also raised: members had different data." >&2; return 1;;
esac
ctl alarm disarm"""

    def after(self, facts: HostFacts) -> HostFacts:
        if facts.api.status is None:
            return facts
        return replace(facts, api=replace(facts.api, status=replace(facts.api.status, errors=())))
