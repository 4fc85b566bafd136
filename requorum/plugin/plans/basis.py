"""Describe a run in the terms of a plan file: the state of the cluster, and the simulated changes."""

from __future__ import annotations

import hashlib
import shlex
from collections.abc import Iterable, Sequence

from requorum.audit.journal.records import ChangeEnded, Planned, PlannedStep, Record
from requorum.audit.plan_file import RECOVERY, REPORTS, Basis, PlannedChange, stable_text
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.verdict.diagnose import Verdict
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.registry import Procedures
from requorum.hosts.recovery.run import Run
from requorum.plugin.cluster import cluster_of
from requorum.plugin.site.collection import SiteCollection
from requorum.run.base_run import BaseRun

MEMBER, FENCED, REJOINS, STALE = "member", "fenced", "rejoins", "stale data"
"""Roles in a plan file."""


def basis_of(run: Run, site_files: dict[str, str]) -> Basis:
    """Return what the run's plan depends on. Raises RemoteError."""
    diagnosis = run.current_diagnosis
    survivor = run.reached.get(diagnosis.survivor)
    is_forced = diagnosis.verdict is Verdict.LOST
    last = survivor.data.last if is_forced and survivor and survivor.data else None
    procedure = Procedures(run).leading
    return Basis(
        verdict=diagnosis.verdict.value,
        survivor=procedure.survivor,
        data_loss=diagnosis.possible_loss.stable_lines,
        roles={name: _roles_of(name, run) for name in run.inventory.all_names},
        cluster_id=_cluster_id(survivor) if survivor else "",
        members=list(member_lines(survivor)) if survivor else [],
        removals=sorted(member.hex_id for member in diagnosis.removals),
        last_wal_index=last[1] if last else 0,
        finished_recoveries=[*_final_snapshots(run, survivor.name), *_restore_record(survivor)] if survivor else [],
        site_files=site_files,
        snapshot=procedure.snapshot_hash,
        decisions=list(run.inventory.decisions.flags),
    )


def _roles_of(name: str, run: Run) -> list[str]:
    diagnosis = run.current_diagnosis
    hosts: dict[str, Iterable[str]] = {
        **{role: names for one in Procedures(run).active for role, names in one.plan_roles().items()},
        MEMBER: diagnosis.members,
        STALE: diagnosis.stale_members,
        FENCED: diagnosis.others,
        REJOINS: diagnosis.joiners,
        "stays out": diagnosis.missing,
        "client only": run.client_hosts,
        "unreachable": run.all_hosts.keys() - run.all_reached.keys(),
    }
    return [role for role, names in hosts.items() if name in names]


def _cluster_id(facts: HostFacts) -> str:
    number = facts.api.members.cluster_id if facts.api.members else facts.data.cluster_id if facts.data else None
    return f"{number:x}" if number else ""


def _final_snapshots(run: Run, host: str) -> list[str]:
    """Return the names of the snapshots that recoveries have saved as their last backup. They outlast the markers."""
    directory = shlex.quote(str(run.inventory.backup.directory))
    command = f"cd {directory} 2>/dev/null && ls -d etcd-snapshot-after-* 2>/dev/null; true"
    return run.remotes[host].run(command).stdout.split()


def _restore_record(facts: HostFacts) -> list[str]:
    """Return what shows that a restore has finished on a host. A restore saves no final snapshot."""
    return [f"record of restore {facts.restored_by.recovery}"] if facts.restored_by else []


def hash_site_files(sites: SiteCollection | None) -> dict[str, str]:
    """Return the hash of each Python file in the sites' runbook/, and of their conftest.py."""
    return {
        f"{site.label}/{file.relative_to(site.root)}": hashlib.sha256(file.read_bytes()).hexdigest()
        for site in (sites.sites if sites else ())
        for file in sorted([*site.root.glob("conftest.py"), *site.root.glob("runbook/**/*.py")])
        if file.is_file() and not any(part.startswith(".") for part in file.relative_to(site.root).parts)
    }


def placeholders_of(run: BaseRun) -> tuple[tuple[str, str], ...]:
    """Return the names and paths that depend on the run or its control node, each with what a plan has in its place."""
    inventory = run.inventory
    paths = {f"{run.folder}/": "", str(run.folder.parent): REPORTS}
    paths |= {f"{root}/": f"<site steps>/{root.name}/" for root in inventory.steps}
    if inventory.ansible_inventory:
        file = inventory.ansible_inventory
        paths |= dict.fromkeys((str(file), str(file.resolve())), "<Ansible inventory>")
    own = cluster_of(run).procedures.leading.placeholders()
    return (*sorted(paths.items(), key=lambda pair: -len(pair[0])), *own, (run.recovery, RECOVERY))


def simulated_changes(records: Iterable[Record], placeholders: Sequence[tuple[str, str]]) -> list[PlannedChange]:
    steps: dict[str, PlannedStep] = {}
    changes = []
    for record in records:
        if isinstance(record, Planned):
            steps = {step.step: step for step in record.steps}
        elif isinstance(record, ChangeEnded):
            step, lines = steps[record.step], stable_text(record.shown, placeholders).split("\n")
            changes.append(PlannedChange(str(step.number), step.title, record.step, record.host, lines))
    return changes
