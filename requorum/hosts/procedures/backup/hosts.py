"""Work on the hosts of a running cluster without a lock, in a temporary directory on each.

A process at the end of the SSH connection owns that directory, and removes it when the connection ends, so a killed backup
leaves nothing. After a power loss the next backup removes it.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path, PurePosixPath
from shlex import join

from requorum.common.decisions import Decisions
from requorum.common.parsing.backup_names import WORKSPACE_PREFIX
from requorum.common.problems import Problem
from requorum.common.shell import call, sh, shell_script
from requorum.etcd.restore import Restore
from requorum.hosts.facts.host import PKI_FACTS, HostFacts
from requorum.hosts.facts.marker import RESTORED_PATH, Marker
from requorum.hosts.facts.shell import CTL
from requorum.hosts.procedures.backup.rules import healthy_voters
from requorum.hosts.survey.discovery.discover import Hints
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import Inventory
from requorum.remote import Remote, RemoteError, harmless
from requorum.remote.etcd_login import EtcdLogin
from requorum.remote.transactions import read_failure
from requorum.run.backup.continuity import RecordedRestore, ServingCluster, check_continuity
from requorum.run.backup.lineage import find_bumps, find_forced_revisions
lazy from requorum.hosts.recovery.run import Run


def open_remotes(inventory: Inventory, cleanup: ExitStack) -> dict[str, Remote]:
    """Return a connection to each host that is not lost. `cleanup` closes them."""
    remotes = {host.name: Remote(host) for host in inventory.etcd.hosts if not host.lost}
    for remote in remotes.values():
        remote.etcd_login = EtcdLogin(inventory.etcd.auth)
        cleanup.callback(remote.close)
    return remotes


def survey_hosts(
    inventory: Inventory, remotes: Mapping[str, Remote], pool: Executor
) -> tuple[list[HostFacts], list[RemoteError]]:
    """Return the facts of the hosts that could be read, and the errors of the others. No member's WAL is read."""
    hints = {host.name: Hints.of(host) for host in inventory.etcd.hosts}
    surveyor = Surveyor(remotes, str(inventory.backup.directory), hints=hints, unasked=PKI_FACTS)

    def read(name: str) -> HostFacts | RemoteError:
        try:
            return surveyor.read_host(name)
        except RemoteError as error:
            return error

    outcomes = list(pool.map(read, remotes))
    reached = [outcome for outcome in outcomes if isinstance(outcome, HostFacts)]
    errors = [outcome for outcome in outcomes if isinstance(outcome, RemoteError)]
    return reached, errors


def compare_with_backups(run: Run) -> tuple[list[Problem], str]:
    """Return a problem if the cluster has lost data that its backups have, and what could not be established."""
    reached = list(run.reached.values())
    voters = [facts for facts in healthy_voters(reached) if facts.name in run.current_diagnosis.members]
    cluster = describe_cluster(run.inventory, voters[0], reached, run.remotes, run.folder.parent) if voters else None
    return check_continuity(run.inventory, cluster, quick=run.mode != "checks")


def describe_cluster(
    inventory: Inventory, voter: HostFacts, reached: Sequence[HostFacts], remotes: Mapping[str, Remote], runs: Path
) -> ServingCluster:
    """Describe the cluster of a healthy voter, with its recorded recoveries. `runs` is the directory with its reports."""
    status = voter.api.status
    cluster_id = status.cluster_id if status else 0
    records = [facts.restored_by for facts in reached if facts.restored_by]
    markers = [*records, *(facts.marker for facts in reached if facts.marker)]
    restore = None
    for marker in markers:
        for recorded in (marker.restore, marker.bump):
            if recorded and recorded.cluster_id == cluster_id:
                restore = _describe_restore(recorded, marker)
    return ServingCluster(
        cluster_id=cluster_id,
        member_ids=frozenset(member.id for member in voter.members),
        revision=status.revision if status else 0,
        hosts=inventory.host_names,
        get=partial(get_keys, remotes[voter.name]),
        restore=restore,
        bumps=find_bumps(markers, ()),
        forced_up_to=find_forced_revisions(markers),
        status=status,
        runs=runs,
        peer_urls=tuple(sorted(url for member in voter.members for url in member.peer_urls)),
        running_since=_find_earliest_start(reached, cluster_id),
    )


def _find_earliest_start(reached: Sequence[HostFacts], cluster_id: int) -> datetime | None:
    """Return when the longest running voter was started, by the control node's clock."""
    starts = []
    for facts in healthy_voters(reached):
        machine = facts.machine
        is_member = facts.api.status is not None and facts.api.status.cluster_id == cluster_id
        if is_member and machine.uptime and len(facts.processes) == 1:
            age = facts.processes[0].age(machine.uptime)
            starts.append((machine.asked_at or time.time()) - age)
    return datetime.fromtimestamp(min(starts), UTC) if starts else None


def _describe_restore(restore: Restore, marker: Marker) -> RecordedRestore:
    replayed = restore.replayed
    # With a named survivor, the operator may have discarded another history, of which there can be backups.
    is_chosen = marker.decided is not None and bool(Decisions.parse(marker.decided.flags).survivor)
    is_salvage = replayed is not None and not (replayed.restore or replayed.target or is_chosen)
    return RecordedRestore(
        snapshot=restore.snapshot,
        revision=max(restore.revision, restore.bump),
        salvaged_up_to=restore.forced_up_to or (restore.revision if is_salvage else 0),
        before_repeating=f"It has been restored before, so first remove {RESTORED_PATH} on every host.",
    )


def get_keys(remote: Remote, arguments: Sequence[str]) -> str:
    """Return the output of `etcdctl get` on a host, which is not recorded. Raises RemoteError."""
    result = remote.run(f"#: read the first keys\n{CTL}PATIENCE=30s ctl get {join(arguments)}", seconds=60)
    if result.exit != 0:
        raise read_failure(remote.name, "the first keys", result.stderr.strip().rpartition("\n")[2])
    return result.stdout


_READY = "ready "


def holder_script(parent: PurePosixPath) -> str:
    """Return the script that creates the directory, prints its path, and removes it once standard input closes."""
    functions = shell_script("hosts/procedures/backup/workspace.sh")
    return functions + call("hold_workspace", parent, WORKSPACE_PREFIX, _READY)


@contextmanager
def workspace(remote: Remote, parent: PurePosixPath) -> Iterator[PurePosixPath]:
    """Yield a private directory in `parent` on the host, and remove it afterwards. Raises RemoteError."""
    reply = remote.hold(holder_script(parent))
    if not reply.startswith(_READY):
        advice = "Make it writable, set `sudo: true`, or set another `backup.directory` in the inventory."
        raise RemoteError(remote.name, expected=f"to create a directory in {parent}", found=reply, advice=advice)
    path = reply.removeprefix(_READY)
    try:
        yield PurePosixPath(path)
    finally:
        with suppress(RemoteError):  # then the connection has ended, and the holder removes it
            remote.run(harmless(sh(t"rm -rf --one-file-system -- {path}")), seconds=300)
