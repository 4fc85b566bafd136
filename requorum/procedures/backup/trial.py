"""Start a backup's snapshot in a sandbox on one of the cluster's hosts: what `requorum verify -i` adds.

The host's member must not suffer. So the test takes no host lock, leaves a reserve of memory and space, and writes only to a
directory that is removed when the connection ends.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import PurePosixPath

from requorum.audit.text import size
from requorum.backups.snapshot_file import SnapshotError
from requorum.diagnosis.preflight.requirements import check_sandbox
from requorum.etcd.snapshot import Snapshot
from requorum.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.problems import Problem
from requorum.procedures.backup.hosts import open_remotes, survey_hosts, workspace
from requorum.procedures.backup.rules import healthy_voters
from requorum.procedures.restore.preflight import check_not_newer, check_restore_tool
from requorum.procedures.restore.snapshots.trial import SANDBOX_EXTRA, Upload, sandbox_programs, start_in_sandbox
from requorum.remote import Remote, RemoteError, harmless

RESERVE = 512 << 20
"""The bytes of memory, and of space, that must remain for the member."""
KUBELET_SHARE = 0.15
"""By default, the kubelet evicts pods when less than this share of its disk is free."""


def try_restore(inventory: Inventory, snapshot: Snapshot) -> tuple[list[Problem], str]:
    """Return the problems, or else a description of the test. The leader's host is the last choice."""
    with ExitStack() as cleanup:
        pool = cleanup.enter_context(ThreadPoolExecutor(max_workers=len(inventory.etcd.hosts)))
        remotes = open_remotes(inventory, cleanup)
        reached, errors = survey_hosts(inventory, remotes, pool)
        if busy := [facts.name for facts in reached if facts.lock and facts.lock.alive]:
            remedy = "Repeat the test when it has finished."
            return [Problem("backup-during-recovery", busy[0], "A recovery is running.", remedy)], ""
        if problems := check_can_spare_member(reached):
            return problems, ""
        problems = [_unusable(error) for error in errors]
        for facts in sorted(reached, key=_is_leader):
            remote, directory = remotes[facts.name], inventory.backup.directory
            try:
                share = KUBELET_SHARE if facts.advisor.is_run_by_kubelet else 0
                if obstacles := check_sandbox(facts, "tests the snapshot") or check_room(
                    remote, snapshot, directory, share
                ):
                    problems += obstacles
                    continue
                with workspace(remote, directory) as own:
                    return [], _try_on(Upload(remote, snapshot, own), facts)
            except SnapshotError as error:
                problems.append(error.problem)
            except RemoteError as error:
                problems.append(_unusable(error))
        return problems, ""


def check_can_spare_member(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return a problem if members are down, so that the load of the test could cost the cluster its quorum."""
    healthy = healthy_voters(reached)
    voters = sum(not member.is_learner for member in healthy[0].members) if healthy else 0
    if len(healthy) >= min(voters, voters // 2 + 2):
        return []
    summary = f"Only {len(healthy)} of {voters} members are known to be healthy, and the test would load one of them."
    return [Problem("backup-no-quorum", "", summary, "Run `requorum recover` first, or leave out -i.")]


def _is_leader(facts: HostFacts) -> bool:
    status = facts.api.status
    return status is not None and status.leader == status.member_id


def _unusable(error: RemoteError) -> Problem:
    return Problem("snapshot-upload-failed", error.host, f"The test cannot run there: {error.found}", error.advice)


def check_room(remote: Remote, snapshot: Snapshot, directory: PurePosixPath, share: float = 0) -> list[Problem]:
    """Return a problem for memory and for space, if the host lacks it. `share` of the disk must remain.

    Raises SnapshotError and RemoteError."""
    disk = Upload(remote, snapshot, directory).inspect()
    memory, space, reserve = disk.memory, disk.free, RESERVE + int(share * disk.total)
    if memory < 0:  # An old kernel reports only the unused memory.
        kib = remote.run(harmless("awk '$1 == \"MemFree:\" {print $2}' /proc/meminfo")).stdout.strip()
        memory = int(kib) << 10 if kib.isdecimal() else 0
    problems = []
    if memory < (needed := snapshot.size + RESERVE):
        summary = f"It has {size(memory)} of memory available, and the restore test needs {size(needed)}."
        remedy = "Free memory there, or name the inventory of a test cluster with the same version of etcd."
        problems.append(Problem("snapshot-no-space", remote.name, summary, remedy))
    if space < (needed := 2 * snapshot.size + SANDBOX_EXTRA + reserve):
        summary = f"{directory} has {size(space)} free, and the restore test needs {size(needed)}."
        remedy = "Free space there, or set `backup.directory` to a directory on a larger disk."
        problems.append(Problem("snapshot-no-space", remote.name, summary, remedy))
    return problems


def _try_on(upload: Upload, surveyed: HostFacts) -> str:
    """Describe a test that passed. Raises SnapshotError and RemoteError."""
    snapshot = upload.snapshot
    with sandbox_programs(upload.remote, surveyed, is_locked=False) as (facts, adapt):
        if unfit := check_not_newer(snapshot, [facts]) or check_restore_tool(facts, bumps=False):
            raise SnapshotError(unfit[0])
        began = time.monotonic()
        upload.send()
        sent = time.monotonic()
        if problems := start_in_sandbox(upload, facts, adapt, is_locked=False):
            raise SnapshotError(problems[0])
        return (
            f"etcd {facts.machine.etcd_version} on {facts.name} started the snapshot in a sandbox, and served the "
            f"manifest's {snapshot.key_count} keys at revision {snapshot.revision}. "
            f"The upload took {sent - began:.1f} s, and the restore and start {time.monotonic() - sent:.1f} s."
        )
