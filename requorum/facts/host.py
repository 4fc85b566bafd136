"""All facts of one host, and the one batch that reads them."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Literal, final

from requorum.etcd.config import env_file
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts import api as members
from requorum.facts import ca, certificate_requests, certificates, machine, marker, process, service, v2_api
from requorum.facts.api import Api, Member
from requorum.facts.ca import NO_CA, Ca
from requorum.facts.certificate_requests import NO_REQUESTS, CertificateRequests
from requorum.facts.certificates import Certificates
from requorum.facts.machine import Machine, release_of
from requorum.facts.marker import Marker
from requorum.facts.nearby_data import NearbyData
from requorum.facts.process import Process
from requorum.facts.service import Unit
from requorum.facts.v2_api import NOT_QUERIED, V2
from requorum.platforms.flannel import facts as flannel_facts
from requorum.platforms.flannel.facts import Flannel
from requorum.platforms.openshift import facts as openshift_facts
from requorum.platforms.openshift.facts import Master
from requorum.remote import lock as hostlock
from requorum.remote.lock import FREE, HostLock


class MissingFactError(Exception):
    """A host did not say what an operation has to know."""

    def __init__(self, host: str, expected: str, found: str) -> None:
        super().__init__(f"{host}: expected {expected}, found {found or 'no answer'}")


@dataclass(frozen=True, slots=True)
class UnreachableHost:
    """A host of the inventory that could not be asked, and why.

    `alive`: it answered SSH, and did not let us in; so it cannot be given up as lost. `jump`: a jump host on the way
    to it did, and as little is known of the host itself.
    """

    name: str
    reason: str
    advice: str
    alive: bool = False
    jump: bool = False

    @property
    def answers(self) -> str:
        """Who answered, as the words that follow the host's name."""
        return "is behind a jump host that answers" if self.jump else "answers"


