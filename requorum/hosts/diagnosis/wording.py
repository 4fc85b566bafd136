"""The commands and phrases that the advice about hosts shares."""

import posixpath
from collections.abc import Iterable

from requorum.common import invocation
from requorum.common.shell import sh
from requorum.common.wording import command, lines
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.restore import Restore
from requorum.etcd.snapshot import LATEST
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory

_SEARCHED = ("/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin")


def etcdctl(conf: EtcdConfig, arguments: str, path: str = "") -> str:
    """Return an etcdctl command for a member's own host as an indented line, with its endpoint and certificates.

    `path` is that of the program, if it is known.
    """
    # A peer certificate is valid for client authentication, which a server certificate need not be.
    prefix = "peer-" if conf.get("peer-cert-file") else ""
    program = sh(t"ETCDCTL_API=3 {path or _etcdctl_path(conf)}")
    path_of = conf.file
    if conf.launch and conf.is_unpublished:  # The client port can be reached only inside the container.
        program = sh(t"docker exec -e ETCDCTL_API=3 {conf.launch.container} etcdctl")
        path_of = conf.file_for_etcd
    options = {
        "endpoints": next(iter(conf.local_client_urls), ""),
        "cacert": path_of("trusted-ca-file") or path_of("cert-file"),
        "cert": path_of(f"{prefix}cert-file"),
        "key": path_of(f"{prefix}key-file"),
    }
    flags = [sh(t"--{name:raw}={value}") for name, value in options.items() if value]
    return command(" ".join([program, arguments, *flags]))


def _etcdctl_path(conf: EtcdConfig) -> str:
    """Return how to call etcdctl: next to etcd, if that is in a directory that a shell does not search."""
    if not conf.launch or conf.launch.image:
        return "etcdctl"  # The path of etcd is unknown, or exists only in its image.
    directory = posixpath.dirname(conf.launch.executable)
    if not directory or directory in _SEARCHED:
        return "etcdctl"
    return f"{directory}/etcdctl"


def read_only_advice(mounts: Iterable[str]) -> str:
    return lines(
        "The kernel makes a file system read-only after a disk error, so read its log first:",
        command("dmesg | tail -n 50"),
        "If the disk and its file system are sound, run:",
        *(command(sh(t"mount -o remount,rw {mount}")) for mount in mounts),
    )


def names_of(hosts: Iterable[HostFacts]) -> str:
    return ", ".join(facts.name for facts in hosts)


def acceptance(inventory: Inventory) -> str:
    """Return the key or the flag with which the operator has accepted a loss. Approved plans contain this text."""
    return "`accept_loss: true`" if inventory.written.accept_loss else "`--accept-loss`"


def selection(inventory: Inventory) -> str:
    """Return the start of a sentence that says how the operator has named the survivor."""
    return f"{'`--survivor`' if inventory.decisions.survivor else 'The inventory'} selects {inventory.etcd.survivor}"


def salvage_command() -> str:
    """Return the command that rebuilds the cluster from the newest data in any file, as a line of its own."""
    return command(invocation.command("recovery", restore="", to_revision=LATEST))


def resume_command(restore: Restore) -> str:
    """Return the command that resumes a restore, as a line of its own."""
    asked = restore.replayed
    if asked:  # A replay has made the snapshot, so there is no file to name. The original options resume it.
        return command(invocation.command("recovery", restore=asked.restore, to_revision=asked.to_revision))
    return restore_command(restore.source)


def restore_command(snapshot: str) -> str:
    """Return the command that restores the cluster from a file, as a line of its own."""
    return command(invocation.command("recovery", restore=snapshot))
