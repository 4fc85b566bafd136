"""Give the containers' logs to the rule that finds the period in which a rebuild can lack writes."""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from requorum.audit.journal.records import Checkpoint
from requorum.common.times import parse_time
from requorum.etcd.api.member_names import member_name
from requorum.etcd.tls.clocks import ClockOffset
from requorum.offline.salvage.findings import lacks_only_voters
from requorum.run.diagnosis import Diagnosis
from requorum.run.loss import MissingWrites
from requorum.run.loss_period import BLANK_VOTER, find_missing_writes
from requorum.run.old_copies import Voter, find_doubt, with_doubt
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.work import Work


def add_missing_writes(
    diagnosis: Diagnosis,
    survey: Survey,
    volumes: Mapping[str, Volume],
    offsets: Mapping[str, ClockOffset],
    now: float,
    *,
    has_blank_voter: bool,
    read_checkpoints: Callable[[], Sequence[Checkpoint]],
) -> Diagnosis:
    """Return the diagnosis with what the logs and the files' times show of the writes that no volume has."""
    work = diagnosis.plan(Work)
    rebuild = work.rebuild
    loss = diagnosis.possible_loss
    if rebuild is None:
        doubt = _find_old_copies(survey, {pod: volumes[pod] for pod in work.kept if pod in volumes})
        return replace(diagnosis, possible_loss=with_doubt(loss, doubt))
    if rebuild.discarded or work.misplaced:
        return diagnosis
    missing = rebuild.missing  # A resumed run has neither the pods nor their logs.
    if work.forecast:
        if not rebuild.sources or not (loss.why_none or lacks_only_voters(work.forecast.losses)):
            return diagnosis
        sources = {pod: volumes[pod] for pod in rebuild.sources}
        begun = survey.rebuild
        if begun and begun.missing and begun.sources == rebuild.sources:
            missing = begun.missing
        elif loss.why_none:
            doubt = _find_old_copies(survey, sources)
            missing = MissingWrites(doubt) if doubt else None
        elif has_blank_voter:
            missing = BLANK_VOTER
        else:
            missing = _find_missing(survey, sources, offsets, now, read_checkpoints())
    if missing is None:
        return diagnosis
    loss = with_doubt(loss, missing.evidence) if loss.why_none else loss.with_missing(missing)
    diagnosis = replace(diagnosis, possible_loss=loss)
    return diagnosis.with_plan(replace(work, rebuild=replace(rebuild, missing=missing)))


def _find_old_copies(survey: Survey, kept: Mapping[str, Volume]) -> str:
    if survey.serving:
        return ""
    voters = [as_voter(survey, pod, volume.member_id, volume) for pod, volume in kept.items()]
    return find_doubt(voters, len(survey.replicas))


def as_voter(survey: Survey, pod: str, member_id: int, volume: Volume | None = None) -> Voter:
    replica = survey.replicas[pod]
    voter = Voter(pod, member_id, replica.contact, place=survey.workload.uid)
    if replica.pod is not None and replica.is_running:
        started_at = replica.pod.started_at
        voter = replace(voter, started_at=parse_time(started_at).timestamp() if started_at else math.inf)
    if volume is not None and volume.listing is not None and volume.wal_end:
        times = volume.listing.wal_times
        if times and times.created:
            # With `fsGroup`, the kubelet changes the ctime of every file whenever it mounts the volume.
            times = replace(times, changed=max(times.created, times.modified))
        voter = replace(voter, last=volume.last, wal_times=times)
    return voter


def _find_missing(
    survey: Survey,
    sources: Mapping[str, Volume],
    offsets: Mapping[str, ClockOffset],
    now: float,
    checkpoints: Sequence[Checkpoint],
) -> MissingWrites:
    def with_clock(pod: str, member_id: int) -> Voter:
        voter = as_voter(survey, pod, member_id, sources.get(pod))
        return replace(voter, clock_offset=offsets[pod].certain if pod in offsets else 0)

    newest = max(sources, key=lambda pod: sources[pod].last)
    volume = sources[newest]
    others = []
    for member in volume.members:
        if member.is_learner or member.id == volume.member_id:
            continue
        pod = next((name for name, replica in survey.replicas.items() if replica.is_listed_as(member)), None)
        others.append(with_clock(pod, member.id) if pod else Voter(member_name(member), member.id))
    survivor = replace(with_clock(newest, volume.member_id), last=volume.last)
    survivor = replace(survivor, cluster_id=volume.cluster_id, revision=volume.revision)
    has_all_voters = not (volume.is_changing_members or volume.damage)
    return find_missing_writes(survivor, others, now, has_all_voters=has_all_voters, checkpoints=checkpoints)
