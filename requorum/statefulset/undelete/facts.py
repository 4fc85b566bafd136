"""The sources of old keys in a StatefulSet."""

from contextlib import closing
from pathlib import Path

from requorum.common.decisions import Decisions
from requorum.common.fetched import FETCHED
from requorum.common.problems import Problem
from requorum.common.request import UndeleteRequest
from requorum.etcd.api.client import Pair
from requorum.etcd.storage.key_order import prefix_end
from requorum.inventory import Inventory
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.advice import UndeleteAdvice
from requorum.offline.salvage.paths import PathProvider
from requorum.offline.salvage.rebuild import rebuild
from requorum.offline.salvage.sources import Sources
from requorum.remote import temp_directory
from requorum.remote.probes.space import SEGMENT
from requorum.run.undelete.facts import Keys, OldKeys
from requorum.statefulset.access.session import Session
from requorum.statefulset.data.inspector import VolumeInspector
from requorum.statefulset.data.sandbox import PodSandbox


class PodKeys(OldKeys):
    """Reads from the members of the inspector's survey. `reports` is the directory with this cluster's runs."""

    def __init__(
        self,
        request: UndeleteRequest,
        inventory: Inventory,
        session: Session,
        inspector: VolumeInspector,
        reports: Path,
    ) -> None:
        super().__init__(request, inventory, {})
        self._session = session
        self._inspector = inspector
        self._reports = reports

    def resume_file(self, member: str) -> str:
        cluster_id = self._inspector.survey.members.cluster_id
        return str(self._reports / f".undelete-{cluster_id:x}-{self._request.revision}")

    def _read_prefix(self, member: str, prefix: bytes, revision: int, *, values: bool) -> list[Pair]:
        client = self._session.client(self._inspector.survey.workload, member)
        return client.read_range(prefix, prefix_end(prefix), revision, values=values)

    def _list_remembered(self, member: str) -> list[str]:
        try:
            snapshot = self._reports / Path(self.resume_file(member)).read_text().strip()
        except OSError, UnicodeError:
            return []
        # If its run has encrypted it, it has moved. The run's directory then leads to it.
        return [str(snapshot), str(self._reports / snapshot.parent.name / FETCHED / snapshot.name)]

    def _from_replay(self) -> Keys:
        """Replay at once, since a temporary pod needs no lock. Raises RefusalError if no volume can be read."""
        survey = self._inspector.survey
        revision = self._request.revision
        advice = UndeleteAdvice(self._request)
        inputs = self._inspector.inputs(survey.serving)
        provider = PathProvider(inputs, advice, self._inspector.version)
        with closing(Sources(provider, self.given)) as sources, temp_directory() as work:
            # Only the copy loses the later writes and users.
            accepted = Decisions(accept_loss=True, accept_no_auth=True)
            replayed = rebuild(sources, revision, self._open_sandbox(advice), advice, work, accepted, rescue=False)
            keys = self._from_file(replayed.database)
        if keys is None:
            summary = f"The replay of the WAL has not led to revision {revision}."
            raise SnapshotError(Problem("revision-unreachable", "", summary, advice.without_data))
        base = replayed.chosen.base
        self.source = " + ".join(filter(None, (base.label if base else "", replayed.chosen.wal_label)))
        return keys

    def _open_sandbox(self, advice: UndeleteAdvice) -> PodSandbox:
        survey = self._inspector.survey
        sizes = [volume.size for volume in self._inspector.read.values()]
        sizes.append(self.given.size if self.given else 0)
        shell = self._session.temporary.client(survey.workload, survey.serving[0].pod, max(sizes) + 2 * SEGMENT)
        return PodSandbox(shell, self._inspector.version, advice)
