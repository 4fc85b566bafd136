"""What each etcd version can do: the one table that the rest of Requorum consults.

Sources: etcd's changelogs and code. A version after `NEWEST_REHEARSED` is assumed to behave like that one.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, fields
from typing import NamedTuple

Version = tuple[int, ...]

OLDEST: Version = (3, 2)
NEWEST_REHEARSED: Version = (3, 7)


@dataclass(frozen=True, slots=True)
class Capabilities:
    """What one etcd version can do. For an unknown version, every field is false."""

    supported: bool
    """Requorum can diagnose it and plan a recovery."""
    untested: bool
    """It is newer than every rehearsed version, so changes need `--allow-untested-version`."""
    has_hashkv: bool
    """`etcdctl endpoint hashkv` exists."""
    hashes_compacted_revision: bool
    """`endpoint hashkv --rev` accepts the revision of the last compaction."""
    moves_leader: bool
    """`etcdctl move-leader` exists."""
    health_needs_all_members: bool
    """The v2 `etcdctl cluster-health` fails if any member is down."""
    has_v2: bool
    """The v2 API and `etcdctl backup` exist."""
    v2_by_default: bool
    """The v2 API is served without `enable-v2`."""
    refuses_flag_with_variable: bool
    """etcd does not start if a setting is both a flag and a variable. Otherwise the flag wins."""
    reads_config_file_variable: bool
    """`ETCD_CONFIG_FILE` has the effect of `--config-file`."""
    has_learners: bool
    """A member can be added as a learner. An older etcd silently adds a voter instead."""
    forces_with_learner: bool
    """`--force-new-cluster` survives a WAL that adds a learner (etcd issue 12285)."""
    saves_index_early: bool
    """The consistent index can be saved before the write that it covers."""
    defragments_unsafely: bool
    """An online defragmentation commits the latest writes without their consistent index (etcd PR 14733).

    After a crash during it, the member applies them again, and differs from the others. Under the NOSPACE alarm there
    are no puts to apply again.
    """
    stores_promotions: bool
    """A learner's promotion is written to the database, from which 3.6 loads the member list."""
    has_etcdutl: bool
    """`etcdutl` exists."""
    needs_etcdutl: bool
    """`snapshot status` and `snapshot restore` exist only in `etcdutl`."""
    bumps_revision: bool
    """`snapshot restore` has `--bump-revision` and `--mark-compacted`."""
    bumps_in_database: bool
    """A rehearsal has shown that etcd takes its revision from a compaction that was written into its database."""
    prefers_password: bool
    """A password decides who the user is, even if a client certificate has a common name."""
    loads_received_auth: bool
    """Tokens and permissions work without a restart on a new member that has received a snapshot (etcd PRs 13172, 14574)."""
    restarts_on_received_snapshot: bool
    """A new member is known to start again from a Raft snapshot that it has only just stored."""
    checks_lease_keys: bool
    """Using or revoking a lease needs the permission to write all of its keys."""
    checks_nested_txn: bool
    """Permissions are also checked in nested transactions."""
    checks_txn_put_options: bool
    """Permissions are also checked for the lease and the prev_kv of a put in a transaction."""
    checks_replayed_reads: bool
    """The top-level reads of a transaction can fail it even if no client waits for it. Older versions drop them."""
    ignores_missing_operand: bool
    """A comparison that lacks the value or number to compare with counts as equal. Later versions compare with zero."""
    counts_nested_puts: bool
    """The NOSPACE alarm also refuses a transaction whose only puts are in nested transactions."""
    rereads_certificates: bool
    """etcd reads its certificate for every connection, even one to an IP address."""
    loads_any_snap_file: bool
    """etcd starts from the newest readable `*.snap` file. Later versions first search the whole WAL for its record."""
    ignores_snap_files: bool
    """etcd starts from the newest snapshot that the WAL records, whether or not its `*.snap` file exists."""


class _Range(NamedTuple):
    first: Version
    before: Version = (4,)


_TABLE: dict[str, tuple[_Range, ...]] = {
    "supported": (_Range(OLDEST),),
    "untested": (_Range((NEWEST_REHEARSED[0], NEWEST_REHEARSED[1] + 1)),),
    "has_hashkv": (_Range((3, 3)),),
    "hashes_compacted_revision": (_Range((3, 4, 27), (3, 5)), _Range((3, 5, 10))),
    "moves_leader": (_Range((3, 3)),),
    "health_needs_all_members": (_Range((3, 3)),),
    "has_v2": (_Range((2,), (3, 6)),),
    "v2_by_default": (_Range((2,), (3, 4)),),
    "refuses_flag_with_variable": (_Range((3, 4)),),
    "reads_config_file_variable": (_Range((3, 4)),),
    "has_learners": (_Range((3, 4)),),
    "forces_with_learner": (_Range((3, 4, 14)),),
    "saves_index_early": (_Range((3, 5), (3, 5, 3)),),
    "defragments_unsafely": (_Range((3, 5), (3, 5, 6)),),
    "stores_promotions": (_Range((3, 4), (3, 5, 1)), _Range((3, 5, 20))),
    "has_etcdutl": (_Range((3, 5)),),
    "needs_etcdutl": (_Range((3, 6)),),
    "bumps_revision": (_Range((3, 4, 27), (3, 5)), _Range((3, 5, 10))),
    "bumps_in_database": (_Range((3, 2), (3, 8)),),
    "prefers_password": (_Range((3, 3)),),
    "loads_received_auth": (_Range((3, 4, 22), (3, 5)), _Range((3, 5, 6))),
    "restarts_on_received_snapshot": (_Range((3, 4, 22), (3, 5)), _Range((3, 5, 6))),
    "checks_lease_keys": (_Range((3, 3)),),
    "checks_nested_txn": (_Range((3, 4, 42), (3, 5)), _Range((3, 5, 28), (3, 6)), _Range((3, 6, 9))),
    "checks_txn_put_options": (_Range((3, 4, 44), (3, 5)), _Range((3, 5, 30), (3, 6)), _Range((3, 6, 11))),
    "checks_replayed_reads": (_Range((3, 7)),),
    "ignores_missing_operand": (_Range(OLDEST, (3, 3)),),
    "counts_nested_puts": (_Range((3, 5, 33), (3, 6)), _Range((3, 6, 14), (3, 7)), _Range((3, 7, 1))),
    "rereads_certificates": (_Range((3, 2, 19), (3, 3)), _Range((3, 3, 4))),
    "loads_any_snap_file": (_Range((2,), (3, 3, 21)), _Range((3, 4), (3, 4, 8))),
    "ignores_snap_files": (_Range((3, 7)),),
}
"""For each field of `Capabilities`, the versions for which it is true."""


def capabilities(version: str | Version) -> Capabilities:
    """Return what a version can do, given as `3.5.16` or as its numbers."""
    numbers = numbers_of(version) if isinstance(version, str) else version
    return Capabilities(
        *(any(first <= numbers < before for first, before in _TABLE[field.name]) for field in fields(Capabilities))
    )


def numbers_of(version: str) -> Version:
    """Return the numbers of a version, such as (3, 4, 23); empty if it is unknown."""
    match = re.match(r"\d{1,9}(\.\d{1,9}){1,2}(?!\d)", version)
    return tuple(map(int, match[0].split("."))) if match else ()


def release_of(version: str) -> Version:
    """Return the major and minor number of a version; empty if it is unknown."""
    return numbers_of(version)[:2]


def shown(version: Version) -> str:
    return ".".join(map(str, version))
