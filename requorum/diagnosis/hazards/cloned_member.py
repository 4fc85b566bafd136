"""One member on two hosts: somebody has copied its data, or restored an old copy elsewhere. Pure.

Counted twice it would make a quorum of one member; the one that lags behind would be taken for the member.
"""

from __future__ import annotations

from collections.abc import Sequence

from requorum.diagnosis.hazards.misplaced_data import set_aside_command
from requorum.diagnosis.lineage import own_id
from requorum.etcd.config.env_file import PATH
from requorum.facts.host import HostFacts
from requorum.parsing.urls import THIS_MACHINE, host_of


def find_cloned_members(hosts: Sequence[HostFacts]) -> tuple[list[str], list[str]]:
    """Which of these hosts have one and the same member, and what to do about it; empty where none do.

    Also beside a quorum: a copy that is started writes its own name and URL into the member list. What an emptied host
    founded by itself is no copy: nothing was ever written to it.
    """
    common = _asked_at_one_url(hosts)
    if common[0]:
        return common
    held: dict[int, list[HostFacts]] = {}
    for facts in hosts:
        number = own_id(facts)
        if number is not None and not (facts.data is not None and facts.data.unwritten):
            held.setdefault(number, []).append(facts)
    proof, advice = [], []
    for number, copies in held.items():
        if len(copies) < 2:
            continue
        names = " and ".join(facts.name for facts in copies)
        proof.append(
            f"{names} hold data of one member ({number:x}): one of them is a copy of the other, or an old backup"
        )
        proof += [f"{facts.name}: {_end(facts)}" for facts in copies]
        # Who typed each of them would have neither: what is set aside is never taken for a member's data again.
        places = "; or ".join(
            f"on {facts.name}: {set_aside_command(f'{facts.conf.data_dir}/member')}" for facts in copies
        )
        advice.append(
            f"find out which is the member's own, and where somebody put a copy; stop etcd on the host that has the copy, "
            f"move its data out of the way there alone, never on {'both' if len(copies) == 2 else 'all'} ({places}), and delete "
            "none of it; then run the same command again"
        )
    return proof, advice


def _asked_at_one_url(hosts: Sequence[HostFacts]) -> tuple[list[str], list[str]]:
    """Which hosts advertise one client URL first, a balancer's perhaps: any of their members may answer for any other."""
    at: dict[str, list[str]] = {}
    for facts in hosts:
        for url in facts.conf.client_urls[:1]:
            if host_of(url) not in THIS_MACHINE:
                at.setdefault(url, []).append(facts.name)
    common = {url: names for url, names in at.items() if len(names) > 1}
    proof = [
        f"{', '.join(names)} advertise one client URL, {url}: whose member answers there is not known"
        for url, names in common.items()
    ]
    advice = [
        f"on {', '.join(names)}: in {PATH}, write a URL that leads to this host alone, and that its certificate names, before "
        f"{url} in ETCD_ADVERTISE_CLIENT_URLS (with a comma between them); do not restart etcd for it; then run the same "
        "command again"
        for url, names in common.items()
    ]
    return proof, advice


def _end(facts: HostFacts) -> str:
    data = facts.data
    if data is None or data.last is None:
        return "it answers" if facts.api.status is not None else "where its log ends cannot be read"
    return f"its log ends in entry {data.last[1]} of term {data.last[0]}, its database at revision {data.revision}"
