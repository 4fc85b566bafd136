"""Survey the hosts, without changing them.

All hosts are read at once, each with one command for discovery and one batch for the rest.
The data directory of an unhealthy member is read as soon as its facts are known.
"""

import threading
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, TypeVar

from requorum.common.parsing.secrets import redact_value
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.shell import sh
from requorum.common.threads import read_each
from requorum.etcd.api.responses import Api, parse_list
from requorum.etcd.config.model import ConfigSource, EtcdConfig, MissingFileError, is_url
from requorum.etcd.storage.backend import Db, read_db
from requorum.etcd.storage.data_dir import Crash, DataDir, Trial, unreadable
from requorum.etcd.storage.errors import DataError
from requorum.etcd.tls.certificates import UNREAD
from requorum.hosts.diagnosis.addresses import is_stalled, names_to_resolve, with_move
from requorum.hosts.diagnosis.hazards.misplaced_data import is_empty_host
from requorum.hosts.diagnosis.lineage import drop_finished_markers
from requorum.hosts.diagnosis.preflight.running import is_in_quorum
from requorum.hosts.diagnosis.verdict.unstarted import has_unplaced_member
from requorum.hosts.facts import client_host, marker
from requorum.hosts.facts.client_host import ClientHostFacts
from requorum.hosts.facts.clients import ClientState
from requorum.hosts.facts.host import PARTIAL_FACTS, QUICK_FACTS, STATIC_FACTS, FactName, HostFacts, commands
from requorum.hosts.facts.machine import system as machine
from requorum.hosts.facts.machine.activity import Activity
from requorum.hosts.facts.network.addresses import answering_command, parse_resolved, resolve_command
from requorum.hosts.facts.pki import ca, certificate_requests, certificates
from requorum.hosts.facts.pki.certificate_requests import NO_REQUESTS
from requorum.hosts.facts.state import api as members
from requorum.hosts.facts.state import ending, service_log, v2_api
from requorum.hosts.facts.state.ending import Ending
from requorum.hosts.facts.without_member import EmptiedHost, HostWithoutMember
from requorum.hosts.launchers.containers import pod
from requorum.hosts.launchers.containers.docker import project_of
from requorum.hosts.launchers.containers.mounts import remapped_directories
from requorum.hosts.launchers.facts import compose_settings, config_files, preamble, process
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError, unreadable_file
from requorum.hosts.launchers.facts.observed import launcher_of
from requorum.hosts.launchers.facts.service import Unit
from requorum.hosts.platform import Platform
from requorum.hosts.runtimes.registry import parse_unit
from requorum.hosts.storage.member_data import read_data, read_settled
from requorum.hosts.survey.answers import RERUN, Answers, is_incomplete, read_if_possible
from requorum.hosts.survey.damage import with_damage
from requorum.hosts.survey.discovery.discover import Hints, can_help_peers
from requorum.hosts.survey.discovery.emptied import EmptiedError, discover_unless_emptied
from requorum.hosts.survey.discovery.observation import find_strangers
from requorum.hosts.survey.histories import find_unrelated, read_histories
from requorum.hosts.survey.leaderless import observe, probe_members, should_have_leader
from requorum.hosts.survey.nearby import read_leftover_data, read_nearby_data
from requorum.hosts.survey.responder import with_own_response
from requorum.hosts.survey.retired import as_retired
from requorum.hosts.survey.without_login import probe_quorum
from requorum.inventory.model import Launching
from requorum.offline.logs.contact import Event, merge_readings, parse_contact
from requorum.offline.logs.errors import is_crash_resolved, parse_crash
from requorum.remote import (
    Output,
    Remote,
    RemoteError,
    harmless,
)
from requorum.remote import lock as hostlock
from requorum.remote.answers import (
    NOT_UNDERSTOOD,
    SLOW_DISK_SECONDS,
    TIMEOUT_EXITS,
    UnexpectedOutputError,
    parse_answer,
)
from requorum.remote.dialler import BRIEF_SECONDS
from requorum.remote.probes import ports
from requorum.remote.probes.database import read_database
from requorum.remote.probes.files import parse_files
from requorum.run.unknown import Needed, UnreachableHost, UnsurveyedError, as_unreachable

