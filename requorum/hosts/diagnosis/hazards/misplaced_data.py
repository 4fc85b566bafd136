"""Data on a host whose data directory is empty. It may be the member's own, and the newest of the cluster."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.problems import REBUILD, Evidence, Problem
from requorum.common.text import name_some, plural
from requorum.common.wording import command, lines, rerun_with
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.advice import advise_edit, advise_stop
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
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.inventory import Inventory
from requorum.run.other_data import Store, has_more_writes
from requorum.run.unknown import UnreachableHost
lazy from requorum.hosts.diagnosis.assessment.origins import is_restored, revision_of

OTHER_VOLUME = (
    "A container gets a new volume if its project or volume is renamed, or if its volume has no name. "
    "But an unused volume may also be another application's, so check whose it is."
)
_SEARCH_TIMED_OUT = f"The search around its data directory did not finish within {SECONDS} s."


@dataclass(frozen=True)
class _OwnCopy:
    """A copy of the data of an empty host's own member."""

    host: str
    nearby: NearbyData


@dataclass(frozen=True)
class _Proposal:
    """The copy that the operator is advised to have put back, with the flags for that."""

    folder: str
    flags: Decisions

    @property
    def remedy(self) -> str:
        """The remedy for every host. Because it is the same, it is printed once."""
        place = f"{self.folder} on {self.flags.survivor}"
        return f"The newest data is in {place}. To have it put back, {rerun_with(self.flags)}."


@dataclass(frozen=True)
class _Explanation:
    summary: str
    remedy: str


def is_empty_host(facts: HostFacts) -> bool:
    """Return whether a host has no member data in its data directory."""
    if facts.api.is_healthy:
        return False
    if not facts.has_data:
        return True
    # An etcd that has started on the emptied directory has created a WAL, but that contains no write.
    return facts.data is not None and facts.data.unwritten


def lists_host(facts: HostFacts, data: DataDir) -> bool:
    """Return whether data may be that of this host's cluster. A WAL without its database may not show the members."""
    if data.db is None and not data.has_bootstrap_entries:
        return data.has_wal
    return any(set(member.peer_urls) & set(facts.conf.peer_urls) for member in data.members)


def is_own_copy(facts: HostFacts, data: DataDir) -> bool:
    """Return whether data may be put in this host's data directory. It may be damaged, but is not another member's."""
    if data.unread:
        return False  # Nothing is known about it.
    if data.busy:
        return False  # Some etcd is writing to it.
    if not lists_host(facts, data):
        return False  # It belongs to another cluster.
    for member in data.members:
        if member.id == data.node_id:
            return bool(set(member.peer_urls) & set(facts.conf.peer_urls))
    # Damaged data may no longer show whose it is. Intact data that does not list its own member cannot start.
    return data.is_damaged


def has_restored_cluster(facts: HostFacts) -> bool:
    """Return whether Requorum has made this member's cluster, by a restore or a salvage."""
    for marker in (facts.marker, facts.restored_by):
        if marker and marker.restore and marker.restore.cluster_id == facts.cluster_id:
            return True
    return False


def outweighs(copy: NearbyData, member: HostFacts) -> bool:
    """Return whether the operator has to choose between a copy with extra writes and the data of a member."""
    if copy.extra is None:
        return False
    if has_restored_cluster(member):
        return False  # The restore has shown what it loses, and the operator has confirmed that.
    status = member.api.status
    store = Store(
        revision_of(member), len(member.known_members), status.raft_index if status else 0, is_restored(member)
    )
    revision = copy.data.revision
    if revision is None:  # Only its WAL shows how far it goes.
        common = 1 if copy.extra.has_diverged else store.revision
        revision = common + copy.extra.count
    return has_more_writes(revision + (copy.data.unapplied_writes or 0), store)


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
    # The count comes from the revisions, which say nothing about it across a bump.
    writes = "writes" if extra.count >= MARGIN else f"up to {plural(extra.count, 'write')}"
    text = f"{subject} has {writes} that no member has"
    if with_keys and extra.keys:
        text += f" (keys: {name_some(extra.keys, total=len(extra.keys) + extra.more_keys)})"
    return f"{text}."


