"""Remove and restore the liveness probe of OpenShift's etcd pod.

The probe checks the health of the cluster. Without a quorum it fails, and the node service kills etcd repeatedly in the
middle of the recovery.
"""

from requorum.etcd.versions import capabilities
from requorum.hosts.changes.files import RemoveFile
from requorum.hosts.diagnosis.preflight.runtime import needs_restart_on_abort
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.manifest import PROBE, SAVED_MANIFEST, ManifestError
from requorum.hosts.launchers.facts.runtime import MANIFEST, PARKED
from requorum.hosts.runtimes.static_pod.changes import AwaitPod, EditManifest, ParkManifest, SaveManifest
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError


def probe_needs_all_members(facts: HostFacts) -> bool:
    """Return whether the liveness probe fails, and so kills etcd, unless every listed member is healthy.

    `etcdctl cluster-health` requires all members from etcdctl 3.3 on, whatever the server's version. In 3.2, one
    healthy member is enough.
    """
    pod = facts.unit.pod
    if pod is None or not pod.manifest.probes_cluster:
        return False
    return capabilities(pod.etcdctl_version or facts.machine.etcd_version).health_needs_all_members


def remove_probe(facts: HostFacts) -> list[Change]:
    """Save the manifest of a pod that was just stopped, and remove its probe, if it has one.

    Never use this on a running pod without a quorum. A node service that has not reached an API server since it started
    does not stop a pod whose manifest changes, and loses track of it.

    Raises MissingFactError if the probe cannot be removed; the preflight check reports that before anything is changed.
    """
    return _remove_probe_at(facts, PARKED)


def remove_probe_while_running(facts: HostFacts) -> list[Change]:
    """Remove the probe of a running pod, which restarts it. Requires a quorum, and that every emptied peer is fenced.

    A probe that needs only one healthy member is left alone. If the probe is already removed, an earlier run may have been
    killed right after the edit, so this waits for that restart before the next pod is edited. Raises like `remove_probe`.
    """
    if facts.unit.probe_removed and not facts.unit.probed:
        return _await_restart(facts, may_stay=True)
    changes = _remove_probe_at(facts, MANIFEST) if probe_needs_all_members(facts) else []
    return [*changes, *(_await_restart(facts) if changes else [])]


def _remove_probe_at(facts: HostFacts, at: str) -> list[Change]:
    pod = facts.unit.pod
    if pod is None or not facts.unit.probed:
        return []
    try:
        text = pod.manifest.without_probe
    except ManifestError as error:
        raise MissingFactError(facts.name, f"a liveness probe that can be removed from {at}", str(error)) from None
    return [SaveManifest(facts.name, at, pod.manifest.sha256), EditManifest(facts.name, at, text, pod.manifest.text)]


def restore_probe(facts: HostFacts) -> list[Change]:
    """Restore the original manifest byte for byte, keeping any edits that others have made since.

    Raises MissingFactError if those edits leave no place for the probe.
    """
    pod, at = facts.unit.pod, facts.unit.runtime.manifest
    if pod is None or pod.original is None:
        return []
    remove_copy = RemoveFile(facts.name, SAVED_MANIFEST)
    text = with_probe(facts)
    if text is None:
        edited = f"a file with other edits. Copy {PROBE} from {SAVED_MANIFEST} into it, and run the same command again"
        raise MissingFactError(facts.name, f"{at} to be the original without its probe", edited)
    # Wait even without an edit: a killed run may have made it and not seen the restart. There may also be no restart, if
    # the node service never acted on the earlier removal.
    edit = [EditManifest(facts.name, at, text, pod.manifest.text)] if text != pod.manifest.text else []
    return [*edit, *_await_restart(facts, may_stay=True), remove_copy]


def stop_to_restore_probe(facts: HostFacts) -> list[Change]:
    """Stop a pod that runs without its probe and without a quorum. `remove_probe` explains why it must stop first."""
    return [ParkManifest(facts.name, facts.unit.runtime.unit)] if needs_restart_on_abort(facts) else []


def restore_probe_while_parked(facts: HostFacts) -> list[Change]:
    """Restore the probe only if the manifest is not being run, so that the pods do not all restart at once."""
    return restore_probe(facts) if facts.unit.runtime.manifest != MANIFEST else []


def with_probe(facts: HostFacts) -> str | None:
    """Return the manifest with its probe restored; None if none was saved or other edits leave no place for it."""
    pod = facts.unit.pod
    if pod is None or pod.original is None:
        return None
    if pod.manifest.probed or not pod.original.probed:  # an installer has added one since, or there was none to remove
        return pod.manifest.text
    try:
        return pod.manifest.with_probe_of(pod.original)
    except ManifestError:
        return None


def _await_restart(facts: HostFacts, *, may_stay: bool = False) -> list[Change]:
    """Wait for the restart of a running pod that has data. An emptied pod crash-loops and is about to be fenced."""
    if facts.unit.runtime.manifest != MANIFEST or not facts.has_data:
        return []
    return [AwaitPod(facts.name, process.pid, process.started, may_stay) for process in facts.processes[:1]]
