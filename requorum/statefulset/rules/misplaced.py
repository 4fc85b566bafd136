"""Tell an emptied member from one whose `data-dir` or `subPath` has changed.

Invariant: as on hosts, other data is ignored only if a member has the same history, up to at least the same revision.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from requorum.decisions import Decisions
from requorum.diagnosis.wording import lines
from requorum.problems import Evidence, Problem
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.facts.volume import NearbyData, Volume
from requorum.statefulset.rules.work import Inspector

_POINT_BACK = (
    "If `data-dir`, `mountPath` or `subPath` has changed, restore the earlier value in the StatefulSet, and rerun."
)
_GIVE_UP = (
    "To continue without this data, give `--accept-loss` with `--survivor POD` or `--restore SNAPSHOT`. "
    "Writes that only it has are then lost."
)
_KEEP_EMPTY = "If the cluster is meant to be empty, it needs no recovery."


def describe_misplaced_data(survey: Survey, volumes: Mapping[str, Volume], inspector: Inspector) -> dict[str, str]:
    """Return, for each empty member, the other directories that may have writes which no member has."""
    descriptions = {}
    for name, volume in volumes.items():
        places = []
        for data in volume.nearby:
            if not _is_old_copy(data, survey, volumes, inspector):
                places.append(f"{data.place} (revision {data.highest_revision or 'unknown'})")
        if places:
            descriptions[name] = ", ".join(places)
    return descriptions


def check_misplaced_data(
    survey: Survey, volumes: Mapping[str, Volume], decisions: Decisions, inspector: Inspector
) -> Iterator[Problem]:
    if decisions.accept_loss and (decisions.survivor or inspector.identify_request()):
        return
    for name, places in describe_misplaced_data(survey, volumes, inspector).items():
        summary = f"Its data directory has no writes, but there is etcd data in {places}."
        yield Problem("misplaced-data", name, summary, lines(_POINT_BACK, _GIVE_UP), evidence=Evidence.MISSING_DATA)


def check_left_behind(survey: Survey, inspector: Inspector) -> Iterator[Problem]:
    """Yield the members of a healthy but empty cluster that have data in another directory."""
    if any(replica.revision > 1 for replica in survey.serving):
        return
    volumes = inspector.volumes([replica for replica in survey.serving if replica.claims])
    for name, places in describe_misplaced_data(survey, volumes, inspector).items():
        summary = f"It serves an empty store, but there is etcd data in {places}."
        yield Problem("data-left-behind", name, summary, lines(_POINT_BACK, _KEEP_EMPTY))


def _is_old_copy(data: NearbyData, survey: Survey, volumes: Mapping[str, Volume], inspector: Inspector) -> bool:
    if not data.highest_revision:
        return False
    for replica in survey.serving[:1]:
        if replica.revision >= data.highest_revision and inspector.shares_served_history(data.label, replica):
            return True
    for name, volume in volumes.items():
        is_as_new = not volume.damage and volume.revision >= data.highest_revision
        if is_as_new and inspector.shares_history(data.label, name):
            return True
    return False
