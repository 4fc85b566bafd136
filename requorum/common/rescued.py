"""The figures of a rescue, as markers, journals and JSON documents store them."""

from dataclasses import dataclass

from requorum.common.text import abridge

UNCERTAIN_KEYS = "uncertain-keys.txt"
"""The file in a run's directory that lists what a rescue is not sure of."""
AUTH_UNKNOWN = (
    "Authentication may have been on, but its settings could not be rescued. "
    "The result has it turned OFF, so every client that can connect has full access."
)


@dataclass(frozen=True, slots=True)
class Rescued:
    """What a rescue has read from damaged databases. The field names are JSON keys."""

    from_pages: int = 0
    from_wal: int = 0
    uncertain: int = 0
    listed: int = 0
    """The keys in the file of uncertain keys, which also has those that are known to be missing."""
    missing: tuple[tuple[int, ...], ...] = ()
    """The first and last revision of each range from which records may be missing, for at most 100 ranges."""
    missing_ranges: int = 0
    leases: int = 0
    users: int = 0
    roles: int = 0
    auth: str = "off"
    """`on`, `off` or `unknown`."""

    @property
    def has_list(self) -> bool:
        """Whether there is a file of uncertain keys and missing revisions."""
        return bool(self.listed or self.missing)

    def describe(self) -> tuple[str, ...]:
        """Return the figures as lines."""
        spans = [" to ".join(map(str, dict.fromkeys(span))) for span in self.missing[:5]]
        missing = ", ".join(abridge(spans, total=self.missing_ranges, grouped=True))
        auth = AUTH_UNKNOWN if self.auth == "unknown" else f"Authentication stays {self.auth}."
        return (
            f"Keys: {self.from_pages:,} from intact pages, {self.from_wal:,} from the WAL, {self.uncertain:,} uncertain.",
            f"Revisions that may be missing: {missing or 'none known'}.",
            f"Leases: {self.leases:,}. Users: {self.users:,}. Roles: {self.roles:,}. {auth}",
        )
