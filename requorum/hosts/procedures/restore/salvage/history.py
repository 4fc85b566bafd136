"""Read what `requorum history` shows. It only reads from the hosts, so it needs no confirmation, marker or lock."""

from contextlib import ExitStack, closing
from pathlib import Path

from requorum.hosts.diagnosis.restores import find_restored_cluster
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.restore.salvage.hosts import HostProvider
from requorum.hosts.survey.discovery.discover import Hints
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import Inventory
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.advice import RECOVERY
from requorum.offline.salvage.sources import Sources
from requorum.remote import Remote
from requorum.remote.etcd_login import EtcdLogin
from requorum.run.history import History, explain_no_revision
from requorum.run.snapshots.source import SnapshotSource
from requorum.run.unknown import UnreachableHost


def read_history(inventory: Inventory, reports: Path, snapshot: str) -> History:
    """Survey the hosts and read their WALs. `snapshot` is the value of `--restore`, or empty. Raises RemoteError."""
    hosts = inventory.etcd.hosts
    with ExitStack() as cleanup:
        remotes = {host.name: cleanup.enter_context(closing(Remote(host))) for host in hosts}
        for remote in remotes.values():
            remote.etcd_login = EtcdLogin(inventory.etcd.auth)
        given = None
        if snapshot:
            source = SnapshotSource(snapshot, inventory.cluster, remotes, identities=inventory.backup.identities)
            cleanup.callback(source.close)
            given, problems = source.result()
            if given is None:
                return History((), problems=problems)
        lost = frozenset(host.name for host in hosts if host.lost)
        hints = {host.name: Hints.of(host) for host in hosts}
        survey = Surveyor(remotes, str(inventory.backup.directory), lost=lost, hints=hints).all().values()
        unreachable = [host for host in survey if isinstance(host, UnreachableHost)]
        reached = [facts for facts in survey if isinstance(facts, HostFacts)]
        if not reached:
            return History(unreachable)
        unreachable = [host for host in unreachable if host.name not in lost]
        sources = Sources(HostProvider(inventory, remotes, reached, reports / inventory.cluster, given), given)
        cleanup.callback(sources.close)
        try:
            reaches = sources.reachable()
        except SnapshotError as error:
            return History(unreachable, problems=[error.problem])
        present = find_restored_cluster(reached)
        asked = present.restore.replayed if present else None
        repeated = asked.target if asked and not asked.restore and not given else None
        return History(
            unreachable,
            reaches,
            () if reaches else [explain_no_revision(RECOVERY)],
            repeated,
            sources.describe_skipped(),
        )
