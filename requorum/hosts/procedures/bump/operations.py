"""Force the survivor, or bump its revision, on a copy of its data. `hosts.facts.bump` describes the stages."""

from requorum.etcd.bump import DatabaseBump
from requorum.etcd.restore import Restore
from requorum.etcd.storage.wal.log import Log
from requorum.hosts.diagnosis.preflight.capacity import database_bytes, seconds_to_load
from requorum.hosts.facts.bump import Purpose, aside_id, bump_stage, is_swapping, staged_purpose, staging_id
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.restore import Stage, stage_of, staging_directory
from requorum.hosts.operations.etcd import move_member_aside
from requorum.hosts.procedures.bump.changes import Force, StageBump
from requorum.hosts.procedures.restore.changes import DiscardRestored, InstallRestored, RemoveStaging
from requorum.hosts.procedures.restore.operations import separate_wal_dir, stage_file
from requorum.hosts.runtimes.registry import runtime_of
from requorum.run.change import Change

_SANDBOX = "/var/lib/requorum/bump-sandbox"
"""It contains etcd's log and no data, which stays in the staging directory."""


def stage(
    facts: HostFacts,
    recovery: str,
    bump: DatabaseBump | Restore | None,
    force: Force | None = None,
    report: str = "",
    log: Log | None = None,
) -> list[Change]:
    """Put a bumped or forced copy of the stopped member's data into the staging directory. The member's data is only read."""
    if isinstance(bump, Restore):
        database = f"{facts.conf.snap_dir}/db"
        return [stage_file(facts, bump, database, _staging(facts, recovery), database_bytes(facts), has_checksum=False)]
    return [stage_database(facts, recovery, bump, force, report, log)]


def stage_database(
    facts: HostFacts, recovery: str, bump: DatabaseBump | None, force: Force | None, report: str, log: Log | None
) -> StageBump:
    """Return the change of `stage` for a copy that keeps the cluster's IDs."""
    return StageBump(
        facts.name,
        snap_dir=facts.conf.snap_dir,
        wal_dir=facts.conf.wal_dir,
        staging=_staging(facts, recovery, "bump" if bump else "force"),
        scratch=_SANDBOX,
        record=bump,
        name=facts.conf.name,
        client_urls=facts.conf.client_urls,
        version=facts.machine.etcd_version,
        user=facts.advisor.owner(facts),
        loading=seconds_to_load(facts),
        force=force,
        report=report,
        log=log,
    )


def stage_forced(facts: HostFacts, recovery: str, *, needs_login: bool) -> list[Change]:
    """Fence the stopped member, and stage a copy of its data that is forced without a bump."""
    force = Force(backup="", needs_login=needs_login, has_unapplied_writes=True, hashes=False)
    return [*runtime_of(facts).fence(facts), *discard_unused(facts), *stage(facts, recovery, None, force)]


def start_on_forced(facts: HostFacts, recovery: str) -> list[Change]:
    """Replace the data with the result of `stage_forced`, and start etcd."""
    return [*swap(facts, recovery, "force"), *start(facts)]


def staged_member_dir(facts: HostFacts, recovery: str, purpose: Purpose = "bump") -> str:
    """Return the `member` directory of the copy that `stage` makes."""
    return f"{_staging(facts, recovery, purpose)}.{Stage.STAGED.value}/member"


def swap(facts: HostFacts, recovery: str, purpose: Purpose = "bump") -> list[Change]:
    """Move the old data aside, and put the staged data in its place."""
    staging = _staging(facts, recovery, purpose)
    is_installed = stage_of(facts, staging_id(recovery, purpose)) is Stage.INSTALLED
    aside = [] if is_installed else move_member_aside(facts, aside_id(recovery, purpose))
    return [*aside, InstallRestored(facts.name, staging, separate_wal_dir(facts)), RemoveStaging(facts.name, staging)]


def settle(facts: HostFacts) -> list[Change]:
    """Make the data directory fit to start after an interrupted bump: finish the swap, or discard what was staged."""
    stage = bump_stage(facts)
    if facts.marker is None or stage is None:
        return []
    recovery = facts.marker.recovery
    purpose = staged_purpose(facts)
    if is_swapping(facts):
        return [*runtime_of(facts).fence(facts), *swap(facts, recovery, purpose)]
    removal = RemoveStaging if stage is Stage.INSTALLED else DiscardRestored
    return [removal(facts.name, _staging(facts, recovery, purpose))]


def discard(facts: HostFacts, recovery: str, purpose: Purpose = "bump") -> list[Change]:
    """Discard what was staged. Call this only before `swap`."""
    return [DiscardRestored(facts.name, _staging(facts, recovery, purpose))]


def discard_unused(facts: HostFacts) -> list[Change]:
    """Discard a copy that an earlier run has staged, if its swap never began."""
    is_unused = bump_stage(facts) in (Stage.PARTIAL, Stage.STAGED) and not is_swapping(facts)
    return discard(facts, facts.marker.recovery, staged_purpose(facts)) if facts.marker and is_unused else []


def cancel(facts: HostFacts, recovery: str) -> list[Change]:
    """Discard what was staged, and start etcd on its old data. Call this only before `swap`."""
    return [*discard(facts, recovery), *start(facts)]


def start(facts: HostFacts) -> list[Change]:
    """Lift the fence and start etcd."""
    runtime = runtime_of(facts)
    return [*runtime.unfence(facts), *runtime.start(facts, seconds_to_load(facts))]


def _staging(facts: HostFacts, recovery: str, purpose: Purpose = "bump") -> str:
    return staging_directory(facts, staging_id(recovery, purpose))
