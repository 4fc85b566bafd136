"""Change the member list and the alarms of a running cluster."""

import shlex
from dataclasses import dataclass, field
from pathlib import Path
from typing import ClassVar, Literal

from requorum.common import progress
from requorum.etcd.api.responses import Member, MemberList
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal import sandbox_log
from requorum.remote import temp_directory
from requorum.run.change import ChangeFailedError
from requorum.run.performance.turns import Turn, describe_turn, take_turn
from requorum.statefulset.access.etcdctl import Etcdctl
from requorum.statefulset.access.pods import START_SECONDS
from requorum.statefulset.access.session import Session
from requorum.statefulset.access.transfer import upload
from requorum.statefulset.changes.base import ClusterChange, Transfer
from requorum.statefulset.data.copies import Directories
from requorum.statefulset.data.learner_files import is_misadvertised, write_learner_files
from requorum.statefulset.facts.survey import Replica

_UNUSED_URL = "http://127.0.0.1:23790"
"""The client URL of the etcd that only writes the first WAL."""
_PEER_FLAGS = (
    "peer-cert-file",
    "peer-key-file",
    "peer-client-cert-file",
    "peer-client-key-file",
    "peer-trusted-ca-file",
    "peer-auto-tls",
)


@dataclass(frozen=True)
class LeaderChange(ClusterChange):
    voters: tuple[str, ...]
    """The pods among which the leader is sought."""
    not_planned: ClassVar[tuple[str, ...]] = ("voters",)

    def _leader(self, session: Session) -> Etcdctl:
        return session.leader(self.workload, self.voters)

    def _own_entries(self, cluster: MemberList) -> list[Member]:
        return list(filter(Replica(self.host, self.workload.settings(self.host)).is_listed_as, cluster.members))

    def _own_entry(self, cluster: MemberList) -> Member:
        for member in self._own_entries(cluster):
            return member
        raise ChangeFailedError(f"Something else has removed the new member of {self.host}.")


@dataclass(frozen=True)
class RemoveMember(LeaderChange):
    """Remove the member with an ID or, without one, whichever member is listed for the stopped pod."""

    member_id: int = 0

    def describe(self) -> str:
        return f"etcdctl member remove {self.member_id:x}" if self.member_id else f"remove the member of {self.host}"

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"member_id": f"{self.member_id:x}"}

    def apply(self, session: Session) -> bool:
        removed = []

        def remove() -> str:
            leader = self._leader(session)
            cluster = leader.members()
            with_id = [member for member in cluster.members if member.id == self.member_id]
            for member in with_id if self.member_id else self._own_entries(cluster):
                removed.append(member)
                leader.run("member", "remove", member.hex_id)
            return ""

        self._await(remove)
        return bool(removed)


@dataclass(frozen=True)
class AddLearner(LeaderChange):
    """A learner has no vote, so a join that fails cannot cost the quorum."""

    @property
    def _words(self) -> list[str]:
        settings = self.workload.settings(self.host)
        return ["member", "add", settings.name, "--learner", f"--peer-urls={','.join(settings.peer_urls)}"]

    def describe(self) -> str:
        return shlex.join(["etcdctl", *self._words])

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"arguments": self._words}

    def apply(self, session: Session) -> None:
        def add() -> str:
            leader = self._leader(session)
            listed = self._own_entries(leader.members())
            if any(member.name for member in listed):
                raise ChangeFailedError(f"Something else has added and started a member for {self.host}.")
            if not listed:
                leader.run(*self._words)
            return ""

        self._await(add)


