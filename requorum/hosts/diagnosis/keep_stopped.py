"""Hosts on which etcd must stay stopped while the operator starts other members, and the commands for that."""

from collections.abc import Iterable

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import process_with_detached_files

UNFENCED = frozenset({"emptied-voter-not-stopped", "stale-member-not-stopped", "abort-empty-host-can-start"})
"""The problems that `--fence` resolves. A run that continues fences these hosts anyway."""


def stays_stopped(facts: HostFacts) -> bool:
    """Return whether etcd is stopped and will not start at boot, be it fenced by Requorum or disabled by hand."""
    unit = facts.unit
    if facts.processes or unit.is_running:
        return False
    if unit.fence_active or unit.masked or unit.load == "not-found":
        return True
    return facts.advisor.is_disabled(facts)


def is_fenceable(facts: HostFacts) -> bool:
    """Return whether a fence would stop etcd on a host, without losing files that only its process has."""
    if facts.unit.load == "not-found" or facts.advisor.stray_processes(facts):
        return False  # A fence acts on the service, and would leave an etcd outside it running.
    if facts.unit.runtime.manifest_missing:
        return False  # A static pod is fenced by moving its manifest aside, and there is none.
    # Deleted files are gone for good once the process that has them open stops.
    return not process_with_detached_files(facts)


def fence_advice(facts: HostFacts, when: str, line: str) -> str:
    """Return how to keep etcd stopped: with the command `line`, unless Requorum does not control the process."""
    if is_fenceable(facts):
        return lines(f"{when}, have this host fenced:", command(line))
    if process_with_detached_files(facts):
        return "Do not stop it yet, because its data exists only in open files. Start no other member."
    stop = facts.advisor.keep_stopped_command(facts)
    return lines(f"Requorum cannot fence etcd here. {when}, stop it:", command(stop))


def _advise(facts: HostFacts, when: str) -> str:
    return fence_advice(facts, when, invocation.command("recovery", adding=Decisions(fence=True)))


def emptied_voter_problems(voters: Iterable[HostFacts]) -> list[Problem]:
    """Return those of these voters without data that could run when other members are started.

    Such a voter has forgotten what it acknowledged. It votes for the first member that starts, even one that lacks a
    committed write, and the resulting quorum overwrites that write.
    """
    return [
        Problem(
            "emptied-voter-not-stopped",
            facts.name,
            "It has no usable data, and etcd is running or can start. "
            "It could elect a member that is behind, which would discard committed writes.",
            _advise(facts, "Before you start any other member or host yourself"),
        )
        for facts in voters
        if not stays_stopped(facts)
    ]


def stale_member_problems(stale: Iterable[HostFacts]) -> list[Problem]:
    """Return the hosts of removed members on which etcd is running or can start."""
    return [
        Problem(
            "stale-member-not-stopped",
            facts.name,
            "etcd is running or can start. With other removed members it could form the old quorum again.",
            _advise(facts, "Unless you can continue the recovery at once"),
        )
        for facts in stale
        if not stays_stopped(facts)
    ]