def describe_other_data(facts: HostFacts) -> str:
    """Return what was found on a host without member data, in full sentences; empty if nothing was."""
    sentences = []
    if facts.db_only_revision:
        sentences.append(f"Its database is at revision {facts.db_only_revision}.")
    if facts.machine.nearby_data:
        sentences.append(f"There is etcd data in {', '.join(facts.machine.nearby_data)}.")
    elif facts.machine.nearby_search_timed_out:
        sentences.append(_SEARCH_TIMED_OUT)
    sentences += map(describe_extra_writes, facts.left_behind)
    return " ".join(sentences)


def chosen_copy(inventory: Inventory, survey: Survey) -> str:
    """Return the directory to put back because `--survivor` names its empty host; empty if there is none.

    Only the operator knows that it is not an old copy.
    """
    reached = reached_hosts(survey)
    named = [facts for facts in reached if facts.name == _chosen_host(inventory)]
    if any(facts.api.is_healthy for facts in reached):  # A quorum needs no copy whose writes it has.
        named = [replace(facts, nearby_data=facts.left_behind) for facts in named]
    newest = _newest_own_copy(named)
    return newest.nearby.folder if newest else ""


def has_unverified_copy(facts: HostFacts) -> bool:
    """Return whether a member's data is a copy that was put back and has received nothing since. It may be an old one."""
    if facts.data is None or facts.data.last is None:
        return False
    # Putting a copy back leaves an entry in the data directory that is named after the copy's last index.
    _, last_index = facts.data.last
    return any(entry.startswith(f"{COPY_PREFIX}{last_index}-") for entry in facts.machine.data_entries)


def with_chosen_copy(inventory: Inventory, survey: Survey) -> Survey | None:
    """Return the survey as it will be once the chosen copy is in place; None if no copy is chosen.

    It is None for a damaged copy too. Only a real survey compares such data, and without that it would seem worthless.
    """
    path = chosen_copy(inventory, survey)
    facts = survey.get(_chosen_host(inventory))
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
    path = chosen_copy(inventory, survey)
    if not path:
        return []
    facts = survey[_chosen_host(inventory)]
    if isinstance(facts, HostFacts) and (problems := check_can_be_ended(facts)):
        return problems
    summary = f"{invocation.name('recovery')} first puts {path} back. The rest can be planned only after that."
    remedy = lines("It asks before it does so. Run:", command(invocation.command("recovery")))
    return undecided_hosts(inventory, survey) or [
        Problem("data-not-in-place", _chosen_host(inventory), summary, remedy)
    ]


