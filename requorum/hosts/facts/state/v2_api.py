"""What a member reports over the v2 API, including `cluster-health`.

Source: etcd's etcdctl/ctlv2, 3.2 to 3.5. etcd 3.2 and 3.3 serve the v2 API by default, 3.4 and 3.5 only with
`enable-v2`, and 3.6 not at all.
"""

import re
from dataclasses import dataclass

from requorum.common import bundle
from requorum.common.shell import assign, shell_script
from requorum.etcd.api.responses import MemberList
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.values import is_true
from requorum.etcd.versions import capabilities
from requorum.hosts.facts.shell import CTL
from requorum.hosts.launchers.facts.process import IS_RUNNING, Process
from requorum.hosts.launchers.facts.runtime import FIND
from requorum.hosts.launchers.facts.service import Unit

CTL2 = shell_script("hosts/facts/state/ctl2.sh")
"""Defines the shell functions `ctl2 ARGUMENTS…` and `ctl2_within SECONDS ARGUMENTS…`; needs `CTL`."""

_HEADING = "#: v2 API status\n"
_READ = CTL + CTL2 + FIND + IS_RUNNING + shell_script("hosts/facts/state/v2_api.sh") + "print_v2_api\n"

COMMAND = _HEADING + _READ
WITH_HEALTH_COMMAND = _HEADING + assign(with_health=True) + _READ
"""Also runs `cluster-health`, which waits a second for each host that is down."""

DENIED = "Insufficient credentials"
"""In the error for a request that v2 authentication refuses."""

_MEMBER = re.compile(r"([0-9a-f]+)(?:\[unstarted\])?: (?:name=(.*?) )?peerURLs=(\S*)(?: clientURLs=(\S*))?.*")
_FLAG = re.compile(r"--?enable-v2(?:=(\w+))?(?![\w-])")


@dataclass(frozen=True, slots=True)
class V2Member:
    id: int
    name: str
    peer_urls: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class V2:
    """A member's responses over the v2 API, and what the host's etcdctl supports."""

    there: bool = False
    """The host has an etcdctl at the moment."""
    supports_v2: bool = False
    supports_backup: bool = False
    asked: bool = False
    """The member was running, so it was queried."""
    served: bool = False
    """The member responded over the v2 API."""
    members: tuple[V2Member, ...] = ()
    health: tuple[str, ...] = ()
    """The output of `cluster-health`."""
    error: str = ""
    """etcdctl's error if the member did not respond."""
    has_keys: bool = False

    @property
    def denied(self) -> bool:
        """Whether the member refused to list its keys because v2 authentication is enabled."""
        return DENIED in self.error

    @property
    def has_quorum(self) -> bool:
        """Whether the v2 API reports a healthy member. A healthy member has a leader, and therefore quorum."""
        return any(" is healthy: " in line for line in self.health)

    def differences(self, listed: MemberList | None) -> list[str]:
        """Return how the v2 member list differs from the v3 one; empty if they agree or either is unknown."""
        if not self.members or listed is None:
            return []
        v2 = {m.id: (m.name, frozenset(m.peer_urls)) for m in self.members}
        v3 = {m.id: (m.name, frozenset(m.peer_urls)) for m in listed.members}
        return [
            f"Member {id_:x}: the v2 API lists {_describe(v2.get(id_))}, but the v3 API lists {_describe(v3.get(id_))}."
            for id_ in sorted(v2.keys() | v3.keys())
            if v2.get(id_) != v3.get(id_)
        ]


NOT_QUERIED = V2()

MANUAL_V2_ADVICE = (
    "If members are missing, recover this cluster manually, ending with `member remove ID` and `member add NAME URL`. "
    f"{bundle.shown('docs/guides/v2-data.md')} has the commands, with and without quorum."
)
"""The advice for an etcd that has only the v2 API."""

V3_DOWN_ADVICE = (
    "The cluster has quorum, so it must not be forced. "
    "Requorum needs the v3 API to remove, add and verify members, and that API does not respond. "
    "Check for authentication, a proxy, or an etcdctl of another release."
)
"""The advice for a member that responds over the v2 API but not over the v3 API."""


def is_enabled(conf: EtcdConfig, unit: Unit, processes: tuple[Process, ...], version: str) -> bool:
    """Return whether the v2 API is enabled by a flag, a setting, or the default of this version.

    A running process takes precedence over the configuration files.
    """
    can = capabilities(version)
    if not can.has_v2:
        return False
    running = [process for process in processes if process.has_arguments and not process.config_file]
    if running:
        value = running[0].setting("enable-v2")
    elif conf.launch is not None:
        value = conf.get("enable-v2")
    elif flags := _FLAG.findall(unit.exec_start):
        value = flags[-1] or "true"
    else:
        value = conf.environment.get("ETCD_ENABLE_V2", "")
    return is_true(value) if value else can.v2_by_default


def parse(output: str) -> V2:
    """Parse the output of COMMAND. Raises ValueError for a malformed line."""
    answers: dict[str, list[str]] = {}
    for line in output.splitlines():
        key, equals, value = line.partition("=")
        if not equals or key not in ("there", "knows", "asked", "served", "keys", "error", "member", "health"):
            raise ValueError(f"expected a line of the v2 API's status, found {line[:200]!r}")
        answers.setdefault(key, []).append(value.strip())
    return V2(
        there="there" in answers,
        supports_v2="cluster-health" in answers.get("knows", []),
        supports_backup="backup" in answers.get("knows", []),
        asked="asked" in answers,
        served="served" in answers,
        has_keys="keys" in answers,
        members=tuple(_member(line) for line in answers.get("member", []) if line),
        health=tuple(line for line in answers.get("health", []) if line),
        error=" ".join(answers.get("error", [])),
    )


def _member(line: str) -> V2Member:
    match = _MEMBER.fullmatch(line)
    if not match:
        raise ValueError(f"expected a line of the v2 member list, found {line[:200]!r}")
    urls = tuple(url.rstrip("/") for url in match[3].split(",") if url)
    return V2Member(int(match[1], 16), match[2] or "", urls)


def _describe(member: tuple[str, frozenset[str]] | None) -> str:
    return f"{member[0] or 'no name'} at {', '.join(sorted(member[1]))}" if member else "nothing"
