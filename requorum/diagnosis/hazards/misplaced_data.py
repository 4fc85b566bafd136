"""Data on a host whose member has none where it is looked for: it may be the member's, and hold the most. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import PurePosixPath

from requorum.etcd.config.env_file import PATH
from requorum.facts.host import HostFacts
from requorum.facts.nearby_data import SECONDS
from requorum.inventory import Inventory

SET_ASIDE = "openshift-backup-"
"""How names begin of what nobody looks for any more: the chapter's own, Requorum's, and what an operator sets aside."""

_CUT = f"the folders around its data directory were not looked through within {SECONDS} s"


def set_aside_command(path: str) -> str:
    """What moves a folder out of the way for good: it is renamed where it is, and never taken for a member's data again.

    What was set aside there before gets a number behind its name: mv would not replace it, nor is it to be lost.
    """
    at = PurePosixPath(path)
    return f"mv --backup=numbered -T {at} {at.with_name(SET_ASIDE + at.name)}"


def is_empty_host(facts: HostFacts) -> bool:
    """No member answers, and none has left a log: there is none, or an emptied host's etcd has made one when it started."""
    return not facts.api.is_healthy and (not facts.has_data or (facts.data is not None and facts.data.unwritten))


def describe_other_data(facts: HostFacts) -> str:
    """What lies on a bare host all the same, as words behind others; empty where nothing does."""
    near, revision = facts.machine.near_by, facts.db_only_revision
    return f"; its database is at revision {revision}" * bool(revision) + (
        f"; data of etcd lies in {', '.join(near)}" if near else f"; {_CUT}" * facts.machine.near_cut
    )


def misplaced_data_advice(
    hosts: Iterable[HostFacts], inventory: Inventory, revision: int, most: int = 0
) -> tuple[str, ...]:
    """What to do about bare hosts on which something lies that may hold more than `revision`.

    That is the highest one of a database beside a log; `most` is where such logs can lead, which nobody has applied yet.
    None where the operator has given the member up. A database alone holds no more than its own revision; what an emptied
    host makes when it starts has the first.
    """
    ways = []
    for facts in hosts:
        found = _ways(facts, revision, most) if not inventory.host(facts.name).lost else ""
        if found:
            ways.append(
                f"{facts.name}: {found}; or give the member up: `{facts.name}: {{…, lost: true}}`: what only that data holds "
                "is lost then"
            )
    return tuple(ways)


def describe_uninspected(hosts: Iterable[HostFacts], inventory: Inventory, revision: int) -> str:
    """What the operator has given up unseen, as words behind those of the loss; empty where there is nothing."""
    return "".join(
        f"; what lies on {facts.name} was not looked at, since it is declared lost{describe_other_data(facts)}"
        for facts in hosts
        if inventory.host(facts.name).lost and _ways(facts, revision)
    )


def _ways(facts: HostFacts, revision: int, most: int = 0) -> str:
    if not is_empty_host(facts):
        return ""
    if facts.machine.near_by:
        return _put_back(facts, facts.machine.near_by)
    if facts.db_only_revision > revision:
        beyond = f", and no database beside a log is beyond {revision}" * bool(revision)
        beyond += f" (with the entries that only the logs hold yet: {most} at most)" * (most > revision)
        return (
            f"its database is at revision {facts.db_only_revision}{beyond}: find its log, and put it back into "
            f"{facts.conf.wal_dir}; if that is gone for good, and the database is to count, keep it, and restore the cluster "
            "by hand from member/snap/db (ETCDCTL_API=3 etcdctl snapshot restore --skip-hash-check)"
        )
    if facts.machine.near_cut:
        return (
            f"{_CUT}, and may hold its data, moved aside: run the same command again, what was read once is read faster"
        )
    return ""


def _put_back(facts: HostFacts, near: tuple[str, ...]) -> str:
    """How data becomes the member's again, and how it is put out of the way; of several the first is the example."""
    data_dir, found = PurePosixPath(facts.conf.data_dir), PurePosixPath(near[0])
    place, first = data_dir / "member", ""
    if found == place / "wal":
        return (
            f"a log lies in {found}, and none in {facts.conf.wal_dir}, where {PATH} says: if it is this member's, write "
            f"ETCD_WAL_DIR={found} there before etcd starts, and run the same command again"
        )
    if not facts.machine.data_there and found.name == "member":
        found, place = found.parent, data_dir
    elif "member" in facts.machine.data_entries:
        # Typed twice, it must not set aside what it has put back.
        first = f"test -d {found} && {set_aside_command(str(place))} && "
        if found.is_relative_to(place):
            found = place.with_name(SET_ASIDE + place.name) / found.relative_to(place)
    written = " that was ever written to" * facts.has_data
    conf = f", or ETCD_DATA_DIR={found.parent} in {PATH}" if found.name == "member" else ""
    return (
        f"data of etcd lies in {', '.join(near)}, and none{written} where {PATH} says: if it is this member's, and the newest, "
        f"stop etcd and put it back (`{first}mv -T {found} {place}`{conf}), and run the same command again; if it is of no "
        f"use, move it out of the way (`{'; '.join(map(set_aside_command, near))}`)"
    )
