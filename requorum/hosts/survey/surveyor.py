"""Survey the hosts.

Invariant: a survey changes nothing, and has a result for every host, in the order of `remotes`.

All hosts are read at once, each with one command for discovery and one batch for the rest.
The data directory of an unhealthy member is read as soon as its facts are known.
"""

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from requorum.common.shell import sh
from requorum.etcd.config.model import ConfigSource, EtcdConfig
from requorum.etcd.storage.backend import Db, read_db
from requorum.etcd.storage.data_dir import Crash, DataDir, Trial, unreadable
from requorum.etcd.storage.errors import DataError
from requorum.hosts.diagnosis.drift import has_wal_behind_database, is_edited_by_recovery
from requorum.hosts.diagnosis.hazards.misplaced_data import is_empty_host
from requorum.hosts.diagnosis.lineage import drop_finished_markers
from requorum.hosts.diagnosis.preflight.running import is_in_quorum
from requorum.hosts.diagnosis.verdict.unstarted import has_unplaced_member
from requorum.hosts.facts.host import PARTIAL_FACTS, STATIC_FACTS, FactName, HostFacts, commands
from requorum.hosts.facts.machine.activity import Activity
from requorum.hosts.facts.member_process import process_with_detached_files
from requorum.hosts.facts.state import ending, service_log
from requorum.hosts.facts.state.ending import Ending
from requorum.hosts.facts.state.last_start import LastStart
from requorum.hosts.facts.without_member import EmptiedHost, HostWithoutMember
from requorum.hosts.launchers.containers import pod
from requorum.hosts.launchers.containers.docker import project_of
from requorum.hosts.launchers.containers.mounts import remapped_directories
from requorum.hosts.launchers.facts import compose_settings, preamble
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.hosts.launchers.facts.observed import launcher_of
from requorum.hosts.platform import Platform
from requorum.hosts.storage.member_data import read_data, read_settled
from requorum.hosts.survey.addresses import foreign_urls, locate_member
from requorum.hosts.survey.answers import read_if_possible
from requorum.hosts.survey.clients import client_commands, expand_clients, quick_facts
from requorum.hosts.survey.damage import with_damage
from requorum.hosts.survey.discovery.discover import Hints, can_help_peers
from requorum.hosts.survey.discovery.emptied import discover_unless_emptied
from requorum.hosts.survey.discovery.observation import find_strangers
from requorum.hosts.survey.drift import read_drift, read_last_start
from requorum.hosts.survey.errors import Attempt, ConfigMovedError, IdleHostError, UndiscoveredError, as_remote_error
from requorum.hosts.survey.histories import find_unrelated, read_histories
from requorum.hosts.survey.leaderless import observe, probe_members, should_have_leader
from requorum.hosts.survey.nearby import has_data_to_compare, read_leftover_data, read_nearby_data
from requorum.hosts.survey.parsing import parse_host
from requorum.hosts.survey.readers import PendingRead, Readers, or_unreachable
from requorum.hosts.survey.responder import with_own_response
from requorum.hosts.survey.retired import as_retired
from requorum.hosts.survey.without_login import probe_quorum
from requorum.offline.backups.format import Backup
from requorum.offline.logs.contact import Event, merge_readings, parse_contact
from requorum.offline.logs.errors import is_crash_resolved, parse_crash
from requorum.remote import (
    Output,
    Remote,
    RemoteError,
    harmless,
)
from requorum.remote.answers import (
    NOT_UNDERSTOOD,
    SLOW_DISK_SECONDS,
    TIMEOUT_EXITS,
    parse_answer,
)
from requorum.remote.dialler import BRIEF_SECONDS
from requorum.remote.probes import ports
from requorum.remote.probes.database import read_database
from requorum.run.unknown import Needed, UnreachableHost


