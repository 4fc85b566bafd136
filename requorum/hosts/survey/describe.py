"""Reduce the facts of a survey to the text and the typed values that the journal and the report use. No I/O."""

from collections.abc import Collection, Iterable, Mapping, Sequence

from requorum.audit.journal.records import DataState, MemberState, StoreMeasured
from requorum.common.times import journal_time
from requorum.hosts.diagnosis.assessment.histories import has_history, is_damaged
from requorum.hosts.diagnosis.lineage import removals
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.restores import find_restored_cluster
from requorum.hosts.facts.client_host import AnyFacts, ClientHostFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.restore import started_hosts
from requorum.hosts.facts.without_member import EMPTIED, EmptiedHost, HostWithoutMember
from requorum.hosts.launchers.facts.observed import describe_origins, launcher_of
from requorum.offline.logs.contact import find_leader_loss
from requorum.run.unknown import UnreachableHost


def describe_host(facts: AnyFacts | UnreachableHost) -> tuple[tuple[str, str], ...]:
    if isinstance(facts, EmptiedHost):
        return (("etcd", f"The host {EMPTIED}."), ("settings", facts.reason))
    if isinstance(facts, HostWithoutMember):
        return (("etcd", f"no member identified: {facts.reason}"), ("next", facts.advice))
    if isinstance(facts, UnreachableHost):
        return (("unreachable", facts.reason), ("next", facts.advice))
    shared = [client.summary for client in facts.clients.values()]
    if (lock := facts.lock).run:
        shared.append(("lock", f"{lock.description}; it {'is running' if lock.alive else 'has ended'}"))
    if isinstance(facts, ClientHostFacts):
        return (("etcd", "none (client-only host)"), ("host name", facts.machine.hostname), *shared)
    rows = [
        ("etcd", f"{facts.conf.name}, version {facts.machine.etcd_version or 'unknown'}, {facts.unit.state}"),
        ("runs as", f"{facts.advisor.name}: {facts.advisor.evidence(facts)}"),
        ("host name", facts.machine.hostname),
        ("health", "serves linearizable reads" if facts.api.is_healthy else "does not serve linearizable reads"),
        ("data", f"{facts.conf.data_dir}, {facts.machine.data_used} bytes used, {facts.machine.data_free} free"),
    ]
    if origins := describe_origins(facts.conf):
        rows.append(("settings from", origins))
    if facts.api.members:
        rows.append(("member list", ", ".join(f"{m.hex_id} {m.name}" for m in facts.api.members.members)))
    rows += [("endpoint health", line) for line in facts.api.health]
    rows += [("cluster-health (v2)", line) for line in facts.v2.health]
    rows.append(("v2 API", _describe_v2(facts)))
    if facts.data is not None:
        rows.append(("on disk", facts.data.error or facts.data.description))
    rows += shared
    rows += [("unknown", f"{fact}: {reason}") for fact, reason in facts.unknown.items()]
    if facts.forced_by:
        recovery, unseen = facts.forced_by.recovery, ", ".join(facts.forced_by.unseen)
        if _is_force_pending(facts):
            rows.append(("to be forced", f"by recovery {recovery}, which has not reached that step"))
        elif unseen:
            rows.append(("was forced", f"by recovery {recovery}; unreachable then and not restarted since: {unseen}"))
        else:
            rows.append(("was forced", f"by recovery {recovery}; some hosts that it removed have not rejoined"))
    if facts.marker:
        rows.append(("marker", f"recovery {facts.marker.recovery}, started by {facts.marker.operator}"))
    return tuple(rows)


def describe_commands(hosts: Iterable[HostFacts | UnreachableHost]) -> list[tuple[str, str]]:
    """Return the commands of the hosts' launchers, as pairs of label and text."""
    names_by_commands: dict[str, list[str]] = {}
    for facts in hosts:
        if isinstance(facts, EmptiedHost):
            names_by_commands.setdefault(f"  {facts.stop_command}\n  {facts.start_command}", []).append(facts.name)
        elif not isinstance(facts, UnreachableHost) and (launcher := launcher_of(facts.conf)):
            names_by_commands.setdefault(f"  {launcher.stop}\n  {launcher.start}", []).append(facts.name)
    return [
        ("Commands", f"To stop and start etcd on {', '.join(names)}, Requorum runs:\n{commands}")
        for commands, names in names_by_commands.items()
    ]


