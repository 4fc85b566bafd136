"""Data on a host whose data directory is empty. It may be the member's own, and the newest of the cluster."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.problems import REBUILD, Evidence, Problem
from requorum.common.text import plural
from requorum.common.wording import lines, rerun_with, set_lost
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.hazards.deleted_data import check_can_be_ended
from requorum.hosts.diagnosis.unreachable import (
    Survey,
    addresses_of_host,
    is_declared_lost,
    reached_hosts,
    unreachable_host_problem,
)
from requorum.hosts.diagnosis.wording import salvage_command
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import SECONDS, NearbyData
from requorum.hosts.facts.machine.system import COPY_PREFIX
from requorum.inventory import Inventory
from requorum.run.unknown import UnreachableHost

OTHER_VOLUME = (
    "A container gets a new volume if its project or volume is renamed, or if its volume has no name. "
    "But an unused volume may also be another application's, so check whose it is."
)
_SEARCH_TIMED_OUT = f"The search around its data directory did not finish within {SECONDS} s."


def is_empty_host(facts: HostFacts) -> bool:
    return not facts.api.is_healthy and (not facts.has_data or (facts.data is not None and facts.data.unwritten))


def lists_host(facts: HostFacts, data: DataDir) -> bool:
    """Return whether data may be that of this host's cluster. A WAL without its database may not show the members."""
    if data.db is None and not data.has_bootstrap_entries:
        return data.has_wal
    return any(set(member.peer_urls) & set(facts.conf.peer_urls) for member in data.members)


def is_own_copy(facts: HostFacts, data: DataDir) -> bool:
    """Return whether data may be put in this host's data directory. It may be damaged, but is not another member's."""
    if data.unread or data.busy or not lists_host(facts, data):
        return False
    owners = [member for member in data.members if member.id == data.node_id]
    if not owners:
        return data.is_damaged
    return bool(set(owners[0].peer_urls) & set(facts.conf.peer_urls))


def describe_extra_writes(copy: NearbyData, *, with_keys: bool = False) -> str:
    """Return a sentence about the writes that only a nearby copy has; empty if it has none."""
    extra = copy.extra
    if extra is None:
        return ""
    if not extra.count:
        return f"The data in {copy.folder} could not be read, and may have writes that no member has."
    if copy.data.db is None:
        subject = f"The database in {copy.folder} is unreadable, but its WAL"
    else:
        subject = f"{copy.folder} (revision {copy.data.revision})"
    text = f"{subject} has up to {plural(extra.count, 'write')} that no member has"
    if with_keys and extra.keys:
        more = f" and {extra.more_keys} more" if extra.more_keys else ""
        text += f" (keys: {', '.join(extra.keys)}{more})"
    return f"{text}."


def describe_other_data(facts: HostFacts) -> str:
    """Return what was found on a host without member data, in full sentences; empty if nothing was."""
    found = [f"Its database is at revision {facts.db_only_revision}."] if facts.db_only_revision else []
    if facts.machine.nearby_data:
        found.append(f"There is etcd data in {', '.join(facts.machine.nearby_data)}.")
    elif facts.machine.nearby_search_timed_out:
        found.append(_SEARCH_TIMED_OUT)
    return " ".join([*found, *map(describe_extra_writes, facts.left_behind)])


def chosen_copy(inventory: Inventory, survey: Survey) -> str:
    """Return the directory to put back because `--survivor` names its empty host; empty if there is none.

    Only the operator knows that it is not an old copy.
    """
    reached = reached_hosts(survey)
    named = [facts for facts in reached if facts.name == _chosen_host(inventory)]
    if any(facts.api.is_healthy for facts in reached):  # A quorum needs no copy whose writes it has.
        named = [replace(facts, nearby_data=facts.left_behind) for facts in named]
    return next((path for _, path, _ in _own_copies(named)), "")


