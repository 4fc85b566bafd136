"""Data that no member uses, on a host that the operator gives up. It may be the newest of the cluster.

Invariant: `--lost` and `--replace` alone drop no write that the survey has read, wherever on the host it is.
"""

from collections.abc import Collection
from dataclasses import replace

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import command, lines, rerun_with
from requorum.hosts.diagnosis.assessment.excess import CODE
from requorum.hosts.diagnosis.assessment.histories import has_history
from requorum.hosts.diagnosis.hazards.misplaced_data import describe_extra_writes, is_empty_host
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.diagnosis.wording import restore_command
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import NearbyData
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.inventory import Inventory

_SALVAGED = "salvaged.db"


def list_leftovers(survey: Survey, restored_revision: int = 0) -> list[HostWithoutMember]:
    """Return the hosts whose data has writes that neither the members nor a snapshot at this revision have."""
    hosts = []
    for facts in survey.values():
        if not isinstance(facts, HostWithoutMember):
            continue
        copies = tuple(copy for copy in facts.left_behind if not _ends_by(copy, restored_revision))
        if copies:
            hosts.append(replace(facts, left_behind=copies))
    return hosts


def list_newer_copies(host: HostFacts | HostWithoutMember, survey: Survey) -> list[NearbyData]:
    """Return a host's readable copies that may be of this cluster and have writes that the members lack."""
    clusters = {facts.cluster_id for facts in reached_hosts(survey) if has_history(facts)}
    counted = [copy for copy in host.left_behind if copy.extra and copy.extra.count]
    return [copy for copy in counted if not clusters or copy.data.cluster_id in (None, *clusters)]


def find_retired_hosts_ahead(
    inventory: Inventory, survey: Survey, *, final_revision: int | None, discarded: Collection[str] = ()
) -> list[Problem]:
    """Return the choice between a salvage and the loss of the writes that only such hosts have.

    Args:
        final_revision: The members' revision, if nothing can have been committed without them. A copy that has not gone
            beyond it has only writes that no client saw succeed.
        discarded: The hosts whose data directory has another history, such as that of a cluster which they bootstrapped.
    """
    has_begun = any(facts.marker for facts in reached_hosts(survey))
    if inventory.consent.allows(LossKind.DAMAGED_MEMBER, is_remembered=has_begun):
        return []
    given_up = [facts for facts in reached_hosts(survey) if inventory.consent.gives_up_unreadable(facts.name)]
    # Beside a member's own data, a copy is what an earlier repair has left.
    hosts: list[HostFacts | HostWithoutMember] = [*list_leftovers(survey)]
    hosts += [facts for facts in given_up if is_empty_host(facts) or facts.name in discarded]
    problems = []
    for host in hosts:
        for copy in list_newer_copies(host, survey):
            if final_revision is None or (copy.data.revision or 0) > final_revision:
                problems.append(_ask_about_copy(host.name, copy))
    return problems


def _ends_by(copy: NearbyData, revision: int) -> bool:
    data = copy.data
    return data.revision is not None and data.revision + (data.unapplied_writes or 0) <= revision


def _ask_about_copy(host: str, copy: NearbyData) -> Problem:
    """No flag is recommended, because a pasted command must not give up writes that can still be kept."""
    summary = f"Its member will be removed, but its data still counts. {describe_extra_writes(copy, with_keys=True)}"
    if copy.extra and copy.extra.has_diverged:
        summary += " The members have other writes, so only one of the two histories can be kept."
    give_up = flags_for(LossKind.DAMAGED_MEMBER)
    remedy = lines(
        f"To keep those writes, copy {copy.folder} from {host} to this machine as COPY. Then salvage and restore it:",
        # One member's WAL cannot show that no write is missing. The restore compares the result with every host.
        command(invocation.subcommand(f"salvage COPY -o {_SALVAGED} {flags_for(LossKind.REBUILD)}")),
        restore_command(_SALVAGED),
        f"To continue without them, {rerun_with(give_up)}. The files stay on that host.",
    )
    return Problem(CODE, host, summary, remedy, evidence=Evidence.MISSING_DATA)
