"""Tell an emptied member from one whose `data-dir` or `subPath` has changed.

Invariant: as on hosts, other data is ignored only if a member has the same history, up to at least the same revision,
users, roles and leases.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from requorum.common.consent import Consent, LossKind
from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import lines
from requorum.etcd.storage.keyless import find_lacking
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.facts.volume import NearbyData, Volume
from requorum.statefulset.rules.traps import check_storage
from requorum.statefulset.rules.work import Inspector

_POINT_BACK = (
    "If `data-dir`, `mountPath` or `subPath` has changed, restore the earlier value in the StatefulSet, and rerun."
)
_GIVE_UP = (
    "To continue without this data, give `--accept-loss` with `--survivor POD` or `--restore SNAPSHOT`. "
    "Writes that only it has are then lost."
)
_KEEP_EMPTY = "If the cluster is meant to be empty, it needs no recovery."


def find_misplaced_data(
    survey: Survey, volumes: Mapping[str, Volume], inspector: Inspector
) -> tuple[tuple[str, NearbyData], ...]:
    """Return the other directories of the empty members that may have writes which no member has, each with its pod."""
    misplaced = []
    for name, volume in volumes.items():
        for data in volume.nearby:
            if not _is_old_copy(data, survey, volumes, inspector):
                misplaced.append((name, data))
    return tuple(misplaced)


def check_misplaced_data(
    survey: Survey, misplaced: Sequence[tuple[str, NearbyData]], decisions: Decisions, inspector: Inspector
) -> Iterator[Problem]:
    # A restore gives up all data on the volumes, wherever it is.
    if Consent(decisions).allows(LossKind.REBUILD if inspector.identify_request() else LossKind.MISPLACED_DATA):
        return
    for name, data in misplaced:
        summary = f"Its data directory has no writes, but there is etcd data in {data.describe()}."
        remedy = lines(_advise_return(survey, name), _GIVE_UP)
        yield Problem("misplaced-data", name, summary, remedy, evidence=Evidence.MISSING_DATA)


def check_left_behind(survey: Survey, inspector: Inspector) -> Iterator[Problem]:
    """Yield the members of a healthy but empty cluster that have data in another directory."""
    if any(replica.revision > 1 for replica in survey.serving):
        return
    volumes = inspector.volumes([replica for replica in survey.serving if replica.claims])
    for name, data in find_misplaced_data(survey, volumes, inspector):
        summary = f"It serves an empty store, but there is etcd data in {data.describe()}."
        yield Problem("data-left-behind", name, summary, lines(_advise_return(survey, name), _KEEP_EMPTY))


def describe_left_behind(survey: Survey, inspector: Inspector) -> Iterator[str]:
    """Yield warnings about such data beside a healthy cluster that clients have written to. It may be unwanted."""
    if all(replica.revision <= 1 for replica in survey.serving) or any(check_storage(survey, survey.serving)):
        return
    for name, nearby in inspector.nearby(survey.serving).items():
        for data in nearby:
            if not _is_old_copy(data, survey, {}, inspector):
                yield lines(
                    f"{name}: There is etcd data in {data.describe()}, which may have writes that the cluster lacks.",
                    "Going back to it loses the writes of the present cluster, so take a backup first.",
                    _advise_return(survey, name),
                )


def _advise_return(survey: Survey, name: str) -> str:
    settings = survey.replicas[name].settings
    places = " and ".join(filter(None, (f"{settings.data_dir}/member", settings.wal_dir)))
    return lines(
        _POINT_BACK,
        f"If the data was renamed, stop the pod, rename the present {places}, and put the old data back there. "
        "Then rerun, which also salvages damaged data.",
    )


def _is_old_copy(data: NearbyData, survey: Survey, volumes: Mapping[str, Volume], inspector: Inspector) -> bool:
    if not data.highest_revision:
        return _is_old_wal(data, survey, volumes, inspector)
    for replica in survey.serving[:1]:
        if replica.revision < data.highest_revision or not inspector.shares_served_history(data.label, replica):
            continue
        if not find_lacking(inspector.served(replica).keyless, data.last_keyless):
            return True
    for name, volume in volumes.items():
        is_as_new = not volume.damage and volume.revision >= data.highest_revision
        is_as_new = is_as_new and not find_lacking(volume.last_keyless, data.last_keyless)
        if is_as_new and inspector.shares_history(data.label, name):
            return True
    return False


def _is_old_wal(data: NearbyData, survey: Survey, volumes: Mapping[str, Volume], inspector: Inspector) -> bool:
    """Return whether a member's log continues a whole WAL whose database is unreadable."""
    if not data.wal_end:
        return False
    for replica in survey.serving[:1]:
        is_as_long = replica.status is not None and replica.status.raft_index >= data.wal_end
        if is_as_long and inspector.shares_served_wal(data.label, replica):
            return True
    for name, volume in volumes.items():
        if not volume.damage and volume.wal_end >= data.wal_end and inspector.shares_wal(data.label, name):
            return True
    return False