Found = TypeVar("Found")

_UNASKED = Api(None, None, linear=False, error="etcd is not running")


class ConfigMovedError(UnexpectedOutputError):
    """A file of etcd's settings is gone, or they now refer to one that was not read."""


class UndiscoveredError(UnexpectedOutputError):
    """It could not be determined how a host runs etcd."""

    host_remedy = ""
    """See `DiscoveryError.host_remedy`."""
    question: Launching | None = None
    """See `DiscoveryError.question`."""
    other_advice = ""
    """The part of `host_remedy` that does not ask the question."""
    processes: tuple[int, ...] = ()
    """The etcd processes on the host."""
    attempts: Mapping[str, Attempt] | None = None
    """What the same survey found on every host."""


Attempt = HostFacts | UnreachableHost | UndiscoveredError


class IdleHostError(UndiscoveredError):
    """No etcd is running on a host whose member cannot be identified, so the operator may declare it lost."""

    facts: HostWithoutMember
    """What the host counts as if it is emptied or declared lost."""
    has_no_definition = False
    """See `DiscoveryError.has_no_definition`."""


class ReprovisionedError(IdleHostError):
    """A host has neither an etcd configuration nor etcd data."""


@dataclass(frozen=True, slots=True)
class PendingRead:
    what: str
    """`facts`, `data` or `ports`."""
    since: float
    """When the read began, as `time.monotonic()`."""


