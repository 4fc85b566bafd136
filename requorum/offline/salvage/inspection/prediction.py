"""Predict whether `requorum salvage` would rescue keys, and with which result. Writes nothing."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

from requorum.common.text import plural
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.advice import PathAdvice
from requorum.offline.salvage.inputs import Input
from requorum.offline.salvage.last_resort import summarize
from requorum.offline.salvage.rebuild import open_sources


def predict_rescue(inputs: Sequence[Input], *, is_asked: bool) -> tuple[list[str], dict[str, Any] | None]:
    """Return the result in sentences and as JSON fields, or nothing if there would be no rescue."""
    try:
        with open_sources(inputs, PathAdvice(())) as sources:
            chosen = sources.rescue() if is_asked else sources.choose(None)
            losses = (*chosen.losses, *sources.describe_unrelated(chosen))
    except SnapshotError:
        return [], None
    if chosen.rescue is None:
        return [], None
    figures, keys = summarize(chosen.rescue), chosen.key_count
    outcome = "It may lack data, so it needs `--accept-loss`." if losses else "It would lose nothing."
    headline = f"A salvage would rescue {plural(keys, 'key', grouped=True)} at revision {chosen.revision}. {outcome}"
    fields = {"revision": chosen.revision, "keys": keys, "losses": losses, **asdict(figures)}
    return [headline, *figures.describe()], fields
