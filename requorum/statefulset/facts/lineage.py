"""The cluster IDs that a StatefulSet had before its rebuilds. With them, `--keep` recognizes its older backups."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime

from requorum.audit.decoding import decode
from requorum.etcd.identity import initial_cluster_id, initial_member_id
from requorum.statefulset.facts.annotations import Stored
from requorum.statefulset.facts.objects import Workload
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.facts.volume import Volume

LINEAGE = "requorum/lineage"


@dataclass(frozen=True)
class Lineage(Stored):
    """The content of the annotation. The field names are a stored format."""

    cluster_id: str = ""
    """The ID that the last rebuild has made."""
    predecessors: Mapping[str, str] = field(default_factory=dict)
    """As in a backup's manifest."""
    salvaged_up_to: int = 0
    """The revision up to which that rebuild has kept the volumes' data; 0 if the operator has chosen other data."""

    @classmethod
    def of(cls, workload: Workload) -> Lineage:
        """Read the annotation. A malformed one counts as none, so it lets no backup be removed."""
        try:
            return decode(cls, json.loads(workload.annotations.get(LINEAGE, "{}")))
        except ValueError:
            return cls()

    def after_rebuild(self, cluster_id: str, old_ids: Iterable[str], now: datetime, salvaged_up_to: int = 0) -> Lineage:
        ended = sorted({self.cluster_id, *old_ids} - {"", cluster_id})
        predecessors = {**self.predecessors, **dict.fromkeys(ended, f"{now:%Y%m%dT%H%M%SZ}")}
        return Lineage(cluster_id, predecessors, salvaged_up_to)

    def replaced_by(self, cluster_id: str) -> Mapping[str, str]:
        """Return the predecessors of a cluster. One that emptied pods have bootstrapped since has none."""
        return self.predecessors if cluster_id == self.cluster_id else {}


def list_old_ids(survey: Survey, volumes: Mapping[str, Volume]) -> tuple[str, ...]:
    """Return the IDs of the clusters that a rebuild replaces. A volume that was cloned from other pods does not count."""
    ids = set(survey.rebuild.old_ids if survey.rebuild else ())
    own_urls = {url for replica in survey.replicas.values() for url in replica.settings.peer_urls}
    for volume in volumes.values():
        urls = {url for member in volume.members for url in member.peer_urls}
        if volume.cluster_id and (urls & own_urls or not urls):
            ids.add(f"{volume.cluster_id:x}")
    if not ids:  # No WAL is left, but the template determines the ID with which the pods have bootstrapped.
        members = [replica.settings for replica in survey.replicas.values()]
        token = members[0].get("initial-cluster-token", "etcd-cluster")
        ids.add(f"{initial_cluster_id(initial_member_id(member.peer_urls, token) for member in members):x}")
    return tuple(sorted(ids))
