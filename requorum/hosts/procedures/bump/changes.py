"""Force a new cluster and raise the revision in a copy of a stopped member's data, so that the cluster keeps its IDs.

Invariant: the member's own files are only read. The copy counts as staged only after etcd has served it at the new revision.

At its start, etcd raises its revision to that of the last compaction. So it is enough to write the two values in which
the database records that compaction. The WAL's writes must be applied first, or they would get other revisions than
etcd returned to their clients. With authentication, the Raft index is raised too. See docs/design/revision-bump.md.
"""

import base64
import re
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import ClassVar, cast

from requorum.common.shell import assign, call, quote, sh, shell_script
from requorum.etcd.api.client import PROBE
from requorum.etcd.bump import DatabaseBump
from requorum.etcd.storage.backend import Db, read_db
from requorum.etcd.storage.detach import plan_compaction
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.log import Log
from requorum.hosts.changes import sandbox
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.service import api_from_data
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.restore import Stage
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import TOOL
from requorum.hosts.procedures.restore.changes import at_stage, define_staging
from requorum.hosts.survey.comparisons.hashes import needs_test_key
from requorum.remote import Remote
from requorum.remote.probes.database import read_database
from requorum.remote.recording import filtered, recorded_errors
from requorum.remote.watch import with_watch
from requorum.run.change import Shell, describe_failure
lazy from requorum.run.raft_index import OutdatedSnapshotError, StagedData, choose_index, raise_index

_RAFT_SNAPSHOT = re.compile(r"^[0-9a-f]{16}-([0-9a-f]{16})\.snap$", re.MULTILINE)
"""Matches the file name of a Raft snapshot, and captures its index."""

_TEST_KEY = f"{PROBE}/bump"
_WRITE_TEST_KEY = f"! request put {_TEST_KEY} x || request del {_TEST_KEY}"
"""Comes before any client's write. If etcd refuses the key, the later comparison only takes longer."""

_FORCE = "--force-new-cluster"
_AWAIT_SNAPSHOT = "await_raft_snapshot"

_COPY_TITLE = "copy the data to the staging directory"


@dataclass(frozen=True)
class Force:
    """What `StageBump` needs in order to make the forced start on the copy too."""

    backup: str
    """The database in the survivor's backup."""
    needs_login: bool
    """Whether authentication is enabled once the WAL is applied."""
    has_unapplied_writes: bool
    hashes: bool
    """Whether the copy will be compared with the backup by hashes."""
    commit: int = 0
    """The WAL's commit index; 0 if it is unknown."""


