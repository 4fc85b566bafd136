"""Adapt an abort to hosts that someone else has changed since the recovery began.

Invariant: an abort undoes only what the recovery did. It neither brings back nor demands the rest of the original state.
"""

from dataclasses import dataclass, replace

from requorum.etcd.config.editable import checksums
from requorum.hosts.diagnosis.preflight.certificates import is_renewed
from requorum.hosts.diagnosis.preflight.stopped import is_exiting
from requorum.hosts.diagnosis.unfinished_repairs import has_written_data, is_only_repair
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Baseline, Marker
from requorum.hosts.procedures.abort.rules import check_membership
from requorum.hosts.recovery.fixtures.baseline import HostBaseline
from requorum.hosts.recovery.run import Run


@dataclass(frozen=True)
class ChangedHosts:
    """What an abort leaves although it differs from the original state, in `Run.local_state`."""

    notes: tuple[str, ...] = ()


def accept_changed_hosts(run: Run) -> None:
    """Correct the baselines in the survey of an abort. The markers on the hosts stay as they are."""
    survey = dict(run.survey)
    reached = list(run.reached.values())
    notes: list[str] = []
    for facts in reached:
        if facts.marker is None or facts.marker.found is None:
            continue
        baseline = _accept_lost_data(facts, facts.marker.found)
        if is_only_repair(facts.marker, reached):
            if HostBaseline(run, facts.name).check_settings():
                baseline = _accept_edits(facts, baseline)
            if baseline.starts and not _may_start(run, facts, facts.marker):
                baseline = replace(baseline, etcd="failed")
        notes += _describe(facts, facts.marker.found, baseline)
        survey[facts.name] = replace(facts, marker=replace(facts.marker, found=baseline))
    run.survey = survey
    run.local_state.put(ChangedHosts(tuple(notes)))


def _accept_lost_data(facts: HostFacts, baseline: Baseline) -> Baseline:
    """Return a baseline under which a host that has lost its data is not started. It could bootstrap a new cluster."""
    if facts.moved_aside:
        return baseline  # The recovery itself has taken the data away, and the abort puts it back.
    if has_written_data(facts):
        return baseline
    return replace(baseline, data=facts.has_data, written=False)


def _accept_edits(facts: HostFacts, baseline: Baseline) -> Baseline:
    """Return a baseline with the present settings. A repair has made no edit that needs to be undone."""
    current = checksums(facts.conf)
    files = tuple((path, current.get(path, "")) for path, _ in baseline.files)
    return replace(baseline, conf=facts.conf.sha256, files=files)


def _may_start(run: Run, facts: HostFacts, marker: Marker) -> bool:
    """Return whether the abort of a repair may start this member again, if it has stopped."""
    if is_exiting(facts) and not facts.issuing.is_installing and not facts.issuing.placed:
        return False  # The abort restores no file here, so etcd would only fail again.
    # A member of an outdated list could form a second cluster.
    return bool(facts.processes) or not check_membership(marker, run.inventory, run.survey)


def _describe(facts: HostFacts, original: Baseline, corrected: Baseline) -> list[str]:
    notes = []
    if original.written and not corrected.written:
        notes.append(f"{facts.name} has lost its data since the run began. The abort does not start etcd there.")
    elif original.starts and not corrected.starts:
        notes.append(f"{facts.name}: etcd has stopped since the run began. The abort does not start it.")
    if is_renewed(facts):
        notes.append(f"{facts.name} keeps its renewed certificates.")
    if original.checksums != corrected.checksums:
        notes.append(f"{facts.name}: The edits to {', '.join(original.changed_files(facts.conf))} stay.")
    return notes
