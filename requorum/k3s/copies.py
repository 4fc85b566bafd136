"""Copy the servers' data to the control node, for the readers of `inspect` and `salvage`."""

import posixpath
import re
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.wording import command, lines
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.errors import DataError
from requorum.etcd.survival.decision import is_ahead_of_all
from requorum.inventory import Inventory
from requorum.k3s.facts import ASIDE_PREFIX, Server, Survey, server_command, survey_servers
from requorum.k3s.other_members import find_running_members
from requorum.offline.backups.database_file import FileImage, has_checksum
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.inputs import Input, open_inputs
from requorum.offline.salvage.inspection.member import Inspection, inspect_input
from requorum.remote import LocalDiskFullError, Remote, RemoteError, temp_directory
from requorum.remote.client import BULK_BYTES
from requorum.remote.probes.database import read_database
from requorum.run.other_data import OtherMembers
from requorum.run.unknown import Needed

_REPLACED = re.compile(rf"/db/({ASIDE_PREFIX}|etcd-old-)")
"""Matches the data that the printed commands or a restore by k3s have moved aside."""
_GZIP_MAGIC = b"\x1f\x8b"
_TRANSFER_SECONDS = 3600


@dataclass(frozen=True, eq=False)
class Copy:
    """The data of one server, or of a group of serving ones."""

    servers: Sequence[Server]
    inspection: Inspection
    path: str = ""
    """Where the server has it, if it is a snapshot or is outside the data directory."""

    @property
    def server(self) -> Server:
        return self.servers[0]

    @property
    def label(self) -> str:
        return self.inspection.source.label

    @property
    def is_serving(self) -> bool:
        return self.server.is_serving and not self.path


