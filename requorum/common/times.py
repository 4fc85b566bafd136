"""Parse and format the times in a journal. All times are UTC."""

from datetime import UTC, datetime, timedelta


def parse_time(at: str) -> datetime:
    """Parse a journal time (ISO 8601 with a final Z)."""
    return datetime.fromisoformat(at.replace("Z", "+00:00")).astimezone(UTC)


def journal_time(moment: datetime | float) -> str:
    """Format a time, which may be a Unix time, as the journal stores it. Such times sort as text."""
    if not isinstance(moment, datetime):
        moment = datetime.fromtimestamp(moment, UTC)
    return moment.astimezone(UTC).isoformat(timespec="microseconds").replace("+00:00", "Z")


def milliseconds(at: str) -> int:
    """Return the milliseconds since the Unix epoch, which Allure uses."""
    return (parse_time(at) - datetime(1970, 1, 1, tzinfo=UTC)) // timedelta(milliseconds=1)


def between(began: str, ended: str) -> float | None:
    """Return the seconds between two times; None if one is missing or the clock was set back between them."""
    seconds = (parse_time(ended) - parse_time(began)).total_seconds() if began and ended else -1
    return seconds if seconds >= 0 else None


def clock(at: str) -> str:
    """Format a time as ``02:41:07``, or as a dash if it is missing."""
    return parse_time(at).strftime("%H:%M:%S") if at else "–"


def date_and_clock(at: str) -> str:
    """Format a time as ``2026-11-23 02:41:07 UTC``, or as a dash if it is missing."""
    return parse_time(at).strftime("%Y-%m-%d %H:%M:%S UTC") if at else "–"


def age(seconds: float) -> str:
    """Format an age as ``40 s``, ``12 min``, ``5 h 02 min`` or ``3 days``."""
    if seconds < 60:
        return f"{seconds:.0f} s"
    return f"{seconds // 86400:.0f} days" if seconds >= 2 * 86400 else duration(seconds // 60 * 60)


def whole_seconds(seconds: float) -> str:
    """Format a duration that is known only to the second, such as one that begins in etcd's log."""
    return f"{int(seconds)} s" if seconds < 60 else duration(int(seconds))


def duration(seconds: float | None) -> str:
    """Format a duration as ``42 ms``, ``4.7 s``, ``2 min 05 s`` or ``1 h 02 min``, or as a dash for None."""
    if seconds is None:
        return "–"
    if seconds < 0.9995:
        return f"{seconds * 1000:.0f} ms"
    if seconds < 59.95:
        return f"{seconds:.1f} s"
    minutes, rest = divmod(round(seconds), 60)
    if minutes < 60:
        return f"{minutes} min {rest:02d} s" if rest else f"{minutes} min"
    return f"{minutes // 60} h {minutes % 60:02d} min"
