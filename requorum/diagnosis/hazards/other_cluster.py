"""A cluster that emptied hosts have bootstrapped by themselves, next to the data of the original one.

Invariant: a host counts as part of such a cluster only if its own WAL shows that it bootstrapped without data, later
than the original cluster began, and that the two histories differ. `survivor` and `accept_loss` alone never discard a
host's data, so they are harmless if they were left in the inventory.

Once the operator has accepted the loss, those hosts are diagnosed as if they were still empty, and every other rule applies.
There is no loss to accept if their WALs contain only what an empty Kubernetes control plane writes by itself.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from requorum.decisions import Decisions
from requorum.diagnosis.hazards.misplaced_data import move_aside_steps
from requorum.diagnosis.hazards.rejoined_voter import NO_DATA, as_if_empty
from requorum.diagnosis.keep_stopped import keep_stopped_command
from requorum.diagnosis.restore.records import find_restored_cluster, find_superseded
from requorum.diagnosis.verdict.lineage import first_difference
from requorum.diagnosis.verdict.survivor import candidates
from requorum.diagnosis.verdict.unreachable import Survey, reached_hosts
from requorum.diagnosis.wording import (
    RERUN,
    acceptance,
    command,
    lines,
    member_names,
    names_of,
    rerun_with,
    restore_command,
)
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts.bump import is_bumped
from requorum.facts.host import HostFacts
from requorum.facts.marker import urls_of
from requorum.inventory import Inventory
from requorum.problems import Problem


@dataclass(frozen=True)
class OtherCluster:
    """The hosts that have bootstrapped again, and those that have the original data."""

    hosts: tuple[HostFacts, ...]
    originals: tuple[HostFacts, ...]
    survivor: HostFacts
    """The original that the inventory names, or else the one with the most data."""
    is_loss_accepted: bool
    """The inventory names that survivor and accepts the loss."""
    accepted_by: str = ""
    """The key or flag with which it does so."""

    @property
    def is_bare(self) -> bool:
        """Whether it contains nothing but what Kubernetes creates by itself."""
        return all(map(_is_bare, self.hosts))

    @property
    def is_accepted(self) -> bool:
        """Whether a recovery may give it up."""
        return self.is_loss_accepted or (self.is_bare and not self.entangled)

    @property
    def is_serving(self) -> bool:
        """Whether one of its members responds to a linearizable read."""
        return any(facts.api.is_healthy for facts in self.hosts)

    @property
    def is_written(self) -> bool:
        """Whether a client has written to it."""
        return any(data is not None and not data.unwritten for data in (facts.on_disk for facts in self.hosts))

    @property
    def entangled(self) -> tuple[HostFacts, ...]:
        """The originals that have quorum only together with its members. Raft mistakes them for one cluster."""
        peers = {
            m.id for f in self.hosts if f.api.is_healthy and f.api.members is not None for m in f.api.members.members
        }
        healthy = [facts for facts in self.originals if facts.api.is_healthy]
        return tuple(
            facts
            for facts in healthy
            if facts.api.members is not None and len(healthy) < facts.api.members.quorum
            if facts.on_disk is not None and facts.on_disk.node_id in peers
        )

    @property
    def exposed(self) -> tuple[HostFacts, ...]:
        """The originals that are running without a quorum of their own. Its leader can send them its entries."""
        running = [facts for facts in self.originals if facts.unit.is_running or facts.processes]
        return tuple(f for f in running if self.is_serving and (not f.api.is_healthy or f in self.entangled))

    @property
    def loss(self) -> str:
        """What a recovery leaves behind. It contains no counts, since they change while clients write."""
        if not self.is_loss_accepted:
            return (
                f"The other cluster on {names_of(self.hosts)} is discarded. No user has written to it. "
                "Its data is backed up and moved aside."
            )
        mixed = names_of(self.entangled)
        return lines(
            f"Whatever was written to the other cluster on {names_of(self.hosts)} is lost, as {self.accepted_by} allows. "
            "It stays in their backups.",
            f"{mixed} is serving together with that cluster, and keeps what it has received from it." if mixed else "",
        )

    def describe(self) -> tuple[str, ...]:
        """Return what it contains, without keys or values. Hosts that have bootstrapped separately get a line each."""
        groups: dict[tuple[int | None, frozenset[int]], list[HostFacts]] = {}
        for facts in self.hosts:
            if (data := facts.on_disk) is not None:
                groups.setdefault((data.cluster_id, frozenset(m.id for m in data.members)), []).append(facts)
        return tuple(map(self._describe_group, groups.values()))

    def _describe_group(self, hosts: Sequence[HostFacts]) -> str:
        newest = max(hosts, key=_revision)
        data, original = newest.on_disk or NO_DATA, self.survivor.on_disk or NO_DATA
        ids = "the old cluster ID" if data.cluster_id == original.cluster_id else "a new cluster ID"
        state = "is serving" if any(facts.api.is_healthy for facts in hosts) else "is not serving"
        keys = "unknown" if newest.key_count is None else newest.key_count
        return lines(
            f"{names_of(hosts)} bootstrapped another cluster without data, under {ids}. It {state}.",
            f"Members: {member_names(data.members)}. Revision: {_revision(newest)}. Keys: {keys}.",
            "It contains only what Kubernetes creates by itself." if all(map(_is_bare, hosts)) else "",
            f"A user may have written to it: {', '.join(data.user_keys)}."
            if data.is_kubernetes and data.user_keys
            else "",
            f"The original cluster's data on {self.survivor.name} is at revision {_revision(self.survivor)}.",
        )

    def problem(self) -> Problem:
        """Return the refusal, with the flags that settle it."""
        name, originals = self.survivor.name, names_of(self.originals)
        flags = Decisions(survivor=name, accept_loss=True)
        remedy = lines(
            "Do not start or restart etcd on any host. The other cluster's leader could overwrite the original data.",
            *(f"Stop etcd on {f.name} now:\n{command(keep_stopped_command(f))}" for f in self.exposed),
            f"To recover from {name}, {rerun_with(flags)}.",
            f"Requorum then fences {names_of(self.hosts)} and backs up the data there. It is not merged.",
            f"To keep the other cluster and discard the original data instead, stop etcd on {originals}.",
            move_aside_steps(self.originals),
            RERUN,
        )
        return Problem("other-cluster-bootstrapped", "", lines(*self.describe()), remedy, flags)

    def incomplete(self, serving: Sequence[str]) -> Problem:
        """Return the refusal for a quorum on hosts that are neither known to belong to it, nor include the survivor."""
        names = ", ".join(serving)
        summary = f"The quorum on {names} does not include {self.survivor.name}, and may be part of the other cluster."
        remedy = lines(
            "Rerun. The data of a busy member cannot always be read.",
            f"If this repeats, find out which cluster {names} belongs to. If it is the other one, stop etcd there.",
            f"If it is the original one, name one of these hosts with `--survivor`. {RERUN}",
        )
        return Problem("other-cluster-bootstrapped", "", summary, remedy)

    def disregarded_in(self, survey: Survey) -> Survey:
        """Return the survey as it would be if these hosts had stayed empty."""
        return as_if_empty(survey, self.hosts, self.entangled)


def find_other_cluster(inventory: Inventory, survey: Survey) -> OtherCluster | None:
    """Return the cluster that emptied hosts have bootstrapped; None if the facts show none."""
    superseded, named = find_superseded(reached_hosts(survey)), inventory.etcd.survivor
    reached = [facts for facts in reached_hosts(survey) if facts.name not in superseded]
    found = {facts.name: others for facts in reached if (others := bootstrapped_since(facts, reached))}
    younger = {facts.name for others in found.values() for facts in others}
    originals = tuple(facts for facts in reached if facts.name in found.keys() - younger)
    ranked = candidates([replace(f, data=f.on_disk) for f in originals], keep_tail=inventory.etcd.keep_tail)
    if not ranked:
        return _find_next_to_restored_data(reached_hosts(survey))
    best = min(ranked, key=lambda c: (c.name != named, bool(c.refusal))).name
    survivor = next(facts for facts in originals if facts.name == best)
    return OtherCluster(
        found[best], originals, survivor, best == named and inventory.etcd.accept_loss, acceptance(inventory)
    )


def _find_next_to_restored_data(reached: Sequence[HostFacts]) -> OtherCluster | None:
    """Return an empty control plane next to bumped or restored data, whose new WAL has no history to compare with."""
    restored = find_restored_cluster(reached)
    originals = tuple(filter(is_bumped, reached)) or (restored.hosts if restored else ())
    empty = tuple(facts for facts in reached if facts not in originals and _is_empty_control_plane(facts))
    return OtherCluster(empty, originals, originals[0], is_loss_accepted=False) if empty and originals else None


def without_other_cluster(inventory: Inventory, survey: Survey) -> Survey:
    """Return the survey on which a recovery acts: without the other cluster, if that may be discarded."""
    other = find_other_cluster(inventory, survey)
    return other.disregarded_in(survey) if other is not None and other.is_accepted else survey


def bootstrapped_since(original: HostFacts, reached: Sequence[HostFacts]) -> tuple[HostFacts, ...]:
    """Return the hosts of `original`'s cluster that have since lost their data and bootstrapped a cluster again."""
    old = original.on_disk
    if old is None or old.error or old.unwritten or not old.first_start:
        return ()
    return tuple(
        facts
        for facts in reached
        if (new := facts.on_disk) is not None and facts is not original and is_founder(new)
        if _began_later(facts, new, original, old) and _has_other_history(facts, new, original, old)
    )


