"""Values for the field `loss` of a summary.json."""

from datetime import UTC, datetime, timedelta

UNKNOWN = {"extent": "unknown", "counts": None, "period": None}


def in_period(since, until=None):
    """Return a loss with a period. Its ends are given in seconds before now."""
    period = {"since": _before_now(since), "until": None if until is None else _before_now(until), "evidence": ""}
    return UNKNOWN | {"period": period}


def counted(**counts):
    nothing = {"missing_keys": 0, "changed_keys": 0, "deleted_keys": 0, "users": 0, "roles": 0, "is_lower_bound": False}
    return {"extent": "some", "counts": nothing | counts}


def _before_now(seconds):
    return f"{datetime.now(UTC) - timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%S.%fZ}"
