"""Give the containers' logs to the rule that finds the period in which a rebuild can lack writes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from requorum.etcd.api.member_names import member_name
from requorum.etcd.tls.clocks import ClockOffset
from requorum.offline.logs.contact import correct_clock
from requorum.offline.salvage.findings import lacks_only_voters
from requorum.run.diagnosis import Diagnosis
from requorum.run.loss import MissingWrites
from requorum.run.loss_period import BLANK_VOTER, Survivor, Voter, find_missing_writes
from requorum.run.performance.facts import parse_election_timeout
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
) -> Diagnosis:
    """Return the diagnosis with the period, if the only doubt is about the voters whose WALs the rebuild lacks."""
    work = diagnosis.plan(Work)
    rebuild = work.rebuild
    if rebuild is None or rebuild.discarded or work.misplaced:
        return diagnosis
    missing = rebuild.missing  # A resumed run has neither the pods nor their logs.
    if work.forecast:
        if not rebuild.sources or not lacks_only_voters(work.forecast.losses):
            return diagnosis
        begun = survey.rebuild
        if begun and begun.missing and begun.sources == rebuild.sources:
            missing = begun.missing
        elif has_blank_voter:
            missing = BLANK_VOTER
        else:
            missing = _find_missing(survey, {pod: volumes[pod] for pod in rebuild.sources}, offsets, now)
    if missing is None:
        return diagnosis
    diagnosis = replace(diagnosis, possible_loss=diagnosis.possible_loss.with_missing(missing))
    return diagnosis.with_plan(replace(work, rebuild=replace(rebuild, missing=missing)))


def _find_missing(
    survey: Survey, sources: Mapping[str, Volume], offsets: Mapping[str, ClockOffset], now: float
) -> MissingWrites:
    def as_voter(pod: str, member_id: int) -> Voter:
        replica = survey.replicas[pod]
        events = correct_clock(replica.contact, offsets[pod].certain if pod in offsets else 0)
        return Voter(pod, member_id, events, is_running=replica.is_running)

    newest = max(sources, key=lambda pod: sources[pod].last)
    volume = sources[newest]
    others = []
    for member in volume.members:
        if member.is_learner or member.id == volume.member_id:
            continue
        pod = next((name for name, replica in survey.replicas.items() if replica.is_listed_as(member)), None)
        others.append(as_voter(pod, member.id) if pod else Voter(member_name(member), member.id))
    survivor = Survivor(
        as_voter(newest, volume.member_id),
        last_term=volume.last[0],
        last_index=volume.last[1],
        election_seconds=parse_election_timeout(survey.replicas[newest].settings.get("election-timeout") or ""),
    )
    return find_missing_writes(survivor, others, now, has_all_voters=not (volume.is_changing_members or volume.damage))