def _is_force_pending(facts: HostFacts) -> bool:
    """Return whether the forced start, which is recorded beforehand, is still to come: no member has been removed."""
    before = facts.forced_by.member_ids - removals(facts) if facts.forced_by else frozenset()
    if facts.api.members:
        now = {member.id for member in facts.api.members.members}
    else:
        now = {member.id for member in facts.data.eventual_members} if facts.data and not facts.data.error else set()
    return len(before) > 1 and before <= now and not facts.forced


def _describe_v2(facts: HostFacts) -> str:
    if facts.v2.served:
        return "; ".join(("served", *(facts.v2.differences(facts.api.members))))
    if not facts.enables_v2:
        return f"disabled (from etcd 3.4 on, it needs {facts.conf.spell('enable-v2')})"
    if "v2" in facts.unknown:
        return "enabled; its state is unknown"
    if facts.v2.there and not facts.v2.supports_v2:
        return "enabled, but the etcdctl on this host does not support it; install the etcdctl of this etcd release"
    if facts.v2.asked:
        return f"enabled, but not responding: {facts.v2.error}"
    return "enabled; not queried, because no member is running here"


def member_state(facts: AnyFacts | UnreachableHost) -> MemberState:
    if isinstance(facts, UnreachableHost) and not isinstance(facts, HostWithoutMember):
        return "unreachable"
    if not isinstance(facts, HostFacts):
        return "stopped" if isinstance(facts, EmptiedHost) else "unknown"
    if facts.api.is_healthy:  # even if the process was forced: the report concludes from this that there is a quorum
        return "serving"
    if facts.forced:
        return "forced"
    if facts.processes:
        return "not-serving"
    return "fenced" if facts.fenced else "stopped"


def data_state(facts: AnyFacts | UnreachableHost, other_histories: Collection[str]) -> DataState:
    if facts.name in other_histories:
        return "other-history"
    if isinstance(facts, EmptiedHost):
        return "gone"
    if not isinstance(facts, HostFacts) or facts.api.is_healthy:
        return ""
    if facts.machine.data_hidden:
        return "hidden"
    if facts.data and (facts.data.unread or facts.data.busy):
        return ""
    if is_damaged(facts) or facts.db_only_revision:
        return "damaged"
    return "intact" if has_history(facts) else "gone"


def describe_store(reached: Mapping[str, HostFacts], survivor: str) -> StoreMeasured | None:
    """Return the revision of the survivor, or else of the newest data. Counting its keys would delay the recovery."""
    stores = []
    for name, facts in reached.items():
        revision = facts.api.status.revision if facts.api.status else facts.data and facts.data.revision
        if revision:
            stores.append(StoreMeasured("before", name, revision))
    return max(stores, key=lambda store: (store.host == survivor, store.revision), default=None)


def leader_lost_at(hosts: Iterable[HostFacts]) -> str:
    """Return when the last of these members lost its leader; empty if no service log shows that."""
    losses = (find_leader_loss(facts.contact) for facts in hosts if facts.data)
    times = [at for at in losses if at is not None]
    return journal_time(max(times)) if times else ""


def has_restore_started(reached: Sequence[HostFacts]) -> bool:
    """Return whether a restore that has left recovery markers has passed its point of no return."""
    recoveries = {facts.marker.recovery for facts in reached if facts.marker and facts.marker.restore}
    cluster = find_restored_cluster(reached)
    return bool(started_hosts(reached)) or (cluster is not None and cluster.marker.recovery in recoveries)


def is_past_no_return(survivor: HostFacts | None, reached: Sequence[HostFacts] = ()) -> bool | None:
    """Return whether the member list differs from the one in the recovery marker; None if either is unknown.

    In a restore, return whether any of the `reached` hosts shows that the restored cluster was started.
    """
    if any(facts.marker and facts.marker.restore for facts in reached):
        return has_restore_started(reached)
    if survivor is None or survivor.marker is None or not survivor.marker.members:
        return None
    current = member_lines(survivor)
    return current != survivor.marker.members if current else None
