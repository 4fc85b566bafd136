"""State what the planned work loses.

Invariant: "None" needs evidence from every volume. Data that is discarded is counted before the run, and listed after it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from requorum.common.consent import LossKind
from requorum.common.wording import lines
from requorum.run.choices import describe_choice
from requorum.run.loss import Loss
from requorum.statefulset.facts.marker import PLAIN_RESTORE
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.rules.work import GIVEN_SNAPSHOT, Inspector, Work

_ALL_IN_VOLUMES = Loss(why_none="The volumes have no write that the new cluster will lack.")
NO_LOSS_IN_VOLUMES = str(_ALL_IN_VOLUMES)
"""How a rebuild's marker records that nothing is lost."""


def describe_loss(survey: Survey, work: Work, inspector: Inspector) -> Loss:
    """Return the whole loss. A plan does not record the counts, which change while clients write."""
    losses = []
    if work.rebuild and work.rebuild.loss != NO_LOSS_IN_VOLUMES:
        losses.append(work.rebuild.loss)
    discarded = ", ".join(_list_discarded_by_repair(work))
    if discarded:
        losses.append(f"Any writes that only {discarded} had are discarded. The files stay on the volumes.")
    for name, data in work.misplaced:
        losses.append(f"{name}: Writes that are only in {data.describe()} are lost.")
    counts = tuple(dict.fromkeys(_count_losses(survey, work, inspector)))

    unread = [f"the member {member_id:x}" for member_id in work.strangers]
    if not work.rebuild:  # A rebuild keeps this in its marker.
        unread += work.unread
    # A run that neither starts nor changes a member loses nothing, whatever the unread data is.
    if unread and (work.repairs or work.start):
        losses.append(describe_unread(unread))
    if not losses:
        return _ALL_IN_VOLUMES if work.rebuild else Loss(why_none="A majority of the members has its data.")
    is_restore = work.rebuild is not None and work.rebuild.request.startswith(PLAIN_RESTORE)
    return Loss(
        lines(*losses),
        counts=counts,
        uninspected=tuple(dict.fromkeys([*unread, *work.unread])),
        extent="since-snapshot" if is_restore else "unknown",
    )


def describe_unread(names: Sequence[str]) -> str:
    return f"The data of {', '.join(names)} was not read, so it is unknown whether it has other writes."


def _list_discarded_by_repair(work: Work) -> list[str]:
    replaced = [replacement.pod for replacement in work.replacements if replacement.discards_writes]
    return [*replaced, *work.abandoned]


def _count_losses(survey: Survey, work: Work, inspector: Inspector) -> Iterator[str]:
    """Yield how many keys each discarded history has that the kept data lacks."""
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
            yield describe_choice(kept, name, inspector.compare_keys(kept, name))
    for _, data in work.misplaced:
        yield describe_choice(kept, data.place, inspector.compare_keys(kept, data.label))
