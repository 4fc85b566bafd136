"""Compare the times of log lines."""

import re
from contextlib import suppress
from datetime import datetime

_DATED = re.compile(rb"(\d{4})[-/](\d\d)[-/](\d\d)[T ](\d\d:\d\d:\d\d)")
_SYSLOG = re.compile(rb"^([A-Z][a-z]{2}) +(\d\d?) (\d\d:\d\d:\d\d)")
_KLOG = re.compile(rb"\b[IWEF](\d\d)(\d\d) (\d\d:\d\d:\d\d)")
_LEAP_YEAR = "2000 "
_FORMATS = (
    (_SYSLOG, _LEAP_YEAR, "%Y %b %d %H:%M:%S"),
    (_KLOG, _LEAP_YEAR, "%Y %m %d %H:%M:%S"),
    (_DATED, "", "%Y %m %d %H:%M:%S"),
)
_HALF_YEAR_SECONDS = 183 * 86400
_PREFIX_BYTES = 200


def seconds_between(first: bytes, second: bytes, unknown: float = 0) -> float:
    """Return how much later the second line was logged; `unknown` unless both have a time in the same format."""
    for pattern, assumed_year, layout in _FORMATS:
        times = []
        for line in (first, second):
            if match := pattern.search(line[:_PREFIX_BYTES]):
                with suppress(ValueError):
                    times.append(datetime.strptime(assumed_year + b" ".join(match.groups()).decode(), layout))
        if times[1:]:
            seconds = (times[1] - times[0]).total_seconds()
            if assumed_year:  # January may follow December.
                return (seconds + _HALF_YEAR_SECONDS) % (2 * _HALF_YEAR_SECONDS) - _HALF_YEAR_SECONDS
            return seconds
    return unknown