class _Readers:
    """Reads hosts in parallel, and lets other threads see which reads have not finished."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._pending: dict[str, PendingRead] = {}

    def pending(self) -> dict[str, PendingRead]:
        with self._lock:
            return dict(self._pending)

    def begin(self, name: str, what: str) -> None:
        with self._lock:
            self._pending[name] = PendingRead(what, time.monotonic())

    def each(self, names: Iterable[str], what: str, read: Callable[[str], Found]) -> dict[str, Found]:
        def tracked(name: str) -> Found:
            self.begin(name, what)
            try:
                return read(name)
            finally:
                with self._lock:
                    self._pending.pop(name, None)

        return read_each(names, tracked)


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
    _readers: _Readers = field(default_factory=_Readers, init=False, repr=False, compare=False)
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
        before, each = known or {}, self._readers.each

        def read(name: str) -> HostFacts | UnreachableHost:
            facts = before.get(name)
            return facts if isinstance(facts, HostFacts) and is_unchanged(facts) else self._facts_and_data(name, facts)

        survey = self._each_host(read)
        survey |= self._after_settling(survey)
        reached = {name: facts for name, facts in survey.items() if isinstance(facts, HostFacts)}
        unhealthy = [name for name, facts in reached.items() if _is_unhealthy_member(facts)]
        quorum = any(facts.api.is_healthy for facts in reached.values())
        located = [name for name, facts in reached.items() if facts.machine.addresses]
        reached |= each(
            located, "facts", lambda name: locate_member(self.remotes[name], reached[name], reached.values())
        )
        survey |= reached
        if not quorum:
            with_data = [facts for facts in reached.values() if facts.data is not None and not is_empty_host(facts)]
            reached |= find_unrelated(self.remotes, with_data)
        if not any(facts.has_data for facts in reached.values()):
            # etcd may never have been able to create any, which only its log shows.
            reached |= each(reached, "facts", lambda name: replace(reached[name], ending=self.ending(reached[name])))
        probed = self._with_links(reached)
        reached |= probed
        if any(reached[name].processes for name in unhealthy):
            # A running member may have received entries since. Ask the quorum again, so that it does not seem to be behind.
            others = [name for name in reached if name not in unhealthy]
            reached |= each(others, "facts", lambda name: self.with_fresh_status(reached[name]))
        reached |= self._with_histories(reached)
        nearby = [name for name, facts in reached.items() if facts.machine.nearby_data or facts.machine.volume_data]
        reached |= each(nearby, "data", lambda name: read_nearby_data(self.remotes, reached[name], [*reached.values()]))
        # This leaves out the emptied hosts.
        retired = {name: host for name, host in survey.items() if type(host) is HostWithoutMember}
        survey |= each(
            retired,
            "data",
            lambda name: read_leftover_data(self.remotes, retired[name], [*reached.values()], self.searched),
        )
        if len(reached) < len(survey) or has_unplaced_member(list(reached.values())):
            is_brief = not before and set() < survey.keys() - reached.keys() <= self.probed_earlier
            seconds = BRIEF_SECONDS if is_brief else _seconds_to_probe(reached, before)
            reached |= self._with_listening_peers(reached, seconds)
            if not probed:  # The members on unreachable hosts may have turned out to be running.
                reached |= self._with_links(reached)
        return drop_finished_markers({name: reached.get(name, survey[name]) for name in self.remotes})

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
        if _is_unhealthy_member(facts):
            is_undisturbed = isinstance(known, HostFacts) and _has_not_ended(known, facts)
            facts = self.with_data(facts, may_have_ended=not is_undisturbed)
            if isinstance(known, HostFacts) and known.database_damage:  # Only an inspection would find it again.
                facts = with_damage(facts, known.database_damage)
        elif not facts.api.is_healthy:
            # The log usually outlasts the data. It is read while the other hosts' data is.
            is_idle = isinstance(known, HostFacts) and not known.processes and not facts.processes
            facts = replace(facts, contact=self.contacts.get(name, ()) if is_idle else self._recall_contact(facts))
        # A WAL on a missing disk counts as gone once its host is declared lost. The database may be on another disk.
        has_no_wal = not facts.has_data or (facts.data is not None and facts.machine.data_hidden and name in self.lost)
        return self._with_db_only_revision(facts) if has_no_wal and facts.machine.has_database else facts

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
        reached = {name: facts for name, facts in survey.items() if isinstance(facts, HostFacts)}
        was_brief = self.probed_earlier & (survey.keys() - reached.keys())
        self.probed_earlier.clear()
        return self._with_listening_peers(reached, ports.SECONDS) if was_brief else {}

    def probe_ports_again(self, survey: Mapping[str, HostFacts | UnreachableHost]) -> dict[str, HostFacts]:
        """Return the facts of the reached hosts, with the URLs of other members that accept connections now."""
        reached = {name: facts for name, facts in survey.items() if isinstance(facts, HostFacts)}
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
            raise _as_remote_error(error) from None
        bound = preamble.variables(deployment.conf, deployment.unit, hints.bin_dir, deployment.neighbours)
        batch = self._commands(name, deployment.source, again=False)
        for fact in self.unasked:
            del batch[fact]

        def parse(outputs: Mapping[str, Output]) -> HostFacts:
            facts = _parse_host(name, outputs, self.platforms, deployment.source)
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
        wanted = _expand(names, facts.clients) if names else [fact for fact in available if fact not in STATIC_FACTS]
        if not wanted:
            return facts
        if "unit" in wanted and facts.unit.forces:  # That fact depends on the settings, which may have lost the flag.
            wanted.append("conf")
        available.update(PARTIAL_FACTS.items())
        batch = {fact: available[fact] for fact in wanted}
        parse = partial(_parse_host, facts.name, platforms=self.platforms, source=source, known=facts)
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
        remote, quick = self.remotes[name], _quick_facts(self.platforms)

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
        clients = _client_commands(self.platforms, host, again=again)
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
            return _or_unreachable(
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


@dataclass(frozen=True)
class ClientHostSurveyor:
    remotes: Mapping[str, Remote]
    platforms: Sequence[Platform[Any]] = ()
    _readers: _Readers = field(default_factory=_Readers, init=False, repr=False, compare=False)

    def pending(self) -> dict[str, PendingRead]:
        """Return the reads that `all` is waiting for, by host. It is safe to call this from another thread."""
        return self._readers.pending()

    def all(self) -> dict[str, ClientHostFacts | UnreachableHost]:
        return self._readers.each(
            self.remotes, "facts", lambda name: _or_unreachable(name, lambda: self.read_host(name))
        )

    def read_host(self, name: str) -> ClientHostFacts:
        """Return the facts of one host. Raises RemoteError.

        A host that times out or gives an unusable answer counts as unreachable, so that it does not hold up the recovery.
        """
        batch = {**client_host.COMMANDS, **_client_commands(self.platforms, name, again=False)}
        outputs = self.remotes[name].batch(batch, together=_quick_facts(self.platforms))
        if late := [fact for fact, output in outputs.items() if is_incomplete(output)]:
            reason, advice = f"no complete output in time ({', '.join(late)})", "Check whether the host is overloaded."
            raise RemoteError(name, expected="complete output from the survey commands", found=reason, advice=advice)
        answers = Answers(name, outputs, None)
        clients = _parse_clients(answers, self.platforms, {})
        identity = answers.attempt("machine", client_host.parse, None)
        lock = answers.attempt("lock", hostlock.parse, hostlock.FREE)
        if identity is None or answers.unknown:
            reasons = "; ".join(f"{fact}: {reason}" for fact, reason in answers.unknown.items())
            raise UnsurveyedError(name, expected="valid answers to the survey", found=reasons, advice=NOT_UNDERSTOOD)
        return ClientHostFacts(name=name, machine=identity, lock=lock, clients=clients)

    def again(self, facts: ClientHostFacts, *names: str) -> ClientHostFacts:
        """Return a host's facts with the named clients read again. Raises RemoteError."""
        available = _client_commands(self.platforms, facts.name, again=True)
        batch = {fact: available[fact] for fact in _expand(names, facts.clients)}
        if not batch:
            return facts
        outputs = self.remotes[facts.name].batch(batch, together=_quick_facts(self.platforms))
        return replace(facts, clients=_parse_clients(Answers(facts.name, outputs, ()), self.platforms, facts.clients))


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


