"""Change the member list and the alarms with etcdctl."""

import shlex
from collections.abc import Callable
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from requorum.common.shell import sh, shell_script
from requorum.etcd.api.responses import Member
from requorum.etcd.api.timeouts import SLOW_REQUEST_SECONDS
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.facts.host import HostFacts
from requorum.remote.probes.names import NAMES


@dataclass(frozen=True)
class MemberChange(ScriptChange):
    """A change to the entry of one member. `host` is the running member on which etcdctl is called."""

    name: str
    peer_urls: tuple[str, ...]

    def listed(self) -> str:
        """Return a command that prints this member's line: `ID, status, name, peer URLs, client URLs, learner`."""
        return sh(t"ctl member list | grep -F -- {', ' + ','.join(self.peer_urls) + ', '}")

    def with_retries(self, command: str, *transient_errors: str) -> str:
        """Return shell code that repeats a command while etcd refuses membership changes, as it does briefly after a join.

        `command` is one simple command. `transient_errors` are further messages that cause a retry.
        """
        errors = ("unhealthy cluster", "not enough started members", *transient_errors)
        return (
            shell_script("hosts/changes/member_retries.sh")
            + sh(t"transient_member_errors=({errors:words})\n")
            + f"PATIENCE={SLOW_REQUEST_SECONDS}s retry_member_change {int(self.seconds)} {command}"
        )

    def _members(self, facts: HostFacts, change: Callable[[tuple[Member, ...]], tuple[Member, ...]]) -> HostFacts:
        if facts.api.members is None:
            return facts
        listed = replace(facts.api.members, members=change(facts.api.members.members))
        return replace(facts, api=replace(facts.api, members=listed))


@dataclass(frozen=True)
class AddMember(MemberChange):
    """Add a member that has not started yet."""

    learner: bool = True

    def describe(self) -> str:
        flag = " --learner" if self.learner else ""
        return sh(t"etcdctl member add {self.name}{flag:raw} --peer-urls={','.join(self.peer_urls)}")

    def test(self) -> str:
        return f"{self.listed()} >/dev/null"

    def act(self) -> str:
        flag = "--learner" if self.learner else ""
        return self.with_retries(
            sh(t"ctl member add {self.name} {flag:raw} --peer-urls={','.join(self.peer_urls)}"),
            "too many learner members",
        )

    def after(self, facts: HostFacts) -> HostFacts:
        if facts.api.members is None or facts.api.members.of(self.peer_urls):
            return facts
        added = Member(0, self.name, self.peer_urls, (), self.learner)
        return self._members(facts, lambda members: (*members, added))


@dataclass(frozen=True)
class PromoteMember(MemberChange):
    """Promote a learner to a voter. `hosts.recovery.joins.join.Learner` verifies its data first.

    etcd refuses while the learner's WAL is behind, and this change waits for that. etcd does not check that the learner is
    still running, although a dead voter can stop all writes, so this change requires one of its ports to be open. Any port
    will do: a member whose peer port is firewalled still connects outwards.
    """

    client_urls: tuple[str, ...] = ()
    """The learner's client URLs, without loopback addresses."""
    not_planned = ("client_urls",)

    def describe(self) -> str:
        return sh(t"etcdctl member promote <ID of {self.name}>")

    def test(self) -> str:
        return f"{self.listed()} | grep -q ', started, .*, false$'"

    def act(self) -> str:
        functions = NAMES + shell_script("hosts/changes/promote_member.sh")
        urls = map(urlsplit, (*self.peer_urls, *self.client_urls))
        addresses = shlex.join(f"{url.hostname}/{url.port}" for url in urls)
        promote = f'promote_if_listening "$id" {addresses}'
        return sh(t"""{functions:raw}id=$({self.listed():raw} | cut -d, -f1)
[ -n "$id" ] || {{ echo "no member has the peer URL "{",".join(self.peer_urls)} >&2; return 1; }}
{self.with_retries(promote, "is not listening", "in sync with leader"):raw}""")

    def after(self, facts: HostFacts) -> HostFacts:
        def promoted(member: Member) -> Member:
            return replace(member, is_learner=False) if member.peer_urls == self.peer_urls else member

        return self._members(facts, lambda members: tuple(promoted(member) for member in members))


@dataclass(frozen=True)
class RemoveMember(MemberChange):
    """Remove a member by its ID. This needs quorum."""

    id: int

    def describe(self) -> str:
        return f"etcdctl member remove {self.id:x}    ({self.name})"

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"id": f"{self.id:x}"}

    def test(self) -> str:
        return f"output=$(ctl member list) && ! grep -q '^{self.id:x}, ' <<< \"$output\""

    def act(self) -> str:
        return self.with_retries(f"ctl member remove {self.id:x}")

    def after(self, facts: HostFacts) -> HostFacts:
        return self._members(facts, lambda members: tuple(member for member in members if member.id != self.id))


@dataclass(frozen=True)
class HandOverLeadership(ScriptChange):
    """Make another member the leader, if the member on `host` is. Only the leader accepts this request."""

    own_id: int
    successor: int

    def describe(self) -> str:
        return f"etcdctl move-leader {self.successor:x}    (if this member is the leader)"

    def plan_values(self) -> dict[str, object]:
        return {"successor": f"{self.successor:x}"}

    def test(self) -> str:
        return (
            f"""[[ $(ctl endpoint status -w json) =~ '"leader":'([0-9]+) && ${{BASH_REMATCH[1]}} != {self.own_id} ]]"""
        )

    def act(self) -> str:
        return f"PATIENCE=20s ctl move-leader {self.successor:x} >&2"


@dataclass(frozen=True)
class DisarmCorrupt(ScriptChange):
    """Disarm CORRUPT. The alarm outlasts the member that it names, and etcd refuses writes until then.

    etcdctl clears NOSPACE with it. Space cannot be freed first, because CORRUPT also refuses a compaction.
    """

    def describe(self) -> str:
        return "etcdctl alarm disarm    (if the CORRUPT alarm is raised)"

    def test(self) -> str:
        return "raised=$(ctl alarm list) && [[ $raised != *CORRUPT* ]]"

    def act(self) -> str:
        return "ctl alarm disarm"


@dataclass(frozen=True)
class UpdatePeerUrls(MemberChange):
    id: int

    def describe(self) -> str:
        return sh(t"etcdctl member update {f'{self.id:x}'} --peer-urls={','.join(self.peer_urls)}")

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"id": f"{self.id:x}"}

    def test(self) -> str:
        return f"{self.listed()} | grep -q '^{self.id:x}, '"

    def act(self) -> str:
        return sh(t"ctl member update {f'{self.id:x}'} --peer-urls={','.join(self.peer_urls)} >&2")

    def after(self, facts: HostFacts) -> HostFacts:
        return self._members(
            facts,
            lambda members: tuple(
                replace(member, peer_urls=self.peer_urls) if member.id == self.id else member for member in members
            ),
        )


@dataclass(frozen=True)
class DisarmNoSpace(ScriptChange):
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