def has_unverified_copy(facts: HostFacts) -> bool:
    """Return whether a member's data is a copy that was put back and has received nothing since. It may be an old one."""
    last = facts.data.last if facts.data else None
    return last is not None and any(one.startswith(f"{COPY_PREFIX}{last[1]}-") for one in facts.machine.data_entries)


def with_chosen_copy(inventory: Inventory, survey: Survey) -> Survey | None:
    """Return the survey as it will be once the chosen copy is in place; None if no copy is chosen.

    It is None for a damaged copy too. Only a real survey compares such data, and without that it would seem worthless.
    """
    path, facts = chosen_copy(inventory, survey), survey.get(_chosen_host(inventory))
    if not path or not isinstance(facts, HostFacts):
        return None
    data = next(copy.data for copy in facts.nearby_data if copy.folder == path)
    if data.is_damaged:
        return None
    machine = replace(facts.machine, data_has_wal=True)
    return {**survey, facts.name: replace(facts, data=data, nearby_data=(), left_behind=(), machine=machine)}


def undecided_hosts(inventory: Inventory, survey: Survey) -> list[Problem]:
    """Return the hosts that are neither inspected nor declared lost. They may have newer data, or be serving."""
    return [
        unreachable_host_problem(facts, addresses_of_host(name, inventory, survey), survey)
        for name, facts in survey.items()
        if isinstance(facts, UnreachableHost) and not is_declared_lost(name, inventory, survey)
    ]


def find_pending_copy(inventory: Inventory, survey: Survey) -> list[Problem]:
    """Return why there is no verdict while the chosen copy is not in place."""
    if not (path := chosen_copy(inventory, survey)):
        return []
    facts = survey[_chosen_host(inventory)]
    if isinstance(facts, HostFacts) and (problems := check_can_be_ended(facts)):
        return problems
    summary = f"{invocation.name('recovery')} first puts {path} back. The rest can be planned only after that."
    return undecided_hosts(inventory, survey) or [Problem("data-not-in-place", _chosen_host(inventory), summary)]


def find_misplaced_data(
    emptied: Sequence[HostFacts], inventory: Inventory, kept: Sequence[HostFacts], revision: int = 0
) -> list[Problem]:
    """Return the emptied hosts that have something which may be newer than `revision`, unless its loss is accepted.

    That is the highest revision of a database that has its WAL, or 0 if there is none. `kept` are the reached hosts
    whose history is not discarded.
    """
    if revision and inventory.consent.allows(LossKind.MISPLACED_DATA):
        return []
    problems = []
    bootstrapped = [facts for facts in emptied if not is_empty_host(facts)]
    path, keep = _propose_copy(inventory, kept, bootstrapped)
    for facts in emptied:
        if not inventory.consent.is_lost(facts.name) and _may_have_newer_data(facts, revision):
            summary, remedy = _explain(facts, revision)
            lose = "name its host with `--lost`" if keep else set_lost(facts.name)
            if keep:  # All hosts share this remedy, so that it is printed once.
                remedy = f"The newest data is in {path} on {keep.survivor}. To have it put back, {rerun_with(keep)}."
            abandon = f"To continue without this data, {lose}. Writes that only it has are then lost."
            is_needed = facts.left_behind or _may_have_whole_data(facts, revision)
            decision = keep or Decisions(lost=() if is_needed else (facts.name,))
            problem = Problem("misplaced-data", facts.name, summary, decisions=decision, evidence=Evidence.MISSING_DATA)
            problems.append(problem.offering(REBUILD | Decisions(lost=(facts.name,)), remedy, abandon))
    return problems