def is_founder(data: DataDir) -> bool:
    """Return whether a member took part in bootstrapping its cluster from nothing, according to its whole WAL.

    That excludes a member that joined later, and a restored snapshot, whose revision its entries cannot have produced.
    """
    if data.error or data.log is None or data.db is None or data.db.revision > data.log.last_index:
        return False
    return data.node_id in data.initial_members and not data.log.is_restored


def find_empty_control_plane(reached: Sequence[HostFacts]) -> list[Problem]:
    """Find a kubeadm node that has bootstrapped a cluster, when no host has the original data to compare it with.

    `kubeadm init` writes objects of its own, so a cluster without them was bootstrapped by etcd alone.
    """
    remedy = lines(
        "Do not use this cluster. Bring up a host that has the original data and rerun, or restore a snapshot:",
        restore_command("SNAPSHOT"),
    )
    summary = (
        "It lost its data and has bootstrapped an empty cluster, which contains only what Kubernetes creates by itself. "
        "No reached host is known to have the original data."
    )
    return [Problem("empty-control-plane", f.name, summary, remedy) for f in reached if _is_empty_control_plane(f)]


def _is_empty_control_plane(facts: HostFacts) -> bool:
    data = facts.on_disk
    return facts.advisor.implies_control_plane and data is not None and data.is_bare_control_plane and is_founder(data)