@dataclass(frozen=True)
class Surveyor:
    remotes: Mapping[str, Remote]
    backup_directory: str
    platforms: Sequence[Platform[Any]] = ()
    lost: frozenset[str] = frozenset()
    """The hosts that are declared lost. If no member can be identified on one, it is a `HostWithoutMember`."""
    contacts: dict[str, tuple[Event, ...]] = field(default_factory=dict)
    """What each host's service log has shown in this run. The log of a pod's next container no longer shows it."""
    hints: Mapping[str, Hints] = field(default_factory=dict)
    """What the inventory says about each host's deployment."""
    trials: dict[tuple[str, int | None], Trial] = field(default_factory=dict)
    """How a copy of each failing member's data has started in this run, by host and member ID."""
    probed_earlier: set[str] = field(default_factory=set)
    """The hosts that a recent run has probed in vain. The survey probes their ports only briefly, until `finish_probe`."""
    searched: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The directories with etcd's data that a search has found on each host without a member."""
    unasked: Collection[FactName] = ()
    """The optional facts that the caller does not use. They keep their placeholders, so no diagnosis may follow."""
    list_backups: Callable[[], Collection[Backup]] = tuple
    """Returns the cluster's newest backups, with the newest first."""
    _last_starts: dict[str, LastStart] = field(default_factory=dict, init=False, repr=False, compare=False)
    """By host, the last start after which its member served. It is read once in a run."""
    _readers: Readers = field(default_factory=Readers, init=False, repr=False, compare=False)
    _peers: dict[str, EtcdConfig] = field(default_factory=dict, init=False, repr=False, compare=False)
    """By host, the settings that can help to discover another host: those from Compose, and those that were observed."""

    def pending(self) -> dict[str, PendingRead]:
        """Return the reads that `all` is waiting for, by host. It is safe to call this from another thread."""
        return self._readers.pending()

    def all(
        self,
        known: Mapping[str, HostFacts | UnreachableHost] | None = None,
        is_unchanged: Callable[[HostFacts], bool] = lambda _: False,
    ) -> dict[str, HostFacts | UnreachableHost]:
        """Survey every host. For a host in `known`, read only what can have changed, and nothing if it `is_unchanged`.

        If a member does not serve a linearizable read, its data is read from disk. Markers of finished recoveries are
        left out.
        """
        before = known or {}
        survey = self._read_each_alone(before, is_unchanged)
        reached = _reached_in(survey)
        unhealthy = [name for name, facts in reached.items() if _is_unhealthy_member(facts)]
        has_quorum = any(facts.api.is_healthy for facts in reached.values())

        # What follows needs the facts of all hosts. Each stage returns the hosts that it has added something to.
        reached |= self._with_moves(reached)
        if not has_quorum:
            # The hosts' data may belong to different clusters, even if the IDs are the same.
            reached |= self._with_unrelated_data(reached)
        reached |= self._with_endings(reached)
        linked = self._with_links(reached)
        reached |= linked
        if any(reached[name].processes for name in unhealthy):
            # A running member may have received entries since. Ask the quorum again, so that it does not seem to be behind.
            others = [name for name in reached if name not in unhealthy]
            reached |= self._readers.each(others, "facts", lambda name: self.with_fresh_status(reached[name]))
        reached |= self._with_histories(reached)

        # Data outside the members' data directories may have writes that no member has.
        reached |= self._with_nearby_data(reached)
        survey |= self._with_leftover_data(survey, reached)

        # A member may be running on a host that was not reached, or that is not in the inventory.
        unreached = survey.keys() - reached.keys()
        if unreached or has_unplaced_member(list(reached.values())):
            is_brief = not before and self._were_probed_earlier(unreached)
            seconds = BRIEF_SECONDS if is_brief else _seconds_to_probe(reached, before)
            reached |= self._with_listening_peers(reached, seconds)
            if not linked:  # The members on unreachable hosts may have turned out to be running.
                reached |= self._with_links(reached)

        survey |= reached
        return drop_finished_markers(survey)

    def _read_each_alone(
        self, before: Mapping[str, HostFacts | UnreachableHost], is_unchanged: Callable[[HostFacts], bool]
    ) -> dict[str, HostFacts | UnreachableHost]:
        """Return what each host shows by itself: its facts, and its data if its member does not serve."""

        def read(name: str) -> HostFacts | UnreachableHost:
            facts = before.get(name)
            if isinstance(facts, HostFacts) and is_unchanged(facts):
                return facts
            return self._facts_and_data(name, facts)

        survey = self._each_host(read)
        return survey | self._after_settling(survey)

    def _with_moves(self, reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
        """Find the members whose address has changed. This skips any host whose addresses are unknown."""
        names = [name for name, facts in reached.items() if facts.machine.addresses]
        return self._readers.each(
            names, "facts", lambda name: locate_member(self.remotes[name], reached[name], reached.values())
        )

    def _with_unrelated_data(self, reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
        with_data = [facts for facts in reached.values() if facts.data is not None and not is_empty_host(facts)]
        return find_unrelated(self.remotes, with_data)

    def _with_endings(self, reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
        """Read how etcd ended on hosts without data, if it may never have had any, or if something has changed there."""
        has_any_data = any(facts.has_data for facts in reached.values())
        names = [name for name, facts in reached.items() if not facts.has_data and (facts.drift or not has_any_data)]
        return self._readers.each(
            names, "facts", lambda name: replace(reached[name], ending=self.ending(reached[name]))
        )

    def _with_nearby_data(self, reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
        hosts = list(reached.values())
        names = [name for name, facts in reached.items() if has_data_to_compare(facts)]
        return self._readers.each(names, "data", lambda name: read_nearby_data(self.remotes, reached[name], hosts))

    def _with_leftover_data(
        self, survey: Mapping[str, HostFacts | UnreachableHost], reached: Mapping[str, HostFacts]
    ) -> dict[str, HostWithoutMember]:
        """Search the hosts without a member for this cluster's data. Discovery has already searched the emptied ones."""
        members = list(reached.values())
        retired = {}
        for name, host in survey.items():
            if isinstance(host, HostWithoutMember) and not isinstance(host, EmptiedHost):
                retired[name] = host
        return self._readers.each(
            retired, "data", lambda name: read_leftover_data(self.remotes, retired[name], members, self.searched)
        )

    def _were_probed_earlier(self, unreached: set[str]) -> bool:
        """Return whether some hosts were not reached, and a recent run has probed them all in vain."""
        return bool(unreached) and unreached <= self.probed_earlier

    def _each_host(self, read: Callable[[str], HostFacts | UnreachableHost]) -> dict[str, HostFacts | UnreachableHost]:
        """Read every host. Raises the first UndiscoveredError, with the results of all hosts."""
        attempts = self.attempt_each(self.remotes, read)
        survey = {}
        for name, result in attempts.items():
            if isinstance(result, UndiscoveredError):
                result.attempts = attempts
                raise result
            survey[name] = result
        return survey

    def attempt_each(self, names: Iterable[str], read: Callable[[str], Attempt]) -> dict[str, Attempt]:
        """Read these hosts. One that shows too little of its etcd is read again once its peers' settings are known."""

        def attempt(name: str) -> Attempt:
            try:
                return read(name)
            except UndiscoveredError as error:
                return error

        attempts = self._readers.each(names, "facts", attempt)
        self.add_peers(attempts.values())
        incomplete = [name for name, result in attempts.items() if isinstance(result, UndiscoveredError | EmptiedHost)]
        for name in find_strangers(self._peers):
            del self._peers[name]
            if name in attempts:
                incomplete.append(name)
        if self._peers:
            attempts |= self._readers.each(incomplete, "facts", attempt)
        return attempts

    def add_peers(self, hosts: Iterable[Attempt]) -> None:
        """Keep the settings that can help to discover another host."""
        for facts in hosts:
            if isinstance(facts, HostFacts) and can_help_peers(facts.conf):
                self._peers[facts.name] = facts.conf

    def _facts_and_data(self, name: str, known: HostFacts | UnreachableHost | None) -> HostFacts | UnreachableHost:
        """Survey one host and go straight on to its data, while the connection to a dead host is still timing out."""
        surveyed = self.read_or_unreachable(name, known)
        if not isinstance(surveyed, HostFacts):
            return surveyed
        facts = with_own_response(surveyed, self.data)
        self._readers.begin(name, "data")
        if facts.api.denied:
            facts = probe_quorum(self.remotes[name], facts)
        if self._skips_writes(facts):
            facts = replace(facts, api=replace(facts.api, linear=False, error="it serves reads, but applies no write"))
        with ThreadPoolExecutor(max_workers=1) as pool:  # The log is read while the data is.
            last_start = pool.submit(self._recall_last_start, facts)
            facts = self._with_own_data(facts, known)
        if start := last_start.result():
            facts = replace(facts, drift=read_drift(facts, start, self.list_backups))
        return replace(facts, unused_data=self._read_unused_data(facts))

    def _with_own_data(self, facts: HostFacts, known: HostFacts | UnreachableHost | None) -> HostFacts:
        """Add what the data directory and the service log show of a member that does not serve."""
        if _is_unhealthy_member(facts):
            is_undisturbed = isinstance(known, HostFacts) and _has_not_ended(known, facts)
            facts = self.with_data(facts, may_have_ended=not is_undisturbed)
            if isinstance(known, HostFacts) and known.database_damage:  # Only an inspection would find it again.
                facts = with_damage(facts, known.database_damage)
        elif not facts.api.is_healthy:
            # The log usually outlasts the data. It is read while the other hosts' data is.
            is_idle = isinstance(known, HostFacts) and not known.processes and not facts.processes
            facts = replace(
                facts, contact=self.contacts.get(facts.name, ()) if is_idle else self._recall_contact(facts)
            )
        # A WAL on a missing disk counts as gone once its host is declared lost. The database may be on another disk.
        is_wal_lost = facts.data is not None and facts.machine.data_hidden and facts.name in self.lost
        has_no_wal = not facts.has_data or is_wal_lost
        return self._with_db_only_revision(facts) if has_no_wal and facts.machine.has_database else facts

    def _recall_last_start(self, facts: HostFacts) -> LastStart | None:
        """Return the last good start of a member that does not serve."""
        if facts.api.is_healthy or is_edited_by_recovery(facts):
            return None
        if facts.name not in self._last_starts:
            self._last_starts[facts.name] = self.last_start(facts)
        return self._last_starts[facts.name]

    def last_start(self, facts: HostFacts) -> LastStart:
        return read_last_start(self.remotes[facts.name], facts)

    def _read_unused_data(self, facts: HostFacts) -> DataDir | None:
        process = process_with_detached_files(facts)
        if process and any(file.is_hidden for file in process.only_open) and facts.machine.data_has_wal:
            return facts.data or self.data(facts)
        if facts.drift.undo_of_directories and (is_empty_host(facts) or has_wal_behind_database(facts)):
            return self.data(replace(facts, conf=facts.conf.assuming(facts.drift.undo_of_directories)))
        return None

    def _skips_writes(self, facts: HostFacts) -> bool:
        """Return whether a healthy member's database is ahead of its Raft log, as it is after a start without the WAL.

        etcd then takes every new entry for one that it has applied. Only a revision above the index raises that doubt.
        """
        status = facts.api.status
        if not facts.api.is_healthy or status is None or status.revision <= status.raft_index:
            return False
        try:
            applied = read_database(self.remotes[facts.name], facts.conf.snap_dir, read_db()).consistent_index or 0
        except DataError, RemoteError:  # It is probably being written to.
            return False
        later = self.with_fresh_status(facts).api.status if applied > status.raft_index else None
        return later is not None and later is not status and applied > later.raft_index

    def _activity(self, facts: HostFacts) -> Activity | None:
        return observe(self.remotes[facts.name], facts)

    def _with_links(self, reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
        """Probe the members and the links between them, if they should have a leader and one of them does not serve."""
        if not should_have_leader(reached.values()):
            return {}
        probed = probe_members(self.remotes, reached.values())
        if any(facts.running and facts.running.committing_urls for facts in probed.values()):
            # The health check may have added entries to the WALs since they were read.
            extended = [name for name, facts in probed.items() if is_in_quorum(facts)]
            for name, data in self._readers.each(extended, "data", lambda name: self.data(probed[name])).items():
                probed[name] = replace(probed[name], data=self.with_trial(name, data))
        return probed

    def _with_histories(self, reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
        return read_histories(self.remotes, reached, self.data)

    def finish_probe(self, survey: Mapping[str, HostFacts | UnreachableHost]) -> dict[str, HostFacts]:
        """Make up for a brief probe, and return the new facts. Only the forced start has a long probe of its own."""
        reached = _reached_in(survey)
        was_brief = self.probed_earlier & (survey.keys() - reached.keys())
        self.probed_earlier.clear()
        return self._with_listening_peers(reached, ports.SECONDS) if was_brief else {}

    def probe_ports_again(self, survey: Mapping[str, HostFacts | UnreachableHost]) -> dict[str, HostFacts]:
        """Return the facts of the reached hosts, with the URLs of other members that accept connections now."""
        reached = _reached_in(survey)
        return self._with_listening_peers(reached, _seconds_to_probe(reached, survey))

    def _with_listening_peers(self, reached: Mapping[str, HostFacts], seconds: float) -> dict[str, HostFacts]:
        """Probe the other members' URLs from each reached host: on an unreachable host, only SSH may be broken."""
        urls = foreign_urls(list(reached.values()))

        def probe(name: str) -> HostFacts:
            result = self.remotes[name].run(harmless(ports.command(urls, seconds)), seconds=30)
            advice = Needed.QUORUM.explain(NOT_UNDERSTOOD)  # A probe that fails does not show that a port is closed.
            listening = parse_answer(name, result, ports.parse, "the state of the other members' ports", advice)
            return replace(reached[name], listening_peer_urls=listening)

        return self._readers.each(reached, "ports", probe)

    def read_host(self, name: str) -> HostFacts:
        """Return the facts of one host, without its data. Raises RemoteError."""
        remote, hints = self.remotes[name], self.hints.get(name, Hints())
        peers = {} if name in self.lost else self._peers
        projects = set(filter(None, map(project_of, peers.values())))
        observed = [conf for host, conf in peers.items() if host != name and launcher_of(conf)]
        try:
            deployment = discover_unless_emptied(name, remote, hints, projects, observed, is_lost=name in self.lost)
        except DiscoveryError as error:
            raise as_remote_error(error) from None
        bound = preamble.variables(deployment.conf, deployment.unit, hints.bin_dir, deployment.neighbours)
        batch = self._commands(name, deployment.source, again=False)
        for fact in self.unasked:
            del batch[fact]

        def parse(outputs: Mapping[str, Output]) -> HostFacts:
            facts = parse_host(name, outputs, self.platforms, deployment.source)
            host = replace(facts.machine, neighbour_data=deployment.neighbour_data)
            facts = replace(facts, companions=deployment.companions)
            return replace(facts, machine=host, bin_dir=hints.bin_dir, neighbours=deployment.neighbours)

        remote.variables = bound
        facts = self._read(name, batch, bound, parse)
        if name in self.lost and (retired := as_retired(facts)):
            idle = IdleHostError(name, expected="an etcd member", found=retired.reason, advice=retired.advice)
            idle.facts = retired
            raise idle
        return facts

    def again(self, facts: HostFacts, *names: str) -> HostFacts:
        """Return a host's facts with the named ones read again; by default, all that can change. Raises RemoteError."""
        source = facts.conf.source
        available = self._commands(facts.name, source, again=True)
        wanted = (
            expand_clients(names, facts.clients) if names else [fact for fact in available if fact not in STATIC_FACTS]
        )
        if not wanted:
            return facts
        if "unit" in wanted and facts.unit.forces:  # That fact depends on the settings, which may have lost the flag.
            wanted.append("conf")
        available.update(PARTIAL_FACTS.items())
        batch = {fact: available[fact] for fact in wanted}
        parse = partial(parse_host, facts.name, platforms=self.platforms, source=source, known=facts)
        try:
            return self._read(facts.name, batch, facts.variables, parse)
        except ConfigMovedError:
            return self.read_host(facts.name)

    def _read(
        self,
        name: str,
        batch: Mapping[str, str],
        bound: Mapping[str, str],
        parse: Callable[[Mapping[str, Output]], HostFacts],
    ) -> HostFacts:
        """Run a batch. If it shows that the variables in `bound` were out of date, run it again with the current ones."""
        remote, quick = self.remotes[name], quick_facts(self.platforms)

        def read() -> HostFacts:
            asked_at = time.time()
            said = remote.batch(batch, together=quick)
            if "machine" in said and said["machine"].exit in TIMEOUT_EXITS:  # It searches the disks, which may be busy.
                asked_at = time.time()
                said |= remote.batch({"machine": batch["machine"]}, seconds=SLOW_DISK_SECONDS)
            answer_seconds = time.time() - asked_at
            facts = parse(said)
            if "machine" not in said:
                return facts
            return replace(facts, machine=replace(facts.machine, asked_at=asked_at, answer_seconds=answer_seconds))

        facts = read()
        if "conf" in batch:
            remote.variables = facts.variables
            if len(batch) > 1 and facts.variables != bound:
                facts = read()
        return self._with_remapped_data(facts) if "machine" in batch else facts

    def _commands(self, host: str, source: ConfigSource, *, again: bool) -> dict[str, str]:
        own = commands(self.backup_directory, again=again)
        clients = client_commands(self.platforms, host, again=again)
        return dict([("conf", compose_settings.command(source)), *own.items(), *clients.items()])

    def _with_remapped_data(self, facts: HostFacts) -> HostFacts:
        """Record a volume that shows etcd other data than the host has at that path. A link or mount may make them equal."""
        for source, target in remapped_directories(facts.conf, facts.unit.volumes):
            if self.remotes[facts.name].run(sh(t"[ {source} -ef {target} ]"), seconds=15).exit != 0:
                return replace(facts, machine=replace(facts.machine, bound=f"{source} {target}"))
        return facts

    def read_or_unreachable(
        self, name: str, known: HostFacts | UnreachableHost | None = None
    ) -> HostFacts | UnreachableHost:
        """Return the facts of one host, or why it is unreachable. Raises UnexpectedOutputError."""
        if isinstance(known, EmptiedHost):  # The guard keeps it as it is, and another search would delay the recovery.
            return known
        try:
            return or_unreachable(
                name, lambda: self.again(known) if isinstance(known, HostFacts) else self.read_host(name)
            )
        except IdleHostError as error:
            if name not in self.lost and not isinstance(error.facts, EmptiedHost):
                raise
            return error.facts

    def _after_settling(
        self, survey: Mapping[str, HostFacts | UnreachableHost]
    ) -> dict[str, HostFacts | UnreachableHost]:
        """Wait for node services that are between two states, and return new facts; none if there was no need to wait.

        After a boot, the kubelet often exits once because the container runtime is not ready, and systemd restarts it.
        Every host is read again, because the diagnosis compares their clocks and their data.
        """
        runtimes = {name: facts.unit.runtime for name, facts in survey.items() if isinstance(facts, HostFacts)}
        settling = [name for name, runtime in runtimes.items() if runtime.node in pod.SETTLING]
        if not settling:
            return {}

        def settles(name: str) -> bool:
            command = harmless(pod.settle_command(runtimes[name].unit))
            try:
                return self.remotes[name].run(command, seconds=pod.SETTLE_SECONDS + 15).exit == 0
            except RemoteError:  # the next read reports a host that stays unreachable
                return False

        settled = self._readers.each(settling, "facts", settles)
        fresh = self._readers.each(self.remotes, "facts", lambda name: self._facts_and_data(name, None))
        for name in settling:
            if not settled[name] and isinstance(facts := fresh[name], HostFacts):
                # This reading may have caught the moment in which a failing service is active.
                runtime = replace(facts.unit.runtime, node=runtimes[name].node)
                fresh[name] = replace(facts, unit=replace(facts.unit, runtime=runtime))
        return fresh

    def with_fresh_status(self, facts: HostFacts) -> HostFacts:
        """Query a healthy member again. If it is no longer healthy, keep the earlier facts with any new status."""
        if not facts.api.is_healthy:
            return facts
        try:
            fresh = self.again(facts, "api")
        except RemoteError:
            return facts
        if fresh.api.is_healthy:
            return fresh
        return replace(facts, api=replace(facts.api, status=fresh.api.status)) if fresh.api.status else facts

    def with_data(self, facts: HostFacts, *, may_have_ended: bool = True) -> HostFacts:
        """Return the facts of a member that does not serve, with its data and what its service log says."""
        with ThreadPoolExecutor(max_workers=4) as pool:  # in parallel, because a container's log is slow to read
            contact = pool.submit(self._recall_contact, facts)
            crashed = pool.submit(self.crash, facts)
            observed = pool.submit(self._activity, facts)
            ended = pool.submit(self._read_ending, facts) if may_have_ended else None
            data = self.data(facts)
        said = ended.result() if ended else ""
        report = ending.describe_starter(said) if said else ""
        facts = replace(facts, activity=observed.result(), ending=ending.parse(said), starter_report=report)
        crash = crashed.result()
        if crash and is_crash_resolved(crash, data):
            crash = None
        if not data.unwritten:  # An emptied member crashes too, but has no data to blame.
            data = self.with_trial(facts.name, replace(data, crash=data.crash or crash))
        return replace(facts, data=data, contact=contact.result())

    def with_trial(self, name: str, data: DataDir) -> DataDir:
        """Return a host's data with the result of its trial, if there has been one."""
        trial = self.trials.get((name, data.node_id))
        return replace(data, trial=trial, crash=data.crash or trial.crash) if trial else data

    def _with_db_only_revision(self, facts: HostFacts) -> HostFacts:
        """Add the revision of a database that has no WAL. A damaged one counts as empty: nothing can be recovered from it."""
        for _ in range(2):
            try:
                db = read_database(self.remotes[facts.name], facts.conf.snap_dir, read_db())
            except DataError:  # etcd may have written to it during the read
                continue
            except RemoteError as error:
                return replace(facts, data=unreadable(str(error), unread=True))
            if db.revision <= 1:
                return facts
            return replace(facts, db_only_revision=db.revision, db_only_index=db.consistent_index or 0)
        return facts

    def contact(self, facts: HostFacts) -> tuple[Event, ...]:
        """Return what a member's service log shows of its contact with its peers; nothing if it cannot be read."""
        return parse_contact(read_if_possible(self.remotes[facts.name], service_log.CONTACT_COMMAND, 15))

    def _recall_contact(self, facts: HostFacts) -> tuple[Event, ...]:
        self.contacts[facts.name] = merge_readings(self.contacts.get(facts.name, ()), self.contact(facts))
        return self.contacts[facts.name]

    def crash(self, facts: HostFacts) -> Crash | None:
        """Return how a member crashes on its data; None if it responds, or if its service log shows no such crash."""
        if facts.api.status is not None:
            return None
        # The output is not recorded, because etcd may log keys.
        return parse_crash(read_if_possible(self.remotes[facts.name], service_log.CRASH_COMMAND, 20))

    def ending(self, facts: HostFacts) -> Ending | None:
        """Return how etcd last ended; None if that is unknown, was deliberate, or is long ago."""
        return ending.parse(self._read_ending(facts))

    def _read_ending(self, facts: HostFacts) -> str:
        return read_if_possible(self.remotes[facts.name], ending.COMMAND, 30)

    def data(self, facts: HostFacts) -> DataDir:
        """Read a member's data directory. Failures are reported in `error`, except that LocalDiskFullError is raised."""
        if facts.machine.data_hidden:
            return unreadable(facts.machine.data_hidden)
        remote, conf = self.remotes[facts.name], facts.conf
        return read_settled(lambda: _read_directories(remote, conf.wal_dir, conf.snap_dir, facts.machine.etcd_version))


def _reached_in(survey: Mapping[str, HostFacts | UnreachableHost]) -> dict[str, HostFacts]:
    return {name: facts for name, facts in survey.items() if isinstance(facts, HostFacts)}


def _seconds_to_probe(reached: Collection[str], before: Mapping[str, HostFacts | UnreachableHost]) -> float:
    """Return the timeout for etcd's ports. It is brief if the same hosts have already waited for them in vain."""
    probed = {name for name, facts in before.items() if isinstance(facts, HostFacts) and not facts.listening_peer_urls}
    was_probed = any(isinstance(facts, UnreachableHost) for facts in before.values())
    return BRIEF_SECONDS if was_probed and probed == set(reached) else ports.SECONDS


def _is_unhealthy_member(facts: HostFacts) -> bool:
    return facts.has_data and not facts.api.is_healthy


def _has_not_ended(known: HostFacts, facts: HostFacts) -> bool:
    """Return whether an earlier survey found no ending of etcd, and the same process has been running since."""
    before, now = ({(process.pid, process.started) for process in each.processes} for each in (known, facts))
    return _is_unhealthy_member(known) and known.ending is None and bool(now) and now == before


def _read_directories(remote: Remote, wal: str, snap: str, version: str = "") -> DataDir:
    db: Db | DataError
    try:
        db = read_database(remote, snap, read_db())
    except DataError as error:
        db = error
    return read_data(remote, wal, snap, db, version)
