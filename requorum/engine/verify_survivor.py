"""What the survivor holds once it was forced, against the copy of its data from before: the proof of step 45. Reads only."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterable
from mmap import ACCESS_READ, mmap
from typing import Literal, TypeVar

from requorum.diagnosis.verdict import Verdict
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.fetch import fetch_database, read_database
from requorum.engine.survey import UnexpectedOutputError
from requorum.etcd.storage.backend import keys_at, read_db
from requorum.etcd.storage.errors import DataError
from requorum.remote import RemoteError, temp_directory

Result = TypeVar("Result")

LOOK = (
    "look at these keys in the copy on the survivor (in the directory for backups: etcd-data-*, of v2 keys etcd-v2-*); to go on "
    "without this proof, move that copy away: the same command then says that the proof was not made"
)
_COMPACTED = "revision has been compacted"
_FUTURE = "required revision is a future revision"


def compare_with_backup(cluster: Cluster) -> tuple[list[str], str]:
    """Return the keys that differ at the copy's revision, and what could not be compared (empty if everything was).

    A resumed recovery compares with the copy that was made before the forced start.
    """
    forces = cluster.diagnosis.verdict is Verdict.LOST
    database = (
        str(cluster.backup.database(cluster.survivor.surveyed))
        if forces
        else in_last_copy(cluster, "data", "member/snap/db")
    )
    if not database:
        return [], no_copy(cluster, "data")
    return _compare(cluster, database)


def not_compared_note(why: str) -> str:
    """Return the note for a comparison that is missing or incomplete."""
    return f"The survivor's data was not fully compared with the backup: {why}"


def no_copy(cluster: Cluster, what: str) -> str:
    """That the proof cannot be made, since nobody has the copy."""
    return f"{cluster.backup.directory} on {cluster.survivor.name} holds no copy of its {what} from before the force"


def in_last_copy(cluster: Cluster, kind: Literal["data", "v2"], file: str) -> str:
    """A file in the copy that the force of this recovery began with, the last one from before it; empty where there is none."""
    place, survivor = cluster.backup, cluster.survivor
    folder, files = shlex.quote(str(place.directory)), f"etcd-{kind}-*{shlex.quote(place.recovery)}/{file}"
    said = cluster.run.remotes[survivor.name].run(f"cd {folder} && ls -d {files} 2>/dev/null || true", seconds=30)
    named = re.compile(rf"etcd-{kind}-(?:(\d+)\.(\d+)-)?{re.escape(place.recovery)}/{file}")
    found = [match for line in said.stdout.splitlines() if (match := named.fullmatch(line.strip()))]
    last = max(found, key=lambda match: (int(match[1] or 0), int(match[2] or 0)), default=None)
    return str(place.directory / last[0]) if last else ""


def _compare(cluster: Cluster, database: str) -> tuple[list[str], str]:
    survivor = cluster.survivor
    remote = cluster.run.remotes[survivor.name]
    try:
        # Not `snapshot status`: it reports the last record, which a compaction at a deletion removes.
        revision = read_database(remote, database.removesuffix("/db"), read_db()).revision
        # Before the copy is fetched: the API servers compact every five minutes, and a large copy can take longer.
        held, compacted = retry_once(lambda: _keys_since(survivor, revision))
        with temp_directory() as folder:
            image = fetch_database(remote, database, folder)
            with image.open("rb") as file, mmap(file.fileno(), 0, access=ACCESS_READ) as content:
                kept = keys_at(content, revision)
    except DataError as error:
        raise UnexpectedOutputError(
            survivor.name, expected=f"a readable {database}", found=str(error), advice=LOOK
        ) from None
    except UnexpectedOutputError as error:
        if _FUTURE in error.found:
            return [f"every key: the survivor is behind the backup's revision {revision}"], ""
        if not survivor.is_healthy():
            raise
        return [], f"etcdctl could not list the survivor's keys: {error.found}"
    if not compacted:
        return _text(key for key in kept.keys() | held.keys() if kept.get(key) != held.get(key)), ""
    differing = _text(key for key, changed in held.items() if changed <= revision and kept.get(key) != changed)
    return (
        differing,
        f"revision {revision} has been compacted, so only the keys that still exist and were not written since were compared",
    )


def retry_once(read: Callable[[], Result]) -> Result:
    """Call `read`, and once more if it fails: a comparison is not skipped for a passing error."""
    try:
        return read()
    except RemoteError:
        return read()


def _keys_since(survivor: EtcdMember, revision: int) -> tuple[dict[bytes, int], bool]:
    """Return the keys at a revision, or the current keys if it has been compacted; and whether it has."""
    try:
        return survivor.keys_at(revision), False
    except UnexpectedOutputError as error:
        if _COMPACTED not in error.found:
            raise
        return survivor.keys_at(0), True


def _text(keys: Iterable[bytes]) -> list[str]:
    return sorted(key.decode(errors="replace") for key in keys)
