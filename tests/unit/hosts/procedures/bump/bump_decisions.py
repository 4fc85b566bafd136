"""Decide on a revision bump for a survivor."""

from dataclasses import replace
from pathlib import Path
from typing import Any

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.bump.rules import add_forced_bump
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import recovery_marker, survey

RECOVERY = recovery_marker().recovery
NOW = "2027-01-01T00:00:00Z"
CLOCK = 3_153_600_000_000
"""The revision to which a bump leads at `NOW`, apart from the last five digits."""
STAGING = f"openshift-backup-restore-{RECOVERY}-bump"


def current(facts: HostFacts, **machine: Any) -> HostFacts:
    """Return a host with etcd 3.5.16, whose WAL, if it has one, shows Kubernetes."""
    found = replace(facts.machine, etcd_version="3.5.16", etcdctl_version="3.5.16", **machine)
    return replace(facts, machine=found, data=facts.data and replace(facts.data, is_kubernetes=True))


def decided(tmp_path: Path, given: Inventory, *hosts: HostFacts | UnreachableHost, **etcd: Any) -> Run:
    given = replace(given, etcd=replace(given.etcd, **etcd))
    run = Run("recovery", given, tmp_path, RECOVERY, "ada@desk", 1, (), survey(*hosts), recovery=RECOVERY, since=NOW)
    run.diagnosis = diagnose(given, run.survey)
    run.diagnosis = add_forced_bump(run)
    return run
