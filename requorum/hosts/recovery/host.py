"""The object behind the `host` fixture."""

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.recovery.fixtures.baseline import HostBaseline
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.recovery.run import Run
from requorum.remote import CONTROL_NODE_LABEL, LocalRunner
from requorum.remote.testinfra import Service, TestinfraHost
from requorum.run.roles import CONTROL_NODE
from requorum.run.unknown import MissingFactError


class _Manifest:
    """A static pod with the attributes of testinfra's service. The kubelet runs it whenever its manifest is in place."""

    def __init__(self, host: TestinfraHost, path: str) -> None:
        self.name, self._file = path, host.file(path)

    @property
    def is_running(self) -> bool:
        return bool(self._file.exists)

    @property
    def is_enabled(self) -> bool:
        return bool(self._file.is_file)


class _Supervised:
    """An etcd that another service runs, such as Docker, with the attributes of testinfra's service."""

    def __init__(self, member: EtcdMember, supervisor: Service) -> None:
        self.name, self._member, self._supervisor = (
            f"etcd under {supervisor.name or 'its launcher'}",
            member,
            supervisor,
        )

    @property
    def is_running(self) -> bool:
        return self._member.unit.is_running

    @property
    def is_enabled(self) -> bool:
        """True also if it is unknown what starts etcd at boot. `boot_state_note` reports that."""
        return not self._member.surveyed.unit.file_state or self._supervisor.is_enabled


class Host(TestinfraHost):
    """A step's host: a testinfra host that also knows the survey and etcd. For the control node, commands run locally.

    testinfra's modules always read the real machine, even under `--plan`. Inside `action`, every command is a change.

    Example:
        assert host.file(host.facts.conf.data_dir).is_directory
        wait_until(host.etcd.is_healthy, timeout=60)
    """

    def __init__(self, run: Run, name: str) -> None:
        super().__init__(LocalRunner(name, run._record_command) if name == CONTROL_NODE else run.remotes[name])
        self._run = run
        self.name = name
        """The name in the inventory."""

    def __repr__(self) -> str:
        return CONTROL_NODE_LABEL if self.is_control_node else self.name

    @property
    def is_control_node(self) -> bool:
        """This is the machine that runs Requorum."""
        return self.name == CONTROL_NODE

    @property
    def is_etcd_host(self) -> bool:
        """The inventory lists this host under `etcd.hosts`. Only then does it have `facts` and `etcd`."""
        return self.name in self._run.inventory.host_names

    @property
    def etcd(self) -> EtcdMember:
        """The etcd member on this host, read live. Raises MissingFactError unless this is an etcd host."""
        if not self.is_etcd_host:
            raise MissingFactError(repr(self), "an etcd host", "a host that is not listed under `etcd.hosts`")
        return EtcdMember(self._run, self.name)

    @property
    def facts(self) -> HostFacts:
        """What the survey read at the start of the run. Raises MissingFactError unless it reached this etcd host."""
        facts = self._run.survey.get(self.etcd.name)
        if not isinstance(facts, HostFacts):
            raise MissingFactError(self.name, "the facts of a host", "a host that was unreachable during the survey")
        return facts

    @property
    def without_member(self) -> HostWithoutMember:
        """What the survey found on a host whose member it could not identify. Raises MissingFactError for any other."""
        facts = self._run.survey.get(self.name)
        if not isinstance(facts, HostWithoutMember):
            raise MissingFactError(self.name, "a host without an identified member", "another kind of host")
        return facts

    def is_free_of_etcd(self) -> bool:
        """Return whether no etcd process is running. Unlike `etcd`, this needs no facts. Raises RemoteError."""
        script = f"{IS_RUNNING}etcd_lives || echo none"
        return self._run.remotes[self.name].run(script, seconds=30).stdout.strip() == "none"

    @property
    def etcd_service(self) -> Service | _Manifest | _Supervised:
        """What starts etcd, with `name`, `is_running` and `is_enabled`. For the process itself, ask `etcd`."""
        runtime = self.facts.unit.runtime
        if runtime.active_manifest:
            return _Manifest(self, runtime.active_manifest)
        service = self.service(runtime.unit)
        return service if self.facts.advisor.has_own_unit else _Supervised(self.etcd, service)

    @property
    def baseline(self) -> HostBaseline:
        """This etcd host as it was before the recovery that `--abort` rolls back."""
        return HostBaseline(self._run, self.facts.name)

    @property
    def client(self) -> ClientHost:
        """This host as the place where clients of etcd run. `client.surveyed` has the facts of a client-only host too."""
        if self.is_control_node:
            raise MissingFactError(repr(self), "a host of the inventory", "the control node")
        return ClientHost(self._run, self.name)
