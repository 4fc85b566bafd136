"""All facts of one etcd host, and the batch of commands that reads them."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, final

from requorum.etcd.api.responses import Api, Member, Status
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.restore import Restore
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.keyless import Keyless
from requorum.etcd.storage.membership import voters_of
from requorum.etcd.storage.wal.fork import Fork
from requorum.etcd.tls.certificates import Certificates
from requorum.etcd.versions import capabilities
from requorum.hosts.facts import marker
from requorum.hosts.facts.clients import ClientState
from requorum.hosts.facts.machine import system as machine
from requorum.hosts.facts.machine.activity import Activity, State
from requorum.hosts.facts.machine.nearby_data import NearbyData
from requorum.hosts.facts.machine.running import RunningEtcd
from requorum.hosts.facts.machine.system import Machine
from requorum.hosts.facts.marker import Baseline, Marker
from requorum.hosts.facts.network.addresses import Move
from requorum.hosts.facts.network.peers import Link
from requorum.hosts.facts.pki import ca, certificate_requests, certificates
from requorum.hosts.facts.pki.ca import NO_CA, Ca
from requorum.hosts.facts.pki.certificate_requests import NO_REQUESTS, CertificateRequests
from requorum.hosts.facts.state import api as members
from requorum.hosts.facts.state import v2_api
from requorum.hosts.facts.state.drift import Drift
from requorum.hosts.facts.state.ending import Ending
from requorum.hosts.facts.state.v2_api import NOT_QUERIED, V2
from requorum.hosts.launchers.facts import preamble, process, service
from requorum.hosts.launchers.facts.advisor import RuntimeAdvisor
from requorum.hosts.launchers.facts.process import Process
from requorum.hosts.launchers.facts.service import Unit
from requorum.offline.logs.contact import Event
from requorum.remote import lock as hostlock
from requorum.remote.lock import FREE, HostLock
from requorum.remote.recording import filtered, harmless
from requorum.run.other_data import OtherMembers
from requorum.run.unknown import MissingFactError


@dataclass(frozen=True, slots=True)
class Agreement:
    """A group of healthy members that have the same data."""

    hosts: tuple[str, ...]
    revision: int
    ahead_of: frozenset[str] = frozenset()
    """The hosts that lack, or may lack, a write that this group has."""
    differences: tuple[str, ...] = ()
    """The first keys that differ from those of the largest group, without their values."""


@final
@dataclass(frozen=True, slots=True)
class HostFacts:
    """What a survey read on one etcd host."""

    name: str
    machine: Machine
    conf: EtcdConfig
    unit: Unit
    processes: tuple[Process, ...]
    api: Api
    certificates: Certificates
    marker: Marker | None
    data: DataDir | None = None
    """The member's data as read from disk; None if the member is healthy."""
    listening_peer_urls: tuple[str, ...] = ()
    """The URLs of members on unreachable hosts that accept connections from this host."""
    lock: HostLock = FREE
    forced_by: Marker | None = None
    """The recovery that forced a new cluster on this member. It is recorded until every removed host is back."""
    clients: Mapping[str, ClientState] = field(default_factory=dict)
    ca: Ca = NO_CA
    """The certificate authority, if it is on this host."""
    issuing: CertificateRequests = NO_REQUESTS
    """The certificates that are being issued for this host."""
    v2: V2 = NOT_QUERIED
    """What the v2 API and its health command reported when the host was first surveyed."""
    db_only_revision: int = 0
    """The revision of a database that has no WAL; 0 if there is none, or if it was never written to."""
    db_only_index: int = 0
    """The consistent index of that database."""
    database_damage: str | None = None
    """What `inspect` finds wrong with the keys of a member that does not serve; None unless it was inspected."""
    keyless: Keyless | None = None
    """The users, roles and leases in its database. They are read only if some member cannot start on its data."""
    forks: Mapping[str, Fork] = field(default_factory=dict)
    """For a member that does not serve, how its WAL differs from those of the intact members, by host."""
    nearby_data: tuple[NearbyData, ...] = ()
    """The data in `machine.nearby_data`, if the configured data directory has no usable data."""
    left_behind: tuple[NearbyData, ...] = ()
    """The nearby data of this host's cluster that has, or may have, writes which every member lacks."""
    other_members: tuple[OtherMembers, ...] = ()
    """The further members that nearby data names, unless they seem to have left the cluster on purpose."""
    unrelated_to: frozenset[str] = frozenset()
    """The hosts that share no history with this one: no common WAL entry, and no common database record."""
    move: Move | None = None
    """Set if the host no longer has its member's address. As surveyed, `conf` then has the new address already."""
    bin_dir: str = ""
    """The directory of etcd's programs, if the inventory gives it."""
    neighbours: tuple[str, ...] = ()
    """The units that run another etcd on this host. Their processes are not in `processes`."""
    live_data: DataDir | None = None
    """The data of a healthy member. It is read only if the hosts may have separate histories."""
    restored_by: Marker | None = None
    """The marker of the last finished restore whose cluster this host was a member of."""
    matches_snapshot: bool | None = None
    """Its database is of the same history as the snapshot to restore; None if they were not compared."""
    beyond_snapshot: Mapping[str, str] = field(default_factory=dict)
    """What that snapshot lacks of its users, roles and leases, by nearby folder. The member's own data has the key ""."""
    has_v2_data: bool = False
    """Its stopped member may have v2 keys or users. It is read only for a restore."""
    agreement: Agreement | None = None
    """The healthy members that have the same data as this one; None if they were not compared."""
    foreign_status: Status | None = None
    """What has answered at the member's client URL, if that is of another cluster than the host's data."""
    serves_others: bool = False
    """Its member denies Requorum's requests, but is part of a quorum."""
    may_start: bool = False
    """The run may start a stopped member. This is set only in the survey that the diagnosis judges."""
    is_disturbed: bool = False
    """A copy of a member is running, and takes that member's connections until it is fenced. It is set like `may_start`."""
    activity: Activity | None = None
    """What its process is doing; None unless it runs without serving and was observed."""
    running: RunningEtcd | None = None
    """What its process has shown when it was asked. That is done along with the `links`."""
    ending: Ending | None = None
    """How etcd last ended. A survey reads this only for a member that does not serve."""
    drift: Drift = field(default_factory=Drift)
    """What has changed since its member last served. It is not read during a forced start or a restore."""
    unused_data: DataDir | None = None
    """The data at the paths that etcd had before they were changed, or at its paths while it has other files open."""
    starter_report: str = field(default="", compare=False)
    """What systemd, the kubelet or the container engine says of a stopped etcd. It is read with `ending`."""
    contact: tuple[Event, ...] = field(default=(), compare=False)
    """What its service log shows of its contact with its peers, by the host's clock. It is read unless it serves."""
    links: tuple[Link, ...] = ()
    """Whether it reaches the other members. They are probed only if a running member should have a leader and has none."""
    companions: tuple[str, ...] = field(default=(), compare=False)
    """The names of the other programs that a stop of etcd also stops."""
    unknown: Mapping[str, str] = field(default_factory=dict)
    """Why a fact could not be read, by its name. Its field then has an empty value, which does not mean "absent"."""

    @property
    def hung_process(self) -> Process | None:
        """The process that hangs and may be killed. One that has deleted files open has their only copy, and may not."""
        if self.activity is None or self.activity.state is not State.HUNG:
            return None
        if self.running and self.running.has_quorum:
            return None
        return None if any(file.is_deleted for file in self.activity.process.only_open) else self.activity.process

    @property
    def advisor(self) -> RuntimeAdvisor[HostFacts]:
        """The runtime of this host, which answers every question that depends on how etcd is run."""
        return self.unit.advisor

    @property
    def baseline(self) -> Baseline | None:
        """The state of this host when the unfinished recovery began."""
        return self.marker.found if self.marker else None

    @property
    def restore(self) -> Restore | None:
        """The unfinished restore that this host takes part in."""
        return self.marker.restore if self.marker else None

    @property
    def cluster_id(self) -> int | None:
        """The ID of the cluster that this host's data belongs to; None if there is no data, or the ID was not read."""
        if self.api.members is not None:
            return self.api.members.cluster_id
        return self.on_disk.cluster_id if self.on_disk else None

    @property
    def has_restored_data(self) -> bool:
        """The data that the unfinished restore made is in place, whether or not etcd has run on it."""
        return self.restore is not None and self.cluster_id == self.restore.cluster_id

    @property
    def on_disk(self) -> DataDir | None:
        """The member's data as read from disk, whether or not it is healthy; None if it was not read."""
        return self.data or self.live_data

    @property
    def variables(self) -> dict[str, str]:
        """The shell variables that commands on this host need. See `hosts.launchers.facts.preamble`."""
        conf = self.move.applied_to(self.conf) if self.move else self.conf
        return preamble.variables(conf, self.unit.runtime.unit, self.bin_dir, self.neighbours)

    @property
    def own_marker(self) -> Marker | None:
        """The recovery marker, if this host is that recovery's survivor."""
        return self.marker if self.marker is not None and self.marker.survivor == self.name else None

    @property
    def version_unknown(self) -> bool:
        """The etcd version is unknown: etcd runs from an image, and neither a container nor its log is left."""
        return bool(self.advisor.unknown_version_reason) and not self.machine.etcd_version

    @property
    def version_unconfirmed(self) -> bool:
        """The version of the image's etcd is unknown, although that of the host's own binary may be known."""
        return self.version_unknown or self.machine.uses_host_binary

    @property
    def image(self) -> str:
        """The image that etcd runs from; empty for a systemd service."""
        return self.unit.image

    @property
    def enables_v2(self) -> bool:
        """etcd is configured to serve the v2 API, whether or not it is running."""
        return v2_api.is_enabled(self.conf, self.unit, self.processes, self.machine.etcd_version)

    @property
    def supports_hash(self) -> bool:
        """Both etcd and etcdctl can hash the keyspace (3.3 and later). True if no version is known."""
        running = self.api.status.version if self.api.status else ""
        versions = (running, self.machine.etcd_version, self.machine.etcdctl_version)
        return all(capabilities(version).has_hashkv for version in versions if version)

    def has_flag(self, flag: str) -> bool:
        """Return whether a flag, given without dashes, is on the command line of the unit or of a running etcd.

        From 3.4 on, etcd refuses to start if the flag's environment variable is also set. In earlier releases the flag wins.
        """
        if self.conf.launch is not None and flag in self.conf.launch.flags:
            return True
        written = re.search(rf"(?<![\w-])--?{flag}(?![\w-])", self.unit.exec_start)
        return bool(written) or any(process.has(flag) for process in self.processes)

    @property
    def enabled_since(self) -> bool:
        """etcd starts at boot now, but did not when the recovery began.

        For a static pod this applies only if its manifest was in place then; otherwise the marker says nothing about the
        kubelet's unit. It does not apply to a member that the operator has started since: the quorum may need it after the
        next reboot.
        """
        if self.baseline is None or (self.advisor.stop_is_fence and self.baseline.etcd != "active"):
            return False
        return self.baseline.enabled == "disabled" and self.unit.file_state == "enabled" and not self.started_since

    @property
    def urls_of_members(self) -> set[str]:
        """The members' URLs according to the member list, the data and the marker, which outlasts a forced start."""
        listed = self.api.members.members if self.api.members else ()
        on_disk = (*self.data.members, *self.data.eventual_members) if self.data else ()
        in_marker = self.marker.members if self.marker and self.data else ()
        urls = {url for line in in_marker for url in marker.urls_of(line)}
        urls |= {url for m in listed for url in (*m.peer_urls, *m.client_urls)}
        return urls | {url for m in on_disk for url in (*m.peer_urls, *m.client_urls)}

    @property
    def peers(self) -> list[tuple[str, str]]:
        """The name and peer URL of each member that this host knows from its settings, its API or its disk."""
        members: list[Member | DbMember] = list(self.api.members.members if self.api.members else ())
        members += self.data.members if self.data else ()
        peers = list(self.conf.initial_cluster)
        for member in members:
            peers += [(member.name, url) for url in member.peer_urls]
        return peers

    @property
    def started_since(self) -> bool:
        """A member is running here that was stopped when the recovery began."""
        return self.baseline is not None and not self.baseline.runs and self.has_data and bool(self.processes)

    @property
    def forced(self) -> bool:
        """A running etcd was started with `--force-new-cluster`."""
        return any(p.forced for p in self.processes)

    @property
    def manually_forced(self) -> tuple[Process, ...]:
        """The running processes that someone other than Requorum has forced.

        Requorum forces only a host that has its marker, and most runtimes do so without the flag.
        """
        uses_flag = self.advisor.forces_by_flag
        return tuple(
            p for p in self.processes if p.forced and (not self.marker or (p.forced_by_flag and not uses_flag))
        )

    @property
    def was_found_forced(self) -> bool:
        """The current recovery found the operator's own `--force-new-cluster` here, and has not forced etcd itself."""
        repairs = self.marker.repairs if self.marker and not self.forced_by_marker else ()
        return any(work.name == marker.UNFORCE_REPAIR and self.name in work.hosts for work in repairs)

    @property
    def fenced(self) -> bool:
        """etcd is stopped, and a reboot will not start it."""
        return self.unit.fence_active and not self.processes

    @property
    def fence_lifted(self) -> bool:
        """The current recovery lifted a fence that was already there, and etcd should be stopped as it was then.

        This is false if etcd was running despite that fence, or is healthy now. It is a member then, and the fence would
        only have taken effect at its next start.
        """
        was_fenced = self.baseline is not None and self.baseline.fenced and not self.baseline.runs
        return was_fenced and not (self.unit.fenced or self.api.is_healthy)

    @property
    def moved_aside(self) -> bool:
        """The current recovery has moved the original data or WAL aside, and has not moved it back."""
        recovery = self.marker.recovery if self.marker else ""
        return not self.machine.data_aside.isdisjoint({recovery, f"{recovery}/log"})

    @property
    def ran_committed(self) -> bool:
        """etcd has run on a WAL whose entries the current recovery marked as committed, and still lists all its peers.

        It must not contact those peers with that WAL: they may not have the entries that it considers committed.
        """
        if self.data is None or self.marker is None or self.marker.recovery not in self.machine.ran_after_commit:
            return False
        # Markers written by early versions also list members whose addition etcd had rejected.
        original = self.marker.member_ids - self.data.rejected
        return len(original) > 1 and original <= {member.id for member in self.data.members}

    @property
    def forced_by_marker(self) -> bool:
        """The current recovery forced a new cluster here, or was about to when it was interrupted."""
        return (
            self.marker is not None and self.forced_by is not None and self.forced_by.recovery == self.marker.recovery
        )

    @property
    def needs_verification(self) -> bool:
        """The current recovery forced a new cluster here, and this member is still the only voter.

        Nothing records whether its data was compared with the backup afterwards, so that is done before any host joins.
        A stopped member is judged by its data. If that is unreadable, verification may still be pending.
        """
        if not self.forced_by_marker:
            return False
        if self.api.members is not None:
            return len(self.api.members.voters) == 1
        if self.data is None or self.data.error:
            return True
        return len(voters_of(self.data.members)) == 1

    @property
    def unreachable_at_force(self) -> tuple[str, ...]:
        """The client-only hosts that were unreachable at the forced start, and have not been reached since."""
        return self.forced_by.unseen if self.forced_by else ()

    @property
    def has_removable_force_marker(self) -> bool:
        """There is a record of a forced start, and no client-only host still has to be restarted because of it."""
        return self.forced_by is not None and not self.unreachable_at_force

    @property
    def has_data(self) -> bool:
        """There is a WAL, or there may be one. A data directory without a WAL is not usable."""
        return self.machine.data_has_wal or bool(self.machine.data_hidden)

    @property
    def known_members(self) -> tuple[Member | DbMember, ...]:
        """The member list that this member reports, or else that of its data; empty if neither is known."""
        if self.api.members is not None:
            return self.api.members.members
        return self.data.members if self.data else ()

    @property
    def members(self) -> tuple[Member, ...]:
        """The member list that this member reports. Raises MissingFactError if it did not respond."""
        if self.api.members is None:
            raise MissingFactError(self.name, "a member list", self.api.error)
        return self.api.members.members

    @property
    def member_id(self) -> int:
        """The ID that this member reports. Raises MissingFactError if it did not respond."""
        if self.api.status is None:
            raise MissingFactError(self.name, "an endpoint status", self.api.error)
        return self.api.status.member_id


