"""Compare the data of members that do not serve with that of the others, as far as it can be read. Changes nothing.

A member's revision does not show whether the others have its writes, because they may have continued without them.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace

from requorum.etcd.storage.data_dir import DataDir, unreadable
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.fork import Fork, find_fork
from requorum.etcd.storage.wal.remains import read_remains
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.hosts.diagnosis.assessment.excess import has_unusable_data
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.storage import wal_cache
from requorum.hosts.storage.member_data import SEGMENTS
from requorum.remote import LocalDiskFullError, Remote, RemoteError


def with_forks(remotes: Mapping[str, Remote], reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
    """Return the facts with `forks` filled in. Raises LocalDiskFullError.

    A damaged WAL, or one beside a damaged database, is compared with every intact member's. An intact member's own WAL
    is compared only with those of a quorum, because Raft itself orders the WALs of stopped members.
    """
    intact = [facts for facts in reached.values() if _has_intact_data(facts)]
    serving = [facts for facts in intact if facts.api.is_healthy]
    compared = dict(reached)
    for facts in reached.values():
        data = facts.data
        others = intact if has_unusable_data(facts) else serving
        if data is None or not others or data.empty or data.unwritten or data.unread or facts.machine.data_hidden:
            continue
        try:
            compared[facts.name] = replace(facts, forks=read_forks(remotes, facts, data, others))
        except LocalDiskFullError:
            raise
        except RemoteError as error:
            compared[facts.name] = replace(facts, data=unreadable(str(error), unread=True))
    return compared


def read_forks(
    remotes: Mapping[str, Remote], facts: HostFacts, data: DataDir, others: Sequence[HostFacts]
) -> dict[str, Fork]:
    """Return how a member's WAL differs from each of the others'. Raises RemoteError."""
    forks = {}
    with readable_wal(remotes[facts.name], facts.conf.wal_dir) as own:
        for other in others:
            with readable_wal(remotes[other.name], other.conf.wal_dir) as theirs, suppress(DataError):
                if fork := find_fork(own, theirs, data.consistent_index or 0):
                    forks[other.name] = fork
    return forks


def _has_intact_data(facts: HostFacts) -> bool:
    data = facts.on_disk
    if data is None or data.log is None or data.unwritten:
        return False
    return facts.api.is_healthy or not data.is_damaged  # A serving member's database may change while it is read.


@contextmanager
def readable_wal(remote: Remote, directory: str) -> Iterator[Sequence[Stretch]]:
    """Yield the readable parts of a WAL's newest segments. Raises RemoteError."""
    with wal_cache.segments(remote, directory, SEGMENTS) as (segments, _):
        yield read_remains(remote.name, segments).stretches
