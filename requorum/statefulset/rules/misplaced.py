"""Tell an emptied member from one whose `data-dir` or `subPath` has changed.

Invariant: as on hosts, other data is ignored only if a member has the same history, up to at least the same revision,
users, roles and leases.
"""

from collections.abc import Iterator, Mapping, Sequence

from requorum.common.consent import Consent, LossKind
from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import lines
from requorum.etcd.survival.records import Contents
from requorum.run.other_data import Store, has_more_writes
from requorum.statefulset.facts.lineage import Lineage
from requorum.statefulset.facts.survey import Replica, Survey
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
_BACK_UP_FIRST = "Going back to it loses the writes of the present cluster, so take a backup first."
_KEEP_PRESENT = "If you want the present data instead, the cluster needs no recovery."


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
    # A restore discards all data on the volumes, wherever it is, so it needs no survivor.
    kind = LossKind.REBUILD if inspector.identify_request() else LossKind.MISPLACED_DATA
    if Consent(decisions).allows(kind):
        return
    for name, data in misplaced:
        summary = f"Its data directory has no writes, but there is etcd data in {data.describe()}."
        remedy = lines(_advise_return(survey, name), _GIVE_UP)
        yield Problem("misplaced-data", name, summary, remedy, evidence=Evidence.MISSING_DATA)


def check_left_behind(survey: Survey, inspector: Inspector) -> Iterator[Problem]:
    """Yield the members of a healthy cluster that have data with more writes in another directory."""
    for name, data in _find_left_behind(survey, inspector):
        replica = survey.replicas[name]
        if outweighs(data, replica, survey):
            remedy = lines(_BACK_UP_FIRST if replica.revision > 1 else "", _advise_return(survey, name), _KEEP_PRESENT)
            yield Problem("data-left-behind", name, describe_rival(data, replica), remedy)


def describe_left_behind(survey: Survey, inspector: Inspector) -> Iterator[str]:
    """Yield warnings about the data that `check_left_behind` has let pass."""
    for name, data in _find_left_behind(survey, inspector):
        yield lines(
            f"{name}: There is etcd data in {data.describe()}, which may have writes that the cluster lacks.",
            _BACK_UP_FIRST,
            _advise_return(survey, name),
        )


def outweighs(data: NearbyData, replica: Replica, survey: Survey) -> bool:
    """Return whether the operator has to choose between a serving member's data and other data on its claim."""
    listed = survey.members
    if replica.revision > 1:
        own = [member for member in data.members if replica.is_listed_as(member)]
        if data.members and not own:
            return False  # It is the data of another application's etcd.
        listed_ids = {member.id for member in listed.members}
        if own and own[0].id not in listed_ids and any(member.id in listed_ids for member in data.members):
            return False  # The data belongs to a member that this cluster has since replaced.
        if Lineage.of(survey.workload).cluster_id == f"{listed.cluster_id:x}":
            return False  # Requorum's rebuild has shown what it loses, and the operator has confirmed that.
    raft_index = replica.status.raft_index if replica.status else 0
    return has_more_writes(data.highest_revision, Store(replica.revision, len(listed.members), raft_index))


def describe_rival(data: NearbyData, replica: Replica) -> str:
    store = f"revision {replica.revision}" if replica.revision > 1 else "an empty store"
    return f"It serves {store}, but there is etcd data in {data.describe()}."


def _find_left_behind(survey: Survey, inspector: Inspector) -> Sequence[tuple[str, NearbyData]]:
    """Return the data beside a healthy cluster that may have writes which it lacks, each with its pod."""
    if all(replica.revision <= 1 for replica in survey.serving):
        volumes = inspector.volumes([replica for replica in survey.serving if replica.claims])
        return find_misplaced_data(survey, volumes, inspector)
    if any(check_storage(survey, survey.serving)):  # No second pod could search these volumes.
        return ()
    left_behind = []
    for name, nearby in inspector.nearby(survey.serving).items():
        left_behind += [(name, data) for data in nearby if not _is_old_copy(data, survey, {}, inspector)]
    return left_behind


def _advise_return(survey: Survey, name: str) -> str:
    settings = survey.replicas[name].settings
    places = " and ".join(filter(None, (f"{settings.data_dir}/member", settings.wal_dir)))
    return lines(
        _POINT_BACK,
        f"If the data was renamed, stop the pod, rename the present {places}, and put the old data back there. "
        "Then rerun, which also salvages damaged data.",
    )


def _is_old_copy(data: NearbyData, survey: Survey, volumes: Mapping[str, Volume], inspector: Inspector) -> bool:
    """Return whether some member is known to have everything that this directory has."""
    if not data.highest_revision:
        return _is_old_wal(data, survey, volumes, inspector)
    if survey.serving and _is_served_by(data, survey.serving[0], inspector):
        return True
    return any(_is_in_volume(data, name, volume, inspector) for name, volume in volumes.items())


def _is_served_by(data: NearbyData, serving: Replica, inspector: Inspector) -> bool:
    if serving.revision < data.highest_revision:
        return False
    # A new cluster can reach the same revision with other writes. Data that cannot be compared is not ignored either.
    if not inspector.shares_served_history(data.label, serving):
        return False
    return not Contents(serving.revision, inspector.served(serving).keyless).lacks(data.reach)


def _is_in_volume(data: NearbyData, name: str, volume: Volume, inspector: Inspector) -> bool:
    """Make the comparisons of `_is_served_by` with a member's volume."""
    if volume.damage:  # The other directory may have the only intact copy.
        return False
    if Contents(volume.revision, volume.last_keyless).lacks(data.reach):
        return False
    return bool(inspector.shares_history(data.label, name))


def _is_old_wal(data: NearbyData, survey: Survey, volumes: Mapping[str, Volume], inspector: Inspector) -> bool:
    """Return whether a member's log continues a whole WAL whose database is unreadable."""
    if not data.wal_end:  # Neither the database nor the WAL shows how far this data goes.
        return False
    if survey.serving:
        replica = survey.serving[0]
        is_as_long = replica.status is not None and replica.status.raft_index >= data.wal_end
        if is_as_long and inspector.shares_served_wal(data.label, replica):
            return True
    for name, volume in volumes.items():
        if volume.damage:  # A salvage of this volume may need the other WAL.
            continue
        if volume.wal_end >= data.wal_end and inspector.shares_wal(data.label, name):
            return True
    return False
