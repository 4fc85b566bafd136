"""Find a member's data when it is not in the configured place: behind symbolic links, or in a nearby directory."""

from dataclasses import dataclass
from typing import Final

from requorum.common.parsing.backup_names import BACKUP_STEM
from requorum.common.shell import assign, shell_script
from requorum.etcd.storage.data_dir import DataDir
from requorum.run.other_data import UNWANTED

_LEVELS: Final = 4
"""The search depth. It is enough to find `default.etcd/member/snap/db` below the data directory."""
SECONDS: Final = 10
"""The time limit of the search. The data directory comes first, because its surroundings may be large and slow."""

_SEARCH = assign(nearby_seconds=SECONDS, nearby_levels=_LEVELS, backup_stem=BACKUP_STEM, unwanted_mark=UNWANTED)
NEARBY = shell_script("hosts/facts/machine/nearby_data.sh") + _SEARCH
"""Defines the shell functions `led_away DATA WAL` (for data without a WAL), `mounted_within DATA WAL`, `near_by DATA WAL
BACKUP`, `unused_data_in DIRECTORY...` and `is_unwanted MEMBER`. The script says what they need.
"""


@dataclass(frozen=True, slots=True)
class ExtraWrites:
    """The writes of a nearby copy that the members' data lacks."""

    count: int
    """How many there are at most; 0 if the copy could not be read."""
    has_diverged: bool = False
    """The members' data has writes that the copy lacks, so only one of the two can be kept."""
    keys: tuple[str, ...] = ()
    """The first keys that they write, as far as the WAL shows."""
    more_keys: int = 0


@dataclass(frozen=True, slots=True)
class NearbyData:
    folder: str
    data: DataDir
    shared: frozenset[str] = frozenset()
    """The hosts whose database has a record in common with this one, at the newest revision that both could have."""
    extra: ExtraWrites | None = None
    """None if a member has all of its writes, or if it is not the data of this host's cluster."""
