"""Operations on the liveness probe of etcd's static pod.

It asks for the cluster's health: without a quorum the node service kills etcd, again and again, in the middle of whatever
a recovery does with it.
"""

from __future__ import annotations

from requorum.changes import Change, RemoveFile
from requorum.diagnosis.runtime import needs_restart_on_abort, probe_needs_all_members
from requorum.facts.host import HostFacts, MissingFactError
from requorum.facts.manifest import KEPT, PROBE, ManifestError
from requorum.facts.runtime import MANIFEST, PARKED
from requorum.runtimes.registry import runtime_of
from requorum.runtimes.static_pod.changes import AwaitPod, EditManifest, SaveManifest


def remove_probe(facts: HostFacts) -> list[Change]:
    """Take the probe out of the manifest of a pod that was just stopped; how it was is kept. Nothing where there is none.

    Never while a pod runs that has lost its quorum: a node service that has heard from no API since its own start does not
    end one whose manifest changes, and does not miss what it did not end.
    Raises MissingFact where it cannot be taken out, which stage 1 tells before anything is changed.
    """
    return _without(facts, PARKED)


def remove_probe_while_running(facts: HostFacts) -> list[Change]:
    """The same of a pod that runs, which restarts it: only where a quorum answers, and every emptied peer is fenced.

    Nothing where the probe is content with one healthy member. Raises MissingFact as `take_out` does.
    Where it is out already, a run may have been killed behind the edit: its restart is awaited, for the next pod has to wait.
    """
    if facts.unit.probe_removed and not facts.unit.probed:
        return _awaited(facts, may_stay=True)
    made = _without(facts, MANIFEST) if probe_needs_all_members(facts) else []
    return [*made, *(_awaited(facts) if made else [])]


def _without(facts: HostFacts, at: str) -> list[Change]:
    pod = facts.unit.pod
    if pod is None or not pod.manifest.probed:
        return []
    try:
        text = pod.manifest.without_probe
    except ManifestError as error:
        raise MissingFactError(facts.name, f"a liveness probe that can be taken out of {at}", str(error)) from None
    return [SaveManifest(facts.name, at, pod.manifest.sha256), EditManifest(facts.name, at, text, pod.manifest.text)]


def restore_probe(facts: HostFacts) -> list[Change]:
    """Undo `take_out`: the manifest as it was found, byte for byte, with what others have written into it since.

    Raises MissingFact where others have edited it so that the probe cannot be put in.
    """
    pod, at = facts.unit.pod, facts.unit.runtime.manifest
    if pod is None or pod.kept is None:
        return []
    forget = RemoveFile(facts.name, KEPT)
    text = with_probe(facts)
    if text is None:
        edited = f"a file that others edited; next: copy {PROBE} from {KEPT} into it, and run the same command again"
        raise MissingFactError(facts.name, f"{at} as it was found, without its probe", edited)
    # A run that was killed behind this edit has not seen its restart. The edit before it may have come to nothing, if one was
    # killed behind that: then the node service restarts nothing.
    edit = [EditManifest(facts.name, at, text, pod.manifest.text)] if text != pod.manifest.text else []
    return [*edit, *_awaited(facts, may_stay=True), forget]


def stop_to_restore_probe(facts: HostFacts) -> list[Change]:
    """Stop a pod that runs without its probe, and without a quorum: `take_out` says why it is not edited meanwhile."""
    return runtime_of(facts).stop(facts) if needs_restart_on_abort(facts) else []


def restore_probe_while_parked(facts: HostFacts) -> list[Change]:
    """The same where nobody runs the manifest: one that is run restarts its pod, and not all of them may at once."""
    return restore_probe(facts) if facts.unit.runtime.manifest != MANIFEST else []


def with_probe(facts: HostFacts) -> str | None:
    """The manifest with its probe again; None where others have edited it so that there is no place for it."""
    pod = facts.unit.pod
    if pod is None or pod.kept is None:
        return None
    if pod.manifest.probed or not pod.kept.probed:  # of an installer's run meanwhile, or never taken out
        return pod.manifest.text
    try:
        return pod.manifest.with_probe_of(pod.kept)
    except ManifestError:
        return None


def _awaited(facts: HostFacts, *, may_stay: bool = False) -> list[Change]:
    """Of a pod that runs on data: an emptied one comes and goes, and is fenced soon."""
    if facts.unit.runtime.manifest != MANIFEST or not facts.has_data:
        return []
    return [AwaitPod(facts.name, one.pid, one.started, may_stay) for one in facts.processes[:1]]