FactName = Literal[
    "conf",
    "unit",
    "process",
    "machine",
    "versions",
    "certificates",
    "mark",
    "api",
    "members",
    "lock",
    "clients",
    "v2",
    "ca",
    "issuing",
]
"""The facts that can be read separately. `clients` stands for every client that the survey found on the host."""

STATIC_FACTS: frozenset[FactName] = frozenset({"certificates", "ca", "v2"})
"""Facts that do not change during a recovery. They are read again only if a step asks for them by name."""

PKI_FACTS: frozenset[FactName] = frozenset({"certificates", "ca"})
"""Facts that only a diagnosis or a change of certificates needs. They cost a fifth of a survey."""

QUICK_FACTS: frozenset[FactName] = frozenset({"conf", "unit", "process", "mark", "lock", "issuing"})
"""Facts that take milliseconds to read from system files. Their commands run in sequence in one shell."""

PARTIAL_FACTS: dict[FactName, str] = {
    "members": harmless(members.LIST_COMMAND),
    "versions": harmless(machine.VERSIONS_COMMAND),
}
"""Parts of other facts, read only on request. The member list costs a third as much as all of `api`."""


def commands(backup_directory: str, *, again: bool = False) -> dict[FactName, str]:
    """Return the commands that survey an etcd host, by fact name. The survey adds `conf`, and the platforms their own.

    With `again`, leave out the slow parts that do not change, such as versions.
    """
    return {
        "unit": service.COMMAND,
        "process": process.COMMAND,
        "machine": harmless(machine.command(backup_directory, versions=not again)),
        "certificates": filtered(certificates.COMMAND, certificates.recorded),
        "mark": harmless(marker.ALL_COMMAND),
        "api": harmless(members.API_COMMAND if again else members.API_AND_HEALTH_COMMAND),
        "lock": harmless(hostlock.COMMAND),
        "v2": harmless(v2_api.COMMAND if again else v2_api.WITH_HEALTH_COMMAND),
        "ca": filtered(ca.COMMAND, ca.recorded),
        "issuing": harmless(certificate_requests.COMMAND),
    }
