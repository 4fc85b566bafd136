"""Fetch large backups to the control node while the recovery goes on.

The journal is the only shared state: a step records that a fetch is pending, and whoever completes it records the verified
archive. The controller fetches in the background, and a late step does whatever is left. A lock per archive keeps them apart.

A redundant backup stays on its host. Only if the run ends without its final snapshot, the survivor's is fetched after all.
"""

import fcntl
import os
import re
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import cast

from requorum.audit.journal.file import Journal, JournalError, Tail
from requorum.audit.journal.records import BackupVerified, FetchPending, Noted, StepEnded
from requorum.common.fetched import find_directories, locate
from requorum.common.parsing.backup_names import ENCRYPTED, SUMS
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.wording import lines
from requorum.hosts.changes.archive import find_fault
from requorum.hosts.changes.fetch import Downloads, FetchCancelledError, FetchTree
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.backup import BackupPaths, Copy, data_copies
from requorum.hosts.recovery.backups.redundancy import FINAL_SNAPSHOT, is_redundant
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.offline.backups.format import SavedFile
from requorum.offline.local_disk import measure_locally
from requorum.remote import CommandEnded, Remote, RemoteError, harmless
from requorum.remote.probes.space import Place, check_room
from requorum.run.change import ChangeFailedError, Shell
from requorum.run.copies import OTHER_DIRECTORY, find_existing
from requorum.run.executor import Executor
from requorum.run.verdict import Verdict

POLL_SECONDS = 0.1
CANCEL_SECONDS = 2.0
"""How long a cancelled transfer may take to end."""
RESERVE = 16 << 20
"""The bytes allowed on the control node for the configuration archives."""

_CONTENTS = "files that match the host's checksums"


class _Ledger:
    """What a run's journal says about its fetches."""

    def __init__(self, journal: Path) -> None:
        self._tail = Tail(journal)
        self.pending: dict[str, FetchPending] = {}
        """Every requested fetch by its archive, including the finished ones."""
        self.fetched: dict[str, BackupVerified] = {}
        self.failed_steps: set[str] = set()
        self.is_writable = False

    def refresh(self) -> _Ledger:
        """Read the new records. Raises JournalError and OSError."""
        for record in (entry.record for entry in self._tail.new()):
            if isinstance(record, FetchPending):
                self.pending[record.copy] = record
            elif isinstance(record, BackupVerified) and record.copy:
                self.fetched[record.copy] = record
            elif isinstance(record, StepEnded) and record.outcome == "failed":
                self.failed_steps.add(record.step)
            elif isinstance(record, Noted) and record.topic == "writable":
                self.is_writable = True
        return self

    @property
    def wanted(self) -> list[FetchPending]:
        return [fetch for fetch in self.pending.values() if not fetch.is_redundant]

    def list_unfetched(self, survivor: str = "") -> list[FetchPending]:
        """Return the wanted backups that are missing. Without a final snapshot, that includes those of `survivor`."""
        wanted = self.wanted
        if not any(fetch.copy.endswith(f"-{FINAL_SNAPSHOT}.tar.gz") for fetch in self.pending.values()):
            wanted += [fetch for fetch in self.pending.values() if fetch.is_redundant and fetch.host == survivor]
        return [fetch for fetch in wanted if fetch.copy not in self.fetched]


