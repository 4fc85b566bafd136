"""Present the servers' running members to the rules about speed and size."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from requorum.common.problems import Problem
from requorum.common.shell import assign, call, shell_script
from requorum.common.wording import lines
from requorum.etcd.api.metrics import WANTED_PATTERN, Metrics, parse_metrics
from requorum.k3s.commands import advise_on_quota, ask_gateway, format_block
from requorum.k3s.copies import Copies
from requorum.k3s.facts import Server, Survey
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.remote import Remote, RemoteError, harmless
from requorum.run.performance.facts import METRICS_SECONDS, Member, commits_command, parse_commits

_MAINTENANCE_SECONDS = 600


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

    def advise_on_defragmenting(self, members: Sequence[Member]) -> str:
        blocks = []
        for member in sorted(members, key=lambda other: other.is_leader):
            request = ask_gateway(
                self.survey.servers[member.name], "maintenance/defragment", "{}", _MAINTENANCE_SECONDS
            )
            blocks.append(format_block(member.name, [request]))
        return lines(
            "Defragment one member at a time, in this order, which has the leader last. A member does not answer "
            "meanwhile, and needs room on its disk for a second database.",
            *blocks,
        )

    def advise_on_quota(self, quota: int) -> str:
        return advise_on_quota(self.survey, quota)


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
