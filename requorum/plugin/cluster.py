"""The interface through which the plugin reaches the cluster of a run: on hosts, in a StatefulSet, or in k3s."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from pkgutil import resolve_name
from typing import Any, ClassVar, Generic

import pytest

from requorum.audit.journal.records import Mode, StoreMeasured
from requorum.audit.plan_file import Basis
from requorum.common.request import Request
from requorum.common.text import plural
from requorum.inventory import Inventory
from requorum.plugin.deployments import IMPLEMENTATIONS
from requorum.plugin.output.screen import Write
from requorum.plugin.steps.definition import SiteRoles, Step
from requorum.plugin.steps.failure import Failure
from requorum.remote.errors import AdvisedError
from requorum.run.base_run import BaseRun
from requorum.run.description import Descriptions, SomeRun_co
from requorum.run.diagnosis import Diagnosis
lazy from requorum.run.cluster_status import ClusterStatus


@dataclass(frozen=True)
class Console:
    """How the controller talks to the operator."""

    config: pytest.Config
    write: Write
    status: Callable[[str], None]
    """Shows a line until the next call replaces it."""


class ManagedCluster(ABC, Generic[SomeRun_co]):
    """A view of a run. It has no state of its own."""

    steps_folder: ClassVar[str]
    """Where its steps are, relative to runbook/ and to checks/."""
    host_type: ClassVar[type[Any]]
    """The class of the `host` fixture, which is made from the run and a name."""
    site_roles: ClassVar[SiteRoles | None] = None
    """None if a site cannot add steps to this kind of cluster."""

    def __init__(self, run: SomeRun_co) -> None:
        self.run = run

    @classmethod
    @abstractmethod
    def create_run(cls, mode: Mode, request: Request, inventory: Inventory, reports: Path) -> SomeRun_co:
        """Return a new run. Raises OSError, and UsageError for an option that does not apply."""

    # Survey and lock

    @abstractmethod
    def examine(self, console: Console, *, may_change: bool) -> None:
        """Survey the cluster, store the diagnosis on the run, and journal both. Raises RemoteError."""

    @abstractmethod
    def examine_again(self, *, is_stale: bool) -> None:
        """After the confirmation, repeat the survey if it is stale or another run may have acted. Raises RemoteError."""

    @abstractmethod
    def diagnose_at_end(self) -> Diagnosis:
        """Return the diagnosis of a new survey, without storing it. Raises RemoteError."""

    @abstractmethod
    def measure(self, member: str) -> StoreMeasured | None:
        """Return the size of a serving member's store at the end of the run; None if the member does not answer."""

    @abstractmethod
    def lock_holders(self) -> dict[str, list[str]]:
        """Return what other runs have locked, by a description of the run."""

    @abstractmethod
    def require_unlocked(self, console: Console) -> None:
        """Raise LockedError if another run is in progress, unless `--break-lock` names it."""

    @abstractmethod
    def lock(self) -> None:
        """Lock the cluster until the run is closed. Raises LockedError and RemoteError."""

    # What the survey has found

    @property
    @abstractmethod
    def procedures(self) -> Descriptions:
        """What the run does, in words."""

    def describe_targets(self, hosts: set[str]) -> str:
        """Return what a plan acts on, given the hosts of its changes."""
        return plural(len(hosts), "host")

    @abstractmethod
    def list_members(self) -> Sequence[Sequence[str]]:
        """Return a heading and one row for each member, which begins with the name of its host."""

    @abstractmethod
    def has_serving_member(self) -> bool:
        """Return whether any member served a linearizable read in the survey."""

    def last_indexes(self) -> dict[str, int]:
        """Return the index of each member's last Raft entry, as far as the survey has read it."""
        return {}

    @abstractmethod
    def versions(self) -> dict[str, list[str]]:
        """Return the members that have each version of etcd."""

    @abstractmethod
    def status(self) -> ClusterStatus:
        """Return the figures for `check --json` and for metrics."""

    @abstractmethod
    def plan_basis(self, site_files: dict[str, str]) -> Basis:
        """Return what a plan depends on, given the hash of each file of the site steps. Raises RemoteError."""

    @abstractmethod
    def plan_in_force(self) -> str:
        """Return the hash of the plan under which the unfinished recovery runs; empty if there is none."""

    @abstractmethod
    def describe_awaited(self, final: Diagnosis, missing: Sequence[str]) -> list[str]:
        """Return what the members that are missing at the end are waiting for."""

    # Steps

    @abstractmethod
    def targets(self, step: Step) -> Sequence[object]:
        """Return the names of the hosts on which a step runs, as pytest's parameters."""

    @abstractmethod
    def is_later(self, step: Step, host: str) -> bool:
        """Return whether a host has to wait for the step's other hosts."""

    @abstractmethod
    def explain(self, failure: Failure, *, with_log: bool) -> Failure:
        """Return a failure with any causes that can be found for it."""


def implementation_for(inventory: Inventory) -> type[ManagedCluster[BaseRun]]:
    implementation: type[ManagedCluster[BaseRun]] = resolve_name(IMPLEMENTATIONS[inventory.kind])
    return implementation


def cluster_of(run: BaseRun) -> ManagedCluster[BaseRun]:
    """Return the cluster of a run."""
    return implementation_for(run.inventory)(run)


class EarlyChangeError(AdvisedError):
    """A change that comes before the steps has failed on some host."""