def find_misplaced_data(
    emptied: Sequence[HostFacts], inventory: Inventory, kept: Sequence[HostFacts], revision: int = 0
) -> list[Problem]:
    """Return the emptied hosts that have something which may be newer than `revision`, unless its loss is accepted.

    That is the highest revision of a database that has its WAL, or 0 if there is none. `kept` are the reached hosts
    whose history is not discarded.
    """
    # If no member has data, the copies are all that is left, so they are reported whatever the flags say.
    if revision and inventory.consent.allows(LossKind.MISPLACED_DATA):
        return []
    bootstrapped = [facts for facts in emptied if not is_empty_host(facts)]
    proposal = _propose_copy(inventory, kept, bootstrapped)
    later_databases = _list_databases_ahead_of_copies(inventory, kept)
    problems = []
    for facts in emptied:
        if inventory.consent.gives_up_unreadable(facts.name) or not _may_have_newer_data(facts, revision):
            continue  # `retired_hosts` still asks about the writes that were read on a lost or replaced host.
        explanation = _explain(facts, revision)
        if later_databases:  # Only a salvage keeps everything, and `no-usable-data` offers that.
            summary = explanation.summary
            if facts.name in later_databases:
                summary += " It goes further than any copy, so putting one back is not enough."
            problems.append(_misplaced_problem(facts, summary, Decisions()))
            continue
        give_up = Decisions(replace=(facts.name,))
        if any(copy.extra and copy.extra.count for copy in facts.left_behind):
            give_up |= flags_for(LossKind.DAMAGED_MEMBER)
        if proposal:
            remedy = proposal.remedy
            lose = "name its host with `--replace`, and add `--accept-loss`"
            flags = proposal.flags
        else:
            remedy = explanation.remedy
            lose = rerun_with(give_up)
            # Operators paste the recommended flags, so those must not give up writes that can still be kept.
            is_needed = facts.left_behind or _may_have_whole_data(facts, revision)
            flags = Decisions() if is_needed else give_up
        abandon = f"To continue without this data, {lose}. Writes that only it has are then lost."
        problem = _misplaced_problem(facts, explanation.summary, flags)
        problems.append(problem.offering(REBUILD | give_up, remedy, abandon))
    return problems


def find_data_ahead_of_quorum(hosts: Iterable[HostFacts], inventory: Inventory, serving: HostFacts) -> list[Problem]:
    """Return those of these hosts without a member that have a copy with writes that the quorum lacks."""
    if inventory.consent.allows(LossKind.MISPLACED_DATA):
        return []
    is_written = serving.api.status is None or serving.api.status.revision > 1
    ahead = []
    for facts in hosts:
        if not facts.left_behind or inventory.consent.gives_up_unreadable(facts.name):
            continue
        # Data with another cluster ID is what a deliberate restore leaves. If it has more writes, it may be the original.
        is_related = any(copy.data.cluster_id in (None, serving.cluster_id) for copy in facts.left_behind)
        if is_related or any(outweighs(copy, serving) for copy in facts.left_behind):
            ahead.append(replace(facts, nearby_data=facts.left_behind))

    proposal = None
    newest = _newest_own_copy(ahead)
    if newest:
        # If the quorum has continued with other writes, either history may be the right one, so no flag is recommended.
        extra = newest.nearby.extra
        has_diverged = is_written and extra and extra.has_diverged
        if not has_diverged:
            proposal = _Proposal(newest.nearby.folder, Decisions(survivor=newest.host))

    abandon = flags_for(LossKind.MISPLACED_DATA, serving.name)
    problems = []
    for facts in ahead:
        explanation = _explain(facts, 0)
        summary = explanation.summary
        remedy = explanation.remedy
        flags = Decisions()
        if proposal:
            remedy = proposal.remedy
            flags = proposal.flags
        elif is_written:
            summary += " The running cluster may have other writes, and only one of the two can be kept."
        problem = _misplaced_problem(facts, summary, flags)
        problems.append(problem.offering(abandon, remedy, f"To give up those writes instead, {rerun_with(abandon)}."))
    return problems


def _misplaced_problem(facts: HostFacts, summary: str, flags: Decisions) -> Problem:
    return Problem("misplaced-data", facts.name, summary, decisions=flags, evidence=Evidence.MISSING_DATA)


def describe_uninspected(
    hosts: Iterable[HostFacts], emptied: Collection[str], inventory: Inventory, revision: int
) -> str:
    """Return which possibly newer data is ignored by the operator's decision; empty if there is none."""
    described = []
    for facts in hosts:
        is_lost = inventory.consent.is_lost(facts.name)
        consent = inventory.consent
        is_given_up = consent.gives_up_unreadable(facts.name) or consent.allows(LossKind.MISPLACED_DATA)
        if facts.left_behind:
            described.append(describe_unused_copies(facts))
        elif is_given_up and facts.name in emptied and _may_have_newer_data(facts, revision):
            described.append(
                f"{facts.name} is {'declared lost' if is_lost else 'not the survivor'}, "
                f"so its data was not inspected. Writes that only it has are lost. {describe_other_data(facts)}"
            )
    return "\n".join(described)


