"""Changes of the member list, asked of a running member."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from requorum.changes.base import Change, quote
from requorum.facts.api import Member
from requorum.facts.host import HostFacts


@dataclass(frozen=True)
class MemberChange(Change):
    """A change of the member list, asked of `host`, a running member."""

    name: str
    peer_urls: tuple[str, ...]

    def listed(self) -> str:
        """Shell: the line of the member with these peer URLs, `ID, status, name, peers, clients, learner`."""
        return f"ctl member list | grep -F -- {quote(', ' + ','.join(self.peer_urls) + ', ')}"

    def asked_until(self, words: str, *passing: str) -> str:
        """Shell: ask again while etcd refuses every change of the list, as it does for some seconds after a join.

        `passing`: what else may be said that is over soon.
        """
        soon = "|".join(f'*"{one}"*' for one in ("unhealthy cluster", "not enough started members", *passing))
        return f"""end=$((SECONDS + {int(self.seconds)}))
while :; do
  said=$({words} 2>&1) && return 0
  case $said in
    {soon}) ;;
    *) echo "$said" >&2; return 1;;
  esac
  [ $SECONDS -lt $end ] || {{ echo "$said" >&2; return 1; }}
  sleep 0.1
done"""

    def _members(self, facts: HostFacts, change: Callable[[tuple[Member, ...]], tuple[Member, ...]]) -> HostFacts:
        if facts.api.members is None:
            return facts
        listed = replace(facts.api.members, members=change(facts.api.members.members))
        return replace(facts, api=replace(facts.api, members=listed))


@dataclass(frozen=True)
class AddMember(MemberChange):
    """Add a member that has not started yet. etcd refuses for some seconds after a join: that is waited for."""

    learner: bool = True

    def describe(self) -> str:
        flag = " --learner" if self.learner else ""
        return f"etcdctl member add {quote(self.name)}{flag} --peer-urls={quote(','.join(self.peer_urls))}"

    def test(self) -> str:
        return f"{self.listed()} >/dev/null"

    def act(self) -> str:
        flag = "--learner" if self.learner else ""
        return self.asked_until(
            f"ctl member add {quote(self.name)} {flag} --peer-urls={quote(','.join(self.peer_urls))}",
            "too many learner members",
        )

    def after(self, facts: HostFacts) -> HostFacts:
        if facts.api.members is None or facts.api.members.of(self.peer_urls):
            return facts
        added = Member(0, self.name, self.peer_urls, (), self.learner)
        return self._members(facts, lambda members: (*members, added))


@dataclass(frozen=True)
class PromoteMember(MemberChange):
    """Make a learner a voter, once it is proven (`joining`), and still listens: a vote that does not answer can stop every write.

    etcd refuses while its log is behind: that is waited for. Whether it lives etcd does not ask. One port will do: peers dial
    out, too, where a firewall refuses theirs. `client_urls`: of the learner, none that mean another host's.
    """

    client_urls: tuple[str, ...] = ()

    def describe(self) -> str:
        return f"etcdctl member promote <ID of {quote(self.name)}>"

    def test(self) -> str:
        return f"{self.listed()} | grep -q ', started, .*, false$'"

    def act(self) -> str:
        return f"""id=$({self.listed()} | cut -d, -f1)
[ -n "$id" ] || {{ echo "no member has the peer URL "{quote(",".join(self.peer_urls))} >&2; return 1; }}
listens() {{
  local at
  for at in {" ".join(quote(f"{url.hostname}/{url.port}") for url in map(urlsplit, (*self.peer_urls, *self.client_urls)))}; do
    timeout 2 bash -c ': < "/dev/tcp/$0"' "$at" 2>/dev/null && return 0
  done
  return 1
}}
promoted() {{
  listens || {{ echo "the learner does not listen"; return 1; }}
  ctl member promote "$id"
}}
{self.asked_until("promoted", "does not listen", "in sync with leader")}"""

    def after(self, facts: HostFacts) -> HostFacts:
        def promoted(member: Member) -> Member:
            return replace(member, is_learner=False) if member.peer_urls == self.peer_urls else member

        return self._members(facts, lambda members: tuple(promoted(m) for m in members))


@dataclass(frozen=True)
class RemoveMember(MemberChange):
    """Remove a member by its ID; needs a quorum. etcd refuses while another voter has joined right now: that is waited for."""

    id: int

    def describe(self) -> str:
        return f"etcdctl member remove {self.id:x}    ({self.name})"

    def test(self) -> str:
        return f"said=$(ctl member list) && ! grep -q '^{self.id:x}, ' <<< \"$said\""

    def act(self) -> str:
        return self.asked_until(f"ctl member remove {self.id:x}")

    def after(self, facts: HostFacts) -> HostFacts:
        return self._members(facts, lambda members: tuple(m for m in members if m.id != self.id))


@dataclass(frozen=True)
class UpdatePeerUrls(MemberChange):
    """Have a member listed under the peer URLs that it advertises."""

    id: int

    def describe(self) -> str:
        return f"etcdctl member update {self.id:x} --peer-urls={quote(','.join(self.peer_urls))}"

    def test(self) -> str:
        return f"{self.listed()} | grep -q '^{self.id:x}, '"

    def act(self) -> str:
        return f"ctl member update {self.id:x} --peer-urls={quote(','.join(self.peer_urls))} >&2"

    def after(self, facts: HostFacts) -> HostFacts:
        return self._members(
            facts,
            lambda members: tuple(replace(m, peer_urls=self.peer_urls) if m.id == self.id else m for m in members),
        )
