"""Present the servers' running members to the rules about speed and size."""

import json
import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.shell import assign, call, shell_script
from requorum.common.wording import lines
from requorum.etcd.api.metrics import WANTED_PATTERN, Metrics, parse_metrics
from requorum.etcd.api.responses import Status
from requorum.k3s.commands import advise_on_quota, ask_gateway, format_block
from requorum.k3s.copies import Copies
from requorum.k3s.facts import Server, Survey
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.remote import Remote, RemoteError, harmless
from requorum.run.performance.facts import METRICS_SECONDS, Member, commits_command, parse_commits
from requorum.run.performance.turns import Turn

_MAINTENANCE_SECONDS = 600
_API_SERVER_LEASE_SECONDS = 15
"""Every API server keeps its address under such a lease."""


@dataclass(frozen=True)
class ServerMember(Member):
    remote: Remote
    server: Server
    survey: Survey
    copies: Copies
    is_managed = False

    def read_metrics(self) -> Metrics | None:
        server = self.server
        request = call("print_metrics", server.metrics_url, WANTED_PATTERN, METRICS_SECONDS, server.etcd_pid)
        return parse_metrics(self._run("read etcd's metrics", shell_script("remote/probes/process_load.sh") + request))

    def time_commits(self) -> list[float]:
        return parse_commits(self._run("time a commit", commits_command()))

    def _run(self, title: str, request: str) -> str:
        variables = assign(server_dir=self.server.settings.server_dir, gateway=self.server.gateway)
        functions = shell_script("k3s/server.sh") + shell_script("k3s/performance.sh")
        with suppress(RemoteError):
            return self.remote.run(harmless(f"#: {title}\n{variables}{functions}{request}")).stdout
        return ""

    def measure_live_bytes(self) -> int | None:
        with suppress(RemoteError, SnapshotError):
            for copy in self.copies.members:
                usage = copy.inspection.database.usage
                if self.server in copy.servers and usage:
                    return usage.size
        return None

    def compact_command(self, revision: int) -> str:
        body = json.dumps({"revision": str(revision), "physical": True})
        return format_block(self.name, [ask_gateway(self.server, "kv/compaction", body, _MAINTENANCE_SECONDS)])

    def check_room(self, needed: int) -> list[Problem]:
        return []  # Each start of k3s needs that room too, so a check reports it already.

    def read_shortest_lease(self) -> float:
        return _API_SERVER_LEASE_SECONDS

    def advise_on_defragmenting(self, turns: Sequence[Turn], decisions: Decisions) -> str:
        followers: list[str] = []
        leaders: list[str] = []
        for turn in turns:
            server = self.survey.servers[turn.name]
            if status := server.api.status:
                blocks = leaders if status.is_leader else followers
                blocks.append(format_block(turn.name, list_turn_commands(turn, server, status)))
        return lines(
            "Defragment one member at a time, in this order. A member does not answer meanwhile, and needs room on its "
            "disk for a second database. If a block does not print `Defragmented`, check again for new commands.",
            *followers,
            *leaders,
        )

    def advise_on_quota(self, quota: int) -> str:
        return advise_on_quota(self.survey, quota)


def list_turn_commands(turn: Turn, server: Server, status: Status) -> list[str]:
    """Return the commands of a turn. The leadership can move before they are pasted, so they verify it."""
    commands = []
    if turn.successor:
        if status.is_leader:
            body = json.dumps({"targetID": str(turn.successor)})
            commands.append(ask_gateway(server, "maintenance/transfer-leadership", body))
        read_status = ask_gateway(server, "maintenance/status", "{}", output="-")
        commands.append(f"{read_status} | " + shlex.join(["grep", "-qv", f'"leader": *"{status.member_id}"']))
    return [*commands, ask_gateway(server, "maintenance/defragment", "{}", _MAINTENANCE_SECONDS), "echo Defragmented"]


def present_members(remotes: Mapping[str, Remote], survey: Survey, copies: Copies) -> list[ServerMember]:
    """Return the voters that answer, and have their data."""
    members = []
    for name, server in survey.servers.items():
        status = server.api.status
        if status is None or status.is_learner or not server.has_data:
            continue
        member = ServerMember(
            name=name,
            status=status,
            is_serving=server.is_serving,
            election_seconds=server.election_seconds,
            quota=server.running_quota,
            remote=remotes[name],
            server=server,
            survey=survey,
            copies=copies,
        )
        members.append(member)
    return members
