"""Give a rescue its files, compare it with the alternative, and describe its result."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice

from requorum.common.problems import Problem
from requorum.common.rescued import Rescued
from requorum.etcd.storage.errors import DataError
from requorum.offline.backups.snapshot_file import SnapshotError, unreadable
from requorum.offline.salvage.advice import Advice
from requorum.offline.salvage.bases import Base
from requorum.offline.salvage.provider import Provider
from requorum.offline.salvage.rescue.plan import plan_rescue
from requorum.offline.salvage.rescue.result import Database, Rescue

_BACKUPS = 2
"""How many of the newest backups are fetched to fill holes."""


def plan_from(provider: Provider, backups: Sequence[Base]) -> Rescue:
    """Plan a rescue from the members' files and some backups. Raises SnapshotError and LocalDiskFullError."""
    bases, log = provider.bases, provider.wals.read()
    strangers = {wal.member for wal in log.strangers}
    own = [base for base in bases.own if base.owner not in strangers and not base.is_outvoted]
    named = [base for base in own if base.owner and base.owner.is_copy]
    intact = [base for base in named if bases.verify(base)]
    main = [base for base in own if base not in intact] or own
    newest = islice(filter(bases.verify, sorted(backups, key=lambda base: -base.revision)), _BACKUPS)
    try:
        files = [Database(base.source, bases.file_of(base), base not in main) for base in (*own, *newest)]
        rescue = plan_rescue(files, log.current, provider.version)
    except DataError as error:
        raise failure(error, provider.advice) from None
    except OSError as error:
        raise unreadable(str(error.filename or "A database"), error) from None
    suspect = [base.source for base in named if base.fault and base.source in rescue.used]
    if suspect and rescue.is_complete:  # a snapshot's checksum also detects damage that no page shows
        return replace(rescue, losses=(f"{suspect[0]} is damaged, so any value from it may be wrong.",))
    return rescue


def failure(error: DataError, advice: Advice) -> SnapshotError:
    remedy = f"If you have a snapshot of this cluster, name it {advice.naming}, without `--rescue`."
    return SnapshotError(Problem("nothing-to-rescue", "", f"No keys can be rescued: {error}.", remedy))


def keeps_more(rescue: Rescue, source: str, revision: int, key_count: int) -> bool:
    """Return whether a rescue is better than intact data. A later revision is not enough if most keys are gone."""
    if rescue.revision <= revision:
        return rescue.revision == revision and rescue.is_complete and rescue.key_count > key_count
    if rescue.is_complete or source in rescue.used:
        return True
    return rescue.key_count > rescue.from_wal and rescue.key_count >= key_count


def summarize(rescue: Rescue) -> Rescued:
    """Return the figures that markers, reports and JSON documents have."""
    return Rescued(
        from_pages=rescue.from_pages,
        from_wal=rescue.from_wal,
        uncertain=rescue.uncertain,
        listed=len(rescue.uncertain_keys),
        missing=rescue.missing[:100],
        missing_ranges=len(rescue.missing),
        leases=rescue.leases,
        users=rescue.users,
        roles=rescue.roles,
        auth=rescue.auth,
    )


def list_uncertain(rescue: Rescue) -> Iterator[bytes]:
    """Yield the lines of the file of uncertain keys. It has no values, and its keys are escaped to printable ASCII."""
    yield b"# key\tmod_revision (0 if the result lacks the key)\treason\n"
    for uncertain in rescue.uncertain_keys:
        key = uncertain.key.decode("latin-1").encode("unicode_escape").replace(b"#", rb"\x23")
        yield b"%s\t%d\t%s\n" % (key, uncertain.revision, uncertain.reason.encode("unicode_escape"))
    for span in rescue.missing:
        yield b"# Records may be missing from revision %d to %d.\n" % span
