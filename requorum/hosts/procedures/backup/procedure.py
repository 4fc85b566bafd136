"""Fill a backup from the hosts: a snapshot, the v2 data and the configuration of each host."""

from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path, PurePosixPath
from threading import Lock

from requorum.audit.journal.file import Journal
from requorum.common.parsing.backup_names import SNAPSHOT, SUMS
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.api.responses import denial_in
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.errors import DataError
from requorum.hosts.changes.backup import SaveSnapshot
from requorum.hosts.diagnosis.preflight import authentication
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state.v2_api import CTL2
from requorum.hosts.operations import backup as operations
from requorum.hosts.procedures.backup import control_plane
from requorum.hosts.procedures.backup import rules as backup_source
from requorum.hosts.procedures.backup.hosts import describe_cluster, open_remotes, survey_hosts, workspace
from requorum.hosts.procedures.backup.voters import HostVoters
from requorum.hosts.survey.checkpoint import take_hosts_checkpoint
from requorum.inventory import Inventory
from requorum.offline.backups import format as backup_dir
from requorum.offline.backups.format import Backup, Manifest, SavedFile
from requorum.offline.backups.snapshot_file import read_saved_snapshot
from requorum.offline.backups.staging import Staging
from requorum.remote import Remote, RemoteError, Result, harmless
from requorum.remote.channel import Sink
from requorum.remote.watch import STALL_SECONDS, watch_read
from requorum.run.backup.continuity import ServingCluster
from requorum.run.backup.lineage import find_bumps, find_predecessors
from requorum.run.backup.majority import SavedSnapshot, save_agreed_snapshot
from requorum.run.backup.procedure import NoBackupError, require_local_room
from requorum.run.change import Change
from requorum.run.executor import ChangeStoppedError, Executor
lazy from requorum.hosts.procedures.backup.verification import verify_v2
lazy from requorum.hosts.procedures.v2.operations import back_up_v2


