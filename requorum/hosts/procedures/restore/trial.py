"""Put the snapshot on the hosts of a restore, and verify that their own etcd starts on it.

This is a precondition. If it fails, whatever it has put on a host is removed again.
"""

import json
import re
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from requorum.common.problems import Problem
from requorum.common.shell import assign, call, quote, sh, shell_script
from requorum.etcd.snapshot import Snapshot
from requorum.hosts.changes import sandbox, sandbox_restore
from requorum.hosts.changes.backup import DIGEST
from requorum.hosts.diagnosis.preflight.capacity import LOAD_BYTES_PER_SECOND
from requorum.hosts.diagnosis.preflight.requirements import check_sandbox
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine import system as machine
from requorum.hosts.facts.restore import has_restored_data
from requorum.hosts.launchers.facts.runtime import TOOLS
from requorum.hosts.procedures.restore.preflight import check_not_newer, check_restore_tool
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.hosts.runtimes.image_tools import RemoveTools
from requorum.hosts.runtimes.registry import runtime_of
from requorum.offline.backups.snapshot_file import SnapshotError, unreadable
from requorum.remote import Remote, RemoteError, harmless
from requorum.remote.probes.disk import MEASURE, Room
from requorum.remote.probes.space import Place, check_room
from requorum.remote.recording import recorded_errors
from requorum.remote.watch import STALL_SECONDS, WATCH

SANDBOX_EXTRA = 200_000_000
"""What the sandbox needs apart from the database: two WAL segments, and room to grow."""

