"""Reclaim space in the database of a running member.

etcd cannot be asked whether either change is needed. Both are harmless to repeat, so they are applied every time.
"""

from dataclasses import dataclass, field

from requorum.etcd.api.client import EtcdClient
from requorum.hosts.changes.maintenance import Maintenance
from requorum.run.performance.turns import Turn, describe_turn, take_turn


@dataclass(frozen=True)
class Compact(Maintenance):
    """Drop every revision before the current one, on all members. The files keep their size."""

    def describe(self) -> str:
        return "etcdctl compaction --physical <current revision>"

    def request(self, client: EtcdClient) -> None:
        client.compact(self.patience)


@dataclass(frozen=True)
class Defragment(Maintenance):
    """Rewrite one member's database without its free pages. The member answers no request meanwhile."""

    turn: Turn = field(repr=False)

    def describe(self) -> str:
        return describe_turn(self.turn)

    def plan_values(self) -> dict[str, object]:
        return {"hands_over": bool(self.turn.successor), "removes_leftover": self.turn.removes_leftover}

    def request(self, client: EtcdClient) -> None:
        take_turn(self.turn, client, self.patience)
