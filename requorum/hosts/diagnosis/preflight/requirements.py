"""Check before the first change that a host has the programs and permissions that the later steps need.

Nothing that could have been known may fail after the point of no return. What a step repairs is not a problem here.
"""

import stat
from collections.abc import Iterable

from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.versions import capabilities, release_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.requirements import PACKAGE_OF, Denied

_SANDBOX = ("unshare", "setpriv", "mount", "ip")
_FETCH = ("tar", "gzip")
_ALWAYS = tuple(program for program in PACKAGE_OF if program not in (*_SANDBOX, *_FETCH, "openssl"))


def check_programs(facts: HostFacts, *, fetches: bool) -> list[Problem]:
    """Return which programs that have no fallback are missing. `fetches`: backups are sent to the control node."""
    problems = _check_installed(facts, _ALWAYS, "Every recovery uses them.")
    if fetches:
        alternative = " To leave the backups on the hosts instead, set `backup.fetch: false`."
        problems += _check_installed(facts, _FETCH, "They send the backups to the control node.", alternative)
    if facts.certificates.needs_server_certificate:
        purpose = "Clients have their own CA here, and openssl finds the certificate with which etcd can be queried."
        alternative = (
            " You can instead name a client certificate in the inventory, as `cert` and `key` under etcd.auth."
        )
        problems += _check_installed(facts, ["openssl"], purpose, alternative)
    return problems


def check_sandbox(facts: HostFacts, purpose: str) -> list[Problem]:
    """Return why a sandbox etcd cannot run on a host. `purpose` completes the words "the sandbox etcd that"."""
    use = f"They isolate the sandbox etcd that {purpose}."
    problems = _check_installed(facts, _SANDBOX, use)
    error = facts.machine.provisions.sandbox_error
    if error:
        summary = f"The sandbox etcd that {purpose} cannot be isolated: {error}"
        remedy = (
            "It needs the directory /mnt, and network and mount namespaces. This command must succeed as root:\n"
            "  unshare --net --mount -- ls -d /mnt/."
        )
        problems.append(Problem("sandbox-unavailable", facts.name, summary, remedy))
    return problems


def _check_installed(facts: HostFacts, programs: Iterable[str], purpose: str, alternative: str = "") -> list[Problem]:
    missing = [program for program in programs if program in facts.machine.missing]
    if not missing:
        return []
    packages = " and ".join(dict.fromkeys(PACKAGE_OF[program] for program in missing))
    summary = f"These commands are not installed: {', '.join(missing)}. {purpose}"
    remedy = f"Install {packages}.{alternative}"
    if programs == _SANDBOX:
        return [Problem("sandbox-tools-missing", facts.name, summary, remedy)]
    return [Problem("programs-missing", facts.name, summary, remedy)]


def new_owner_of(facts: HostFacts) -> str:
    """Return the user who is given the denied directories: etcd's user, or else the data directory's owner."""
    disk = facts.machine.provisions.disk("data")
    return facts.advisor.owner(facts) or (str(disk.owner) if disk else "")


def denied_directories(facts: HostFacts, *, creates_wal: bool) -> list[Denied]:
    """Return the directories that etcd's user cannot use. `creates_wal`: etcd will start without data."""
    denied = list(facts.machine.provisions.denied)
    user, groups = facts.advisor.container_user(facts)
    if user:
        # The survey has not tried access as a container's user, so the group and the mode have to decide.
        for owned in facts.machine.provisions.root_owned:
            needed = stat.S_IRWXG if owned.group in groups else stat.S_IRWXO
            if owned.mode & needed != needed:
                denied.append(owned.directory)
    if creates_wal:
        return denied
    # etcd writes to the parent of the WAL directory only when it creates a new WAL.
    return [directory for directory in denied if directory.kind != "wal-parent"]


def check_user_access(facts: HostFacts, *, creates_wal: bool, repairs: bool = True) -> list[Problem]:
    """Return why etcd's user cannot reach its directories. With `repairs`, it is given those that only etcd uses."""
    user = facts.machine.provisions.unknown_user
    if user:
        definition = facts.unit.runtime.unit if facts.advisor.edits_settings else facts.conf.place
        summary = f"{definition} runs etcd as the user {user}, who does not exist."
        remedy = sh(t"Create the user:\n  useradd --system --shell /sbin/nologin {user}")
        return [Problem("etcd-user-missing", facts.name, summary, remedy)]
    problems = []
    for directory in denied_directories(facts, creates_wal=creates_wal):
        if directory.kind == "own":
            continue  # The data and WAL directories are judged by `check_ownership`, or given to the user.
        if repairs and directory.is_dedicated:
            continue  # Nothing else uses it, so the run can safely change its owner.
        problems.append(_access_problem(facts, directory))
    return problems


def _access_problem(facts: HostFacts, denied: Denied) -> Problem:
    user = new_owner_of(facts)
    conf = facts.conf
    if denied.kind == "parent":
        summary = f"The user {user} cannot enter {denied.path}, so etcd cannot reach its data."
        remedy = sh(t"Allow that, for example with:\n  chmod a+x {denied.path}")
    else:
        summary = (
            f"The user {user} cannot write to {denied.path}, where etcd creates a new WAL before it renames it to "
            f"{conf.wal_dir}. That directory has other uses, so Requorum does not change its owner."
        )
        remedy = f"Let {user} write to it, or set {conf.locate('wal-dir')} to a subdirectory of a new directory."
    return Problem("data-permissions", facts.name, summary, remedy)


def restore_tool_version(facts: HostFacts) -> str:
    """Return the version of the program that runs `snapshot restore` on a host; empty if there is none.

    The survey has run that program, unless `Machine.tools_assumed` is set. The image is then taken to be complete, and
    this is checked once its programs are extracted, before anything is stopped.
    """
    machine = facts.machine
    etcd = capabilities(machine.etcd_version)
    etcdutl_version = machine.etcdutl_version
    if not etcdutl_version and machine.tools_assumed:
        etcdutl_version = machine.etcd_version
    if etcd.needs_etcdutl:
        if release_of(etcdutl_version) < release_of(machine.etcd_version):
            return ""  # The etcdutl of an older release does not know the storage format.
        return etcdutl_version
    # If this release has no etcdutl, one that is installed belongs to another release.
    if etcd.has_etcdutl and etcdutl_version:
        return etcdutl_version
    return machine.etcdctl_version


def check_etcdutl(facts: HostFacts) -> list[Problem]:
    """Return a problem if this etcd version restores snapshots only with etcdutl, and the host has no suitable one."""
    machine = facts.machine
    if not capabilities(machine.etcd_version).needs_etcdutl or restore_tool_version(facts):
        return []
    fault = facts.advisor.program_advice(facts).absence
    if machine.etcdutl_version:
        fault = f"has the older version {machine.etcdutl_version}"
    summary = f"etcdutl {fault}. etcd {machine.etcd_version} needs its etcdutl to restore a snapshot."
    remedy = f"Install the etcdutl of etcd {machine.etcd_version} on the host, for example as /usr/local/bin/etcdutl."
    return [Problem("etcdutl-missing", facts.name, summary, remedy)]