def describe_unused_copies(facts: HostFacts | HostWithoutMember) -> str:
    """Return what a statement of loss says about a host's `left_behind`."""
    extra = " ".join(describe_extra_writes(copy, with_keys=True) for copy in facts.left_behind)
    return f"{facts.name}: {extra} The cluster will not have them. The files are kept."


def _chosen_host(inventory: Inventory) -> str:
    return inventory.consent.survivor_for(LossKind.ORIGINAL_DATA)


def _newest_own_copy(reached: Sequence[HostFacts]) -> _OwnCopy | None:
    """Return the newest of the copies that could be put back on these hosts."""
    copies = []
    for facts in reached:
        if not is_empty_host(facts):
            continue  # A copy never replaces a member's data.
        if facts.marker:
            continue  # A recovery has begun here, and has already chosen the data to keep.
        copies += [_OwnCopy(facts.name, copy) for copy in facts.nearby_data if is_own_copy(facts, copy.data)]
    # A copy without a readable WAL has no term. Ranking by term would put it last, however far its database goes.
    has_terms = all(copy.nearby.data.last for copy in copies)

    def rank(copy: _OwnCopy) -> tuple[int, int, bool, int]:
        data = copy.nearby.data
        term = data.last_term if has_terms else 0
        return term, _last_index(data), not data.is_damaged, data.revision or 0

    return max(copies, key=rank, default=None)


def _last_index(data: DataDir) -> int:
    """Return the last entry that either the WAL or the database has."""
    return max(data.log.last_index if data.log else 0, data.consistent_index or 0)


def _list_databases_ahead_of_copies(inventory: Inventory, reached: Sequence[HostFacts]) -> list[str]:
    """Return the hosts whose database has no WAL and goes beyond the newest copy; none if a member has data."""
    if not all(map(is_empty_host, reached)):
        return []
    hosts = [facts for facts in reached if not inventory.consent.gives_up_unreadable(facts.name)]
    newest = _newest_own_copy(hosts)
    if newest is None:
        return []
    # A change of users, roles or leases raises only the index, so the revision would not show it.
    last_index = _last_index(newest.nearby.data)
    databases = [facts for facts in hosts if facts.db_only_revision and not facts.machine.nearby_data]
    return [facts.name for facts in databases if facts.db_only_index > last_index]


def _propose_copy(
    inventory: Inventory, reached: Sequence[HostFacts], bootstrapped: Sequence[HostFacts]
) -> _Proposal | None:
    """Return the copy that includes every member's data, with the flags that keep it; None if there is none."""
    if _chosen_host(inventory):
        return None  # The operator has already named a survivor.
    hosts = [facts for facts in reached if not inventory.consent.gives_up_unreadable(facts.name)]
    newest = _newest_own_copy(hosts)
    if newest is None:
        return None
    best = newest.nearby.data

    member_data = [facts.data for facts in reached if facts.data and not is_empty_host(facts)]
    rivals = [data for data in member_data if not data.error]
    # No flag puts a copy back on a host that has bootstrapped another cluster, so the proposed one must include those.
    for facts in bootstrapped:
        rivals += [copy.data for copy in (*facts.nearby_data, *facts.left_behind)]
    if not all(_includes(best, data) for data in rivals):
        return None
    if best.is_damaged and member_data and not newest.nearby.extra:
        return None  # The copy would have to be salvaged, and has no write that the members lack.

    # The next run would stop again at whatever else may be newer, so the flags must accept that loss.
    other_copies = []
    for facts in hosts:
        if facts.name != newest.host:
            other_copies += [copy.data for copy in facts.nearby_data]
    includes_copies = all(_includes(best, data) for data in other_copies)
    includes_databases = all(facts.db_only_revision <= (best.revision or 0) for facts in hosts)
    flags = Decisions(survivor=newest.host, accept_loss=not (includes_copies and includes_databases))
    return _Proposal(newest.nearby.folder, flags)