@dataclass(frozen=True)
class WriteFirstWal(LeaderChange, Transfer):
    """Prepare a WAL with the learner's ID. etcd then ignores its bootstrap settings, so the template needs no edit.

    etcd writes that WAL if its peers accept a connection from the maintenance pod. A NetworkPolicy or the names in the
    peer certificate can prevent that, and Requorum then writes the same three records. If a voter advertises other
    peer URLs than the member list has, the learner also gets the leader's snapshot, so that it knows the right ones.
    """

    directories: Directories
    lacks_name: bool = False
    """The leader cannot look the learner up, so the learner needs that member list to connect first."""
    not_planned = ("voters", "lacks_name")

    def describe(self) -> str:
        return f"create the new member's first WAL in {self.directories.new_wal}"

    def apply(self, session: Session) -> None:
        cluster = self._leader(session).members()
        learner = self._own_entry(cluster)
        shell = session.maintenance_shell(self.workload, self.host)
        directories = self.directories
        shell.run("files.sh", "clear", *directories.arguments)
        has_dns_record = shell.pod != self.host  # etcd resolves its own URL, which only a parked pod keeps in DNS.
        is_misled = any(is_misadvertised(self.workload, name, cluster) for name in self.voters)
        needs_member_list = self.lacks_name or is_misled
        if has_dns_record and not needs_member_list:
            flags = self._flags(cluster, learner)
            if shell.run("first_wal.sh", directories.new_data, directories.new_wal, *flags):
                return
        segment = f"{directories.new_wal}/{sandbox_log.SEGMENT}"
        with temp_directory() as work:
            # A snapshot would leave the new member without the keys of the v2 API.
            if needs_member_list and not self.workload.settings(self.host).is_on("enable-v2"):
                for path in self._copy_leader(session, cluster, work):
                    upload(shell, path, f"{directories.new_data}/member/snap/{path.name}", "Upload the snapshot")
            else:
                (work / "wal").write_bytes(sandbox_log.encode_empty_log(learner.id, cluster.cluster_id))
            upload(shell, work / "wal", segment, "Upload the first WAL")
        # etcd preallocates 64 MB, and a shorter segment looks truncated.
        shell.run('dd if=/dev/null of="$1" bs=1000000 seek=64 && mkdir -p "$2/member"', segment, directories.new_data)

    def _copy_leader(self, session: Session, cluster: MemberList, work: Path) -> list[Path]:
        leader = self._leader(session)
        session.fetch_snapshot(self.workload, leader.pod.name, work)
        if set(leader.members().members) != set(cluster.members):
            raise ChangeFailedError("Something else has changed the member list.")
        try:
            return write_learner_files(work / "snapshot/db", work / "wal", cluster, self._own_entry(cluster).id)
        except DataError as error:
            raise ChangeFailedError(f"The snapshot of {leader.pod.name} cannot be used: {error}.") from None

    def _flags(self, cluster: MemberList, learner: Member) -> list[str]:
        settings = self.workload.settings(self.host)
        peers = [f"{settings.name}={url}" for url in learner.peer_urls]
        for member in cluster.voters:
            peers += [f"{member.hex_id}={url}" for url in member.peer_urls]
        return [
            f"--name={settings.name}",
            "--initial-cluster-state=existing",
            f"--initial-cluster={','.join(peers)}",
            f"--initial-advertise-peer-urls={','.join(learner.peer_urls)}",
            "--listen-peer-urls=http://127.0.0.1:23800",
            f"--listen-client-urls={_UNUSED_URL}",
            f"--advertise-client-urls={_UNUSED_URL}",
            "--quota-backend-bytes=-1",
            *(f"--{flag}={settings.get(flag)}" for flag in _PEER_FLAGS if settings.get(flag)),
        ]


@dataclass(frozen=True)
class Promote(LeaderChange):
    """Promote a learner once the etcd in its own pod has announced itself. etcd refuses until it has caught up."""

    database_size: int = field(repr=False)

    def describe(self) -> str:
        return f"promote the learner of {self.host}"

    @property
    def seconds(self) -> float:
        return progress.seconds_for(self.database_size, base=START_SECONDS)

    def apply(self, session: Session) -> None:
        def promote() -> str:
            session.etcdctl(self.workload, self.host)  # This raises an error until its container runs.
            leader = self._leader(session)
            member = self._own_entry(leader.members())
            if member.client_urls in ((), (_UNUSED_URL,)):
                return "The learner has not joined the cluster."
            if member.is_learner:
                leader.run("member", "promote", member.hex_id)
            return ""

        self._await(promote)


@dataclass(frozen=True)
class Maintain(ClusterChange):
    """Compact the history, defragment one member, or disarm the alarms."""

    task: Literal["compact", "defrag", "alarm disarm"]
    database_size: int = field(repr=False)
    turn: Turn | None = field(default=None, repr=False)
    """A defragmentation needs it."""

    def describe(self) -> str:
        return describe_turn(self.turn) if self.turn else f"etcdctl {self.task}"

    def plan_values(self) -> dict[str, object]:
        values = super().plan_values()
        if self.turn:
            values |= {"hands_over": bool(self.turn.successor), "removes_leftover": self.turn.removes_leftover}
        return values

    @property
    def seconds(self) -> float:
        return progress.seconds_for(self.database_size, base=START_SECONDS)

    def apply(self, session: Session) -> None:
        def run() -> str:
            seconds = int(self.seconds)
            if self.task == "compact":
                session.client(self.workload, self.host).compact(seconds)
            elif self.turn:
                take_turn(self.turn, session.client(self.workload, self.host), seconds)
            else:
                session.etcdctl(self.workload, self.host).run("alarm", "disarm", seconds=seconds)
            return ""

        self._await(run)
