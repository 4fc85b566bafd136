"""Helpers for the text of problems and evidence."""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Iterable

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.snapshot import LATEST
from requorum.etcd.storage.backend import DbMember
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Restore
from requorum.hosts.facts.state.api import Member
from requorum.inventory import Inventory

RERUN = "Then rerun."

_SEARCHED = ("/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin")
_PROGRAMS = ("etcd", "etcdctl", "systemd", "ssh", "sudo")


class Routine(str):
    """A line of evidence that only supports what the members table or the confirmation shows.

    The brief output leaves it out. Any other line is shown, so a warning needs no mark.
    """

    __slots__ = ()


class LogAdvice(str):
    """Advice to read etcd's service log. A step that fails with it also quotes that log."""


def lines(*parts: str) -> str:
    """Return the parts that are not empty, one per line."""
    return "\n".join(filter(None, parts))


def command(text: str) -> str:
    """Return a shell command as an indented line."""
    return f"  {text}"


def etcdctl(conf: EtcdConfig, arguments: str) -> str:
    """Return an etcdctl command for a member's own host as an indented line, with its endpoint and certificates."""
    prefix = "peer-" if conf.get("peer-cert-file") else ""
    program = f"ETCDCTL_API=3 {_etcdctl_path(conf)}"
    path_of = conf.file
    if conf.launch and conf.is_unpublished:
        program = f"docker exec -e ETCDCTL_API=3 {shlex.quote(conf.launch.container)} etcdctl"
        path_of = conf.file_for_etcd
    options = {
        "endpoints": next(iter(conf.local_client_urls), ""),
        "cacert": path_of("trusted-ca-file") or path_of("cert-file"),
        "cert": path_of(f"{prefix}cert-file"),
        "key": path_of(f"{prefix}key-file"),
    }
    flags = [f"--{name}={shlex.quote(value)}" for name, value in options.items() if value]
    return command(" ".join([program, arguments, *flags]))


def _etcdctl_path(conf: EtcdConfig) -> str:
    """Return how to call etcdctl: next to etcd, if that is in a directory that a shell does not search."""
    directory = posixpath.dirname(conf.launch.executable) if conf.launch and not conf.launch.image else ""
    return "etcdctl" if directory in ("", *_SEARCHED) else shlex.quote(f"{directory}/etcdctl")


def read_only_advice(mounts: Iterable[str]) -> str:
    return lines(
        "The kernel makes a file system read-only after a disk error, so read its log first:",
        command("dmesg | tail -n 50"),
        "If the disk and its file system are sound, run:",
        *(command(f"mount -o remount,rw {shlex.quote(mount)}") for mount in mounts),
    )


def as_sentence(text: str) -> str:
    """Return a phrase, such as the text of an error, with a capital letter and a full stop.

    A host name, path or program name at its start stays as it is.
    """
    if not text:
        return ""
    first = text.split(" ", 1)[0]
    if first.isalpha() and first not in _PROGRAMS:
        text = text[0].upper() + text[1:]
    return text if text.endswith((".", "?")) or "\n" in text else f"{text}."


def names_of(hosts: Iterable[HostFacts]) -> str:
    return ", ".join(facts.name for facts in hosts)


def member_name(member: Member | DbMember) -> str:
    """Return a member's name, or its ID if it was added and has never started."""
    return member.name or f"{member.id:x}"


def member_names(members: Iterable[Member | DbMember]) -> str:
    return ", ".join(map(member_name, members))


def rerun_with(decisions: Decisions) -> str:
    """Return the clause that asks for flags. Give the same `decisions` to the Problem, for the refusal's command."""
    return f"rerun with `{decisions}`"


def set_lost(host: str) -> str:
    """Return the clause that tells the operator how to declare a host lost."""
    return rerun_with(Decisions(lost=(host,)))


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
    if asked := restore.replayed:
        return command(invocation.command("recovery", restore=asked.restore, to_revision=asked.to_revision))
    return restore_command(restore.source)


def restore_command(snapshot: str) -> str:
    """Return the command that restores the cluster from a file, as a line of its own."""
    return command(invocation.command("recovery", restore=snapshot))
