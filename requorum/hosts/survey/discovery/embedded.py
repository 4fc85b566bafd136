"""Recognize an etcd that is embedded in another program, such as Milvus, and say how to recover it by hand.

Invariant: Requorum never stops or starts such a program. The data-only fence is a check in etcd's own `main`, which an
embedded etcd skips.
"""

import posixpath
import shlex

from requorum.common import bundle
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.wording import command, lines
from requorum.etcd.config.command import ETCD_PROGRAM
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.values import default_wal_dir
from requorum.hosts.launchers.containers.docker import Container, is_member_command
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.launchers.facts.offline import GUIDE, advise_by_hand, salvage_command
from requorum.hosts.launchers.facts.runtime import BIN_DIRECTORIES
from requorum.hosts.survey.discovery.observation_sources import Sources
from requorum.inventory.model import Host
from requorum.remote.manual import as_root

_COPY = "etcd-data.tar.gz"


def check_embedded(host: str, sources: Sources, program: str, conf: EtcdConfig) -> Problem | None:
    """Return the refusal if the launcher has no etcd to start. `program` is the member's, if that is known."""
    if ETCD_PROGRAM.fullmatch(posixpath.basename(program)):
        return None
    container = sources.container
    if container:
        if not _is_container_without_etcd(sources, container, program):
            return None
        evidence = f"The container {container.name} has no etcd program."
    else:
        if sources.launch.image or not _is_other_program(sources, program):
            return None
        evidence = f"{program} is not etcd."
    summary = f"etcd is embedded in another program, which Requorum cannot fence or restart safely. {evidence}"
    remedy = _advise(sources.remote.host, sources.launcher, conf)
    if container:
        remedy += "\nIf the container does have etcd, give its path as the setting `program`, and rerun."
    return Problem("runtime-unsupported", host, summary, remedy)


def is_seen_running(discovered: Discovered, program: str) -> bool:
    """Return whether a process has the program's name. A survey would take any other for a stopped etcd."""
    return any(running.name == posixpath.basename(program) for running in discovered.programs)


def _is_other_program(sources: Sources, program: str) -> bool:
    if not program.startswith("/"):
        return False
    sources.ask([("show_program", program)])
    return sources.answer("kind", program) == "other"


def _is_container_without_etcd(sources: Sources, container: Container, program: str) -> bool:
    """Return whether the container is known to have no etcd, not even under another name."""
    created = container.created
    # Asking a stopped Docker would start it.
    if container.status == "unknown" or not created.words or is_member_command(created.image, created.words):
        return False
    # Before 3.5, the log does not name the program, but only etcd's own begins with its version.
    if not program and any("etcd Version: " in text for text in sources.read.answers.values()):
        return False
    directory = created.directory or "/"
    folders = [*created.environment.get("PATH", "").split(":"), *(f"/{name}" for name in BIN_DIRECTORIES.split())]
    paths = []
    for name in filter(None, ("etcd", program, created.words[0])):
        places = [directory] if "/" in name else [*folders, directory]
        paths += [posixpath.normpath(posixpath.join(directory, place, name)) for place in places]
    sources.ask([("show_etcd_in_container", container.engine, container.id, *dict.fromkeys(paths))])
    return sources.answer("etcd-in", container.id) == "absent"


def _advise(host: Host, launcher: Launcher, conf: EtcdConfig) -> str:
    """Return the way to recover by hand. Only a single member with its WAL in the usual place gets every command."""
    if conf.wal_dir != default_wal_dir(conf.data_dir):
        return advise_by_hand(conf.data_dir, conf.wal_dir)
    if {name for name, _ in conf.initial_cluster} - {conf.name} or not conf.peer_urls:
        return advise_by_hand(conf.data_dir)
    restore = ["etcdutl", "snapshot", "restore", "snapshot.db", "--data-dir", "restored.etcd", "--name", conf.name]
    restore += ["--initial-cluster", ",".join(f"{conf.name}={url}" for url in conf.peer_urls)]
    restore += ["--initial-advertise-peer-urls", ",".join(conf.peer_urls)]
    pack = sh(t"tar -czC {conf.data_dir} member")
    # The old data is moved only once the new data is complete.
    install = sh(
        t"cd {conf.data_dir} && mkdir restored && tar -xC restored && chown -R --reference=member restored/member && "
        t"mv -T --backup=numbered member member.old && mv restored/member . && rmdir restored"
    )
    return lines(
        "If it is only stopped, start it. If it serves, no restore is needed.",
        f"If the cluster has other members, follow {bundle.shown(GUIDE)} instead of the rest.",
        "If it is the only member and cannot start, restore its own data. Run these commands here, in an empty "
        "directory and with `etcd` and `etcdutl` of its version in PATH, and stop if one fails:",
        command(as_root(host, launcher.stop)),
        command(f"(umask 077 && {as_root(host, pack)} > {_COPY})"),
        command(salvage_command(_COPY)),
        # The shell chooses the token, so that each use of these lines gives new IDs.
        command(f'{shlex.join(restore)} --initial-cluster-token "$(cat /proc/sys/kernel/random/uuid)"'),
        command(f"tar -cC restored.etcd member | {as_root(host, install)}"),
        command(as_root(host, launcher.start)),
        "The old data stays in member.old.",
    )
