"""The objects behind the `etcd` and `cluster` fixtures.

They read from hosts and change nothing, except for the test key of `EtcdMember.writes`.
"""

from __future__ import annotations

import base64
import json
import shlex
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import datetime, timedelta, timezone
from functools import partial
from pathlib import PurePosixPath
from typing import TypeVar

from requorum.changes.backup import SUMS, snapshot_status
from requorum.changes.rollback import wal_written_since
from requorum.diagnosis.capacity import database_bytes, seconds_to_load
from requorum.diagnosis.kubeadm_certificates import check_client_certificates
from requorum.diagnosis.survivor import candidates
from requorum.diagnosis.verdict import Diagnosis, Verdict, diagnose
from requorum.engine.authentication import is_auth_enabled
from requorum.engine.fetch import compute_expected_state
from requorum.engine.member_hash import COMPACTED, hash_keys, hash_store, page_bounds
from requorum.engine.roles import Role
from requorum.engine.run import Run
from requorum.engine.survey import UnexpectedOutputError
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import ExpectedState
from requorum.facts import api as members
from requorum.facts import machine, marker, process, service
from requorum.facts.api import Hash, MemberList, Status
from requorum.facts.host import FactName, HostFacts
from requorum.facts.marker import Marker
from requorum.facts.process import Process
from requorum.facts.runtime import NO_TOOLS
from requorum.facts.service import Unit
from requorum.facts.shell import CTL, PROBE
from requorum.operations.backup import BackupPaths, copy_of
from requorum.problems import Problem
from requorum.remote import filtered, harmless
from requorum.remote.watch import STALL_SECONDS, watch_read
from requorum.runtimes.registry import parse_unit

Parsed = TypeVar("Parsed")

_SEPARATOR = "--- and ---"


def _recorded_processes_and_ports(output: str) -> str:
    processes, separator, ports = output.partition(_SEPARATOR)
    return f"{process.recorded(processes)}{separator}{ports}"


def _recorded_fence(output: str) -> str:
    unit, separator, rest = output.partition(f"{_SEPARATOR}\n")
    return f"{service.recorded(unit)}{separator}{_recorded_processes_and_ports(rest)}"


_PROCESSES_AND_PORTS = filtered(
    f"{process.COMMAND}\necho '{_SEPARATOR}'\n{machine.PORTS_COMMAND}", _recorded_processes_and_ports
)
_FENCE = filtered(f"{service.COMMAND}\necho '{_SEPARATOR}'\n{_PROCESSES_AND_PORTS}", _recorded_fence)


def commit_wal_advice() -> str:
    """Return what to do if the survivor's uncommitted WAL entries cannot be committed. The lossless options come first."""
    return (
        "Correct the cause shown above, or choose another member with `etcd.survivor`. Then rerun.\n"
        "As a last resort set `etcd.keep_tail: false`, which may lose acknowledged writes."
    )


def discard_advice(copy: PurePosixPath) -> str:
    """Return the advice for a finished copy that fails its check: a rerun would find the same copy."""
    path = shlex.quote(str(copy))
    move = f"mv -T {path} {path}.rejected-$(date +%s)"
    return f"Check the disk (dmesg, df -h). Move the copy aside, then rerun to make a new one:\n{move}"


