"""Tell the member's process from any other etcd on its host.

Invariant: the open files of another etcd are never taken for the member's, and the run refuses instead of stopping it.
"""

from __future__ import annotations

from posixpath import basename

from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.process import Process


def is_other_etcd(facts: HostFacts, process: Process) -> bool:
    """Return whether a process has other data than the member, and was started neither by its unit nor with its settings.

    Other data alone does not show that, because the member's directory may have been moved or its settings edited.
    """
    conf = facts.conf
    # With observed settings, the unit may be unknown, or that of a supervisor with several programs.
    is_in_own_unit = facts.advisor.edits_settings and process.belongs_to(facts.unit.runtime.unit)
    if not process.has_arguments or is_in_own_unit:
        return False
    has_own_name = (process.setting("name") or "default") == conf.name
    if not process.uses_data_of(conf):
        return not has_own_name
    if not process.only_open:
        return False
    if process.data_dir:  # Another container may have its own directory at the same path.
        return not has_own_name and all(file.is_hidden or file.is_deleted for file in process.only_open)
    if _data_directory(process) in ("", conf.data_dir):
        return False
    if process.config_file:
        return _reads_other_file(facts, process)
    # It uses etcd's default directory, which a container's volume may have under any name.
    return not (has_own_name and (facts.image or basename(conf.data_dir) == f"{conf.name}.etcd"))


def _reads_other_file(facts: HostFacts, process: Process) -> bool:
    if facts.image:  # The member's file has another path in its container, but no container runs in a login session.
        return process.unit.startswith(("session-", "ssh"))
    ending = process.config_file.removeprefix("./")
    return not any(path == ending or path.endswith(f"/{ending}") for path in facts.conf.texts)


def _data_directory(process: Process) -> str:
    """Return the data directory of a process that does not use the member's; empty if it is unknown."""
    opened = (file.path.rpartition("/member/")[0] for file in process.only_open if file.is_database)
    return process.data_dir or next(opened, "")


def member_processes(facts: HostFacts) -> list[Process]:
    """Return the etcd processes that may be the member, started on its configured data directory."""
    return [one for one in facts.processes if one.uses_data_of(facts.conf) and not is_other_etcd(facts, one)]


def other_processes(facts: HostFacts) -> list[Process]:
    own = member_processes(facts)
    return [one for one in facts.processes if is_other_etcd(facts, one) or (own and one not in own)]


def find_other_processes(facts: HostFacts) -> list[Problem]:
    """Return a problem for each other etcd, with the member's ports that it holds."""
    problems = []
    for process in other_processes(facts):
        needed = facts.conf.client_ports | facts.conf.peer_ports
        ports = [str(one.port) for one in facts.machine.listeners if one.pid == process.pid and one.port in needed]
        summary = lines(
            "Another etcd is running, which was not started with the member's settings: "
            f"process {process.pid} (data directory {_data_directory(process) or 'unknown'}).",
            f"It listens on port {' and '.join(ports)}, which the member is configured to use." if ports else "",
        )
        remedy = lines(
            "It may belong to another cluster or to a test. Find out what started it:",
            command(f"systemctl status {process.pid}"),
            "Save any data that you need from it. Then stop it, rerun, and keep it stopped until the recovery has ended.",
        )
        problems.append(Problem("second-etcd-process", facts.name, summary, remedy))
    return problems
