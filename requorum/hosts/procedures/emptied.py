"""The work of the step that learns an emptied host's settings."""

from requorum.hosts.changes.guard import EndGuard, TryStart
from requorum.hosts.diagnosis.preflight.hosts import check_host
from requorum.hosts.facts.clients import client_roles
from requorum.hosts.facts.cluster_addresses import fits_cluster
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import EmptiedHost
from requorum.hosts.operations import fence, image_tools
from requorum.hosts.procedures.joiners import find_obstacles
from requorum.hosts.procedures.scripts.checks import check_launcher_scripts
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.joins.emptied import add_joiner, read_learned
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.discovery.emptied_facts import search_data
from requorum.remote import RemoteError
from requorum.run.executor import Executor
from requorum.run.unknown import MissingFactError


class TrialStart:
    """Takes an emptied host from unknown settings to a fenced joiner. A change that fails leaves that host out."""

    def __init__(self, run: Run, name: str) -> None:
        host = run.survey[name]
        if not isinstance(host, EmptiedHost):
            raise MissingFactError(name, "an emptied host", "another kind of host")
        self._run = run
        self._host = host
        self._facts: HostFacts | None = None
        self.obstacles: list[str] = []
        """Why the host cannot join in this run."""

    def learn(self, executor: Executor) -> None:
        """Start etcd once, and survey the host with the settings of that process. A plan cannot know them."""
        host = self._host
        if error := executor.attempt([TryStart(host.name, host.start_command, host.stop_command, host.directory)]):
            self.obstacles.append(error.removeprefix("exit 1: "))
        elif self._run.changes:
            try:
                self._adopt(read_learned(self._run, host.name))
            except RemoteError as failure:
                self.obstacles.append(failure.found)

    def _adopt(self, facts: HostFacts) -> None:
        """Take an etcd for the member only if it fits. Its data directory is about to be fenced."""
        if fits_cluster(facts.conf.peer_urls, self._run.reached.values()):
            self._facts = facts
        else:
            self.obstacles.append(
                f"The start command has started an etcd with the peer URL {', '.join(facts.conf.peer_urls)}. "
                "No member of this cluster has that port, so it may belong to another application."
            )

    def fence(self, executor: Executor) -> None:
        """Save the settings, replace the guard by a fence, and find out whether the host can join."""
        if self._facts is None:
            return
        if error := executor.attempt([*fence.fence_host(self._facts), EndGuard(self._host.name)]):
            self.obstacles.append(f"It could not be fenced: {error}")
            return
        executor.attempt(image_tools.extract_tools(self._facts))  # Without them, the version is an obstacle.
        self._facts = self._run.surveyor.again(self._facts, "unit", "process", "versions")
        self.obstacles += self._find_obstacles(self._facts)
        if self.obstacles:
            executor.attempt(image_tools.remove_tools(self._facts))

    def is_fenced(self) -> bool:
        return self._facts is not None and EtcdMember(self._run, self._host.name, self._facts).is_fenced()

    def add_to_run(self) -> None:
        if self._facts is not None:
            add_joiner(self._run, self._facts)

    def _find_obstacles(self, facts: HostFacts) -> list[str]:
        """Return what was not part of the confirmation, or would have kept any other host from joining."""
        remote = self._run.remotes[facts.name]
        if doubt := search_data(remote, facts.conf.data_dir, facts.conf.wal_dir, facts.machine.neighbour_data).doubt:
            return [doubt]
        if self._run.approved_plan:
            return ["The approved plan does not have its join."]
        view = self._run.with_diagnosis(self._run.diagnosis)
        add_joiner(view, facts)
        if client_roles(facts) or any(order.host == facts.name for order in view.orders()):
            return ["Its certificates or its clients of etcd need changes that were not confirmed."]
        cluster = Cluster(view)
        problems = list(find_obstacles(view, facts.name))
        problems += check_host(facts, cluster.backup.directory, survivor=cluster.diagnosis.survivor)
        problems += check_launcher_scripts(cluster, facts)
        return [problem.summary for problem in problems]