def _expand(names: Iterable[str], clients: Collection[str]) -> list[str]:
    return [fact for name in names for fact in (clients if name == "clients" else [name])]


def _client_commands(platforms: Sequence[Platform[Any]], host: str, *, again: bool) -> dict[str, str]:
    return {platform.name: command for platform in platforms if (command := platform.command(host, again=again))}


def _quick_facts(platforms: Sequence[Platform[Any]]) -> frozenset[str]:
    return frozenset({*QUICK_FACTS, *(platform.name for platform in platforms if platform.is_quick)})


def _read_directories(remote: Remote, wal: str, snap: str, version: str = "") -> DataDir:
    db: Db | DataError
    try:
        db = read_database(remote, snap, read_db())
    except DataError as error:
        db = error
    return read_data(remote, wal, snap, db, version)


def _or_unreachable(name: str, read: Callable[[], Found]) -> Found | UnreachableHost:
    """Return the result of `read`, or why the host is unreachable. Raises UnexpectedOutputError."""
    try:
        return read()
    except UnexpectedOutputError:
        raise
    except RemoteError as error:
        return as_unreachable(name, error)


def foreign_urls(reached: Sequence[HostFacts]) -> list[str]:
    """Return the member URLs that these hosts know of and that belong, or used to belong, to none of them."""
    former = {address for facts in reached if facts.move for address in facts.move.former}
    own = {url for f in reached for url in (*f.conf.peer_urls, *f.conf.client_urls, *(f.move.listed if f.move else ()))}
    urls = set().union(*map(_known_urls, reached)) - own
    return sorted(url for url in urls if host_of(url) not in former)


def _known_urls(facts: HostFacts) -> set[str]:
    """Return the member URLs in a host's configuration, member list, data and marker.

    Raises UnexpectedOutputError for a malformed URL: a member that cannot be probed may still be running.
    """
    conf = facts.conf
    urls = {url for _, url in conf.initial_cluster}
    if malformed := ", ".join(sorted(redact_value(url) for url in urls if url and not is_url(url))):
        restart = "etcd does not need a restart."
        if facts.advisor.restarts_on_edit:
            restart = "The edit restarts etcd, so make it on one host at a time."
        raise UnexpectedOutputError(
            facts.name,
            expected=f"only comma-separated NAME=URL pairs in {conf.locate('initial-cluster')}, "
            f"line {conf.line_of('initial-cluster')}",
            found=malformed,
            advice=f"Correct that line, then run the same command again. {restart}",
        )
    return urls | facts.urls_of_members


