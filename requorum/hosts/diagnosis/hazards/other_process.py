"""Tell the member's process from any other etcd on its host.

Invariant: the open files of another etcd are never taken for the member's, and the run refuses instead of stopping it.
"""

from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import data_directory_of, is_other_etcd, member_processes
from requorum.hosts.launchers.facts.process import Process


def other_processes(facts: HostFacts) -> list[Process]:
    """Return the etcd processes that are known not to be the member."""
    own = member_processes(facts)
    if own:  # The member is accounted for, so even a process with its name is a second etcd.
        return [process for process in facts.processes if process not in own]
    return [process for process in facts.processes if is_other_etcd(facts, process)]


def find_other_processes(facts: HostFacts) -> list[Problem]:
    """Return a problem for each other etcd, with the member's ports that it holds."""
    problems = []
    for process in other_processes(facts):
        summary = lines(
            "Another etcd is running, which was not started with the member's settings: "
            f"process {process.pid} (data directory {data_directory_of(process) or 'unknown'}).",
            describe_held_ports(facts, process),
        )
        remedy = lines(
            "It may belong to another cluster or to a test. Find out what started it:",
            command(f"systemctl status {process.pid}"),
            "Save any data that you need from it. Then stop it, rerun, and keep it stopped until the recovery has ended.",
        )
        problems.append(Problem("second-etcd-process", facts.name, summary, remedy))
    return problems or _find_foreign_answer(facts)


def describe_held_ports(facts: HostFacts, process: Process) -> str:
    """Return which of the member's ports a process has; empty if it has none."""
    needed = facts.conf.client_ports | facts.conf.peer_ports
    held = [listener.port for listener in facts.machine.listeners if listener.pid == process.pid]
    ports = " and ".join(str(port) for port in held if port in needed)
    return f"Process {process.pid} listens on port {ports}, which the member is configured to use." if ports else ""


def _find_foreign_answer(facts: HostFacts) -> list[Problem]:
    """Return a problem if the member's client URL leads to another cluster, as a proxy or a forwarded port can."""
    if facts.foreign_status is None or facts.cluster_id is None:
        return []
    summary = (
        f"An etcd of cluster {facts.foreign_status.cluster_id:x} answers at the member's client URL, "
        f"but the data in {facts.conf.data_dir} is of cluster {facts.cluster_id:x}."
    )
    for listener in facts.machine.listeners:
        if listener.port in facts.conf.client_ports:
            summary += f" Process {listener.pid} ({listener.program}) has port {listener.port}."
    remedy = f"Make {', '.join(facts.conf.client_urls)} lead to this host's member, then rerun."
    return [Problem("port-in-use", facts.name, summary, remedy)]
