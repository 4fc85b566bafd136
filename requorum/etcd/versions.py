"""What each etcd version can do: the one table that the rest of Requorum consults.

Sources: etcd's changelogs and code. A version after `NEWEST_REHEARSED` is assumed to behave like that one.
"""

import re
from dataclasses import dataclass, fields
from typing import Annotated, NamedTuple, get_args

Version = tuple[int, ...]

OLDEST: Version = (3, 2)
NEWEST_REHEARSED: Version = (3, 7)


class _Range(NamedTuple):
    first: Version
    before: Version = (4,)


@dataclass(frozen=True, slots=True)
class Capabilities:
    """What one etcd version can do. A field is true within its ranges of versions, and false for an unknown version."""

    supported: Annotated[bool, _Range(OLDEST)]
    """Requorum can diagnose it and plan a recovery."""
    untested: Annotated[bool, _Range((NEWEST_REHEARSED[0], NEWEST_REHEARSED[1] + 1))]
    """It is newer than every rehearsed version, so changes need `--allow-untested-version`."""
    has_hashkv: Annotated[bool, _Range((3, 3))]
    """`etcdctl endpoint hashkv` exists."""
    hashes_compacted_revision: Annotated[bool, _Range((3, 4, 27), (3, 5)), _Range((3, 5, 10))]
    """`endpoint hashkv --rev` accepts the revision of the last compaction."""
    moves_leader: Annotated[bool, _Range((3, 3))]
    """`etcdctl move-leader` exists."""
    health_needs_all_members: Annotated[bool, _Range((3, 3))]
    """The v2 `etcdctl cluster-health` fails if any member is down."""
    has_v2: Annotated[bool, _Range((2,), (3, 6))]
    """The v2 API and `etcdctl backup` exist."""
    v2_by_default: Annotated[bool, _Range((2,), (3, 4))]
    """The v2 API is served without `enable-v2`."""
    refuses_flag_with_variable: Annotated[bool, _Range((3, 4))]
    """etcd does not start if a setting is both a flag and a variable. Otherwise the flag wins."""
    reads_config_file_variable: Annotated[bool, _Range((3, 4))]
    """`ETCD_CONFIG_FILE` has the effect of `--config-file`."""
    has_learners: Annotated[bool, _Range((3, 4))]
    """A member can be added as a learner. An older etcd silently adds a voter instead."""
    forces_with_learner: Annotated[bool, _Range((3, 4, 14))]
    """`--force-new-cluster` survives a WAL that adds a learner (etcd issue 12285)."""
    forgets_promotion: Annotated[bool, _Range((3, 5, 1), (3, 5, 20))]
    """The database goes on listing a promoted member as a learner (etcd issue 19557)."""
    saves_index_early: Annotated[bool, _Range((3, 5), (3, 5, 3))]
    """The consistent index can be saved before the write that it covers."""
    defragments_unsafely: Annotated[bool, _Range((3, 5), (3, 5, 6))]
    """An online defragmentation commits the latest writes without their consistent index (etcd PR 14733).

    After a crash during it, the member applies them again, and differs from the others. Under the NOSPACE alarm there
    are no puts to apply again.
    """
    reuses_defragmented_file: Annotated[
        bool, _Range((2,), (3, 2, 29)), _Range((3, 3), (3, 3, 19)), _Range((3, 4), (3, 4, 4))
    ]
    """A defragmentation adds to the `db.tmp` that a killed one has left, so deleted keys and users return (etcd PR 11613)."""
    has_etcdutl: Annotated[bool, _Range((3, 5))]
    """`etcdutl` exists."""
    needs_etcdutl: Annotated[bool, _Range((3, 6))]
    """`snapshot status` and `snapshot restore` exist only in `etcdutl`."""
    bumps_revision: Annotated[bool, _Range((3, 4, 27), (3, 5)), _Range((3, 5, 10))]
    """`snapshot restore` has `--bump-revision` and `--mark-compacted`."""
    bumps_in_database: Annotated[bool, _Range((3, 2), (3, 8))]
    """A rehearsal has shown that etcd takes its revision from a compaction that was written into its database."""
    prefers_password: Annotated[bool, _Range((3, 3))]
    """A password decides who the user is, even if a client certificate has a common name."""
    loads_received_auth: Annotated[bool, _Range((3, 4, 22), (3, 5)), _Range((3, 5, 6))]
    """Tokens and permissions work without a restart on a new member that has received a snapshot (etcd PRs 13172, 14574)."""
    restarts_on_received_snapshot: Annotated[bool, _Range((3, 4, 22), (3, 5)), _Range((3, 5, 6))]
    """A new member is known to start again from a Raft snapshot that it has only just stored."""
    checks_lease_keys: Annotated[bool, _Range((3, 3))]
    """Using or revoking a lease needs the permission to write all of its keys."""
    checks_nested_txn: Annotated[bool, _Range((3, 4, 42), (3, 5)), _Range((3, 5, 28), (3, 6)), _Range((3, 6, 9))]
    """Permissions are also checked in nested transactions."""
    checks_txn_put_options: Annotated[bool, _Range((3, 4, 44), (3, 5)), _Range((3, 5, 30), (3, 6)), _Range((3, 6, 11))]
    """Permissions are also checked for the lease and the prev_kv of a put in a transaction."""
    checks_replayed_reads: Annotated[bool, _Range((3, 7))]
    """The top-level reads of a transaction can fail it even if no client waits for it. Older versions drop them."""
    ignores_missing_operand: Annotated[bool, _Range(OLDEST, (3, 3))]
    """A comparison that lacks the value or number to compare with counts as equal. Later versions compare with zero."""
    counts_nested_puts: Annotated[bool, _Range((3, 5, 33), (3, 6)), _Range((3, 6, 14), (3, 7)), _Range((3, 7, 1))]
    """The NOSPACE alarm also refuses a transaction whose only puts are in nested transactions."""
    rereads_certificates: Annotated[bool, _Range((3, 2, 19), (3, 3)), _Range((3, 3, 4))]
    """etcd reads its certificate for every connection, even one to an IP address."""
    loads_any_snap_file: Annotated[bool, _Range((2,), (3, 3, 21)), _Range((3, 4), (3, 4, 8))]
    """etcd starts from the newest readable `*.snap` file. Later versions first search the whole WAL for its record."""
    ignores_snap_files: Annotated[bool, _Range((3, 7))]
    """etcd starts from the newest snapshot that the WAL records, whether or not its `*.snap` file exists."""


_RANGES = [get_args(field.type)[1:] for field in fields(Capabilities)]


def capabilities(version: str | Version) -> Capabilities:
    """Return what a version can do, given as `3.5.16` or as its numbers."""
    numbers = numbers_of(version) if isinstance(version, str) else version
    return Capabilities(*(any(first <= numbers < before for first, before in ranges) for ranges in _RANGES))


def numbers_of(version: str) -> Version:
    """Return the numbers of a version, such as (3, 4, 23); empty if it is unknown."""
    match = re.match(r"\d{1,9}(\.\d{1,9}){1,2}(?!\d)", version)
    return tuple(map(int, match[0].split("."))) if match else ()


def release_of(version: str) -> Version:
    """Return the major and minor number of a version; empty if it is unknown."""
    return numbers_of(version)[:2]


def shown(version: Version) -> str:
    return ".".join(map(str, version))