class HostJob:
    """The job for etcd on hosts."""

    cluster: ServingCluster

    def __init__(self, inventory: Inventory, staging: Staging, cleanup: ExitStack) -> None:
        self._inventory, self._staging, self._part, self._cleanup = inventory, staging, staging.directory, cleanup
        # Connections close before the pool is joined, so that an interrupt does not wait for the hosts.
        self._pool = cleanup.enter_context(ThreadPoolExecutor(max_workers=len(inventory.etcd.hosts)))
        self._remotes = open_remotes(inventory, cleanup)
        self._workspaces: dict[str, PurePosixPath] = {}
        self._opening: dict[str, Lock] = {}
        self._missing: dict[str, str] = {}
        self._planes: dict[str, control_plane.ControlPlaneFiles] = {}
        self._hashed: dict[str, SavedFile] = {}
        self.warnings: list[str] = []
        self.failures: list[str] = []

    def run(self, now: datetime, earlier: Sequence[Backup]) -> Manifest:
        """Survey, save and verify. Return the manifest. Raises NoBackupError."""
        reached, errors = survey_hosts(self._inventory, self._remotes, self._pool)
        self._missing |= {error.host: error.found for error in errors}
        if problems := backup_source.objections(self._inventory, reached, self._missing):
            raise NoBackupError(problems, is_refusal=True)
        self.warnings += [f"{name} could not be surveyed, so its configuration is not in the backup: {why}"
                          for name, why in self._missing.items()]  # fmt: skip
        self.warnings += backup_source.describe_absent_members(reached, self._missing)
        voters = backup_source.healthy_voters(reached)
        with_v2 = self._may_have_v2_data(voters)
        sources = {facts.name: facts for facts in self._with_space(voters, with_v2)}
        configurations = [self._pool.submit(self._save_configuration, facts.name, facts) for facts in reached]
        try:
            judged = save_agreed_snapshot(
                HostVoters(voters, self._remotes),
                list(sources),
                lambda names: self._save_snapshot([sources[name] for name in names]),
            )
        except Exception:
            wait(configurations)  # They write to the directory that is about to be removed.
            raise
        for configuration in configurations:
            configuration.result()
        source = sources[judged.saved.source]
        snapshot = judged.saved.snapshot
        self.warnings += judged.warnings
        needs = self._finish_control_plane(snapshot)
        v2_keys, v2_error = self._save_v2(source) if with_v2 else (0 if source.enables_v2 else None, "")
        runs = Path("reports", self._inventory.cluster)
        self.cluster = describe_cluster(self._inventory, source, reached, self._remotes, runs)
        status = source.api.status
        cluster_id = f"{status.cluster_id:x}" if status else ""
        restores = [facts.restored_by for facts in reached if facts.restored_by]
        return Manifest(
            cluster=self._inventory.cluster,
            cluster_id=cluster_id,
            taken_at=now,
            host=source.name,
            etcd_version=status.version if status else "",
            revision=snapshot.revision,
            keys=snapshot.key_count,
            files={
                path.name: self._hashed.get(path.name) or SavedFile.of(path) for path in sorted(self._part.iterdir())
            },
            missing=dict(sorted(self._missing.items())),
            v2_keys=v2_keys,
            v2_error=v2_error,
            predecessors=find_predecessors(cluster_id, self._part / SNAPSHOT, restores, earlier),
            bumps=find_bumps(restores, earlier),
            consistent_index=snapshot.consistent_index,
            member_ids=tuple(f"{member_id:x}" for member_id in sorted(snapshot.member_ids)),
            checkpoint=take_hosts_checkpoint("backup", now, voters, self._remotes),
            needs=needs,
            doubt=judged.doubt,
        )

    def _may_have_v2_data(self, voters: Sequence[HostFacts]) -> bool:
        """Return False if no member enables the v2 API, or one lists no key. The sandboxes are then not needed."""
        enabled = [facts for facts in voters if facts.enables_v2]
        for facts in (voter for voter in enabled if voter.v2.served):
            try:
                listing = self._remotes[facts.name].run(f"{CTL}{CTL2}ctl2 ls /", seconds=90)
            except RemoteError:
                continue
            return listing.exit != 0 or bool(listing.stdout.strip())
        return bool(enabled)

    def _with_space(self, voters: Sequence[HostFacts], with_v2: bool) -> list[HostFacts]:
        """Return the members that can write the backup, in order of preference. Raises NoBackupError."""
        problems = {f.name: backup_source.check_host_space(f, self._inventory, with_v2=with_v2) for f in voters}
        sources = sorted((f for f in voters if not problems[f.name]), key=lambda f: with_v2 and not f.enables_v2)
        if not sources:
            raise NoBackupError(
                [problem for host_problems in problems.values() for problem in host_problems], is_refusal=True
            )
        needed = max(map(database_bytes, sources)) * (2 if with_v2 else 1)
        require_local_room(self._staging, needed)
        return sources

    def _paths(self, host: str) -> operations.BackupPaths:
        """Return the locations in a host's workspace, which is created on first use. Raises RemoteError."""
        with self._opening.setdefault(host, Lock()):
            if host not in self._workspaces:
                opened = workspace(self._remotes[host], self._inventory.backup.directory)
                self._workspaces[host] = self._cleanup.enter_context(opened)
        return operations.BackupPaths(self._workspaces[host], "backup", self._part)

    def _apply(self, changes: Iterable[Change]) -> None:
        shells = {name: UnlockedShell(remote) for name, remote in self._remotes.items()}
        journal = Journal(self._part / backup_dir.JOURNAL)
        Executor(shells, journal, "backup", model=None, alive=lambda: True).apply(changes)

    def _discard(self, name: str) -> None:
        for path in (self._part / name, self._part / f"{name}{backup_dir.PARTIAL}"):
            path.unlink(missing_ok=True)

    def _save_configuration(self, host: str, facts: HostFacts | None = None) -> None:
        """Save a member's files and those of its control plane. A master without a member has no `facts`."""
        remote = self._remotes[host]
        auth = self._inventory.etcd.auth
        login = (str(auth.cert), str(auth.key)) if auth and auth.cert else ()
        try:
            plane = control_plane.find_files(remote, self._inventory, is_encrypted=self._staging.is_encrypted)
            if facts:
                files = (*facts.advisor.definition_files(facts), *login, *plane.saved)
                self._apply(operations.back_up_configuration(facts, self._paths(host), files, plane.withheld))
            elif plane.saved:
                self._apply(operations.back_up_files(host, self._paths(host), plane.saved, plane.withheld))
            self._planes[host] = plane
        except (ChangeStoppedError, RemoteError, ValueError) as error:
            self._discard(backup_dir.config_archive(host))
            self._missing[host] = getattr(error, "found", str(error))
            # A member may be down because its disk has failed. That must not stop `--keep` from freeing space.
            messages = self.failures if facts and facts.api.is_healthy else self.warnings
            messages.append(f"The configuration of {host} could not be saved: {_explain(error)}")

    def _finish_control_plane(self, snapshot: Snapshot) -> tuple[str, ...]:
        """Save the files of the masters that run no etcd. Return what a rebuilt control plane needs besides the backup."""
        is_expected = snapshot.is_kubernetes and not snapshot.is_openshift
        for host in self._inventory.masters if is_expected else ():
            if host.name not in self._inventory.host_names:
                self._remotes[host.name] = self._cleanup.enter_context(closing(Remote(host)))
                self._save_configuration(host.name)
        if is_expected and not any(plane.saved for plane in self._planes.values()):
            return (control_plane.NOT_FOUND,)
        hosts_by_need: dict[str, list[str]] = {}
        for name in sorted(self._planes):
            for need in self._planes[name].needs:
                hosts_by_need.setdefault(need, []).append(name)
        return tuple(f"{', '.join(hosts)}: {need}" for need, hosts in hosts_by_need.items())

    def _save_snapshot(self, sources: Sequence[HostFacts]) -> SavedSnapshot:
        """Return the first of these members' snapshots that is intact. Raises NoBackupError."""
        problems: list[Problem] = []
        for facts in sources:
            self._discard(SNAPSHOT)
            try:
                snapshot = self._fetch_snapshot(facts)
            except (ChangeStoppedError, RemoteError, DataError) as error:
                if denial := denial_in(str(error)):
                    problems.append(authentication.denial(facts, self._inventory.etcd.auth, denial))
                else:
                    summary = f"Its snapshot failed: {_explain(error)}"
                    problems.append(
                        Problem("backup-failed", facts.name, summary, "Check its disk and etcd's service log.")
                    )
                continue
            self.warnings += [problem.headline for problem in problems]
            return SavedSnapshot(facts.name, snapshot)
        raise NoBackupError(problems, is_refusal=False)

    def _fetch_snapshot(self, facts: HostFacts) -> Snapshot:
        remote, local = self._remotes[facts.name], self._part / SNAPSHOT
        directory = self._paths(facts.name).snapshot("before", facts)  # where `back_up_v2` expects it
        expected = database_bytes(facts)
        self._apply([SaveSnapshot(facts.name, str(directory), size=expected)])
        listed = remote.run(harmless(sh(t"cat {directory / SUMS}"))).stdout.partition(" ")[0]
        script = watch_read("Fetch the snapshot", expected, sh(t"cat {directory}/snapshot.db"))
        if remote.fetch(script, local, seconds=STALL_SECONDS, size=expected) != listed:
            raise DataError("the fetched file does not have the SHA-256 that the host computed")
        with self._staging.storing(local.name):
            snapshot, status = read_saved_snapshot(local), facts.api.status
            if status and snapshot.revision < status.revision:
                raise DataError(f"it is at revision {snapshot.revision}, but the member had reported {status.revision}")
        self._hashed[local.name] = SavedFile(local.stat().st_size, listed)
        return snapshot

    def _save_v2(self, facts: HostFacts) -> tuple[int | None, str]:
        """Return the number of v2 keys, or why they could not be saved. The snapshot is worth having without them."""
        fetched = f"{facts.name}-{backup_dir.V2_ARCHIVE}"
        try:
            if not facts.enables_v2:
                raise DataError("its member does not enable the v2 API, and those that do could not write the backup")
            self._apply(back_up_v2(facts, self._paths(facts.name), running=True))
            count, notes = verify_v2(self._part / fetched)
        except (ChangeStoppedError, RemoteError, DataError) as error:
            self._discard(fetched)
            self.failures.append(f"The v2 data could not be saved on {facts.name}: {_explain(error)}")
            return None, _explain(error)
        (self._part / fetched).rename(self._part / backup_dir.V2_ARCHIVE)
        self.warnings += notes
        return count, ""


def _explain(error: Exception) -> str:
    return f"{error.found}\n{error.advice}" if isinstance(error, RemoteError) else str(error)


@dataclass(frozen=True)
class UnlockedShell:
    """Runs changes without the host lock. They write only to the workspace, and must never make a recovery wait."""

    remote: Remote

    def run(self, script: str, *, seconds: float, change: bool = False) -> Result:
        return self.remote.run(script, seconds=seconds)

    def stream(self, script: str, open_sink: Callable[[], Sink], *, seconds: float, size: int, to: Path) -> None:
        self.remote.stream(script, open_sink, seconds=seconds, size=size, to=to)
