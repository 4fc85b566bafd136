"""Compare the data that etcd uses with the other data on its host or volume. No I/O.

Invariant: the data that etcd uses is not assumed to be the right data. The operator decides if other data of the same
cluster has more writes, or if it names further members that may still have the rest of its history.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from requorum.common import invocation
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.wording import command, lines
from requorum.etcd.storage.backend import DbMember

UNWANTED: Final = "requorum-unwanted"
"""The file with which the operator marks a `member` directory. The searches skip it until its database changes again."""


@dataclass(frozen=True, slots=True)
class Store:
    """The data that etcd uses."""

    revision: int
    member_count: int
    raft_index: int = 0
    """0 if it is unknown."""
    has_restored_wal: bool = False

    @property
    def is_restored(self) -> bool:
        """Whether it has come from a snapshot. An entry adds at most one revision, and a restore begins a new WAL."""
        return self.has_restored_wal or 0 < self.raft_index < self.revision


@dataclass(frozen=True, slots=True)
class OtherMembers:
    """The members that other data names, and that the cluster in use lacks."""

    folder: str
    members: tuple[DbMember, ...]
    listening: tuple[str, ...] = ()
    """Those of their peer URLs that accept connections, although their hosts were not surveyed."""
    cut_off: tuple[DbMember, ...] = ()
    """Those that were not surveyed, and that a single member lacks although it has never removed them."""

    @property
    def peer_urls(self) -> list[str]:
        return [url for member in self.members for url in member.peer_urls]

    def describe(self) -> str:
        addresses = ", ".join(sorted(set(map(host_of, self.peer_urls))))
        return f"The data in {self.folder} also names members at {addresses}."


def has_more_writes(other_revision: int, store: Store) -> bool:
    """Return whether the operator has to choose between a store and other data that has writes which the store lacks."""
    if store.revision <= 1:
        return True  # An empty store never outweighs other data, even if that cannot be read.
    if store.is_restored and store.member_count > 1:
        return False  # Somebody has restored a whole cluster. That always leaves later writes behind.
    return other_revision > store.revision


def list_further_members(
    named: Sequence[DbMember], own_addresses: Collection[str], member_count: int
) -> tuple[DbMember, ...]:
    """Return the members of other data that are at none of the cluster's addresses, if that data names more members."""
    # Up to etcd 3.4, a restore leaves the earlier members in the database, at the same addresses.
    by_address = {}
    for member in named:
        if member.peer_urls:
            by_address[host_of(member.peer_urls[0])] = member
    if len(by_address) <= member_count:
        return ()
    known = {*own_addresses, *THIS_MACHINE}
    return tuple(member for member in by_address.values() if known.isdisjoint(map(host_of, member.peer_urls)))


def mark_unwanted_command(folders: Sequence[str]) -> str:
    """Return the command that records the decision against some data. It changes none of etcd's files."""
    marks = [f"{folder.removesuffix('/wal')}/{UNWANTED}" for folder in folders]
    return sh(t"touch {marks:words}")


def ask_about_other_members(host: str, address: str, others: OtherMembers, revision: int) -> Problem:
    """Return the refusal to adopt a cluster while the other members of its host's earlier cluster were not surveyed.

    `address` is that of the host, and `revision` that of the data that etcd uses.
    """
    finding = "This cluster has never removed them, so they may have newer data."
    if others.listening:
        finding = f"This cluster lacks them, and something is listening at {', '.join(others.listening)}."
    summary = f"etcd has revision {revision} here, but it may not be your cluster. {others.describe()} {finding}"
    remedy = lines(
        "Keep all data. Make those hosts reachable in the inventory, so that a plan can compare the two clusters.",
        "This writes such an inventory, if you add your SSH options:",
        command(invocation.subcommand(sh(t"init --from-host {address} -o all-members.yaml"))),
        f"Only if they are gone or no longer belong to this cluster, run `{mark_unwanted_command([others.folder])}` on {host}.",
    )
    return Problem("other-members-found", host, summary, remedy)