def _parse_host(
    name: str,
    outputs: Mapping[str, Output],
    platforms: Sequence[Platform[Any]],
    source: ConfigSource,
    known: HostFacts | None = None,
) -> HostFacts:
    """Parse the outputs of a batch. Facts that the batch did not include are taken from `known`."""
    answers = Answers(name, outputs, known.unknown if known else None)

    def require(
        fact: FactName, needed: Needed, parse: Callable[[str], Found], before: Callable[[HostFacts], Found]
    ) -> Found:
        if known is not None and fact not in outputs:
            return before(known)
        return answers.require(fact, needed, parse)

    def attempt(
        fact: FactName, parse: Callable[[str], Found], placeholder: Found, before: Callable[[HostFacts], Found]
    ) -> Found:
        if fact not in outputs:
            return placeholder if known is None else before(known)
        return answers.attempt(fact, parse, placeholder)

    clients = _parse_clients(answers, platforms, known.clients if known else {})
    api = attempt("api", lambda text: members.parse_api(text, outputs["api"].stderr), _UNASKED, lambda f: f.api)
    if "members" in outputs:
        api = replace(api, members=answers.require("members", Needed.QUORUM, parse_list))
    parse_machine = partial(machine.parse, known=known.machine if known else None, now=time.time())
    host = require("machine", Needed.DISK, parse_machine, lambda facts: facts.machine)
    if "versions" in outputs:
        host = answers.require("versions", Needed.SERVICE, partial(machine.parse_versions, known=host))
    if "conf" in outputs:  # without a pod's manifest, the unit cannot be read either
        answers.require("conf", Needed.SETTINGS, lambda text: _require_files(name, text, source))
    unit = require("unit", Needed.SERVICE, parse_unit, lambda facts: facts.unit)
    parse_config = partial(_parse_config, name, source=source, unit=unit, version=host.etcd_version)
    recovery_marker, forced_by, restored_by = require(
        "mark", Needed.MARKER, marker.parse_all, lambda facts: (facts.marker, facts.forced_by, facts.restored_by)
    )
    facts = HostFacts(
        name=name,
        machine=host,
        conf=require("conf", Needed.SETTINGS, parse_config, lambda facts: facts.conf),
        unit=unit,
        processes=require("process", Needed.PROCESSES, process.parse, lambda facts: facts.processes),
        api=api,
        certificates=attempt("certificates", certificates.parse, UNREAD, lambda facts: facts.certificates),
        marker=recovery_marker,
        forced_by=forced_by,
        restored_by=restored_by,
        lock=require("lock", Needed.LOCK, hostlock.parse, lambda facts: facts.lock),
        ca=attempt("ca", ca.parse, ca.NO_CA, lambda facts: facts.ca),
        issuing=attempt("issuing", certificate_requests.parse, NO_REQUESTS, lambda facts: facts.issuing),
        clients=clients,
        move=known.move if known else None,
        bin_dir=known.bin_dir if known else "",
        neighbours=known.neighbours if known else (),
        companions=known.companions if known else (),
        v2=attempt("v2", v2_api.parse, v2_api.NOT_QUERIED, lambda facts: facts.v2),
    )
    # Without a process, there is no member whose answers could have been missed.
    if facts.processes:
        answers.refuse_if_unknown("api", Needed.QUORUM)
        if facts.enables_v2:
            answers.refuse_if_unknown("v2", Needed.V2_KEYS)
    still_unknown = {fact: why for fact, why in known.unknown.items() if fact not in outputs} if known else {}
    unknown = still_unknown | answers.unknown
    if host.is_clock_unknown:
        unknown["clock"] = "`date` printed no time"
    return replace(facts, unknown=unknown)


def _require_files(name: str, output: str, source: ConfigSource) -> None:
    files = parse_files(output)
    paths = config_files.paths_of(source)
    if paths and not any(path in files for path in paths):  # The command also names each file that is missing.
        raise ValueError(f"no answer about {paths[0]}")
    for path in source.required:
        if path not in files.texts and path not in files.unreadable:
            raise ConfigMovedError(name, expected="etcd's settings", found=f"no {path}", advice=RERUN)


