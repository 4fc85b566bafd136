"""Hosts on which etcd must stay stopped while the operator starts other members, and the commands for that."""

from __future__ import annotations

from collections.abc import Iterable

from requorum.diagnosis.preflight.start_failures import lacks_usable_data
from requorum.diagnosis.wording import command, lines
from requorum.facts.host import HostFacts
from requorum.problems import Problem


def stays_stopped(facts: HostFacts) -> bool:
    """Return whether etcd is stopped and will not start at boot, be it fenced by Requorum or disabled by hand."""
    unit = facts.unit
    if facts.processes or unit.is_running:
        return False
    if unit.fence_active or unit.masked or unit.load == "not-found":
        return True
    return facts.advisor.is_disabled(facts)


def keep_stopped_command(facts: HostFacts) -> str:
    """Return the shell command that stops etcd on a host and keeps it from starting at boot."""
    return facts.advisor.keep_stopped_command(facts)


def emptied_voter_problems(voters: Iterable[HostFacts]) -> list[Problem]:
    """Return the voters that have lost their data and could run when other members are started.

    Such a voter has forgotten what it acknowledged. It votes for the first member that starts, even one that lacks a
    committed write, and the resulting quorum overwrites that write.
    """
    return [
        Problem(
            "emptied-voter-not-stopped",
            facts.name,
            "It has no usable data, and etcd is running or can start. "
            "It could elect a member that is behind, which would discard committed writes.",
            lines("Before you start any other member, keep etcd stopped here:", command(keep_stopped_command(facts))),
        )
        for facts in voters
        if lacks_usable_data(facts) and not stays_stopped(facts)
    ]


def stale_member_problems(stale: Iterable[HostFacts]) -> list[Problem]:
    """Return the hosts of removed members on which etcd is running or can start."""
    return [
        Problem(
            "stale-member-not-stopped",
            facts.name,
            "etcd is running or can start. With other removed members it could form the old quorum again.",
            lines("Before anything else, keep etcd stopped here:", command(keep_stopped_command(facts))),
        )
        for facts in stale
        if not stays_stopped(facts)
    ]
