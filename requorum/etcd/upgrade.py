"""What in a member's data would break an upgrade to etcd 3.6, and the remedies that etcd documents.

Up to 3.5, etcd takes its members from the v2 store, and nothing notices a wrong list in the database. 3.6 takes them
from the database, and refuses v2 data. Sources: etcd's guide for that upgrade, its issues 19557, 20793 and 20967, and
in 3.6 `etcdserver/bootstrap.go`, `etcdserver/apply_v2.go` and `IsMetaStoreOnly`.
"""

from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass

from requorum.common.problems import Problem
from requorum.common.text import plural
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.versions import capabilities, release_of

V2_CONTENT = r'"Path":"/(1|2/[^/"]+)/[^_]'
"""Matches a v2 key, user or role in a Raft snapshot. etcd's own check overlooks hidden keys, which begin with `_`."""

_REPAIR_MEMBERS = "Before you upgrade to 3.6, run every member on 3.5.32 or a later 3.5, which repairs this."
_REMOVE_V2 = (
    "Before you upgrade to 3.6, migrate or delete the v2 keys, users and roles, and disable the v2 API. Then restart "
    "each member once with `--snapshot-count=1`. `etcdutl check v2store` of 3.5.32 or later verifies the result."
)


@dataclass(frozen=True, slots=True)
class Obstacles:
    """What was found in one member's data."""

    leftovers: frozenset[int] = frozenset()
    """The IDs that the database lists although they are not members."""
    stored_learners: frozenset[int] = frozenset()
    """The voters that the database lists as learners."""
    has_v2_data: bool = False
    has_shared_urls: bool = False
    """Several listed members have one peer URL. All but one are leftovers, but it is unknown which."""


def is_before_upgrade(version: str) -> bool:
    """Return whether an etcd version is known to be older than 3.6."""
    return capabilities(version).has_v2


def compare_members(
    in_database: Iterable[DbMember], voters: Set[int], learners: Set[int], pending: Set[int] = frozenset()
) -> Obstacles:
    """Compare the database's list with the real members, except for those with a change that it has yet to apply."""
    stored = [member for member in in_database if member.id not in pending]
    leftovers = {member.id for member in stored} - voters - learners
    stored_learners = {member.id for member in stored if member.is_learner and member.id in voters}
    return Obstacles(frozenset(leftovers), frozenset(stored_learners))


def warn_of_join(versions: Iterable[str]) -> str:
    """Return the obstacle that a join leaves if a member or the joiner has one of these versions; empty if there is none.

    Those releases never rewrite a member's record, so no request removes the obstacle, and neither does a restart. A join
    as a voter would leave none, but its failure could cost the quorum.
    """
    affected = sorted({version for version in versions if capabilities(version).forgets_promotion})
    if not affected:
        return ""
    return (
        f"A join leaves an obstacle to etcd 3.6, because etcd {affected[0]} goes on storing the new member as a learner. "
        f"That does no harm on 3.5. {_REPAIR_MEMBERS}"
    )


def is_join_voluntary(members: Iterable[Member], serving_ids: Set[int]) -> bool:
    """Return whether no voter has failed. In an outage, the operator has no choice, and `check` warns afterwards."""
    voter_ids = {member.id for member in members if not member.is_learner}
    return bool(voter_ids) and voter_ids <= serving_ids


def v2_request_pattern(version: str) -> str:
    """Return what matches the beginning of a WAL entry's data if 3.6 would panic on it. It suits `grep -P` too.

    Only etcd's own writes below /0 are harmless. Before 3.5, every health probe leaves a QGET. Those are not reported,
    because such a cluster has to run on 3.5 first.
    """
    methods = "PUT|POST|DELETE|SYNC" + ("|QGET" if release_of(version) >= (3, 5) else "")
    return rf"\x08[\x80-\xff]{{0,9}}[\x01-\x7f]\x12[\x03-\x06]({methods})\x1a(?![\x01-\x7f]/0/)"


def describe_obstacles(obstacles_by_place: Mapping[str, Obstacles]) -> list[Problem]:
    """Return one warning for each kind of obstacle. A place is a host, a pod or a path; it is empty if it is obvious."""
    leftovers = {place: obstacles.leftovers for place, obstacles in obstacles_by_place.items() if obstacles.leftovers}
    learners = {place: obstacles.stored_learners for place, obstacles in obstacles_by_place.items()}
    learners = {place: ids for place, ids in learners.items() if ids}
    with_v2_data = [place for place, obstacles in obstacles_by_place.items() if obstacles.has_v2_data]
    with_shared_urls = [place for place, obstacles in obstacles_by_place.items() if obstacles.has_shared_urls]
    problems = []
    if leftovers or with_shared_urls:
        former = _name_ids(leftovers, "former member") if leftovers else "former members"
        places = _name_places([*leftovers, *with_shared_urls])
        summary = f"The database{places} still lists {former}, which etcd 3.6 would bring back."
        problems.append(Problem("upgrade-leftover-members", "", summary, _REPAIR_MEMBERS))
    if learners:
        summary = (
            f"The database{_name_places(learners)} lacks the promotion of {_name_ids(learners, 'voter')}. "
            "etcd 3.6 may refuse to start with too many learners."
        )
        problems.append(Problem("upgrade-stored-learners", "", summary, _REPAIR_MEMBERS))
    if with_v2_data:
        summary = f"There are v2 keys or requests in the data{_name_places(with_v2_data)}. etcd 3.6 would not start."
        problems.append(Problem("upgrade-v2-data", "", summary, _REMOVE_V2))
    return problems


def _name_places(places: Iterable[str]) -> str:
    names = ", ".join(places)
    return f" of {names}" if names else ""


def _name_ids(ids_by_place: Mapping[str, Set[int]], noun: str) -> str:
    ids = sorted(set[int]().union(*ids_by_place.values()))
    return f"{plural(len(ids), noun)} ({', '.join(f'{member_id:x}' for member_id in ids)})"
