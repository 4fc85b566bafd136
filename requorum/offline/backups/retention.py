"""Choose the backups that `--keep`, `--keep-daily`, `--keep-weekly` and `--keep-monthly` ask for, as restic does."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime


@dataclass(frozen=True)
class Retention:
    """How many backups each rule keeps. A backup stays if any rule keeps it."""

    last: int = 0
    daily: int = 0
    weekly: int = 0
    monthly: int = 0

    def select(self, times: Iterable[datetime]) -> set[datetime]:
        """Return the times of the backups to keep. All times are in UTC.

        A rule keeps the newest backup of each of its last periods, and counts only periods that have a backup.
        While there are too few of those, it also keeps the oldest backup.
        """
        oldest_first = sorted(times)
        selected = set(oldest_first[::-1][: self.last])
        for count, period_format in ((self.daily, "%Y-%m-%d"), (self.weekly, "%G-%V"), (self.monthly, "%Y-%m")):
            newest_of_period = {time.strftime(period_format): time for time in oldest_first}
            choices = [*reversed(newest_of_period.values()), *oldest_first[:1]]
            selected.update(choices[:count])
        return selected
