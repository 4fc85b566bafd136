"""Find the Patroni clusters whose keys a recovery may take back in time, and prepare their removal. Changes nothing."""

import time
from collections.abc import Sequence

from requorum.common.consent import LossKind
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.alarms import CORRUPT
from requorum.etcd.bump import Reason
from requorum.etcd.storage.backend import Db, read_db
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import Prediction
from requorum.etcd.storage.patroni import PatroniCluster, PatroniFinder
from requorum.etcd.storage.replayed import PendingWrites
from requorum.etcd.storage.wal.log import Entry, LogReader
from requorum.etcd.storage.wal.removal import committed_records, removal_requests
from requorum.hosts.changes.wal import Append, VerifyOnCopy
from requorum.hosts.clients.patroni.changes import RemoveKeys
from requorum.hosts.diagnosis.lineage import unfinished_join_rollback
from requorum.hosts.diagnosis.preflight.capacity import seconds_to_load
from requorum.hosts.diagnosis.preflight.requirements import check_sandbox
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.restore import Stage, staging_directory
from requorum.hosts.operations.etcd import aside_directory
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.run import Run
from requorum.hosts.storage import wal_cache
from requorum.hosts.storage.member_data import SEGMENTS, compute_expected_state, fetched_store
from requorum.hosts.survey.describe import has_restore_started
from requorum.offline.backups.snapshot_file import read_local
from requorum.remote import Remote, UnexpectedOutputError, harmless
from requorum.run.change import Change
from requorum.run.patroni.elections import Elections, wait_for_cycle
from requorum.run.patroni.facts import NodeState, parse_states, search_command, states_command
from requorum.run.patroni.rules import cannot_remove, make_plan
from requorum.run.verdict import Verdict

TERM_MARGIN = 1_000_000
"""How far a forced start raises the Raft term. Patroni rejects a lower term than it has seen under the same cluster ID."""


def add_patroni(run: Run) -> HostDiagnosis:
    """Return the run's diagnosis with the clusters whose keys are removed, or as a refusal. Raises RemoteError."""
    clusters, problems = _find_outdated(run)
    return run.current_diagnosis.with_plan(make_plan(clusters, run.inventory.decisions)).refused(problems)


def _find_outdated(run: Run) -> tuple[tuple[PatroniCluster, ...], list[Problem]]:
    diagnosis = run.current_diagnosis
    if not _may_serve_old_keys(run):
        return (), []
    facts = run.reached[diagnosis.survivor]
    is_accepted = run.inventory.consent.allows(LossKind.FAILOVER)
    if is_accepted and diagnosis.verdict is Verdict.LOST and not run.inventory.etcd.keep_tail:
        return (), []  # the last resort if no sandbox works on this data
    try:
        if diagnosis.verdict is Verdict.RESTORE and (snapshot := diagnosis.snapshot):
            clusters = snapshot.patroni
            db = read_local(snapshot.local_path, read_db()) if clusters and snapshot.local_path else None
        else:
            clusters, db = _read_clusters(run.remotes[facts.name], facts), facts.data.db if facts.data else None
        obstacle = _describe_obstacle(facts, db) if clusters else ""
    except (DataError, OSError) as error:
        obstacle = f"The data cannot be read: {error}."
    if obstacle:
        return (), [] if is_accepted else [cannot_remove(facts.name, obstacle)]
    may_show_old_keys = any(host.processes for host in run.reached.values())
    return _elections(run).check(clusters, is_preliminary=may_show_old_keys, may_choose_keys=True)


def _may_serve_old_keys(run: Run) -> bool:
    """Return whether the run will start etcd on data that may lack writes, and that clients are not already using."""
    diagnosis = run.current_diagnosis
    if run.is_drill and diagnosis.is_lossless:
        return False  # Its bump is no sign of lost writes.
    reached = list(run.reached.values())
    is_lossless = diagnosis.bump is None or diagnosis.bump.reason is Reason.NOTHING_LOST
    if is_lossless or diagnosis.rollback:
        return False
    if not diagnosis.acts or diagnosis.survivor not in run.reached:
        return False
    if diagnosis.verdict is Verdict.RESTORE:
        is_fenced = set(diagnosis.members) <= set(diagnosis.others)
        return diagnosis.snapshot is not None and is_fenced and not has_restore_started(reached)
    is_current = run.reached[diagnosis.survivor].api.is_healthy or unfinished_join_rollback(reached) is not None
    return diagnosis.verdict is Verdict.LOST and not is_current