_STACK_TRACE = re.compile(r',"stacktrace":"[^"]*"')
_UPTIMES = re.compile(r"^uptimes (\d+\.\d+) (\d+\.\d+) (\d+\.\d+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Destination:
    """The state of a host's backup directory before the upload."""

    has_file: bool
    """The snapshot is already there, with the right hash."""
    room: Room
    """What a killed upload has left counts as free."""
    missing_directories: int
    """How many of the last directories of the path do not exist."""
    total: int
    memory: int
    """The available bytes of the host; negative if they are unknown."""


@dataclass(frozen=True)
class Upload:
    remote: Remote
    snapshot: Snapshot
    directory: PurePosixPath

    @property
    def path(self) -> PurePosixPath:
        return self.snapshot.path_in(self.directory)

    @property
    def _preamble(self) -> str:
        variables = assign(
            upload_directory=self.directory,
            upload_file=self.path,
            upload_sha256=self.snapshot.sha256,
            upload_size=self.snapshot.size,
        )
        return f"{DIGEST}\n{variables}" + shell_script("hosts/procedures/restore/upload.sh")

    def inspect(self) -> Destination:
        """Read the state of the backup directory. Raises SnapshotError and RemoteError."""
        script = f"""#: look for the snapshot, and measure the free space for it
{self._preamble}{MEASURE}
inspect_upload_destination"""
        result = self.remote.run(harmless(script), seconds=STALL_SECONDS)
        if result.exit != 0:
            raise self._failure(result.stderr)
        there, free, inodes, free_inodes, *numbers = map(int, result.stdout.split())
        return Destination(bool(there), Room.from_counts(free, inodes, free_inodes), *numbers)

    def send(self) -> None:
        """Copy the snapshot to the host. The host that it came from copies its own file. Raises SnapshotError and RemoteError."""
        snapshot = self.snapshot
        has_own_file = snapshot.origin_host == self.remote.name and snapshot.origin_path
        if has_own_file and not self._receive(snapshot.origin_path):
            return
        # The host's own file may have been replaced since it was read, as a nightly snapshot is.
        if error := self._receive(""):
            raise self._failure(error)

    def _receive(self, source: str) -> str:
        """Write the file from a path on the host, or else from the control node. Return the error; empty on success."""
        command = call("receive_upload", source)
        # Every run hashes a file that it finds, and sends a damaged one again. Only a replay's result has no other copy.
        if self.snapshot.replayed:
            command += " && " + call("sync", self.path, self.directory)
        script = harmless(f"#: write the snapshot, verify it, and give it its name\n{self._preamble}{command}")
        try:
            with open(self.snapshot.local_path, "rb") as file:
                result = self.remote.run(script, seconds=STALL_SECONDS, file=None if source else file)
        except OSError as error:
            raise unreadable(self.snapshot.label, error) from None
        return "" if result.exit == 0 else result.stderr.strip() or f"exit code {result.exit}"

    def remove(self, before: Destination) -> bool:
        """Remove the copy and the directories that were made for it. Return whether that succeeded."""
        made = [self.directory, *self.directory.parents][: before.missing_directories]
        files = [f"{self.path}.part"] + [str(self.path)] * (not before.has_file)
        lines = [sh(t"rm -f {files:words} || exit 1"), *(sh(t"rmdir {path}") for path in made)]
        with suppress(RemoteError):
            return self.remote.run(harmless("\n".join([*lines, "exit 0"])), seconds=120).exit == 0
        return False

    def _failure(self, error: str) -> SnapshotError:
        summary = f"The snapshot could not be copied to {self.path}: {recorded_errors(error).strip()[-500:]}"
        remedy = "Check that directory's disk (df -h, dmesg), and that nothing writes to the snapshot. Then rerun."
        return SnapshotError(Problem("snapshot-upload-failed", self.remote.name, summary, remedy))


def distribute_snapshot(run: Run) -> tuple[list[Problem], list[str]]:
    """Copy the snapshot to every host that still needs it, and start it in a sandbox.

    One host of each combination of etcd and restore tool runs a sandbox. Unless the run is a recovery, only the free
    space is checked.

    Returns:
        The problems, and notes for the report.
    """
    if (snapshot := run.current_diagnosis.snapshot) is None:
        raise RuntimeError("this run has no snapshot")
    hosts = [facts for name in run.hosts(Role.RESTORED) if not has_restored_data(facts := run.reached[name])]
    return _Distribution(run, snapshot, hosts).carry_out()


def _trial_hosts(hosts: Iterable[HostFacts], origin: str) -> set[str]:
    """Return one host for each set of programs. The snapshot's own host is preferred, since it has the file first."""
    chosen: dict[tuple[str, ...], str] = {}
    for facts in sorted(hosts, key=lambda facts: facts.name != origin):
        machine = facts.machine
        programs = (facts.image, machine.etcd_version, machine.etcdctl_version, machine.etcdutl_version)
        chosen.setdefault(programs, facts.name)
    return set(chosen.values())


class _Distribution:
    def __init__(self, run: Run, snapshot: Snapshot, hosts: Sequence[HostFacts]) -> None:
        self.run, self.snapshot, self.hosts, self.directory = run, snapshot, hosts, run.inventory.backup.directory
        self.uploads = {facts.name: Upload(run.remotes[facts.name], snapshot, self.directory) for facts in hosts}
        self.tried = _trial_hosts(hosts, snapshot.origin_host)
        self.notes: list[str] = []
        self.before: dict[str, Destination] = {}
        self.has_sent = {name: threading.Event() for name in self.tried}

    def carry_out(self) -> tuple[list[Problem], list[str]]:
        tried = (facts for facts in self.hosts if facts.name in self.tried)
        problems = [problem for facts in tried for problem in check_sandbox(facts, "tests the snapshot")]
        if problems := problems + self._on_all(self._check_space):
            return problems, []
        if self.run.mode != "recovery":
            return [], ["A recovery copies the snapshot to the hosts, and starts it in a sandbox before any change."]
        if problems := self._on_all(self._put_and_try):
            problems += self._on_all(self._remove)
        return problems, sorted(self.notes)

    def _on_all(self, work: Callable[[HostFacts], list[Problem]]) -> list[Problem]:
        def guarded(facts: HostFacts) -> list[Problem]:
            try:
                return work(facts)
            except SnapshotError as error:
                return [error.problem]
            except RemoteError as error:
                summary = f"The snapshot could not be copied to this host or started there: {error.found}"
                return [Problem("snapshot-upload-failed", facts.name, summary, error.advice)]

        pool = ThreadPoolExecutor(max_workers=max(1, len(self.hosts)))
        try:
            return [problem for problems in pool.map(guarded, self.hosts) for problem in problems]
        finally:
            pool.shutdown(wait=False)  # Ctrl-C must not wait for the uploads

    def _check_space(self, facts: HostFacts) -> list[Problem]:
        destination = self.before[facts.name] = self.uploads[facts.name].inspect()
        needed = 0 if destination.has_file else self.snapshot.size
        needed += self.snapshot.size + SANDBOX_EXTRA if facts.name in self.tried else 0
        purpose = "the snapshot and the sandbox that tests it" if facts.name in self.tried else "the snapshot"
        return check_room(
            "snapshot-no-space", Place(facts.name, str(self.directory), destination.room), needed, purpose
        )

    def _put(self, upload: Upload) -> None:
        if not self.before[upload.remote.name].has_file:
            upload.send()

    def _put_and_try(self, facts: HostFacts) -> list[Problem]:
        snapshot, upload = self.snapshot, self.uploads[facts.name]
        if facts.name not in self.tried:
            # The uploads share the control node's link. So the sandboxes get the file first, and run during the others.
            for has_sent in self.has_sent.values():
                has_sent.wait()
            self._put(upload)
            return []
        try:
            self._put(upload)
        finally:
            self.has_sent[facts.name].set()
        with sandbox_programs(upload.remote, facts) as (current, adapt):
            restore = self.run.current_diagnosis.restore
            needs_flags = bool(restore and restore.bump and not restore.edits_database)
            unfit = check_not_newer(snapshot, [current]) or check_restore_tool(current, bumps=needs_flags)
            if problems := unfit or start_in_sandbox(upload, current, adapt):
                return problems
        self.notes.append(
            f"etcd {current.machine.etcd_version} on {facts.name} started on the snapshot in a sandbox, "
            f"and served {snapshot.key_count} keys at revision {snapshot.revision}."
        )
        return []

    def _remove(self, facts: HostFacts) -> list[Problem]:
        upload = self.uploads[facts.name]
        if upload.remove(self.before[facts.name]):
            return []
        summary = f"The copy of the snapshot could not be removed: {upload.path}"
        remedy = "Remove it, unless you will rerun this restore."
        return [Problem("snapshot-upload-failed", facts.name, summary, remedy)]


def start_in_sandbox(
    upload: Upload,
    facts: HostFacts,
    adapt: Callable[[str], str],
    *,
    is_locked: bool = True,
    seconds: dict[str, float] | None = None,
) -> list[Problem]:
    """Return a problem unless etcd starts on an uploaded snapshot and serves its keys. Raises RemoteError.

    `seconds` receives the times of the restore and of the start, which ends when etcd has counted the keys.
    """
    snapshot, version = upload.snapshot, facts.machine.etcd_version
    loading = snapshot.size // LOAD_BYTES_PER_SECOND
    scratch = str(upload.directory / "etcd-scratch-restore")  # one name, so that a later run removes a killed run's
    # The upload has verified the file. Only a measurement needs the restore tool to hash it again, as a restore does.
    tried = replace(snapshot, has_checksum=False) if seconds is None else snapshot
    script = trial_script(tried, str(upload.path), scratch, facts.conf.data_dir, version, loading)
    if not is_locked:  # The member is serving, so the kernel must kill the sandbox first.
        script = script.replace("\n", "\necho 1000 > /proc/self/oom_score_adj\n", 1)
    result = upload.remote.run(adapt(script), seconds=2 * (sandbox.SECONDS + loading) + 60, change=is_locked)
    failure = result.stderr.strip() or f"exit code {result.exit}"
    if error := failure if result.exit != 0 else _describe_difference(result.stdout, snapshot):
        reason = recorded_errors(_STACK_TRACE.sub("", error)).strip()[:1500]
        summary = f"etcd {version} does not start on the snapshot {snapshot.label}.\n{reason}"
        remedy = "If the message points to this host, correct that and rerun. Otherwise restore another snapshot."
        return [Problem("snapshot-rejected", facts.name, summary, remedy)]
    if seconds is not None and (uptimes := _UPTIMES.search(result.stderr)):
        began, restored, served = map(float, uptimes.groups())
        seconds["restore"] = restored - began
        seconds["start"] = served - restored
    return []


def trial_script(snapshot: Snapshot, path: str, scratch: str, data_dir: str, version: str, loading: int) -> str:
    """Return the script that prints, in JSON, the first key and the number of all keys of the snapshot at `path`.

    That file is only read. etcd runs in `scratch` as the owner of `data_dir`, or as root if that does not exist. It gets
    `loading` extra seconds to load the database.
    """
    query = shell_script("hosts/procedures/restore/count_keys.sh") + call("count_restored_keys", snapshot.revision)
    title = "Restore the snapshot in a sandbox"
    return sh(t"""#: restore the snapshot in a sandbox, start etcd on it, and remove it
{WATCH:raw}
{sandbox_restore.define_functions(version):raw}
owner={data_dir}/.
[ -d "$owner" ] || owner=/
trial() {{
{sandbox.prepare(quote(scratch), '"$owner"', version, loading):raw}
read -r trial_began _ < /proc/uptime
{sandbox_restore.restore(path, checks_hash=snapshot.has_checksum, title=title, size=snapshot.size):raw}
read -r trial_restored _ < /proc/uptime
{sandbox_restore.answer(query, auth_enabled=snapshot.auth_enabled):raw} || return 1
read -r trial_served _ < /proc/uptime
echo "uptimes $trial_began $trial_restored $trial_served" >&2
}}
trial""")


def _describe_difference(answer: str, snapshot: Snapshot) -> str:
    """Return how the sandbox's response differs from the snapshot; empty if it does not."""
    try:
        count = int(json.loads(answer).get("count", 0))
    except ValueError, AttributeError, TypeError:
        return "The sandbox's response is not a list of keys."
    if count != snapshot.key_count:
        return f"The sandbox served {count} keys, but the file has {snapshot.key_count}."
    return ""


@contextmanager
def sandbox_programs(
    remote: Remote, facts: HostFacts, *, is_locked: bool = True
) -> Iterator[tuple[HostFacts, Callable[[str], str]]]:
    """Yield the facts with the versions that a restore will use, and a function that makes a script use those programs.

    Raises SnapshotError and RemoteError.
    """
    extract = runtime_of(facts).extract_tools(facts)
    if extract is None or remote.run(harmless(extract.test())).exit == 0:
        yield facts, str
        return

    def relocate(script: str) -> str:  # Without the lock, a recovery may begin meanwhile.
        return script.replace(TOOLS, f"{TOOLS}-sandbox" if is_locked else f"{TOOLS}-verify")

    try:
        result = remote.run(relocate(extract.script()), seconds=extract.seconds + 30, change=is_locked)
        if result.exit == 0:
            result = remote.run(harmless(relocate(machine.VERSIONS_COMMAND)))
        if result.exit != 0:
            error = recorded_errors(result.stderr).strip()[-500:]
            summary = f"The snapshot cannot be tested, because the image's etcd is not available: {error}"
            remedy = (
                "Correct that, or put etcd, etcdctl and etcdutl of the member's version in the host's PATH. Then rerun."
            )
            raise SnapshotError(Problem("etcd-missing", facts.name, summary, remedy))
        yield replace(facts, machine=machine.parse_versions(result.stdout, facts.machine)), relocate
    finally:
        with suppress(RemoteError):
            remote.run(harmless(relocate(RemoveTools(facts.name).script())), seconds=60)