class Copies:
    """Fetches data when it is first needed, and keeps it until `cleanup` is closed. Every read may raise RemoteError."""

    def __init__(self, remotes: Mapping[str, Remote], survey: Survey, cleanup: ExitStack) -> None:
        self._remotes = remotes
        self._survey = survey
        self._cleanup = cleanup

    @property
    def has_fetched(self) -> bool:
        """Whether `members` is cached, so that using it transfers nothing."""
        return "members" in vars(self)

    @cached_property
    def members(self) -> list[Copy]:
        """The data in the data directories. That of a quorum is fetched last, so that it never seems to be behind."""
        copies = []
        for server in self._survey.servers.values():
            if server.has_data and not server.is_serving:
                copies.append(Copy([server], self._fetch_idle(server)))
        for group in self._survey.groups:
            copies.append(Copy(group, self._fetch_serving(group[0])))
        return copies

    @cached_property
    def spares(self) -> list[Copy]:
        """The snapshots and other directories that are ahead of the members, or all of them if no database is intact."""
        serving = [server.revision for server in self._survey.servers.values() if server.is_serving]
        # A salvage can replay the members' WALs on an older database if none of their own is intact.
        needs_base = not serving and all(copy.inspection.database.damage for copy in self.members)
        copies = []
        for server in self._survey.servers.values():
            for path in filter(None, (*server.nearby, server.snapshot)):
                # The operator has chosen the serving cluster over this data, and is not asked again.
                if serving and _REPLACED.search(path):
                    continue
                # Otherwise every check of a healthy cluster would transfer its snapshots.
                if serving and self._peek_revision(server, path) <= max(serving):
                    continue
                inspection = self._fetch_spare(server, path)
                if inspection and (needs_base or self._is_ahead(inspection, serving)):
                    copies.append(Copy([server], inspection, path))
        return copies

    def find_running_members(self, server: Server) -> OtherMembers | None:
        """Return the running members that only the other data of a cluster's only server names."""
        surveyed = [address for other in self._survey.servers.values() for address in other.addresses]
        return find_running_members(self._remotes[server.name], server, surveyed)

    def _is_ahead(self, spare: Inspection, serving: Sequence[int]) -> bool:
        if serving:
            return spare.highest_revision > max(serving)
        return is_ahead_of_all(spare.reach, [copy.inspection.reach for copy in self.members])

    def _peek_revision(self, server: Server, path: str) -> int:
        """Return the revision of a database without fetching it; 0 if it is compressed or damaged."""
        directory, name = posixpath.split(path if path == server.snapshot else f"{path}/snap/db")
        with suppress(DataError):
            return read_database(self._remotes[server.name], directory, read_db(), name).revision
        return 0

    def _fetch_spare(self, server: Server, path: str) -> Inspection | None:
        label = f"{server.name}:{path}"
        if path != server.snapshot:
            return self._fetch_member(server, path, label)
        file = self._fetch(server, sh(t"cat -- {path}"), posixpath.basename(path))
        with suppress(SnapshotError):  # The directory may also have other files.
            source = self._cleanup.enter_context(open_inputs([file]))[0]
            return inspect_input(replace(source, label=label), self._cleanup)
        return None

    def _fetch_member(self, server: Server, directory: str, label: str) -> Inspection:
        return inspect_input(self._fetch_files(server, directory, label), self._cleanup)

    def _fetch_idle(self, server: Server) -> Inspection:
        """Return the data of a server that does not serve."""
        first = self._fetch_member(server, server.member_dir, server.name)
        if not first.damage or not server.is_running:
            return first
        # A file looks damaged in the middle of a write. If the WAL has grown since, etcd is working on these files.
        second = self._fetch_member(server, server.member_dir, server.name)
        if second.last > first.last:
            return replace(second, starts="yes", damage=[])
        return second

    def _fetch_serving(self, server: Server) -> Inspection:
        """Return a serving member's WAL with a snapshot, because its database file changes while it is copied."""
        database = self._fetch(
            server, server_command("send_snapshot", server.settings.server_dir, server.gateway), "db"
        )
        with database.open("rb") as file:
            if not has_checksum(FileImage(file), database.stat().st_size):
                advice = "Run this command again."
                raise RemoteError(server.name, expected="a complete snapshot", found="a truncated one", advice=advice)
        source = self._fetch_files(server, server.member_dir, server.name, "--exclude=db")
        return inspect_input(replace(source, database=database), self._cleanup)

    def _fetch_files(self, server: Server, directory: str, label: str, *options: str) -> Input:
        archive = self._fetch(server, server_command("send_member", directory, *options), "member.tar.gz")
        with archive.open("rb") as file:
            if file.read(len(_GZIP_MAGIC)) != _GZIP_MAGIC:
                raise _explain_unread(server, "the host has sent no archive")
        source = self._cleanup.enter_context(open_inputs([archive]))[0]
        folders = {part: f"{server.name}:{directory}/{part}" for part in ("snap", "wal")}
        return replace(source, label=label, kind="member", folders=folders, notes=())

    def _fetch(self, server: Server, script: str, name: str) -> Path:
        path = Path(tempfile.mkdtemp(dir=self._directory), name)
        try:
            self._remotes[server.name].fetch(script, path, seconds=_TRANSFER_SECONDS, size=BULK_BYTES)
        except LocalDiskFullError:  # The control node is at fault, so the server must not be offered as lost.
            raise
        except RemoteError as error:
            raise _explain_unread(server, error.found, may_be_disk_fault=error.may_be_disk_fault) from None
        return path

    @cached_property
    def _directory(self) -> Path:
        return self._cleanup.enter_context(temp_directory())


def _explain_unread(server: Server, reason: str, *, may_be_disk_fault: bool = False) -> SnapshotError:
    remedy = "Run this command again."
    if may_be_disk_fault:
        remedy += " If its disk has failed, power the host off, and then declare it lost."
    summary = f"Its data could not be read: {reason}"
    return SnapshotError(Problem("data-not-read", server.name, summary, Needed.DATA.explain(remedy)))


def fetch_inputs(inventory: Inventory, cleanup: ExitStack) -> list[Input]:
    """Return the servers' data for a salvage. Raises SnapshotError and RemoteError."""
    remotes = {host.name: cleanup.enter_context(closing(Remote(host))) for host in inventory.etcd.hosts}
    survey = survey_servers(remotes, inventory)
    copies = Copies(remotes, survey, cleanup)
    inputs = [copy.inspection.source for copy in (*copies.members, *copies.spares)]
    reasons = {name: host.reason for name, host in survey.unreachable.items()} | dict(survey.unknown)
    notes = [f"{name} was left out: {reason}" for name, reason in reasons.items()]
    notes += [f"{name} has no data." for name, server in survey.servers.items() if not server.has_data]
    if not inputs:
        remedy = lines("To see what is wrong, run:", command(invocation.command("plan")))
        raise SnapshotError(Problem("no-usable-data", "", lines("No surveyed server has data.", *notes), remedy))
    notes += [f"{group[0].name} was serving, so its later writes are not included." for group in survey.groups]
    return [replace(inputs[0], notes=tuple(notes)), *inputs[1:]]
