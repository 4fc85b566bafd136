"""What the ordinary recovery must know about the revision bump, which `hosts.procedures.bump` decides on. No I/O."""

from collections.abc import Collection, Sequence

from requorum.etcd.storage.membership import quorum_of
from requorum.etcd.versions import capabilities
from requorum.hosts.diagnosis.preflight.requirements import check_sandbox, restore_tool_version
from requorum.hosts.facts.bump import is_swapping
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker, is_learner


def can_bump_in_database(facts: HostFacts) -> bool:
    """Return whether a survivor can be bumped without new IDs. That needs a rehearsed version of etcd, and a sandbox."""
    if check_sandbox(facts, "tries the bump"):
        return False  # The edited database replaces the real one only after an etcd in the sandbox has served it.
    if _may_need_login(facts) and "openssl" in facts.machine.missing:
        return False  # Logging in to that etcd takes openssl.
    return capabilities(facts.machine.etcd_version).bumps_in_database


def _may_need_login(facts: HostFacts) -> bool:
    """Return whether authentication is enabled, or an entry that the database has yet to apply may enable it."""
    data = facts.on_disk
    if data is None or data.db is None:
        return False
    return data.db.auth_enabled or data.may_switch_auth


def has_bump_flags(facts: HostFacts) -> bool:
    """Return whether `snapshot restore` on a host can bump the revision. Otherwise its result is edited."""
    return capabilities(restore_tool_version(facts)).bumps_revision


def can_bump(facts: HostFacts) -> bool:
    """Return whether a survivor has the programs for a bump by either method."""
    return can_bump_in_database(facts) or bool(restore_tool_version(facts))


def find_interrupted_swap(reached: Sequence[HostFacts], bootstrapped: Collection[str]) -> HostFacts | None:
    """Return the survivor whose data is in the middle of a bump's swap.

    Return None if another host shows that the cluster has continued without it. The ordinary rules then apply.
    An empty cluster that one of the hosts in `bootstrapped` has started meanwhile shows nothing.
    """
    survivor = next((facts for facts in reached if is_swapping(facts, is_discarded=facts.name in bootstrapped)), None)
    if survivor is None or survivor.marker is None:
        return None
    for facts in reached:
        if facts.api.is_healthy and facts.name not in bootstrapped:
            return None  # Finishing the swap would start a second cluster beside this quorum.
        for marker in (facts.marker, facts.forced_by, facts.restored_by):
            if marker is not None and marker.recovery > survivor.marker.recovery:
                return None  # A later recovery has replaced the one that began the swap.
    return survivor


def find_absent_quorum(members: Sequence[str], hosts: Sequence[str], reached: Collection[str]) -> list[str]:
    """Return the unreached hosts if they are enough for a quorum of the old members, given as in `Marker.members`."""
    away = [name for name in hosts if name not in reached]
    voters = sum(not is_learner(line) for line in members)
    # Each host counts as a voter if the marker lists none, or lists more voters than there are hosts.
    if voters == 0 or voters > len(hosts):
        voters = len(hosts)
    return away if len(away) >= quorum_of(voters) else []


def describe_second_cluster(marker: Marker, hosts: Sequence[str], reached: Collection[str]) -> str:
    """Return the warning that the unreached hosts can form the old quorum; empty if they cannot.

    A forced survivor tells them that they were removed, and they exit. A cluster with a new ID ignores them.
    """
    away = ", ".join(find_absent_quorum(marker.members, hosts, reached))
    advice = "Keep etcd stopped there, or move its data aside, before they return."
    if away and (marker.bump or marker.restore):
        return f"{away} will form a second, writable cluster if they start with their old data. {advice}"
    if away and marker.forces:
        return (
            f"{away} may return with their old data. Their etcd then exits as soon as it reaches {marker.survivor}. "
            "If it cannot reach that host, they form a second, writable cluster."
        )
    return ""