def _read_clusters(remote: Remote, facts: HostFacts) -> tuple[PatroniCluster, ...]:
    """Return the clusters in a member's data. The database is fetched only if a search on the host finds a trace."""
    conf = facts.conf
    data = facts.data
    search = harmless(search_command(conf.snap_dir, conf.wal_dir, SEGMENTS))
    if remote.run(search, seconds=300 + seconds_to_load(facts)).stdout.strip() == "no":
        return ()
    database = f"{conf.snap_dir}/db"
    if data and data.log and data.log.snapshot_index > (data.consistent_index or 0):
        received = f"{conf.snap_dir}/{data.log.snapshot_index:016x}.snap.db"
        database = database if remote.run(sh(t"[ -f {received} ]"), seconds=60).exit else received
    with fetched_store(remote, database) as store:
        finder = PatroniFinder(store.patroni)
        applied = store.db.consistent_index or 0
    with wal_cache.segments(remote, conf.wal_dir, SEGMENTS) as (segments, _):
        LogReader(None).read(
            segments, lambda index, _, kind, body: None if kind else finder.add_entry(body, is_applied=index <= applied)
        )
    return tuple(cluster for cluster in finder.clusters if facts.enables_v2 or not cluster.is_v2)


def _describe_obstacle(facts: HostFacts, db: Db | None) -> str:
    if db is not None and any(alarm.kind == CORRUPT for alarm in db.alarms):
        return "The data has the CORRUPT alarm, so etcd would refuse the deletion."
    return "\n".join(problem.summary for problem in check_sandbox(facts, "tries the removal"))


def _elections(run: Run) -> Elections:
    survivor = run.current_diagnosis.survivor

    def read_states(urls: Sequence[str]) -> dict[str, NodeState]:
        answers = run.remotes[survivor].run(states_command(urls), seconds=60, clients_data=True)
        return parse_states(answers.stdout, urls)

    return Elections(survivor, read_states, run.inventory.consent.allows(LossKind.FAILOVER))


class PatroniKeys:
    """The removal of Patroni's keys, as its steps see it. Every method raises RemoteError if a host cannot be read."""

    advice = (
        "Correct the cause shown above, and rerun.\n"
        "As a last resort, stop Patroni on every node except the one that was the primary last. Then set "
        "`etcd.keep_tail: false` and add `--accept-failover`, which together leave Patroni's keys as they are."
    )

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._run, self._clusters = cluster, cluster.run, cluster.diagnosis.patroni
        self._is_restore = cluster.diagnosis.verdict is Verdict.RESTORE
        self._added_terms = 0 if self._is_restore else TERM_MARGIN
        self._keys = tuple(key for patroni in self._clusters if not patroni.is_v2 for key in patroni.stale_keys)
        self._v2_keys = tuple(key for patroni in self._clusters if patroni.is_v2 for key in patroni.stale_keys)
        self._since = time.monotonic()

    def removal(self, etcd: EtcdMember) -> list[Change]:
        """Return the changes that make a stopped member delete the keys at its next start."""
        facts = etcd.surveyed
        conf = etcd.surveyed.conf
        recovery = self._cluster.recovery
        append, prediction = Append("", 0, 0, "", b""), None  # A plan only describes the changes.
        if self._run.changes:
            if (data := etcd.data).has_removal:
                return []
            try:
                append, prediction = self._prepare(facts, data)
            except DataError as error:
                expected = "a WAL from which Patroni's keys can be removed"
                advice = "Correct that and rerun, or abort." if self._is_restore else self.advice
                raise UnexpectedOutputError(etcd.name, expected=expected, found=str(error), advice=advice) from None
        aside = f"{conf.data_dir}/{aside_directory(recovery)}/wal"
        if self._is_restore:
            aside = f"{staging_directory(facts, recovery)}.{Stage.INSTALLED.value}/original"
        remove = RemoveKeys(facts.name, conf.wal_dir, append, aside, self._keys, self._v2_keys, self._added_terms)
        if facts.name != self._cluster.diagnosis.survivor:  # All restored members have the same data.
            return [remove]
        sandbox = str(self._cluster.backup.sandbox), facts.machine.etcd_version, prediction, seconds_to_load(facts)
        return [VerifyOnCopy(facts.name, conf.data_dir, conf.wal_dir, append, *sandbox), remove]

    def _prepare(self, facts: HostFacts, data: DataDir) -> tuple[Append, PendingWrites | Prediction]:
        if (log := data.log) is None or data.error:
            raise DataError(data.description)
        # These replace any uncommitted entries, which a forced start would drop.
        requests = enumerate(removal_requests(self._keys, self._v2_keys), data.last_committed + 1)
        entries = [Entry(index, log.last_term, 0, request) for index, request in requests]
        peers = [] if self._is_restore else self._cluster.reached
        term = max(log.term, log.last_term, *(f.on_disk.log.term for f in peers if f.on_disk and f.on_disk.log))
        records = committed_records(entries, term + self._added_terms, log.end.crc)
        expected = compute_expected_state(self._run.remotes[facts.name], facts, data, entries[-1].index, entries)
        return Append(log.end.segment, log.end.offset, log.end.size, expected.sha256, records), expected.prediction

    def wait_for_cycle(self) -> None:
        """Wait until no node can still be acting on a key that it read before etcd was stopped."""
        wait_for_cycle(self._clusters, self._since)

    def check_elections(self) -> list[Problem]:
        """Ask the nodes again, and return why an election may fail or lose transactions, unless that is accepted."""
        return _elections(self._run).check(self._clusters).problems
