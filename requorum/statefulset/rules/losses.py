"""State what the planned work loses.

Invariant: "None" needs evidence from every volume, or a majority that keeps its data.
Data that is discarded is counted before the run, and listed after it.
"""

from collections.abc import Iterator, Sequence

from requorum.audit.journal.records import AssessedLoss
from requorum.common.consent import LossKind
from requorum.common.wording import lines
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.key_loss import KeyLoss
from requorum.run.choices import describe_choice
from requorum.run.loss import Loss
from requorum.run.outvoted import describe_outvoted, is_outvoted
from requorum.statefulset.facts.marker import PLAIN_RESTORE
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.rules.histories import find_newest_membership
from requorum.statefulset.rules.work import GIVEN_SNAPSHOT, Forecast, Inspector, Work

_ALL_IN_VOLUMES = Loss(why_none="The volumes have no write that the new cluster will lack.", is_salvaged=True)


def describe_rebuild_loss(forecast: Forecast, request: str, discarded: Sequence[str], unread: Sequence[str]) -> Loss:
    """Return the loss for a rebuild's marker. The forecast was made without the discarded volumes."""
    losses = list(forecast.losses)
    if discarded:
        losses.append(f"Writes that only {', '.join(discarded)} had are discarded.")
    if unread:
        losses.append(describe_unread(unread))
    if not losses:
        return _ALL_IN_VOLUMES
    is_restore = request.startswith(PLAIN_RESTORE)
    return Loss(
        lines(*losses),
        uninspected=tuple(unread),
        extent="since-snapshot" if is_restore else "unknown",
        v2_keys=forecast.v2_keys,
    )


def describe_loss(survey: Survey, work: Work, inspector: Inspector) -> Loss:
    """Return the whole loss. A plan does not record the counts, which change while clients write."""
    recorded = work.rebuild.recorded_loss if work.rebuild else AssessedLoss("none")
    losses = [] if recorded.extent == "none" else [lines(*recorded.reasons)]
    discarded = ", ".join(_list_discarded_by_repair(work))
    if discarded:
        losses.append(f"Any writes that only {discarded} had are discarded. The files stay on the volumes.")
    for name, data in work.misplaced:
        losses.append(f"{name}: Writes that are only in {data.describe()} are lost.")
    counts = dict(_count_losses(survey, work, inspector))

    why_complete = ""
    unread = list(map(_name_member_without_pod, work.strangers))
    if not work.rebuild:  # A rebuild keeps this in its marker.
        unread += work.unread
    # A run that neither starts nor changes a member loses nothing, whatever the unread data is.
    if unread and (work.repairs or work.start):
        if not losses and not work.rebuild and _is_outvoted(survey, work, inspector):
            why_complete = describe_outvoted(unread)
        losses.append(describe_unread(unread))
    if not losses:
        return _ALL_IN_VOLUMES if work.rebuild else Loss(why_none="A majority of the members has its data.")
    return Loss(
        lines(*losses),
        counts=tuple(counts),
        lost_keys=max((loss.lost_keys for loss in counts.values()), default=0),
        why_complete=why_complete,
        uninspected=tuple(dict.fromkeys([*unread, *work.unread, *recorded.unread])),
        extent="unknown" if recorded.extent == "none" else recorded.extent,
        v2_keys=recorded.v2_keys,
    )


def _name_member_without_pod(member_id: int) -> str:
    return f"the member {member_id:x}"


def _is_outvoted(survey: Survey, work: Work, inspector: Inspector) -> bool:
    """Return whether the members that keep their data have every write of those that were not read."""
    kept = [survey.replicas[name] for name in work.kept]
    members = (survey.members if survey.serving else find_newest_membership(inspector.volumes(kept))).members
    unread: dict[str, Member | None] = {}
    for name in work.unread:
        unread[name] = next(filter(survey.replicas[name].is_listed_as, members), None)
    for member_id in work.strangers:
        unread[_name_member_without_pod(member_id)] = next(
            (member for member in members if member.id == member_id), None
        )
    return is_outvoted(unread, members) and not any(map(inspector.may_have_voted_blank, kept))


def describe_unread(names: Sequence[str]) -> str:
    return f"The data of {', '.join(names)} was not read, so it is unknown whether it has other writes."


def _list_discarded_by_repair(work: Work) -> list[str]:
    replaced = [replacement.pod for replacement in work.replacements if replacement.discards_writes]
    return [*replaced, *work.abandoned]


def _count_losses(survey: Survey, work: Work, inspector: Inspector) -> Iterator[tuple[str, KeyLoss]]:
    """Yield the keys of each discarded history that the kept data lacks, with their description."""
    others = _list_discarded_by_repair(work)
    # A member that already runs has the cluster's present data.
    kept_pods = work.running or work.kept
    kept = kept_pods[0] if kept_pods else ""
    if work.rebuild:
        if work.forecast is None:  # An earlier run has shown the counts, and has moved the files aside.
            return
        others += work.rebuild.discarded
        kept = work.newest_source
        if work.rebuild.request.startswith(PLAIN_RESTORE):
            kept = GIVEN_SNAPSHOT
            # The snapshot replaces the chosen history too, whose newest volume shows what that costs.
            if work.newest_source and LossKind.REBUILD in work.forecast.needs:
                others.append(work.newest_source)
    if not kept:
        return

    compared = set()
    for name in others:
        # Members with the same fingerprint have the same keys, so only one of them is compared.
        history = survey.replicas[name].fingerprint or name
        if history not in compared and inspector.has_writes(name):
            compared.add(history)
            loss = inspector.compare_keys(kept, name)
            yield describe_choice(kept, name, loss), loss
    for _, data in work.misplaced:
        loss = inspector.compare_keys(kept, data.label)
        yield describe_choice(kept, data.place, loss), loss