def _parse_config(name: str, output: str, source: ConfigSource, unit: Unit, version: str) -> EtcdConfig:
    """Return the settings in the output of the `conf` command. Raises ValueError or UnexpectedOutputError."""
    files = parse_files(output)
    for path, reason in files.unreadable.items():
        raise _as_remote_error(unreadable_file(name, path, reason))
    try:
        if (current := compose_settings.updated(source, files)) is None:
            raise ConfigMovedError(name, expected="etcd's settings", found="a changed service", advice=RERUN)
        return current.as_read_by(version, unit.advisor.env_dialect).parse(files.texts)
    except MissingFileError as error:
        raise ConfigMovedError(name, expected="etcd's settings", found=str(error), advice=RERUN) from None


def _as_remote_error(error: DiscoveryError) -> UnexpectedOutputError:
    problem = error.problem
    traces = error.traces
    kind = UndiscoveredError
    if error.is_blank:
        kind = ReprovisionedError
    elif traces and not traces.processes:
        kind = IdleHostError
    reason = f"{problem.summary.removesuffix('.')} ({problem.code})"
    converted = kind(problem.host, expected="an etcd member and its settings", found=reason, advice=problem.remedy)
    converted.host_remedy = error.host_remedy
    converted.question = error.question
    converted.processes = traces.processes if traces else ()
    if error.commands_advice:
        converted.other_advice = error.commands_advice.remark
    if isinstance(converted, IdleHostError):
        converted.has_no_definition = error.has_no_definition
        unidentified = HostWithoutMember(problem.host, reason, error.join_advice, stop_command=error.stop_command)
        unidentified = replace(unidentified, is_reset_node=error.is_reset_node)
        if traces and not error.is_blank:
            unidentified = replace(unidentified, folders=traces.data, neighbours=tuple(error.other_clusters))
        facts = error.facts if isinstance(error, EmptiedError) else unidentified
        converted.facts = replace(facts, companions=error.companions)
        if isinstance(converted.facts, EmptiedHost) and error.question:
            converted.facts = replace(converted.facts, suggestions=error.question.settings)
    return converted


def _parse_clients(
    answers: Answers, platforms: Sequence[Platform[Any]], known: Mapping[str, ClientState]
) -> dict[str, ClientState]:
    """Return the clients on a host. Those that the batch did not include are taken from `known`."""
    clients = dict(known)
    for platform in platforms:
        output = answers.outputs.get(platform.name)
        if output is None:
            continue
        platform.check_output(answers.host, output)
        state = answers.attempt(platform.name, partial(platform.parse, known=known.get(platform.name)), None)
        if platform.may_have_api_server(output):
            answers.refuse_if_unknown(platform.name, Needed.API_SERVER)
        if state is None:
            clients.pop(platform.name, None)
        else:
            clients[platform.name] = state
    return clients


def locate_member(remote: Remote, facts: HostFacts, reached: Collection[HostFacts]) -> HostFacts:
    """Return a host's facts with its move, if any. The host is asked only if a move is suspected.

    Raises RemoteError.
    """
    address, resolved = remote.host.address, dict[str, tuple[str, ...]]()
    if names := names_to_resolve(facts, address):
        resolved = parse_resolved(remote.run(harmless(resolve_command(names)), seconds=30).stdout)
    located = with_move(facts, address, resolved, stalled=is_stalled(reached))
    if (move := located.move) and facts.processes and not (move.old or move.is_reachable):
        # An etcd that still answers as it is listed was not restarted with these settings, and may be in a quorum.
        own = [url for url in move.listed if url.startswith("http") and host_of(url) not in THIS_MACHINE]
        if own and remote.run(harmless(answering_command(own)), seconds=30).stdout.strip():
            located = replace(facts, move=None)
    remote.variables = located.variables
    return located


def unexpected_answer(remote: Remote, expected: str, error: str) -> UnexpectedOutputError:
    """Return the error for a request that etcd did not answer as expected. Only the last line of `error` is shown."""
    last_line, advice = error.strip().rpartition("\n")[2], "Check etcd's service log, then rerun."
    return UnexpectedOutputError(remote.name, expected=expected, found=last_line, advice=advice)
