"""Keep the log of a pod that is about to be replaced."""

from __future__ import annotations

from requorum.changes import Change, FetchTree
from requorum.changes.pod_log import SavePodLog
from requorum.diagnosis.preflight.runtime import is_kubeadm_pod
from requorum.facts.host import HostFacts
from requorum.operations.backup import BackupPaths


def save(facts: HostFacts, paths: BackupPaths, label: str) -> list[Change]:
    """Save the log of kubeadm's etcd with the backups, and fetch it. Does nothing for other runtimes."""
    if not is_kubeadm_pod(facts):
        return []
    directory = str(paths.directory / f"etcd-log-{label}-{paths.recovery}")
    archive = paths.fetched_copy(facts.name, f"log-{label}")
    return [SavePodLog(facts.name, directory), *([FetchTree(facts.name, directory, str(archive))] if archive else [])]