@contextmanager
def _locked(archive: Path) -> Iterator[None]:
    """Wait until nothing else is fetching an archive. Raises OSError."""
    archive.parent.mkdir(mode=0o700, exist_ok=True)
    with archive.with_name(f".{archive.name}.lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _earlier_archives(run: Run) -> dict[tuple[str, str], Path]:
    """Return the unencrypted archives that earlier runs of this recovery have left here, by host and place."""
    archives: dict[tuple[str, str], Path] = {}
    for journal in sorted(run.folder.parent.glob("*/journal.jsonl")) if run.recovery != run.name else ():
        if run.recovery <= journal.parent.name != run.name:
            with suppress(JournalError, OSError):  # What cannot be read is fetched again.
                if not find_directories(journal.parent):
                    continue
                for record in _Ledger(journal).refresh().fetched.values():
                    archive = locate(journal.parent / record.copy)
                    if archive.is_file() and not archive.name.endswith(ENCRYPTED):
                        archives[record.host, record.place] = archive
    return archives


@dataclass(frozen=True)
class _Fetch(FetchTree):
    """A fetch that happens once in a run, whichever thread or process gets to it first, and is journaled."""

    complete: Callable[[Shell], bool] = field(kw_only=True, compare=False, repr=False)
    planned_as = "FetchTree"

    def do(self, shell: Shell) -> bool:
        return self.complete(shell)


class _Fetcher:
    """Completes pending fetches, in one thread."""

    def __init__(self, run: Run, journal: Journal) -> None:
        self._run = run
        self._journal = journal
        self.ledger = _Ledger(journal.path)
        self.cancelled = threading.Event()

    def change(self, pending: FetchPending) -> _Fetch:
        return _Fetch(
            pending.host,
            pending.place,
            str(self._run.copies.path_of(pending.copy)),
            size=pending.size,
            is_far=self._run.remotes[pending.host].is_far,
            complete=lambda shell: self.complete(pending, shell),
        )

    def complete(self, pending: FetchPending, shell: Shell) -> bool:
        """Fetch and journal an archive, unless that is done. It only reads the host. Raises as `FetchTree.download` does."""
        change = self.change(pending)
        try:
            with _locked(Path(change.to)):
                if pending.copy in self.ledger.refresh().fetched:
                    return False
                digest = self._reuse(change, shell) or change.download(cast("Downloads", shell), self.cancelled)
                if self.cancelled.is_set():
                    raise FetchCancelledError
                self._journal.add(
                    BackupVerified(pending.step, pending.host, pending.place, pending.copy, digest, _CONTENTS)
                )
        except OSError as error:
            reason = error.strerror or error
            raise ChangeFailedError(f"{change.to} cannot be written on the control node: {reason}") from error
        return True

    def _reuse(self, change: FetchTree, shell: Shell) -> str:
        """Link an earlier run's archive if it equals the host's copy, and return its SHA-256; otherwise empty."""
        if (earlier := _earlier_archives(self._run).get((change.host, change.source))) is None:
            return ""
        sums = shell.run(harmless(sh(t"cat {change.source}/{SUMS:raw}")), seconds=30).stdout
        with suppress(OSError):  # not every file system has hard links
            if not find_fault(earlier, sums):
                os.link(earlier, change.to)
                return SavedFile.of(earlier).sha256
        return ""


def _request(run: Run, step: str, host: str, copy: Copy, *, stays_on_host: bool) -> FetchPending:
    archive = BackupPaths(copy.place.parent, run.recovery, run.backup_folder).fetched_copy(host, copy.label)
    name = run.copies.name_of(Path(str(archive)))
    pending = FetchPending(step, host, str(copy.place), name, copy.size, stays_on_host)
    run.journal.add(pending)
    return pending


def fetch_later(executor: Executor, run: Run, host: str, copies: list[Copy]) -> None:
    """Have finished copies fetched before the run ends, or at once with `backup.fetch: before`.

    Raises as `Executor.apply` does.
    """
    for copy in copies if run.inventory.backup.fetch else ():
        pending = _request(run, run.step, host, copy, stays_on_host=is_redundant(run, host, copy.label))
        if run.inventory.backup.fetch == "before":
            executor.apply([_Fetcher(run, run.journal).change(pending)])


def find_fetch(run: Run, host: str, path: str) -> FetchPending | None:
    """Return the fetch that brings this path of a host's backup to the control node; None if this run has none."""
    for fetch in _Ledger(run.journal.path).refresh().wanted:
        if fetch.host == host and PurePosixPath(path).is_relative_to(fetch.place):
            return fetch
    return None


def await_archive(run: Run, fetch: FetchPending, shell: Shell) -> Path:
    """Return a fetch's verified archive, and fetch it unless another thread does. Raises as `FetchTree.download` does."""
    _Fetcher(run, run.journal).complete(fetch, shell)
    return run.copies.path_of(fetch.copy)


def finish_fetches(executor: Executor, run: Run) -> None:
    """Complete this run's fetches, and fetch the copies that earlier runs of the recovery have made.

    Raises RemoteError, and as `Executor.apply` does.
    """
    if not run.inventory.backup.fetch:
        return
    fetcher = _Fetcher(run, run.journal)
    for host in run.hosts(Role.AFFECTED) if run.recovery != run.name else ():
        for position, copy in _list_copies(run, host):
            own = [fetch for fetch in fetcher.ledger.refresh().pending.values() if fetch.host == host]
            if all(fetch.place != str(copy.place) for fetch in own):
                is_taken = any(fetch.copy.endswith(f"/{host}-{copy.label}.tar.gz") for fetch in own)
                renamed = copy._replace(label=position * is_taken + copy.label)
                # The host may have other data by now, so this run's survey says nothing about the copy.
                _request(run, run.step, host, renamed, stays_on_host=False)
    is_done = run.inventory.backup.fetch == "before"
    ledger = fetcher.ledger.refresh()
    executor.apply([fetcher.change(fetch) for fetch in ledger.wanted if not is_done or fetch.step == run.step])
    left = [f"{fetch.host}:{fetch.place}" for fetch in ledger.pending.values() if fetch.is_redundant]
    if left and run.changes:
        text = lines("These copies stay on their hosts, because a fetched backup has the recovered data:", *left)
        run.journal.add(Noted(run.step, "", text))


def _list_copies(run: Run, host: str) -> list[tuple[str, Copy]]:
    """Return this recovery's complete copies, newest first, each with the position in its name."""
    directory = run.inventory.backup.directory
    script = sh(t"""#: list the complete copies of this recovery
cd {directory} 2>/dev/null || exit 0
for copy in etcd-*-{run.recovery}; do [ ! -f "$copy"/{SUMS:raw} ] || du -s -B1 "$copy" || exit; done""")
    result = run.remotes[host].run(harmless(script), seconds=60)
    if result.exit != 0:
        advice = "Check that directory's disk (dmesg). Then rerun."
        raise RemoteError(host, expected=f"a list of {directory}", found=result.stderr.strip(), advice=advice)
    pattern = (
        rf"^(\d+)\t(etcd-(data|wal|snapshot-before|snapshot-after)-((?:(\d+)\.(\d+)-)?){re.escape(run.recovery)})$"
    )
    rows = sorted(re.findall(pattern, result.stdout, re.MULTILINE), key=lambda r: (int(r[4] or 0), int(r[5] or 0)))
    return [
        (position or "0.0-", Copy(label.replace("-after", "-earlier"), PurePosixPath(directory, name), int(used)))
        for used, name, label, position, _, _ in reversed(rows)
    ]


def check_fetched(run: Run) -> list[Problem]:
    """Return a problem for each requested archive that is not verified, or is no longer on the control node."""
    ledger = _Ledger(run.journal.path).refresh()
    return [
        Problem(
            "backup-not-fetched",
            fetch.host,
            f"{fetch.place} is not in {run.copies.path_of(fetch.copy)}.",
            "Rerun to fetch it.",
        )
        for fetch in ledger.wanted
        if fetch.copy not in ledger.fetched or not run.copies.path_of(fetch.copy).is_file()
    ]


def check_reports_location(facts: HostFacts, folder: Path) -> list[Problem]:
    """Return a problem if a run on this very host keeps its journal or its fetched copies among etcd's data."""
    for parent in filter(None, (facts.conf.data_dir, facts.conf.wal_dir)):
        if folder.resolve().is_relative_to(os.path.realpath(parent)):
            summary = f"The run's directory {folder} is inside {parent}, which a recovery copies and moves aside."
            remedy = (
                f"Move it out of {parent}. Then run Requorum in another directory, "
                "with `--reports` and `backup.to` outside of etcd's data."
            )
            return [Problem("backup-inside-data", facts.name, summary, remedy)]
    return []


def _local_backup_bytes(run: Run) -> int:
    """Return the room that a local host's own backup needs on the file system of the fetched copies."""
    local = [host.name for host in run.inventory.etcd.hosts if host.is_local and host.name in run.reached]
    if not local:
        return 0
    existing = find_existing(Path(run.inventory.backup.directory))
    if existing.stat().st_dev != find_existing(run.backup_folder).stat().st_dev:
        return 0
    return sum(2 * run.reached[name].machine.data_used for name in local)


def count_fetched_bytes(run: Run) -> int:
    """Return the room that the backups which this run will fetch need on the control node; 0 if it fetches none."""
    diagnosis = run.current_diagnosis
    reached = run.reached
    if not run.inventory.backup.fetch or diagnosis.verdict is Verdict.RESTORE or diagnosis.survivor not in reached:
        return 0
    is_lost = diagnosis.verdict is Verdict.LOST
    earlier = _earlier_archives(run)
    paths = BackupPaths(run.inventory.backup.directory, run.recovery, None)
    needed = RESERVE + database_bytes(reached[diagnosis.survivor]) * (1 if is_lost else 2)  # the snapshots
    for host in (*run.hosts(Role.AFFECTED if is_lost else Role.NEW_MEMBERS), *diagnosis.to_start):
        if host != diagnosis.survivor and is_redundant(run, host, "data"):
            continue
        copies = [copy for copy in data_copies(reached[host], paths) if (host, str(copy.place)) not in earlier]
        data = reached[host].data
        newest_segment = data.log.end.offset if copies and data and data.log else 0  # a copy's size leaves it out
        needed += sum(copy.size for copy in copies) + newest_segment
    return needed


def check_fetch_space(run: Run) -> list[Problem]:
    """Return a problem if the control node has no room for the backups that this run will fetch."""
    needed = count_fetched_bytes(run)
    if not needed:
        return []
    run.place_copies(needed)
    own = _local_backup_bytes(run)
    purpose = "the fetched backups and this host's own backup" if own else "the fetched backups"
    advice = lines(OTHER_DIRECTORY, "To keep the backups only on the hosts, set `backup.fetch: false`.")
    room = measure_locally(find_existing(run.backup_folder))
    place = Place("", f"{run.backup_folder.parent} on the control node", room, advice)
    return check_room("backup-no-space", place, needed + own, purpose)


def temporary_space_notes(run: Run) -> list[str]:
    """Return a warning if the survivor's database would not fit in TMPDIR, where a comparison key by key needs it."""
    survivor = run.reached.get(run.current_diagnosis.survivor)
    if survivor is None or run.current_diagnosis.verdict is not Verdict.LOST:
        return []
    with suppress(OSError):
        directory = tempfile.gettempdir()
        place = Place("", f"{directory} on the control node", measure_locally(directory))
        return [
            f"{problem.summary} If a check has to fetch the database, the run stops there. "
            "To prevent that, set TMPDIR to a larger disk."
            for problem in check_room("backup-no-space", place, database_bytes(survivor), "the database")
        ]
    return []


class BackgroundFetch:
    """Fetches the pending backups one at a time, each over a connection of its own.

    Without quorum it waits until the cluster accepts writes, so that it takes no disk or processor time from the survivor's
    start. It tries each backup once: the step that calls `finish_fetches` repeats and reports a failure.
    """

    def __init__(self, run: Run) -> None:
        self._run = run
        self._journal = Journal(run.journal.path)  # unlike the run's, it stays open to other threads after Ctrl-C
        self._fetcher = _Fetcher(run, self._journal)
        self._is_ending = threading.Event()
        self._tried: set[str] = set()
        self._thread = threading.Thread(target=self._follow, name="requorum-fetch", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def unfetched(self) -> list[FetchPending]:
        with suppress(JournalError, OSError):
            return _Ledger(self._journal.path).refresh().list_unfetched(self._run.current_diagnosis.survivor)
        return []

    def finish(self, seconds: float) -> bool:
        """Fetch what is pending, even without quorum. Wait for that at most `seconds`, and return whether it has ended."""
        self._is_ending.set()
        if self._thread.is_alive():
            self._thread.join(seconds)
        return not self._thread.is_alive()

    def close(self) -> None:
        """Cancel any transfer, and remove its files and the locks."""
        self._fetcher.cancelled.set()
        self.finish(CANCEL_SECONDS)
        for leftover in self._run.backup_folder.glob(".*.tar.gz.*"):
            with suppress(OSError):
                leftover.unlink()

    def _follow(self) -> None:
        diagnosis = self._run.current_diagnosis
        has_quorum = diagnosis.verdict is not Verdict.LOST and not diagnosis.down
        with suppress(JournalError, OSError, FetchCancelledError):
            while not self._fetcher.cancelled.is_set():
                is_ending, ledger = self._is_ending.is_set(), self._fetcher.ledger.refresh()
                unfetched = ledger.list_unfetched(diagnosis.survivor if is_ending else "")
                untried = (
                    backup
                    for backup in unfetched
                    if backup.copy not in self._tried and backup.step not in ledger.failed_steps
                )
                pending = next(untried, None)
                is_outage = not has_quorum and not ledger.is_writable
                if pending and (is_ending or not is_outage):
                    self._fetch(pending)
                elif is_ending:
                    return
                else:
                    self._is_ending.wait(POLL_SECONDS)

    def _fetch(self, pending: FetchPending) -> None:
        def record(ended: CommandEnded) -> None:
            if not self._fetcher.cancelled.is_set():  # the journal may already have its last record
                self._journal.add(ended.as_record(pending.step))

        self._tried.add(pending.copy)
        remote = Remote(self._run.remotes[pending.host].host, on_command=record)
        try:
            with suppress(ChangeFailedError, RemoteError):
                self._fetcher.complete(pending, remote)
        finally:
            remote.close()
