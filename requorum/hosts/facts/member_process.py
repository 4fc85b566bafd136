"""Tell which of a host's etcd processes is the member, and whether its data is still in its directories."""

from posixpath import basename

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.process import Process


def is_other_etcd(facts: HostFacts, process: Process) -> bool:
    """Return whether a process has other data than the member, and was started neither by its unit nor with its settings.

    Other data alone does not show that, because the member's directory may have been moved or its settings edited.
    """
    conf = facts.conf
    if not process.has_arguments:
        return False  # It is starting or exiting, so nothing shows that it has other settings.
    # The member's unit starts only the member. That does not hold if the settings were merely observed, because the
    # unit may then be unknown, or that of a supervisor with several programs.
    if facts.advisor.edits_settings and process.belongs_to(facts.unit.runtime.unit):
        return False
    has_own_name = (process.setting("name") or "default") == conf.name
    # Any etcd can have the default name, so that name counts only while the member's launcher runs something.
    is_unrelated = not has_own_name or (conf.name == "default" and _is_launcher_idle(facts))
    if not process.uses_data_of(conf):
        return is_unrelated  # With the member's name, it may have started before `data-dir` was edited.
    if not process.only_open:
        return False  # It has no data open outside the member's directories.
    if process.data_dir:  # Another container may have its own directory at the same path.
        if has_own_name and has_deleted_files(process):
            return False  # These may be the only copy of the member's data.
        return is_unrelated and all(file.is_hidden or file.is_deleted for file in process.only_open)

    # Its arguments name no data directory, so only its open files show which one it uses.
    if data_directory_of(process) in ("", conf.data_dir):
        return False
    if process.config_file:
        return _reads_other_file(facts, process)
    # It uses etcd's default directory, NAME.etcd, which a container's volume may have under any name.
    member_may_use_default = facts.image or basename(conf.data_dir) == f"{conf.name}.etcd"
    if has_own_name and member_may_use_default:
        return is_unrelated and not has_deleted_files(process)
    return True


def _is_launcher_idle(facts: HostFacts) -> bool:
    return not facts.unit.is_running or facts.unit.sub == "auto-restart"


def _reads_other_file(facts: HostFacts, process: Process) -> bool:
    if facts.image:  # The member's file has another path in its container, but no container runs in a login session.
        return process.unit.startswith(("session-", "ssh"))
    # The path may be relative to a working directory that is not known.
    ending = process.config_file.removeprefix("./")
    return not any(path == ending or path.endswith(f"/{ending}") for path in facts.conf.texts)


def data_directory_of(process: Process) -> str:
    """Return the data directory of a process that does not use the member's; empty if it is unknown."""
    opened = (file.path.rpartition("/member/")[0] for file in process.only_open if file.is_database)
    return process.data_dir or next(opened, "")


def member_processes(facts: HostFacts) -> list[Process]:
    """Return the etcd processes that may be the member, started on its configured data directory."""
    on_own_data = [process for process in facts.processes if process.uses_data_of(facts.conf)]
    return [process for process in on_own_data if not is_other_etcd(facts, process)]


def process_with_detached_files(facts: HostFacts) -> Process | None:
    """Return the member's etcd process if it has files open that are not in its directories; otherwise None."""
    for process in member_processes(facts):
        if has_deleted_files(process):
            return process
        if facts.machine.bound:
            continue  # The container's data directory has another path on the host, which `hidden_data` reports.
        for file in process.only_open:
            # A WAL that was configured to be elsewhere must not be taken from etcd. `_unread_wals` reports it.
            if file.is_database or not has_wal_elsewhere(facts, process):
                return process
    return None


def has_deleted_files(process: Process) -> bool:
    return any(file.is_deleted for file in process.only_open)


def has_wal_elsewhere(facts: HostFacts, process: Process) -> bool:
    """Return whether a process was started with another WAL directory than the settings have now."""
    if not process.has_arguments or process.config_file:
        return False  # The process does not show its settings, and an unknown one is not the default.
    return process.setting("wal-dir") != facts.conf.get("wal-dir")
