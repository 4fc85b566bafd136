"""The middle of a screen: what a run will do, what it can lose, and until when it can be rolled back."""

from collections.abc import Sequence

from requorum.common.wording import Routine
from requorum.plugin.cluster import cluster_of
from requorum.plugin.output.layout import LABEL_WIDTH, flowed, grouped, labelled, merge_hosts, wrap
from requorum.plugin.screens.names import HostNames
from requorum.run.base_run import BaseRun
from requorum.run.description import DATA_LOSS, WARNING, Item


def show_plan(run: BaseRun, items: Sequence[Item]) -> str:
    """Return the outline of the run, and those items of its confirmation that the outline does not cover."""
    names, procedure = HostNames(run.inventory.all_names), cluster_of(run).procedures.leading
    notable = [(label, text) for label, text in items if not isinstance(text, Routine)]
    by_label = grouped(merge_hosts(notable, run.inventory.all_names))
    actions = list(procedure.outline())
    if len(actions) == 1:  # Only the backup precedes the repairs. Among other actions, each repair has its own place.
        actions += [f"Repair {flowed(text)}" for text in by_label.pop("Repair", [])]
    lines = []
    for number, action in enumerate(actions, start=1):
        label = "plan" if number == 1 else ""
        lines.append(wrap(names.shorten(action), f"{label:{LABEL_WIDTH}}{number}. "))
    if procedure.terms.is_rollback:
        lines.append(wrap(procedure.heading()))
    loss, closing = by_label.pop(DATA_LOSS, []), by_label.pop("", [])
    for label, texts in by_label.items():
        if label == WARNING:
            lines += [labelled("warning", flowed(names.shorten(text))) for text in texts]
            continue
        label = label if label.isupper() else label[0].lower() + label[1:]
        lines.append(labelled(label, *(flowed(names.shorten_subject(text)) for text in texts)))
    lines += [labelled("data loss", flowed(names.shorten(text))) for text in loss]
    if closing:
        lines.append(labelled("note" if procedure.terms.is_rollback else "undo", flowed("\n".join(closing))))
    return "\n".join(lines)