def find_data_ahead_of_quorum(hosts: Iterable[HostFacts], inventory: Inventory, serving: HostFacts) -> list[Problem]:
    """Return those of these hosts without a member that have a copy of this cluster's data with writes that its quorum lacks.

    If the quorum has continued with other entries, either history may be the right one, so no flag is recommended.
    """
    if inventory.consent.allows(LossKind.MISPLACED_DATA):
        return []
    is_written = serving.api.status is None or serving.api.status.revision > 1
    problems = []
    ahead = []
    for facts in hosts:
        is_related = any(copy.data.cluster_id in (None, serving.cluster_id) for copy in facts.left_behind)
        is_undecided = facts.left_behind and not inventory.consent.is_lost(facts.name)
        if is_undecided and (is_related or not is_written):
            ahead.append(replace(facts, nearby_data=facts.left_behind))
    keep = Decisions()
    if copies := _own_copies(ahead):
        name, path, _ = copies[0]
        newest = next(
            copy for facts in ahead for copy in facts.left_behind if (facts.name, copy.folder) == (name, path)
        )
        if not (is_written and newest.extra and newest.extra.has_diverged):
            keep = Decisions(survivor=name)
    abandon = flags_for(LossKind.MISPLACED_DATA, serving.name)
    for facts in ahead:
        summary, remedy = _explain(facts, 0)
        if keep:
            remedy = f"The newest data is in {path} on {keep.survivor}. To have it put back, {rerun_with(keep)}."
        elif is_written:
            summary += " The running cluster may have other writes, and only one of the two can be kept."
        problem = Problem("misplaced-data", facts.name, summary, decisions=keep, evidence=Evidence.MISSING_DATA)
        problems.append(problem.offering(abandon, remedy, f"To give up those writes instead, {rerun_with(abandon)}."))
    return problems


def describe_uninspected(
    hosts: Iterable[HostFacts], emptied: Collection[str], inventory: Inventory, revision: int
) -> str:
    """Return which possibly newer data is ignored by the operator's decision; empty if there is none."""
    described = []
    for facts in hosts:
        is_lost = inventory.consent.is_lost(facts.name)
        is_given_up = is_lost or inventory.consent.allows(LossKind.MISPLACED_DATA)
        if facts.left_behind:
            described.append(describe_unused_copies(facts))
        elif is_given_up and facts.name in emptied and _may_have_newer_data(facts, revision):
            described.append(
                f"{facts.name} is {'declared lost' if is_lost else 'not the survivor'}, "
                f"so its data was not inspected. Writes that only it has are lost. {describe_other_data(facts)}"
            )
    return "\n".join(described)


def describe_unused_copies(facts: HostFacts) -> str:
    """Return what a statement of loss says about a host's `left_behind`."""
    extra = " ".join(describe_extra_writes(copy, with_keys=True) for copy in facts.left_behind)
    return f"{facts.name}: {extra} The cluster will not have them. The files are kept."


def _chosen_host(inventory: Inventory) -> str:
    return inventory.consent.survivor_for(LossKind.ORIGINAL_DATA)


def _own_copies(reached: Sequence[HostFacts]) -> list[tuple[str, str, DataDir]]:
    """Return the host, path and data of each copy of an empty host's own member, newest first."""
    found = [
        (facts.name, copy.folder, copy.data)
        for facts in reached
        for copy in facts.nearby_data
        if is_empty_host(facts) and not facts.marker and is_own_copy(facts, copy.data)
    ]
    has_terms = all(data.last for _, _, data in found)

    def rank(copy: tuple[str, str, DataDir]) -> tuple[int, int, bool, int]:
        data = copy[2]
        return data.last_term if has_terms else 0, _last_index(data), not data.is_damaged, data.revision or 0

    return sorted(found, key=rank, reverse=True)


def _last_index(data: DataDir) -> int:
    """Return the last entry that either the WAL or the database has."""
    return max(data.log.last_index if data.log else 0, data.consistent_index or 0)