def _is_bare(facts: HostFacts) -> bool:
    """Return whether a host has the data of a control plane without any user's write, or of one that has yet to start."""
    data = facts.on_disk
    return data is not None and (data.is_bare_control_plane or (data.unwritten and facts.advisor.implies_control_plane))


def _began_later(facts: HostFacts, new: DataDir, original: HostFacts, old: DataDir) -> bool:
    """Compare the start times in the WALs. A cluster without users' writes needs no clock, which may be wrong after a boot."""
    if new.is_bare_control_plane != old.is_bare_control_plane and not new.unwritten:
        return new.is_bare_control_plane
    is_empty_quorum = new.unwritten and facts.api.is_healthy and not original.api.is_healthy
    return is_empty_quorum or new.first_start > old.first_start


def _has_other_history(facts: HostFacts, new: DataDir, original: HostFacts, old: DataDir) -> bool:
    if new.cluster_id != old.cluster_id:  # Its settings list other initial members, or it is an unrelated cluster.
        recorded = [line for marker in (original.own_marker, original.forced_by) if marker for line in marker.members]
        urls = {url for m in old.members for url in m.peer_urls} | {url for line in recorded for url in urls_of(line)}
        return bool(urls & set(facts.conf.peer_urls))
    if first_difference((facts, new), (original, old)) or original.name in facts.unrelated_to:
        return True
    if new.is_bare_control_plane and not new.samples.keys() & old.samples.keys():
        return True  # The original's WAL has moved on, and a member that had followed it would have users' writes.
    # The WALs have no index in common. A member of the same cluster could not serve without any of those entries.
    return new.unwritten and facts.api.is_healthy and not new.samples.keys() & old.samples.keys()


def _revision(facts: HostFacts) -> int:
    source = facts.api.status if facts.api.is_healthy and facts.api.status else facts.on_disk
    return (source.revision or 0) if source is not None else 0