class EtcdMember:
    """etcd on one host.

    `surveyed` contains the facts from the start of the run. The other properties read the host at every access, and raise
    RemoteError if that fails.

    Example:
        assert etcd.member_names() == [etcd.surveyed.conf.name]
    """

    def __init__(self, run: Run, name: str) -> None:
        self._run, self.name = run, name
        self._remote = run.remotes[name]

    def __repr__(self) -> str:
        return self.name

    def read_facts(self, *names: FactName) -> HostFacts:
        """Return the host's facts, with the named ones read again and the others as surveyed.

        Under `--plan`, return the simulated facts instead.
        """
        if self._run.model is not None:
            return self._run.model.facts[self.name]
        return self._run.surveyor.again(self.surveyed, *names)

    @property
    def surveyed(self) -> HostFacts:
        """The facts that the survey read at the start of this run. Raises ValueError if the host was unreachable."""
        facts = self._run.survey[self.name]
        if not isinstance(facts, HostFacts):
            raise ValueError(f"{self.name} was unreachable in the survey")
        return facts

    def _read(self, command: str, parse: Callable[[str], Parsed], *, seconds: float = 30) -> Parsed:
        result = self._remote.run(command, seconds=seconds)
        try:
            if result.exit != 0:
                raise ValueError(result.stderr.strip() or f"exit {result.exit}")
            return parse(result.stdout)
        except ValueError as error:
            raise UnexpectedOutputError(
                self.name, expected="a valid response", found=str(error), advice=self.log_advice
            ) from None

    @property
    def log_advice(self) -> str:
        """The advice to read etcd's service log, with the command."""
        return f"Check etcd's service log on {self.name}:\n{self.log_command}"

    @property
    def log_command(self) -> str:
        """The command that shows etcd's service log on this host."""
        facts = self._run.survey[self.name]
        return facts.unit.advisor.log_command(facts) if isinstance(facts, HostFacts) else "journalctl -u etcd"

    @property
    def unit(self) -> Unit:
        """The current state of the service, container or pod that runs etcd."""
        return self._read(service.COMMAND, parse_unit)

    @property
    def conf(self) -> EtcdConfig:
        """The current settings."""
        return self._run.surveyor.again(self.surveyed, "conf").conf

    @property
    def marker(self) -> Marker | None:
        """The current recovery marker, if there is one."""
        return self._read(harmless(marker.COMMAND), marker.parse)

    @property
    def forced_by(self) -> Marker | None:
        """The current marker of the recovery that forced a new cluster on this member, if there is one."""
        return self._read(harmless(marker.BOTH_COMMAND), marker.parse_both)[1]

    @property
    def processes(self) -> tuple[Process, ...]:
        """The running etcd processes."""
        return self._read(process.COMMAND, process.parse)

    @property
    def members(self) -> MemberList:
        """The member list as this member reports it."""
        return self._read(harmless(members.LIST_COMMAND), members.parse_list)

    @property
    def status(self) -> Status:
        """The member's endpoint status."""
        return self._read(harmless(members.STATUS_COMMAND), members.parse_status)

    @property
    def clock(self) -> datetime:
        """The host's current time."""
        return datetime.fromtimestamp(self._read(harmless("date +%s.%N"), float), timezone.utc)

    @property
    def data(self) -> DataDir:
        """The contents of the data directory, read from disk."""
        self._run.defer_if_assumed()
        return self._run.surveyor.data(self.surveyed)

    def is_forced(self) -> bool:
        """Return whether a running etcd process has `--force-new-cluster`."""
        return any(p.forced for p in self.processes)

    def member_names(self) -> list[str]:
        """Return the names in this member's member list."""
        return [m.name for m in self.members.members]

    def voter_names(self) -> list[str]:
        """Return the names of the voting members in this member's member list."""
        return [m.name for m in self.members.voters]

    def left_in_data_directory(self) -> list[str]:
        """Return the entries of the data directory and of a separate WAL directory, except for backups and lost+found."""
        conf = self.surveyed.conf
        directories = [shlex.quote(path) for path in (conf.data_dir, conf.own_wal_dir) if path]
        entries = self._read(
            harmless("\n".join(f"! [ -d {path} ] || ls -A {path}" for path in directories)), str.splitlines
        )
        return [name for name in entries if name != "lost+found" and not name.startswith(machine.BACKUP_STEM)]

    def wal_written_since(self, aside: str) -> list[str]:
        """Return the WAL segments that etcd has written to since their originals were saved in `aside`."""
        return self._read(harmless(wal_written_since(self.surveyed.conf.wal_dir, aside)), str.splitlines, seconds=120)

    def conf_in(self, copy: PurePosixPath) -> EtcdConfig:
        """Return the settings in a configuration backup.

        The current content stands in for a file that the backup need not have: one that the operator has added since, or
        the unit if all settings are in /etc/etcd/etcd.conf.
        """
        conf, baseline = self.surveyed.conf, self.surveyed.marker.found if self.surveyed.marker else None
        recorded = baseline.checksums if baseline else {}
        required = [path for path, checksum in recorded.items() if checksum] or [conf.path]
        paths = list(dict.fromkeys([*required, *conf.texts]))
        commands = []
        for path in paths:
            source = shlex.quote(str(copy_of(path, copy)))
            read = f"base64 -w0 {source} || exit; echo"
            commands.append(read if path in required else f"if [ -e {source} ]; then {read}; else echo -; fi")

        def parse(output: str) -> EtcdConfig:
            texts = {path: text for path, text in conf.texts.items() if path not in recorded}
            for path, line in zip(paths, output.splitlines(), strict=True):
                if line != "-":
                    texts[path] = base64.b64decode(line).decode("utf-8", "surrogateescape")
            return conf.source.parse(texts)

        return self._read("\n".join(commands), parse)  # the output is not recorded

    def damaged_files_in(self, copy: PurePosixPath) -> list[str]:
        """Return the output of `sha256sum` for the files of a backup that fail their checksum; empty if all are intact."""
        script = f"cd {shlex.quote(str(copy))} && {{ sha256sum --quiet --check {SUMS} 2>&1 || [ $? -eq 1 ]; }}"
        return self._read(harmless(watch_read("Verify the backup", 0, script)), str.splitlines, seconds=STALL_SECONDS)

    def peer_urls(self) -> set[str]:
        """Return this member's peer URLs according to the member list."""
        own = self.status.member_id
        return {url for m in self.members.members if m.id == own for url in m.peer_urls}

    def leftover_processes(self) -> list[str]:
        """Describe the etcd processes on this host or, if there are none, the etcd ports that are in use."""
        processes, ports = self._processes_and_ports()
        return [*map(str, processes)] or [f"port {port} is in use" for port in sorted(ports)]

    def _processes_and_ports(self) -> tuple[tuple[Process, ...], frozenset[int]]:
        """Return the etcd processes and the etcd ports that are in use, read in this order."""
        return self._read(_PROCESSES_AND_PORTS, self._parse_processes_and_ports)

    def _parse_processes_and_ports(self, output: str) -> tuple[tuple[Process, ...], frozenset[int]]:
        conf, (processes, _, ports) = self.surveyed.conf, output.partition(_SEPARATOR)
        return process.parse(processes), machine.parse_ports(ports) & (conf.client_ports | conf.peer_ports)

    def is_fenced(self) -> bool:
        """Return whether etcd is stopped, its ports are closed, and a fence keeps it from starting at boot."""

        def parse(output: str) -> bool:
            unit_output, _, rest = output.partition(f"{_SEPARATOR}\n")
            unit = parse_unit(unit_output)
            return (
                unit.fence_active and not unit.is_running and self._parse_processes_and_ports(rest) == ((), frozenset())
            )

        return self._read(_FENCE, parse)

    def is_healthy(self) -> bool:
        """Return whether the member responds to a linearizable read."""
        return self._read(harmless(members.API_COMMAND), lambda output: members.parse_api(output, "")).is_healthy

    def is_auth_enabled(self) -> bool:
        """Return whether the member requires a login on the v3 API. This needs quorum."""
        return is_auth_enabled(self._remote)

    def write_test_key(self) -> str:
        """Write the host's name to a test key, read it back, delete the key, and return the value that was read.

        This is the only write that bypasses the executor. Raises RuntimeError unless the run is a recovery.
        """
        if self._run.mode != "recovery":
            raise RuntimeError(f"A test key cannot be written in mode {self._run.mode!r}.")
        script = (
            CTL
            + f"""set -e
key={PROBE}/$(uname -n)
ctl put "$key" "$(uname -n)" >&2
ctl get "$key" --print-value-only
ctl del "$key" >&2
"""
        )
        return self._read(script, str.strip)

    def revision(self) -> int:
        """Return the revision of the key-value store."""
        return self.status.revision

    def hash_at(self, revision: int, bounds: Sequence[bytes] | None = None) -> Hash:
        """Return the hash of the member's data up to a revision, with its cluster ID.

        All members must use the same kind of hash. If one lacks `endpoint hashkv` (etcd 3.2), all hash a list of their
        keys. Its pages begin at `bounds`, by default at those of the survivor's data.
        """
        size = max(map(database_bytes, self._run.reached.values()))  # A joined member was surveyed without its data.
        if _has_hashkv(self._run):
            return hash_store(self._remote, self.surveyed, revision, size=size)
        bounds = _survivor_bounds(self._run) if bounds is None else bounds
        return hash_keys(self._remote, self.surveyed, revision, bounds, size=size)

    def uses_host_binary(self) -> bool:
        """Return whether the host's etcd binary is used because the image's binary could not be extracted."""
        return bool(self._read(harmless(f"[ ! -e {NO_TOOLS} ] || echo yes"), str.strip))

    def snapshot_revision(self, path: str) -> int:
        """Return the revision of a snapshot or a copied database, according to `snapshot status`."""
        seconds = 300 + seconds_to_load(self.surveyed)
        return self._read(harmless(snapshot_status(path)), _snapshot_revision, seconds=seconds)

    def listeners(self) -> tuple[Process, ...]:
        """Return the etcd processes if the peer port is open; otherwise nothing."""
        # Processes are read before ports, so a process that a later call still finds has been listening in between.
        processes, ports = self._processes_and_ports()
        return processes if ports & self.surveyed.conf.peer_ports else ()

    def unreachable_peer_urls(self, other: EtcdMember) -> list[str]:
        """Return the peer addresses (host:port) of another member that this host cannot reach.

        A refused connection normally counts as reachable, because an etcd without data keeps exiting and restarting. If the
        same etcd process listens before and after the attempt, the refusal came from a firewall.
        """
        addresses = [url.rpartition("//")[2] for url in other.surveyed.conf.peer_urls]
        results = self._dial(addresses)
        before: tuple[Process, ...] = ()
        # Only a refusal needs more round trips. A moved member may listen on its old address.
        if "refused" in results.values() and not other.surveyed.move and (before := other.listeners()):
            results = self._dial(addresses)
        refused = [address for address, result in results.items() if result == "refused"]
        unanswered = [address for address, result in results.items() if result == "unanswered"]
        return unanswered + (refused if refused and before and before == other.listeners() else [])

    def _dial(self, addresses: Iterable[str]) -> dict[str, str]:
        """Connect to each address (host:port), and return `open`, `refused` or `unanswered` for it."""
        lines = [
            f"if output=$(timeout 3 bash -c '</dev/tcp/{host.strip('[]')}/{port}' 2>&1); then echo {address} open\n"
            f"elif [[ $output == *refused* ]]; then echo {address} refused; else echo {address} unanswered; fi"
            for address in addresses
            for host, _, port in (address.rpartition(":"),)
        ]
        return self._read(harmless("\n".join(lines)), lambda output: dict(line.split() for line in output.splitlines()))

    def certificate_problems(self) -> list[Problem]:
        """Return why peers or clients would reject this member's certificates, and any world-readable private keys."""
        facts = self.surveyed
        now = datetime.fromtimestamp(facts.machine.clock, timezone.utc)
        return facts.certificates.problems(facts.conf, now, host=self.name) + facts.certificates.exposed_keys(self.name)

    def check_certificate_expiry(self, days: float) -> list[Problem]:
        """Return a problem for each configured certificate that expires within `days`, by this host's clock."""
        facts = self.surveyed
        now = datetime.fromtimestamp(facts.machine.clock, timezone.utc)
        own = facts.certificates.expiring(now, now + timedelta(days=days), host=self.name)
        return own + check_client_certificates(facts, days)