def _includes(copy: DataDir, other: DataDir) -> bool:
    """Return whether a copy goes at least as far as other data. What a damaged copy no longer shows is not compared."""
    if other.error:
        return False  # It is not known how far the other data goes.
    if copy.cluster_id not in (None, other.cluster_id):
        return False  # The positions of different clusters cannot be compared.
    if copy.revision is not None and (other.revision or 0) > copy.revision:
        return False
    if copy.last is None:  # Without its WAL, the copy has an index but no term.
        return _last_index(other) <= _last_index(copy)
    return (other.last or (0, 0)) <= copy.last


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
        return _has_wal_in_default_place(facts)
    # Unless the host has such a database, it is in doubt only because the search has timed out.
    return not _has_uncompared_database(facts, revision)


def _has_wal_in_default_place(facts: HostFacts) -> bool:
    """Return whether it looks as if `wal-dir` was set without moving the WAL."""
    return f"{facts.conf.data_dir}/member/wal" in facts.machine.nearby_data


def _explain(facts: HostFacts, revision: int) -> _Explanation:
    """Return why a host may have newer data, and how to get at it."""
    conf = facts.conf
    if _has_wal_in_default_place(facts):
        summary = f"There is a WAL in {conf.data_dir}/member/wal, but none in {conf.wal_dir}."
        remedy = lines("If it is this member's WAL, let etcd use it.", advise_edit(facts, {"wal-dir": None}))
    elif facts.machine.nearby_data:
        summary = _describe_nearby_data(facts)
        remedy = _advise_on_nearby_data(facts)
    elif _has_uncompared_database(facts, revision):
        summary = f"Its database is at revision {facts.db_only_revision}, but has no WAL."
        remedy = lines(
            f"Find its WAL and put it back into {conf.wal_dir}.",
            "If the WAL is gone for good, this examines whether the database can be salvaged:",
            salvage_command(),
        )
    else:
        summary = f"{_SEARCH_TIMED_OUT} Its data may have been moved there."
        remedy = "Rerun. The second search is faster, because the directories are cached."
    return _Explanation(summary, remedy)


def _describe_nearby_data(facts: HostFacts) -> str:
    data_dir = facts.conf.data_dir
    if not is_empty_host(facts):
        in_place = f"the data in {data_dir} belongs to another history"
    elif facts.has_data:
        in_place = f"the data in {data_dir} was never written to"
    else:
        in_place = f"none in {data_dir}"
    sentences = [f"There is etcd data in {', '.join(facts.machine.nearby_data)}, but {in_place}."]
    sentences += map(describe_extra_writes, facts.left_behind)
    if set(facts.machine.nearby_data) & set(facts.machine.volume_data):
        sentences.append(OTHER_VOLUME)
    return " ".join(sentences)


def _advise_on_nearby_data(facts: HostFacts) -> str:
    if not is_empty_host(facts):  # Requorum puts a copy back only on an empty host.
        move = f"Then move {facts.conf.data_dir}/member aside, and rerun."
        return lines("If you need that data, make room for it.", advise_stop(facts), move)
    if _newest_own_copy([facts]):
        return f"To have it put back, {rerun_with(Decisions(survivor=facts.name))}."
    if any(copy.data.unread for copy in facts.nearby_data):  # It may be intact, so it is not called unusable.
        return "That data could not be fetched. Correct what the error names, then rerun."
    advice = lines("This examines whether a salvage can use that data:", salvage_command())
    databases = [f"{facts.name}:{copy.folder}/snap/db" for copy in facts.nearby_data if copy.data.db]
    if databases:
        restore = invocation.command("plan", restore=databases[0])
        advice = lines(advice, "This examines that data as a snapshot:", command(restore))
    return lines("The member cannot start on that data.", advice)