def _propose_copy(
    inventory: Inventory, reached: Sequence[HostFacts], bootstrapped: Sequence[HostFacts]
) -> tuple[str, Decisions]:
    """Return the copy that is ahead of every member's data, with the flags that keep it. Both are empty if there is none.

    No flag puts a copy back on a host that has `bootstrapped` another cluster, so the proposed one must include those.
    """
    hosts = [facts for facts in reached if not inventory.consent.is_lost(facts.name)]
    if _chosen_host(inventory) or not (copies := _own_copies(hosts)):
        return "", Decisions()
    name, path, best = copies[0]

    def is_included(data: DataDir) -> bool:
        if data.error or best.cluster_id not in (None, data.cluster_id):
            return False
        is_earlier = (data.last or (0, 0)) <= best.last if best.last else _last_index(data) <= _last_index(best)
        return is_earlier and (best.revision is None or (data.revision or 0) <= best.revision)

    rivals = [f.data for f in reached if f.data and not f.data.error and not is_empty_host(f)]
    rivals += [copy.data for facts in bootstrapped for copy in (*facts.nearby_data, *facts.left_behind)]
    if not all(map(is_included, rivals)):
        return "", Decisions()
    newest = [copy for facts in hosts if facts.name == name for copy in facts.nearby_data if copy.folder == path]
    has_member_data = any(facts.data and not is_empty_host(facts) for facts in reached)
    if best.is_damaged and has_member_data and not newest[0].extra:  # A salvage would gain nothing.
        return "", Decisions()
    rest = [copy.data for facts in hosts if facts.name != name for copy in facts.nearby_data]
    has_all = all(map(is_included, rest)) and all(f.db_only_revision <= (best.revision or 0) for f in hosts)
    return path, Decisions(survivor=name, accept_loss=not has_all)


def _may_have_newer_data(facts: HostFacts, revision: int) -> bool:
    """Return whether an empty host may have data beyond `revision`."""
    machine = facts.machine
    return bool(machine.nearby_data) or _has_uncompared_database(facts, revision) or machine.nearby_search_timed_out


def _has_uncompared_database(facts: HostFacts, revision: int) -> bool:
    """Return whether a host has a database without a WAL. If a member has data, `excess` has compared the two."""
    return bool(facts.db_only_revision) and not revision


def _may_have_whole_data(facts: HostFacts, revision: int) -> bool:
    """Return whether a corrected setting or another search may find the member's data, so that nothing need be lost."""
    if facts.machine.nearby_data:
        return f"{facts.conf.data_dir}/member/wal" in facts.machine.nearby_data
    return not _has_uncompared_database(facts, revision)


def _explain(facts: HostFacts, revision: int) -> tuple[str, str]:
    conf = facts.conf
    if f"{conf.data_dir}/member/wal" in facts.machine.nearby_data:
        summary = f"There is a WAL in {conf.data_dir}/member/wal, but none in {conf.wal_dir}."
        return summary, f"If it is this member's WAL, correct {conf.locate('wal-dir')}."
    if facts.machine.nearby_data:
        in_place = "the data in {} was never written to" if facts.has_data else "none in {}"
        if not is_empty_host(facts):
            in_place = "the data in {} belongs to another history"
        summary = f"There is etcd data in {', '.join(facts.machine.nearby_data)}, but {in_place.format(conf.data_dir)}."
        summary = " ".join([summary, *map(describe_extra_writes, facts.left_behind)])
        if set(facts.machine.nearby_data) & set(facts.machine.volume_data):
            summary += f" {OTHER_VOLUME}"
        if not is_empty_host(facts):
            return (
                summary,
                "If you need that data, stop etcd there, move the present `member` directory aside, and rerun.",
            )
        if _own_copies([facts]):
            return summary, f"To have it put back, {rerun_with(Decisions(survivor=facts.name))}."
        if any(copy.data.unread for copy in facts.nearby_data):
            return summary, "That data could not be fetched. Check the connection and the disk (dmesg), then rerun."
        return summary, lines("The member cannot start on that data. If you need it, salvage it:", salvage_command())
    if not _has_uncompared_database(facts, revision):
        return (
            f"{_SEARCH_TIMED_OUT} Its data may have been moved there.",
            "Rerun. The second search is faster, because the directories are cached.",
        )
    summary = f"Its database is at revision {facts.db_only_revision}, but has no WAL."
    return summary, lines(
        f"Find its WAL and put it back into {facts.conf.wal_dir}.",
        "If the WAL is gone for good and you need this database, salvage it:",
        salvage_command(),
    )
