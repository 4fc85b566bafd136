"""What the shipped steps and checks for k3s and RKE2 import. Any release may change these names."""

from requorum.common.problems import Problem
from requorum.k3s.run import K3sRun, On
from requorum.plugin import ALWAYS
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.checks import report_upgrade, verify_settings, verify_size, verify_speed
from requorum.plugin.steps.step import note, postcondition, precondition, step
from requorum.remote.probes.volatile import check_lasting
from requorum.remote.testinfra import TestinfraHost
from requorum.run.upgrade import ServingMember


class ServerHost(TestinfraHost):
    """A testinfra host for one server."""

    def __init__(self, run: K3sRun, name: str) -> None:
        super().__init__(run.remotes[name])
        self.name = name


class Servers:
    """The fixture `servers`: what the survey has found."""

    def __init__(self, run: K3sRun) -> None:
        self.run = run

    def problems(self, host: str = "") -> list[Problem]:
        """Return the problems of one server, or those of the whole cluster."""
        problems = []
        for problem in self.run.current_diagnosis.problems:
            # A member that is not in the inventory has no check of its own, so its problem is the cluster's.
            owner = problem.host if problem.host in self.run.inventory.host_names else ""
            if owner == host:
                problems.append(problem)
        server = self.run.survey.servers.get(host)
        if server and server.is_serving:
            problems += check_lasting(host, server.volatile)
        return problems

    def can_bootstrap(self, host: str) -> bool:
        """Return whether a server would bootstrap a second cluster if it lost its data."""
        server = self.run.survey.servers.get(host)
        return server is not None and not server.settings.join_url and len(self.run.inventory.host_names) > 1


def verify_upgrade(servers: Servers) -> None:
    """Be the step that warns of what would break an upgrade to etcd 3.6."""
    members: dict[str, ServingMember | None] = dict.fromkeys(servers.run.inventory.host_names)
    for name, server in servers.run.survey.servers.items():
        if server.is_serving and server.api.status and server.api.members:
            members[name] = ServingMember(
                host=servers.run.remotes[name],
                version=server.api.status.version,
                listed=server.api.members.members,
                snap_dir=f"{server.member_dir}/snap",
                wal_dir=f"{server.member_dir}/wal",
            )
    report_upgrade(members)