class Cluster:
    """The cluster as a whole: its diagnosis, its backup paths, and questions that involve several members.

    Example:
        assert cluster.unfenced() == []
    """

    def __init__(self, run: Run) -> None:
        self.run = run
        self.recovery = run.recovery
        fetched = run.backup_folder if run.inventory.backup.fetch else None
        self.backup = BackupPaths(run.inventory.backup.directory, run.recovery, fetched)
        self.marker = run.marker

    def __repr__(self) -> str:
        return self.run.inventory.cluster

    @property
    def diagnosis(self) -> Diagnosis:
        """The diagnosis from the start of the run, or the assumed outage."""
        return self.run.current_diagnosis

    @property
    def is_outage_assumed(self) -> bool:
        """The cluster is healthy, and `diagnosis` is an outage that `--preconditions` assumes."""
        return self.run.assumed is not None

    @property
    def is_replaced(self) -> bool:
        """A forced start or a restore replaces the cluster, so every client has to be restarted."""
        return self.diagnosis.verdict in (Verdict.LOST, Verdict.RESTORE)

    def member(self, name: str) -> EtcdMember:
        """Return etcd on the host with this inventory name."""
        return EtcdMember(self.run, name)

    @property
    def survivor(self) -> EtcdMember:
        """The member whose data the recovered cluster starts from."""
        return self.member(self.diagnosis.survivor)

    @property
    def reached(self) -> list[HostFacts]:
        """The facts of every etcd host that the survey reached."""
        return list(self.run.reached.values())

    def declared_lost(self, name: str) -> bool:
        """Return whether the inventory declares this host lost."""
        return self.run.inventory.host(name).lost

    def _each(self, names: Iterable[str], read: Callable[[EtcdMember], Parsed]) -> dict[str, Parsed]:
        """Read from these members concurrently, and return the results by host."""
        chosen = [self.member(name) for name in names]
        with ThreadPoolExecutor(max_workers=max(1, len(chosen))) as pool:
            return dict(zip([m.name for m in chosen], pool.map(read, chosen), strict=True))

    def unfenced(self) -> list[str]:
        """Return the reachable hosts that have to be fenced and are not."""
        fenced = self._each(self.diagnosis.others, EtcdMember.is_fenced)
        return [name for name, is_fenced in fenced.items() if not is_fenced]

    @property
    def ends_complete(self) -> bool:
        """Whether every etcd host in the inventory is a member when this run has finished."""
        return not self.diagnosis.missing

    def diagnose_again(self) -> Diagnosis:
        """Survey again whatever can have changed, and return the new diagnosis."""
        self.run.defer_if_assumed()
        return diagnose(self.run.inventory, self.run.surveyor.all(self.run.survey))

    def differing_members(self) -> list[str]:
        """Return `differing` for the final members that are healthy now, which includes the hosts that have joined."""
        health = self._each(self.run.hosts(Role.FINAL_MEMBERS), EtcdMember.is_healthy)
        healthy = [name for name, is_healthy in health.items() if is_healthy]
        has_survivor, stale = self.diagnosis.survivor in healthy, self.diagnosis.stale_members
        # Removed members may be healthy in a quorum of their own. They count only once they have rejoined.
        return self.differing(
            [n for n in healthy if n not in stale or (has_survivor and self.is_member(self.member(n)))]
        )

    def is_compared_next(self, joiner: str) -> bool:
        """Return whether the comparison of all members follows this host's join, with no other join in between."""
        added = self.run.added  # These join first.
        in_order = sorted(self.run.hosts(Role.JOINERS), key=lambda name: name not in added)
        return self.diagnosis.verdict is not Verdict.RESTORE and [joiner] == in_order[-1:]

    def differing(self, names: Sequence[str]) -> list[str]:
        """Compare these members with the survivor at a common revision, and describe those whose hash differs.

        Repeat the call if there are differences: a member may still be catching up.
        """
        if set(names) <= {self.diagnosis.survivor}:
            return []
        bounds = () if _has_hashkv(self.run) else _survivor_bounds(self.run)
        for is_last in (False, True):  # A compaction spoils the hashes, and a caller's time may be up by then.
            revision = min(self._each(names, EtcdMember.revision).values())
            try:
                hashes = self._each(names, partial(EtcdMember.hash_at, revision=revision, bounds=bounds))
            except UnexpectedOutputError as error:
                if is_last or COMPACTED not in error.found:
                    raise
                continue
            if len(set(hashes.values())) == 1 or len({one.compact_revision for one in hashes.values()}) == 1:
                break
        expected = hashes.get(self.diagnosis.survivor)
        return [f"{name} has {hash_} at revision {revision}" for name, hash_ in hashes.items() if hash_ != expected]

    @property
    def keeps_tail(self) -> bool:
        """Whether the survivor's uncommitted WAL entries (those above its commit index) are to be kept."""
        return self.run.inventory.etcd.keep_tail

    def expected_state(self, data: DataDir) -> ExpectedState | None:
        """Predict the stopped survivor's keys after its uncommitted WAL entries have been committed.

        Return None if there is nothing to commit, or if the run is not a recovery (etcd is then still running).
        Raises UnexpectedOutputError if no prediction is possible.
        """
        survivor = self.survivor
        if self.run.mode != "recovery" or not self.keeps_tail or not data.has_tail:
            return None
        try:
            return compute_expected_state(
                self.run.remotes[survivor.name], survivor.surveyed, data, data.last_keepable_index
            )
        except DataError as error:
            raise UnexpectedOutputError(
                survivor.name,
                expected="a WAL whose effect can be predicted",
                found=str(error),
                advice=commit_wal_advice(),
            ) from None

    def is_member(self, member: EtcdMember) -> bool:
        """Return whether the survivor's member list contains this host."""
        return self.survivor.members.of(member.surveyed.conf.peer_urls) is not None

    def check_survivor_data(self) -> list[Problem]:
        """Return why a new cluster must not be forced from the data that is on the survivor's disk now."""
        facts = replace(self.survivor.surveyed, data=self.survivor.data)
        usable = candidates([facts], keep_tail=self.keeps_tail)
        if usable and not usable[0].refusal:
            return []
        reason = usable[0].refusal if usable else (facts.data.error if facts.data else "")
        summary = f"A new cluster cannot be forced from this member's data: {reason}"
        remedy = "Rerun. Requorum surveys the hosts again and reports which member can be the survivor."
        return [Problem("survivor-data-unusable", facts.name, summary, remedy)]

    def surveyed_revision(self, member: EtcdMember) -> int:
        """Return the revision of a member's database as surveyed; 0 if it has no readable data."""
        data = member.surveyed.on_disk
        return data.db.revision if data is not None and data.db is not None and not data.error else 0

    def snapshot_revision(self, member: EtcdMember, when: str) -> int:
        """Return the revision of a saved snapshot, according to `snapshot status`."""
        return member.snapshot_revision(str(self.backup.snapshot(when, member.surveyed) / "snapshot.db"))


def _has_hashkv(run: Run) -> bool:
    return all(facts.supports_hash for facts in run.reached.values())


def _survivor_bounds(run: Run) -> list[bytes]:
    survivor = run.current_diagnosis.survivor
    return page_bounds(run.remotes[survivor], run.reached[survivor])


def _snapshot_revision(output: str) -> int:
    """Parse `snapshot status`. For an empty store it reports revision 0, while a running member reports 1."""
    return max(1, int(json.loads(output)["revision"]))
