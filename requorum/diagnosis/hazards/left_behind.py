"""Data that a serving member has left behind, because it started on another, empty directory.

Invariant: the advice deletes nothing and leaves the old data where it is. A recovery judges the data before etcd starts.
"""

from __future__ import annotations

from collections.abc import Iterable
from shlex import quote

from requorum import invocation
from requorum.diagnosis.assessment.origins import revision_of
from requorum.diagnosis.hazards.misplaced_data import is_intact_own_copy
from requorum.diagnosis.wording import command, lines
from requorum.facts.host import HostFacts
from requorum.facts.machine.nearby_data import NearbyData
from requorum.facts.machine.system import COPY_PREFIX
from requorum.problems import Problem


def find_data_left_behind(hosts: Iterable[HostFacts]) -> list[Problem]:
    """Return the members of an empty cluster whose hosts still have their earlier data."""
    return [
        Problem("data-left-behind", facts.name, _describe(facts), _advise_return(facts))
        for facts in hosts
        if facts.left_behind
    ]


def describe_data_left_behind(hosts: Iterable[HostFacts]) -> list[str]:
    """Return warnings for a cluster that has been written to. A deliberate restore leaves such data too."""
    advice = f"If keys are missing, see `{invocation.subcommand('explain data-left-behind')}`."
    return [f"{facts.name}: {_describe(facts)} {advice}" for facts in hosts if facts.left_behind]


def _describe(facts: HostFacts) -> str:
    revision = revision_of(facts)
    store = f"revision {revision}" if revision > 1 else "an empty store"
    copies = " and ".join(f"{copy.folder} (revision {copy.data.revision})" for copy in facts.left_behind)
    return f"etcd serves {store} from {facts.conf.data_dir}, but there is more data in {copies}."


def _extent(copy: NearbyData) -> tuple[int, tuple[int, int]]:
    return copy.data.revision or 0, copy.data.last or (0, 0)


def _advise_return(facts: HostFacts) -> str:
    newest = max(facts.left_behind, key=_extent)
    keep_empty = "If the cluster is meant to be empty, write any key to it instead."
    if facts.conf.own_wal_dir or not is_intact_own_copy(facts, newest.data):
        return lines(
            f"Copying {newest.folder} back is not enough to start this member.",
            "If `data-dir` or `wal-dir` was changed, stop etcd on every host, put the old values back, and rerun.",
            f"Otherwise, `{invocation.subcommand('salvage')}` can make a snapshot from those files.",
            keep_empty,
        )
    # This name tells the next run that the data is a copy, which may be an old one.
    _, last_index = newest.data.last or (0, 0)
    aside = f"{COPY_PREFIX}{last_index}-manual"
    steps = (
        f"cd {quote(facts.conf.data_dir)}",
        f"cp -aT {quote(newest.folder)} member.copy",
        f"mv -T member {aside}",
        "mv -T member.copy member",
    )
    return lines(
        "To return to that data, first stop etcd on every host of the cluster:",
        command(facts.advisor.keep_stopped_command(facts)),
        "When all have stopped, copy the data into place on each host. This deletes nothing:",
        command(" && ".join(steps)),
        "Then let Requorum start the members:",
        command(invocation.command("recovery")),
        keep_empty,
    )
