"""Move the leadership to a member that may have joined only in this run."""

from dataclasses import dataclass

from requorum.common.shell import sh
from requorum.hosts.changes.membership import HandOverLeadership, MemberChange


@dataclass(frozen=True)
class MoveLeader(MemberChange):
    """Make the member with `peer_urls` the leader, if the member on `host` is. A plan cannot know the successor's ID."""

    own_id: int
    not_planned = ("own_id",)

    def describe(self) -> str:
        return sh(t"etcdctl move-leader <ID of {self.name}>    (if this member is the leader)")

    def test(self) -> str:
        return HandOverLeadership(self.host, self.own_id, successor=0).test()

    def act(self) -> str:
        return f'PATIENCE=20s ctl move-leader "$({self.listed()} | cut -d, -f1)" >&2'
