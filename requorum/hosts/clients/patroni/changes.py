"""Delete Patroni's keys through the WAL of a stopped member."""

from dataclasses import dataclass

from requorum.common.shell import sh
from requorum.hosts.changes.wal import CommitWal


@dataclass(frozen=True)
class RemoveKeys(CommitWal):
    """Append records that delete keys. The plan and the report show the keys instead of the bytes."""

    keys: tuple[bytes, ...]
    v2_keys: tuple[bytes, ...]
    added_terms: int

    def describe(self) -> str:
        lines = ["append to the WAL:"]
        for verb, keys in (("del", self.keys), ("rm", self.v2_keys)):
            lines += [sh(t"{verb:raw} {repr(key)[2:-1]}") for key in keys]
        return "\n".join(lines + [f"raise the Raft term by {self.added_terms}"] * bool(self.added_terms))