@dataclass(frozen=True)
class StageBump(ScriptChange):
    """Copy the data to the staging directory, write the new revision into the copy, and start a sandbox etcd on it."""

    snap_dir: str
    wal_dir: str
    staging: str
    """The staging directory's path, without the stage."""
    scratch: str
    """The sandbox directory."""
    record: DatabaseBump | None
    """None if the copy is only forced."""
    name: str
    client_urls: tuple[str, ...]
    version: str
    user: str = ""
    """See `StageRestore.user`."""
    loading: int = 0
    """Extra seconds for the sandbox to load the database."""
    force: Force | None = None
    """None if the data has been forced already."""
    report: str = ""
    """The file that receives the `ForcedCopy`. An earlier one describes another copy, so it is removed even without `force`."""
    log: Log | None = field(default=None, repr=False, compare=False)
    """The member's WAL. Without it, the Raft index is not raised."""
    test_keys: set[str] = field(default_factory=set, repr=False, compare=False)
    """Receives the test key if the copy gets one, which depends on the size of the copied database."""
    takes_host_lock: ClassVar[bool] = True
    not_planned = ("client_urls", "version", "user", "loading", "record", "report")

    @property
    def keys_tested_in_copy(self) -> tuple[str, ...]:
        return tuple(self.test_keys)

    def describe(self) -> str:
        if self.record is None:
            return sh(t"copy the data to {self._path(Stage.STAGED)}; run a sandbox etcd with {_FORCE:raw} on the copy")
        force = f"run a sandbox etcd with {_FORCE} on the copy; " if self.force else ""
        return sh(
            t"copy the data to {self._path(Stage.STAGED)}; {force:raw}"
            t"raise the copy's compacted revision by {self.record.bump:raw}; "
            t"start a sandbox etcd on the copy, which must serve that revision and save a Raft snapshot"
        )

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"bump": self.record is not None, "force": self.force is not None}

    def test(self) -> str:
        return "false  # an earlier copy may lack later writes"

    def act(self) -> str:
        """Return the first part of the change, which makes the copy."""
        return f"""{IS_RUNNING}
! etcd_lives || {{ echo "etcd is running, so its data was not copied" >&2; return 1; }}
{call("remove_bump_report", self.report)} || return 1
{self._copy_data()}"""

    def _copy_data(self) -> str:
        """Return shell code that replaces any earlier copy, and lists the Raft snapshots."""
        lines = [
            sandbox.STOP,
            assign(scratch=self.scratch) + "create_empty_bump_copy || return 1",
            sandbox.copy(quote(self.snap_dir), quote(self.wal_dir), to="$part"),
            'ls "$part/member/snap" || return 1',
        ]
        return "\n".join(lines)

    @property
    def seconds(self) -> float:
        """Allow for the sandbox and a slow disk. The deadline starts again while the copy grows."""
        return 900 + sandbox.SECONDS + self.loading

    def do(self, shell: Shell) -> bool:
        """Stage the bumped data. Raises ChangeFailedError if the copy cannot be edited, or etcd does not serve it."""
        if self.record is None:
            self._run(shell, _COPY_TITLE, self.act())
            self._force_copy(shell)
        else:
            self._copy_and_bump(shell, self.record)
        return True

    def _copy_and_bump(self, shell: Shell, record: DatabaseBump) -> int:
        """Make the bumped copy, and return the revision from which its report describes it."""
        listing = self._run(shell, _COPY_TITLE, self.act())
        force = self.force
        flags = f"{_take_snapshot(force.commit, listing)} {_FORCE}" if force else _take_snapshot()
        try:
            db = self._read_copy(shell)
            base = revision_of_backup(shell, force) or db.revision
            has_tokens = self.log is not None and (db.auth_enabled or bool(force and force.needs_login))
            # Unless the WAL has to be applied first, one start of the sandbox is enough.
            if force and (has_tokens or force.has_unapplied_writes or base != db.revision):
                query = call("describe_writes", base, force.hashes)
                db = self._apply_wal(shell, db, f"{query} && {_AWAIT_SNAPSHOT}" if has_tokens else query, flags)
                flags = _take_snapshot()
            if self.log and has_tokens:
                db = self._raise_index(shell, db, self.log, max(db.revision, record.revision) + record.bump)
            revision = max(db.revision, record.revision) + record.bump
            edit = self._plan_edit(shell, revision)
        except DataError as error:
            raise sandbox.failure(f"The copy of the database cannot be bumped: {error}.") from None
        query = call("verify_bumped_revision", revision) + " || return 1"
        if needs_test_key(self.version, db.size):
            query += f"\n{_WRITE_TEST_KEY}"
            self.test_keys.add(_TEST_KEY)
        parts = [
            call("require_saved_revision", db.revision) + " || return 1",
            edit,
            self._query_copy(db, query, flags),
            _complete_report(force, base, db.revision, revision) if force else "",
            self._finish(),
        ]
        self._run(shell, "write the new revision into the copy, and try it in a sandbox", "\n".join(parts))
        return base

    def _raise_index(self, shell: Shell, db: Db, log: Log, revision: int) -> Db:
        """Let the copy's log continue above the index in any client's token, and read the copy again. Raises DataError."""

        def run(script: str) -> str:
            turn = define_staging(self.staging) + "take_staging_turn\n"
            titled = f"#: raise the Raft index in the copy\n{turn}{script}"
            result = shell.run(titled, seconds=self.seconds, change=self.takes_host_lock)
            if result.exit != 0:
                raise sandbox.failure(describe_failure(result))
            return result.stdout

        member = f"{self._path(Stage.PARTIAL)}/member"
        copy = StagedData(f"{member}/snap", f"{member}/wal", run)
        index = choose_index(revision, log.last_index)
        committed = self.force.commit if self.force else log.last_index
        if self.force:  # The forced start has saved a Raft snapshot, which as a rule includes its removals.
            with suppress(OutdatedSnapshotError):
                raise_index(copy, index, known_end=log.end, committed=committed)
                return db
        self._run(shell, "save a Raft snapshot of the copy", self._query_copy(db, _AWAIT_SNAPSHOT, _take_snapshot()))
        raise_index(copy, index, known_end=log.end, committed=committed)
        return self._read_copy(shell)  # A lease may have expired meanwhile.

    def _finish(self) -> str:
        """Return shell code that saves the report of a forced copy, and marks the copy as staged."""
        finish = call("finish_staging", self.user)
        if self.force is None:
            return finish
        return call("save_bump_report", self.report) + f" || return 1\n{finish}"

    def after(self, facts: HostFacts) -> HostFacts:
        facts = replace(facts, api=api_from_data(facts, alone=True)) if self.force else facts
        return at_stage(facts, self.staging, Stage.STAGED)

    def _force_copy(self, shell: Shell) -> None:
        script = self._in_sandbox("require_single_voter", _FORCE) + "\n" + call("finish_staging", self.user)
        self._run(shell, "force a new cluster on the copy", script)

    def _apply_wal(self, shell: Shell, db: Db, query: str, flags: str) -> Db:
        """Let etcd apply the copy's WAL, report the answer to a query, and read the copy again. Raises DataError."""
        script = f'{self._query_copy(db, query, flags)}\ncp "$scratch/answer" "$part/report"'
        self._run(shell, "apply the WAL to the copy", script)
        result = self._read_copy(shell)
        if result.revision < db.revision:
            raise DataError(f"its revision went from {db.revision} to {result.revision} in the sandbox")
        return result

    def _path(self, stage: Stage) -> str:
        return f"{self.staging}.{stage.value}"

    def _read_copy(self, shell: Shell) -> Db:
        return read_database(cast(Remote, shell), f"{self._path(Stage.PARTIAL)}/member/snap", read_db())

    def _plan_edit(self, shell: Shell, revision: int) -> str:
        """Return shell code that records a compaction at this revision in the copy. Raises DataError."""
        snap = f"{self._path(Stage.PARTIAL)}/member/snap"
        lines = []
        for offset, data in read_database(cast(Remote, shell), snap, plan_compaction(revision)):
            lines.append(
                f"printf %s {base64.b64encode(data).decode()} | base64 -d | edit_bump_copy {offset} || return 1"
            )
        return "\n".join(lines)

    def _run(self, shell: Shell, title: str, body: str) -> str:
        """Run one part of the change, and return its output."""
        functions = define_staging(self.staging) + shell_script("hosts/procedures/bump/copy.sh")
        script = f"{TOOL}\nset -o pipefail\n{functions}take_staging_turn\nact() {{\n{body}\n}}\nact\n"
        recorded = filtered(f"#: {title}\n{with_watch(script)}", recorded_errors)
        result = shell.run(recorded, seconds=self.seconds + 30, change=self.takes_host_lock)
        if result.exit != 0:
            raise sandbox.failure(describe_failure(result))
        return result.stdout

    def _query_copy(self, db: Db, query: str, flags: str) -> str:
        return self._in_sandbox(f"read_revision || return 1\n{query}", flags, has_auth=db.auth_enabled)

    def _in_sandbox(self, query: str, flags: str, *, has_auth: bool = False) -> str:
        """Return shell code that runs etcd on the copy until a query has succeeded.

        The default quota must not apply, and etcd must not delete a WAL segment that is being flushed.
        """
        needs_login = has_auth or (self.force is not None and self.force.needs_login)
        tls_if = '[ -z "$etcd_login" ]' if needs_login else "false"
        queries = shell_script("hosts/procedures/bump/queries.sh")
        lines = [
            sandbox.SAME + sandbox.STOP + sandbox.INSIDE,
            f"ask() {{{sandbox.CONNECT}\n{queries}{query}\n}}",
            sandbox.prepare(quote(self.scratch), quote(f"{self.snap_dir}/db"), self.version, self.loading),
            sandbox.keep('"$part"', self.name, self.client_urls),
            "begin_bump_flush",
            sandbox.answer(f"--quota-backend-bytes=-1 --max-wals 0 {flags}", tls_if),
            "finish_bump_flush || return 1",
        ]
        return "\n".join(lines)


def _take_snapshot(commit: int = 0, listing: str = "") -> str:
    """Return the flag with which etcd saves a Raft snapshot once it has applied the WAL up to `commit`.

    After a Raft snapshot, a new member receives the database. If it replayed the whole WAL, it would never see the bump.
    `listing` has the names of the existing snapshots. With a lower count, etcd would save one for each megabyte of the WAL.
    """
    newest = max((int(index, 16) for index in _RAFT_SNAPSHOT.findall(listing)), default=0)
    return f"--snapshot-count {max(1, commit - newest)}"


def revision_of_backup(shell: Shell, force: Force | None) -> int:
    """Return the backup's revision; 0 if it is not needed or cannot be read. The comparison reports the latter."""
    try:
        return read_database(cast(Remote, shell), force.backup.removesuffix("/db"), read_db()).revision if force else 0
    except DataError:
        return 0


def _complete_report(force: Force, base: int, saved: int, bumped: int) -> str:
    lines = (f"backup {force.backup}", f"base {base}", f"saved {saved}", f"bumped {bumped}")
    return call("add_to_bump_report", *lines) + " || return 1"
