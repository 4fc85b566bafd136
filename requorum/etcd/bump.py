"""Decide whether a recovery bumps the revision, and by how much. No I/O.

A recovery can take the revision back. A client that has seen a higher one then misses events without an error. A bump
raises the revision above any that a client has seen and marks it compacted, so that every client has to list again.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from requorum.common.problems import Problem
from requorum.common.wording import Lasting
from requorum.etcd.versions import capabilities

MARGIN = 1_000_000_000
"""How far the revision is raised above the highest known one. At 1,000 writes a second, this covers 11 days."""

_KUBERNETES_CLIENTS = (
    "the API servers, controller managers and schedulers, then every kubelet, kube-proxy, network plugin, operator "
    "and controller"
)
_OTHER_CLIENTS = "every client that watches etcd or caches its keys by revision"


class Reason(str, Enum):
    """Why the revision is not bumped."""

    NOTHING_LOST = "nothing-lost"
    DISABLED = "disabled"
    NOT_KUBERNETES = "not-kubernetes"
    OLD_TOOLS = "old-tools"
    V2_DATA = "v2-data"
    DATA_DIRECTORY = "data-directory"
    SECOND_CLUSTER = "second-cluster"
    EARLIER_RUN = "earlier-run"


@dataclass(frozen=True, slots=True)
class Bump:
    """The decision: an amount, or the reason why there is none."""

    amount: int = 0
    """How far the revision is raised; 0 for no bump."""
    reason: Reason | None = None
    """None if the revision is bumped."""
    explanation: str = ""
    """The reason, as a sentence."""
    is_kubernetes: bool = False
    problems: tuple[Problem, ...] = ()
    """Why `bump_revision: true` cannot be honoured. The recovery must then be refused."""

    @property
    def clients_to_restart(self) -> str:
        """The clients that may miss events until they are restarted, as a noun phrase; empty if there are none."""
        if self.amount or self.reason is Reason.NOTHING_LOST:
            return ""
        return _KUBERNETES_CLIENTS if self.is_kubernetes else _OTHER_CLIENTS

    @property
    def announcement(self) -> str:
        if self.amount:
            return f"The revision will be bumped by {self.amount:,} and marked compacted, so every watcher lists again."
        return f"The revision will not be bumped. {self.explanation}"

    @property
    def result(self) -> str:
        if self.amount:
            return f"The revision was bumped by {self.amount:,} and marked compacted, so every watcher lists again."
        text = f"The revision was not bumped. {self.explanation}"
        if self.clients_to_restart:
            text += f"\nClients that saw a higher revision miss events silently. Restart {self.clients_to_restart}."
        return text

    @property
    def task(self) -> str:
        """What the operator has to do for lack of a bump; empty if there is nothing."""
        if not self.clients_to_restart:
            return ""
        return Lasting(
            f"Restart {self.clients_to_restart}. Clients that saw a higher revision miss events silently.\n"
            f"The revision was not bumped. {self.explanation}"
        )


def restore_flags(amount: int) -> tuple[str, ...]:
    """Return the arguments with which `snapshot restore` bumps the revision; none if the amount is 0."""
    return ("--bump-revision", str(amount), "--mark-compacted") if amount else ()


def decide_bump(
    wanted: bool | None,
    *,
    is_kubernetes: bool,
    tools: Mapping[str, str],
    may_have_lost_writes: bool = True,
    loses_v2: bool = False,
    behind: int = 0,
    obstacles: Sequence[Problem] = (),
    absent_quorum: Sequence[str] = (),
) -> Bump:
    """Return whether to bump the revision.

    Args:
        wanted: The inventory's `etcd.bump_revision`; None for `auto`.
        is_kubernetes: The data belongs to Kubernetes.
        tools: The version of the program that runs `snapshot restore`, by host. It is empty where it is unknown.
            A bump that edits the database needs no such program.
        may_have_lost_writes: A client may have seen a revision that the recovered data lacks. True for every restore.
        loses_v2: The bump itself would lose v2 data. False for a restore, which loses it with or without a bump.
        behind: How far the recovered data is behind the highest revision that any member is known to have reached.
            It is added to the amount, because that member may have been bumped before.
        obstacles: Why the data directory cannot take a bumped copy next to the present data.
        absent_quorum: The unreached hosts that could form the old quorum, if the bump itself would make new IDs.
    """

    def skipped(reason: Reason, explanation: str, problems: tuple[Problem, ...] = ()) -> Bump:
        return Bump(0, reason, explanation, is_kubernetes, problems if wanted else ())

    if not wanted and not may_have_lost_writes:
        return skipped(Reason.NOTHING_LOST, "No acknowledged write is lost.")
    if wanted is False:
        return skipped(Reason.DISABLED, "The inventory sets `bump_revision: false`.")
    if wanted is None and not is_kubernetes:
        return skipped(Reason.NOT_KUBERNETES, "The data does not belong to Kubernetes.")
    if loses_v2:
        explanation = "On this host a bump has to restore a snapshot, which would lose the v2 data."
        return skipped(Reason.V2_DATA, explanation, (_refusal("", explanation, ""),))
    if old := {host: version for host, version in tools.items() if not capabilities(version).bumps_revision}:
        upgrade = "Install newer etcd tools on the host, and set `bin_dir` to their directory.\nOtherwise: "
        problems = tuple(_refusal(host, _describe_old_tools(version), upgrade) for host, version in old.items())
        return skipped(Reason.OLD_TOOLS, _describe_old_tools(next(iter(old.values()))), problems)
    if obstacles:
        problems = tuple(
            _refusal(obstacle.host, obstacle.summary, f"{obstacle.remedy}\nOtherwise: ") for obstacle in obstacles
        )
        return skipped(Reason.DATA_DIRECTORY, obstacles[0].headline, problems)
    if absent_quorum and not wanted:
        away = ", ".join(absent_quorum)
        explanation = f"On this host a bump makes new IDs, so {away} would form a second cluster if they returned."
        return skipped(Reason.SECOND_CLUSTER, explanation)
    return Bump(MARGIN + max(0, behind), is_kubernetes=is_kubernetes)


def _describe_old_tools(version: str) -> str:
    return f"A bump needs the tools of etcd 3.4.27, 3.5.10 or later; found {version or 'none, or an unknown version'}."


def _refusal(host: str, explanation: str, first_choice: str) -> Problem:
    return Problem(
        "bump-impossible",
        host,
        f"The inventory sets `bump_revision: true`, but the revision cannot be bumped. {explanation}",
        f"{first_choice}Set `bump_revision: auto` under `etcd:`, and restart the clients that the result lists.",
    )


@dataclass(frozen=True, slots=True)
class DatabaseBump:
    """A revision bump that edits the survivor's database, and so keeps the IDs. The field names are JSON keys."""

    cluster_id: int
    revision: int
    """The survivor's revision when the bump was decided."""
    bump: int
    """The amount by which the revision is raised."""
