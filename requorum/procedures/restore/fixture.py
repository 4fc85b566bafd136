"""The restore that a run carries out, as its steps see it. Changes nothing."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from requorum.engine.fixtures.cluster import Cluster, EtcdMember
from requorum.facts.host import MissingFactError
from requorum.facts.restore import has_restored_data, started_hosts
from requorum.facts.shell import CTL
from requorum.operations.etcd import aside_directory
from requorum.remote import UnexpectedOutputError, harmless

Item = TypeVar("Item")

_FIRST_SEGMENT = "0000000000000000-0000000000000000.wal"


class Restoration:
    """The snapshot, the values that the first run fixed, and the members of a restore.

    Example:
        restoration = Restoration(cluster)
        assert restoration.collect(lambda etcd: etcd.leftover_processes()) == []
    """

    def __init__(self, cluster: Cluster) -> None:
        """Raise MissingFactError unless the run restores a snapshot."""
        if cluster.marker.restore is None or cluster.diagnosis.snapshot is None:
            raise MissingFactError("control node", "a snapshot to restore", "none")
        self._cluster = cluster
        self.settings, self.snapshot = cluster.marker.restore, cluster.diagnosis.snapshot
        self.members = [cluster.member(name) for name in cluster.diagnosis.members]
        is_unfenced = not set(cluster.diagnosis.members) <= set(cluster.diagnosis.others)
        self.is_started = is_unfenced or bool(started_hosts(cluster.reached))
        """An earlier run has passed the point of no return. It had put the restored data in place on every host."""

    def collect(self, function: Callable[[EtcdMember], Iterable[Item]]) -> list[Item]:
        """Call a function for all members at once, and return the concatenated results."""
        with ThreadPoolExecutor(max_workers=len(self.members)) as pool:
            return [item for items in pool.map(lambda etcd: list(function(etcd)), self.members) for item in items]

    @property
    def old_data_note(self) -> str:
        """Where the old data is kept; empty if no member had any."""
        hosts = [
            facts.name
            for facts in (etcd.surveyed for etcd in self.members)
            if facts.moved_aside or ("member" in facts.machine.data_entries and not has_restored_data(facts))
        ]
        place = f"{aside_directory(self._cluster.recovery)} in the data directory"
        return f"The old data of {', '.join(hosts)} is kept in {place}." if hosts else ""

    def missing_files(self, etcd: EtcdMember) -> list[str]:
        """Describe what a member lacks to start on the restored data. Without a WAL it would not use the database."""
        conf = etcd.surveyed.conf
        files = shlex.join([f"{conf.snap_dir}/db", f"{conf.wal_dir}/{_FIRST_SEGMENT}"])
        script = f'for file in {files}; do [ -s "$file" ] || echo "$file"; done'
        output = self._cluster.run.remotes[etcd.name].run(harmless(script), seconds=30).stdout
        return [f"{etcd.name} lacks {file}" for file in output.splitlines()]

    def differences(self, etcd: EtcdMember) -> list[str]:
        """Describe how a running member's cluster differs from the one that the restore was to create."""
        listed, wanted = etcd.members, self.settings
        if listed.cluster_id != wanted.cluster_id:
            return [f"{etcd.name} is in cluster {listed.cluster_id:x}, not in {wanted.cluster_id:x}"]
        ids = {member.id for member in listed.members}
        return [f"{etcd.name} does not list {host}" for host, id_ in wanted.member_ids.items() if id_ not in ids]

    def alarms(self) -> list[str]:
        """Return the kinds of alarm that are raised; none under `--plan`. Raises RemoteError."""
        if self._cluster.run.mode != "recovery":
            return []
        etcd = self._cluster.survivor
        result = self._cluster.run.remotes[etcd.name].run(harmless(f"{CTL}ctl alarm list"), seconds=30)
        if result.exit != 0:
            found = result.stderr.strip()
            raise UnexpectedOutputError(etcd.name, expected="the list of alarms", found=found, advice=etcd.log_advice)
        return sorted(set(re.findall(r"alarm:(\w+)", result.stdout)))
