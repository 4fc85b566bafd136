"""One member on two hosts, because its data was copied or an old copy was restored elsewhere.

Counted twice, one member would pass for a quorum, and the older copy could be mistaken for the member.
"""

from __future__ import annotations

from collections.abc import Sequence

from requorum.diagnosis.hazards.misplaced_data import set_aside_command
from requorum.diagnosis.verdict.lineage import own_id
from requorum.diagnosis.wording import RERUN, command, lines, names_of
from requorum.facts.host import HostFacts
from requorum.parsing.urls import THIS_MACHINE, host_of
from requorum.problems import Problem


def find_cloned_members(hosts: Sequence[HostFacts]) -> list[Problem]:
    """Return the members that appear on more than one of these hosts.

    This also matters with quorum, because a copy that is started writes its own name and URL into the member list.
    Data that an emptied host bootstrapped by itself is not a copy, since nothing was ever written to it.
    """
    if problems := _shared_client_urls(hosts):
        return problems
    by_id: dict[int, list[HostFacts]] = {}
    for facts in hosts:
        member_id = own_id(facts)
        if member_id is not None and not (facts.data is not None and facts.data.unwritten):
            by_id.setdefault(member_id, []).append(facts)
    return [_clone_problem(member_id, copies) for member_id, copies in by_id.items() if len(copies) > 1]


def _clone_problem(member_id: int, copies: Sequence[HostFacts]) -> Problem:
    names = " and ".join(facts.name for facts in copies)
    summary = lines(
        f"{names} have the data of the same member ({member_id:x}). One is a copy or an old backup of the other.",
        *(f"{facts.name}: {_describe_position(facts)}" for facts in copies),
    )
    # Running every command would leave no member data at all: what is set aside is never considered again.
    remedy = lines(
        "Find out which host has the member's own data and which has the copy.",
        "Stop etcd on the host with the copy, and move its data aside. Delete nothing.",
        f"Never do this on {'both' if len(copies) == 2 else 'all'} hosts.",
        *(
            f"If the copy is on {f.name}, run there:\n{command(set_aside_command(f'{f.conf.data_dir}/member'))}"
            for f in copies
        ),
        RERUN,
    )
    return Problem("cloned-member", "", summary, remedy)


def _shared_client_urls(hosts: Sequence[HostFacts]) -> list[Problem]:
    """Return the hosts that advertise the same first client URL, such as that of a load balancer."""
    by_url: dict[str, list[HostFacts]] = {}
    for facts in hosts:
        for url in facts.conf.client_urls[:1]:
            if host_of(url) not in THIS_MACHINE:
                by_url.setdefault(url, []).append(facts)
    return [
        Problem(
            "shared-client-url",
            "",
            f"{names_of(sharing)} advertise the same client URL, {url}. It is not known which member responds there.",
            lines(
                f"On {names_of(sharing)}, edit {sharing[0].conf.locate('advertise-client-urls')}.",
                f"Before {url}, add a URL that leads to that host alone, followed by a comma.",
                "The host's certificate must be valid for that URL.",
                f"Do not restart etcd. {RERUN}",
            ),
        )
        for url, sharing in by_url.items()
        if len(sharing) > 1
    ]


def _describe_position(facts: HostFacts) -> str:
    data = facts.data
    if data is None or data.last is None:
        return "It responds." if facts.api.status is not None else "The end of its WAL cannot be read."
    return f"Its WAL ends at entry {data.last[1]} of term {data.last[0]}. Its database is at revision {data.revision}."
