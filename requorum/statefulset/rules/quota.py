"""Compare a database with its quota. An unknown quota is not etcd's default."""

from requorum.etcd.alarms import can_keep_history, has_room
from requorum.statefulset.facts.settings import Settings
from requorum.statefulset.facts.survey import Survey


def find_quota(settings: Settings) -> int | None:
    """Return a member's quota; None if it is unknown."""
    return settings.quota if settings.is_known("quota-backend-bytes") else None


def is_full(size: int, settings: Settings, *, had_alarm: bool = False) -> bool:
    """Return whether a database leaves too little room for writes. With an unknown quota, only NOSPACE shows that."""
    quota = find_quota(settings)
    if quota is None:
        return had_alarm
    return not has_room(size, quota)


def is_well_below_quota(size: int, settings: Settings) -> bool:
    """Return whether a database is known to need no compaction before NOSPACE is disarmed."""
    quota = find_quota(settings)
    return quota is not None and can_keep_history(size, quota)


def is_alarm_leftover(survey: Survey, size: int) -> bool:
    """Return whether NOSPACE has outlasted its cause, given the largest database. Only disarming it is then needed.

    A running member has the quota of its own pod, which may be older than the template.
    """
    settings = []
    for name, replica in survey.replicas.items():
        settings.append(replica.settings)
        if replica.is_running:
            settings.append(survey.workload.settings(name, replica.pod))
    return all(is_well_below_quota(size, member) for member in settings)
