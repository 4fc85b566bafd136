"""The alarm of a database that had reached its quota."""

from __future__ import annotations

from dataclasses import dataclass, replace

from requorum.changes.base import Change
from requorum.facts.host import HostFacts


@dataclass(frozen=True)
class DisarmNoSpace(Change):
    """Have etcd take writes again: with a larger quota it still refuses them until somebody lifts NOSPACE.

    `alarm disarm` lifts whatever is raised; CORRUPT is not to go with it.
    """

    def describe(self) -> str:
        return "etcdctl alarm disarm"

    def test(self) -> str:
        return "raised=$(ctl alarm list) && [[ $raised != *NOSPACE* ]]"

    def act(self) -> str:
        return """case $(ctl alarm list) in
  *CORRUPT*) echo "CORRUPT is raised, too: members held different data" >&2; return 1;;
esac
ctl alarm disarm"""

    def after(self, facts: HostFacts) -> HostFacts:
        if facts.api.status is None:
            return facts
        return replace(facts, api=replace(facts.api, status=replace(facts.api.status, errors=())))
