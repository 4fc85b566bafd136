"""Describe the state of the hosts on which a plan depends."""

from collections.abc import Iterable

from requorum.audit.plan_file import Basis
from requorum.common.shell import sh
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.registry import Procedures
from requorum.hosts.recovery.run import Run
from requorum.run.roles import FENCED, MEMBER, REJOINS, STALE
from requorum.run.verdict import Verdict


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
        roles={name: _roles_of(name, run) for name in run.inventory.step_host_names},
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
        **{role: names for procedure in Procedures(run).active for role, names in procedure.plan_roles().items()},
        MEMBER: diagnosis.members,
        STALE: diagnosis.stale_members,
        FENCED: diagnosis.others,
        REJOINS: diagnosis.joiners,
        "stays out": diagnosis.missing,
        "client only": run.client_hosts,
        "unreachable": run.all_hosts.keys() - run.all_reached.keys(),
        **{f"group {group}": names for group, names in run.inventory.groups.items()},
    }
    return [role for role, names in hosts.items() if name in names]


def _cluster_id(facts: HostFacts) -> str:
    number = facts.api.members.cluster_id if facts.api.members else facts.data.cluster_id if facts.data else None
    return f"{number:x}" if number else ""


def _final_snapshots(run: Run, host: str) -> list[str]:
    """Return the names of the snapshots that recoveries have saved as their last backup. They outlast the markers."""
    directory = run.inventory.backup.directory
    command = sh(t"cd {directory} 2>/dev/null && ls -d etcd-snapshot-after-* 2>/dev/null; true")
    return run.remotes[host].run(command).stdout.split()


def _restore_record(facts: HostFacts) -> list[str]:
    """Return what shows that a restore has finished on a host. A restore saves no final snapshot."""
    return [f"record of restore {facts.restored_by.recovery}"] if facts.restored_by else []
