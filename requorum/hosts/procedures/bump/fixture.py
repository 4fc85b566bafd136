"""The bump as its steps see it. Changes nothing but a copy of the data."""

from requorum.audit.journal.records import Noted
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.bump import DatabaseBump
from requorum.etcd.restore import Restore
from requorum.etcd.storage.backend import read_compact_revision
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.errors import DataError
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.facts.bump import aside_id, has_v2_data, revision_of
from requorum.hosts.operations.etcd import aside_directory
from requorum.hosts.procedures.bump import early_copy
from requorum.hosts.procedures.bump.changes import Force, StageBump
from requorum.hosts.procedures.bump.operations import stage, stage_database, staged_member_dir
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.survivor_comparison import compare_with_database, forced_copy_path
from requorum.hosts.storage.member_data import predict_keys
from requorum.hosts.survey.comparisons.hashes import SMALL_BYTES
from requorum.remote import UnexpectedOutputError, harmless
from requorum.remote.probes.database import read_database
from requorum.run.change import Change


class BumpCheck:
    """The checks of the survivor's bump. Under `--plan`, etcd is not stopped, and those that need that read nothing."""

    advice = (
        "Fix what was found, then run the same command again.\n"
        "To finish without a bump, set `bump_revision: false` under `etcd:` in the inventory first."
    )

    def __init__(self, cluster: Cluster) -> None:
        if cluster.marker.any_bump is None:
            raise RuntimeError("this recovery does not bump the revision")
        self.record: DatabaseBump | Restore = cluster.marker.any_bump
        self._cluster, self._facts = cluster, cluster.survivor.surveyed
        self._remote = cluster.run.remotes[self._facts.name]
        self.old_data = f"{self._facts.conf.data_dir}/{aside_directory(aside_id(cluster.recovery))}"
        """The directory to which the data from before the bump is moved."""

    def stage_copy(self) -> list[Change]:
        """Return the changes that bump a copy of the stopped survivor's data."""
        cluster = self._cluster
        log = cluster.survivor.data.log if cluster.run.changes else None
        return stage(self._facts, cluster.recovery, self.record, report=forced_copy_path(cluster), log=log)

    def begin_forced_copy(self) -> bool:
        """Begin the work of `stage_forced_copy` in the background if that is worthwhile, and return whether it is."""
        run, data = self._cluster.run, self._facts.data
        if data is None or data.error or not early_copy.is_worthwhile(run, self._facts):
            return False
        commit = data.last_keepable_index if self._cluster.keeps_tail else data.last_committed
        early_copy.begin_copy(run, self._facts, self._stage_forced(data, commit))
        return True

    def stage_forced_copy(self) -> list[Change]:
        """Return the changes that force and bump a copy of the stopped survivor's data.

        If `begin_forced_copy` has begun such a copy, wait for it, and use it if it was made from this data.
        """
        run, data = self._cluster.run, self._cluster.survivor.data
        change = self._stage_forced(data, data.commit or 0)
        if early := run.resources.get(early_copy.EarlyCopy):
            try:
                return [early.adopt(self._remote, change, data)]
            except early_copy.UnusableCopyError as error:
                text = f"The copy that was begun in the background is made again: {error}."
                run.journal.add(Noted(run.step, self._facts.name, text, ""))
        return [change]

    def _stage_forced(self, data: DataDir, commit: int) -> StageBump:
        cluster, facts = self._cluster, self._facts
        if not isinstance(self.record, DatabaseBump):
            raise RuntimeError("a bump by `snapshot restore` has no forced copy")
        force = Force(
            str(cluster.backup.database(facts)),
            needs_login=cluster.run.auth_enabled,
            has_unapplied_writes=data.unapplied_writes != 0,
            hashes=facts.supports_hash and database_bytes(facts) > SMALL_BYTES,
            commit=commit,
        )
        return stage_database(facts, cluster.recovery, self.record, force, forced_copy_path(cluster), data.log)

    def check_nothing_lost(self) -> list[Problem]:
        """Return a problem if the stopped survivor has anything that the bump would lose, or apply at another revision."""
        if not self._cluster.run.changes:
            return []
        if isinstance(self.record, Restore) and self._facts.enables_v2 and has_v2_data(self._remote, self._facts):
            reason = "A client has written v2 data since the survey."
        else:
            reason = self._describe_unapplied_writes()
        summary = f"The revision was not bumped, because data would be lost. {reason}"
        return [Problem("bump-would-lose-data", self._facts.name, summary)] if reason else []

    def _describe_unapplied_writes(self) -> str:
        """Return how the database is behind the WAL, as after a kill; empty if it has every write."""
        data = self._cluster.survivor.data
        if data.error or data.log is None:
            return f"The data cannot be read: {data.description}."
        if data.unapplied_writes == 0:
            return ""
        try:  # Before 3.5, a write that changes nothing does not advance the consistent index.
            expected = predict_keys(self._remote, self._facts, data, data.log.last_index).revision
        except DataError as error:
            return f"The effect of the last WAL entries cannot be predicted: {error}."
        if expected == data.revision:
            return ""
        return f"The database is at revision {data.revision}, but the WAL leads to revision {expected}."

    def staged_revision(self) -> int:
        """Return the revision to which the staged database was bumped. Raises UnexpectedOutputError if it was not."""
        if not self._cluster.run.changes:
            return 0
        snap = f"{staged_member_dir(self._facts, self._cluster.recovery)}/snap"
        try:
            compacted = read_database(self._remote, snap, read_compact_revision())
            if compacted <= max(self.record.bump, revision_of(self._facts)):
                raise DataError(f"a compaction at revision {compacted}")
        except DataError as error:
            expected = f"a bumped and compacted database in {snap}"
            raise UnexpectedOutputError(
                self._facts.name, expected=expected, found=str(error), advice=self.advice
            ) from None
        return compacted  # the revision is higher if a lease has expired in the sandbox

    def compare_with_old_data(self, bumped_revision: int) -> tuple[list[Problem], str]:
        """Compare the survivor's keys with the data that was moved aside. The result is that of `compare_with_backup`."""
        command = sh(t"ls -dv {self.old_data}/[0-9]*/member/snap/db | tail -n 1")
        database = self._remote.run(harmless(command), seconds=30).stdout.strip()
        return compare_with_database(self._cluster, database, bumped_revision)
