"""The change that restarts a process of an OpenShift master."""

import shlex
from dataclasses import dataclass

from requorum.common.shell import assign, call, shell_script
from requorum.hosts.changes.base import ClientChange
from requorum.hosts.clients.openshift import facts as openshift_facts
from requorum.hosts.clients.openshift.api import CONTROLLERS_PORT, here, probe
from requorum.hosts.clients.openshift.facts import Component, Master
from requorum.hosts.facts.client_host import Facts, with_clients
from requorum.hosts.facts.shell import is_begun
from requorum.hosts.launchers.facts.runtime import NODE_UNITS

_RESTART_SECONDS = 120
"""Seconds for the restart command. master-restart stops a container (30 s) and waits for it to exit (60 s)."""
_VERIFY_SECONDS = {"api": 120, "controllers": 60}
"""Seconds for the verification. The API server waits 30 s for etcd at startup, and its next attempt may be delayed."""


@dataclass(frozen=True)
class RestartMaster(ClientChange):
    """Restart the API server or the controllers of one master, and verify that a new process is working.

    The exit code of master-restart proves nothing, and the API server's /healthz does not prove quorum. So the check
    writes, reads, watches and deletes an object through this API server. The file that records the pending restart is
    removed only after that.
    """

    component: Component
    server: str
    port: int
    command: str
    """The restart command (`Master.restart_command`)."""

    @property
    def seconds(self) -> float:
        return _RESTART_SECONDS + _VERIFY_SECONDS[self.component]

    def describe(self) -> str:
        return self.command

    def test(self) -> str:
        return f"[ ! -e {openshift_facts.pending_path(self.component)} ]"

    def act(self) -> str:
        pending = openshift_facts.pending_path(self.component)
        variables = assign(
            master_component=self.component,
            master_port=self.port if self.component == "api" else CONTROLLERS_PORT,
            master_note=pending,
            master_node_units=" ".join(NODE_UNITS),
            master_restart_seconds=_RESTART_SECONDS,
            master_verify_seconds=_VERIFY_SECONDS[self.component],
        )
        return (
            openshift_facts.MOVED_OUT
            + here(self.server, seconds="$(print_master_request_seconds)")
            + f"probed() {{\n{probe(self.command)}\n}}\n"
            + f"has_master_restart_begun() {{ {is_begun(pending)}; }}\n"
            + shell_script("hosts/clients/openshift/restart.sh")
            + variables
            + call("restart_master", *shlex.split(self.command))
        )

    def after(self, facts: Facts) -> Facts:
        master = Master.of(facts)
        return with_clients(facts, master.without_pending_restart(self.component)) if master else facts