@final
@dataclass(frozen=True, slots=True)
class HostFacts:
    """What a survey read on one host. `data` is read from the disk only where its member does not answer, else None.

    `heard`: the URLs of members, on hosts that SSH does not reach, at which something listens as seen from here.
    `forced_by`: the recovery that made a cluster of one of this member, while a host that it removed is still missing.
    `master`: what was read where the inventory says that the host is an OpenShift master. `flannel`: where there is one.
    `bare_revision`: that of a database without a log, which is read where `data` would be; 0 where none was written to.
    `near`: what was read of the data in `machine.near_by`, where no member's data lies in its own place.
    `v2`: what the v2 API, and its health command, said when the host was first surveyed.
    `apart_from`: hosts whose logs have no entry in common with this one's, nor their databases the record that both would have.
    `ca`: the CA, on the host where it lies. `issuing`: certificates that are being made for this host.
    """

    name: str
    machine: Machine
    conf: EtcdConfig
    unit: Unit
    processes: tuple[Process, ...]
    api: Api
    certificates: Certificates
    marker: Marker | None
    data: DataDir | None = None
    heard: tuple[str, ...] = ()
    lock: HostLock = FREE
    forced_by: Marker | None = None
    master: Master | None = None
    ca: Ca = NO_CA
    issuing: CertificateRequests = NO_REQUESTS
    flannel: Flannel | None = None
    v2: V2 = NOT_QUERIED
    db_only_revision: int = 0
    near: tuple[NearbyData, ...] = ()
    unrelated_to: frozenset[str] = frozenset()

    @property
    def own_marker(self) -> Marker | None:
        """The mark of a recovery whose survivor this host is."""
        return self.marker if self.marker is not None and self.marker.survivor == self.name else None

    @property
    def version_unknown(self) -> bool:
        """Which etcd is started here nobody can tell yet: it is in an image alone, and no container or log of it is left."""
        return self.unit.runtime.kind != "service" and not self.machine.etcd_version

    @property
    def version_unconfirmed(self) -> bool:
        """The same, or all that is known is the version of the host's own etcd: step 20 tries for the image's (again)."""
        return self.version_unknown or self.machine.etcd_of_host

    @property
    def image(self) -> str:
        """Out of which image etcd is run; empty for a service."""
        return self.unit.pod.manifest.image if self.unit.pod else self.unit.runtime.image

    @property
    def by_oc(self) -> bool:
        """The chapter backs etcd up through oc here: it is a static pod of a master."""
        return self.unit.pod is not None and self.master is not None

    @property
    def enables_v2(self) -> bool:
        """etcd is to serve the v2 API here, whether it runs or not."""
        return v2_api.is_enabled(self.conf, self.unit, self.processes, self.machine.etcd_version)

    @property
    def supports_hash(self) -> bool:
        """Its etcd tells a hash of what it holds, as 3.3 and later do, and its etcdctl asks for it. Yes where nobody can tell."""
        running = self.api.status.version if self.api.status else ""
        known = [release_of(v) for v in (running, self.machine.etcd_version, self.machine.etcdctl_version) if v]
        return min(known, default=(3, 3)) >= (3, 3)

    def flagged(self, flag: str) -> bool:
        """A flag, without its dashes, is on etcd's command line, as its unit or a living process has it.

        From 3.4 on etcd does not start where the variable of a flag is set as well; before that the flag wins.
        """
        written = re.search(rf"(?<![\w-])--?{flag}(?![\w-])", self.unit.exec_start)
        return bool(written) or any(one.has(flag) for one in self.processes)

    @property
    def enabled_since(self) -> bool:
        """It starts at boot, and did not when the recovery came.

        Of a static pod only where its manifest lay in the folder then: else nothing was said of the node service.
        Not of a member that was started since, as a run has said: a quorum may need it after the next reboot, too.
        """
        found = self.marker.found if self.marker else None
        told = found is not None and (self.unit.pod is None or found.etcd == "active")
        there = found is not None and told and found.enabled == "disabled" and self.unit.file_state == "enabled"
        return there and not self.started_since

    @property
    def urls_of_members(self) -> set[str]:
        """Where its member list and its data say that members are; a force takes them out, and the mark keeps them."""
        listed = self.api.members.members if self.api.members else ()
        held = self.data.members if self.data else ()
        signed = self.marker.members if self.marker and self.data else ()
        peers = {url for line in signed for url in marker.urls_of(line)}
        peers |= {url for m in listed for url in (*m.peer_urls, *m.client_urls)}
        return peers | {url for m in held for url in (*m.peer_urls, *m.client_urls)}

    @property
    def started_since(self) -> bool:
        """A member lives here whose etcd was stopped when the recovery came."""
        found = self.marker.found if self.marker else None
        return found is not None and not found.runs and self.has_data and bool(self.processes)

    @property
    def forced(self) -> bool:
        """A process that forces a new cluster lives here."""
        return any(p.forced for p in self.processes)

    @property
    def fenced(self) -> bool:
        """Stopped, and no reboot starts it."""
        return self.unit.fence_active and not self.processes

    @property
    def fence_lifted(self) -> bool:
        """The recovery under way has lifted a fence that it found, and etcd is to be down: it was, and no member answers.

        What ran beside a fence that was left there is a member, and that fence had no effect before its next start.
        """
        found = self.marker.found if self.marker else None
        return bool(found and found.fenced and not found.runs) and not (self.unit.fenced or self.api.is_healthy)

    @property
    def moved_aside(self) -> bool:
        """What the recovery under way found in the data directory, or a log elsewhere, was moved aside, and not yet back."""
        recovery = self.marker.recovery if self.marker else ""
        return not self.machine.data_aside.isdisjoint({recovery, f"{recovery}/log"})

    @property
    def ran_committed(self) -> bool:
        """Etcd has run on a log that the recovery under way had committed (step 41), and nobody was removed since.

        It must not meet its peers again with that log: what it calls committed may be nothing that they have.
        """
        if self.data is None or self.marker is None or self.marker.recovery not in self.machine.ran_logs:
            return False
        # An earlier version listed in its mark what etcd had rejected, too.
        found = self.marker.member_ids - self.data.rejected
        return len(found) > 1 and found <= {member.id for member in self.data.members}

    @property
    def forced_by_marker(self) -> bool:
        """The recovery under way has forced it, or was about to when it was cut off."""
        return (
            self.marker is not None and self.forced_by is not None and self.forced_by.recovery == self.marker.recovery
        )

    @property
    def needs_verification(self) -> bool:
        """The recovery under way has forced it, and nobody votes beside it yet.

        Whether its data was held against the backup after that (step 45) nobody has written down; before a host joins it is.
        One that was stopped since, and says nothing, is taken by its data; where that cannot be read, it may owe the proof.
        """
        if not self.forced_by_marker:
            return False
        if self.api.members is not None:
            return len(self.api.members.voters) == 1
        if self.data is None or self.data.error:
            return True
        return len([member for member in self.data.members if not member.is_learner]) == 1

    @property
    def unreachable_at_force(self) -> tuple[str, ...]:
        """The hosts beside the cluster that were silent when it was forced, and were not seen since."""
        return self.forced_by.unseen if self.forced_by else ()

    @property
    def has_removable_force_marker(self) -> bool:
        """It was forced, and nothing beside the cluster waits for what follows from that."""
        return self.forced_by is not None and not self.unreachable_at_force

    @property
    def has_data(self) -> bool:
        """There is a write-ahead log, or may be; without one a data directory is worth nothing."""
        return self.machine.data_has_wal or bool(self.machine.data_hidden)

    @property
    def members(self) -> tuple[Member, ...]:
        """The members as this one lists them. Raises MissingFact without an answer."""
        if self.api.members is None:
            raise MissingFactError(self.name, "a member list", self.api.error)
        return self.api.members.members

    @property
    def member_id(self) -> int:
        """This member's ID, as it says itself. Raises MissingFact without an answer."""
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
    "master",
    "flannel",
    "v2",
    "ca",
    "issuing",
]

STATIC_FACTS: frozenset[FactName] = frozenset({"certificates", "ca", "v2"})
"""What nobody changes while a recovery runs, but a step that asks for it by name."""

QUICK_FACTS: frozenset[FactName] = frozenset({"conf", "unit", "process", "mark", "lock", "flannel", "issuing"})
"""What is read in some milliseconds from files of the system itself: one after the other, in one chain of processes."""

PARTIAL_FACTS: dict[FactName, str] = {"members": members.LIST_COMMAND, "versions": machine.VERSIONS_COMMAND}
"""What is read only by name, since it is a part of another noun: the member list, at a third of what `api` costs; versions."""


def commands(backup_directory: str, *, again: bool = False, is_master: bool = False) -> dict[FactName, str]:
    """The commands of one batch, by noun; `again`: without what costs most and does not change, as versions."""
    found: dict[FactName, str] = {
        "conf": env_file.COMMAND,
        "unit": service.COMMAND,
        "process": process.COMMAND,
        "machine": machine.command(backup_directory, versions=not again),
        "certificates": certificates.COMMAND,
        "mark": marker.BOTH_COMMAND,
        "api": members.API_COMMAND if again else members.API_AND_HEALTH_COMMAND,
        "lock": hostlock.COMMAND,
        "flannel": flannel_facts.COMMAND,
        "v2": v2_api.COMMAND,
        "ca": ca.COMMAND,
        "issuing": certificate_requests.COMMAND,
    }
    if is_master:
        found["master"] = openshift_facts.AGAIN if again else openshift_facts.COMMAND
    return found
