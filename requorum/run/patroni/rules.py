"""Decide whether Patroni can be left to elect its leader after a recovery. No I/O.

Patroni promotes the node that the leader key names without comparing it with the others, and then rewinds those. Without
that key it elects the node with the highest WAL position, but only among those that respond. So removing the key is safe
only if the node that was the primary last takes part.

It is also safe only if some node takes the lock afterwards, since only the leader writes `config` again. In a paused
cluster only a running primary does, and `patronictl resume` fails without `config`.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.wording import AfterLoss, Lasting, command, lines, rerun_with
from requorum.etcd.storage.patroni import STALE_KEYS, PatroniCluster
from requorum.run.patroni.facts import NodeState
from requorum.run.patroni.plan import PatroniPlan

_ACCEPT = flags_for(LossKind.FAILOVER)
_BY_HAND = (
    "Stop Patroni on every node except the one that was the primary last, or the best that is left. "
    f"Then {rerun_with(_ACCEPT)}."
)
_RESTORE_CONFIG = lines(
    "If `patronictl show-config` prints no settings, send them from PostgreSQL's data directory to a node's REST API:",
    command("curl -X PUT -d @patroni.dynamic.json http://NODE:8008/config"),
)


def make_plan(clusters: tuple[PatroniCluster, ...], decisions: Decisions) -> PatroniPlan:
    notices = [("Patroni", describe_removal(clusters))] if clusters else []
    if Consent(decisions).allows(LossKind.FAILOVER):
        kept = "" if clusters else " Its keys are not removed, and may name a former primary as the leader."
        warning = f"Patroni may promote a node that lacks transactions, as `--accept-failover` allows.{kept}"
        notices.append(("Warning", warning))
    return PatroniPlan(clusters, tuple(notices), tuple(list_tasks(clusters, decisions)))


def describe_removal(clusters: Sequence[PatroniCluster]) -> str:
    labels = ", ".join(cluster.label for cluster in clusters)
    exceptions = [
        f"{cluster.label} keeps {' and '.join(cluster.kept)}, because a paused cluster without a primary holds no election."
        for cluster in clusters
        if cluster.kept
    ]
    election = ["Patroni will elect the node with the most data, which writes them again."]
    return lines(
        f"{labels}. These keys may be outdated, and will be removed before etcd serves: {', '.join(STALE_KEYS)}.",
        *(election if len(exceptions) < len(clusters) else []),
        *exceptions,
    )


def list_tasks(clusters: Sequence[PatroniCluster], decisions: Decisions) -> list[str]:
    tasks: list[str] = [
        AfterLoss(
            f"Patroni's cluster {cluster.label} is paused, and its settings may be outdated. "
            "Check them with `patronictl show-config` before you run `patronictl resume`."
        )
        for cluster in clusters
        if "config" in cluster.kept
    ]
    check = lines(
        "Check that `patronictl list` shows the right leader. If it shows none, restart Patroni on that node, or run "
        "`patronictl failover --candidate NODE`. Then start Patroni where you have stopped it.",
        _RESTORE_CONFIG,
    )
    return [*tasks, Lasting(check)] if Consent(decisions).allows(LossKind.FAILOVER) else tasks


def choose_kept_keys(cluster: PatroniCluster, states: Mapping[str, NodeState]) -> PatroniCluster:
    """Return the cluster with the keys that it needs because it is paused and has no primary.

    `leader` stays if it names the present standby leader. `config` stays unless it would end the pause, or turn a
    standby cluster into one that accepts writes. If no node has answered, the recovered settings decide.
    """
    answers = _find_answers(cluster, states)
    if answers and not _is_election_paused(answers):
        return cluster
    leaders = [name for name, node in answers.items() if node.is_standby_leader]
    kept = []
    if leaders == [cluster.leader]:
        kept.append("leader")
    is_same_kind = cluster.is_standby or not leaders
    if cluster.is_paused and is_same_kind:
        kept.append("config")
    return replace(cluster, kept=tuple(kept))


def _find_answers(cluster: PatroniCluster, states: Mapping[str, NodeState]) -> dict[str, NodeState]:
    return {name: states[url] for name, url in cluster.nodes.items() if url in states}


def _is_election_paused(answers: Mapping[str, NodeState]) -> bool:
    return any(node.is_paused for node in answers.values()) and not any(node.is_primary for node in answers.values())


def check_election(
    cluster: PatroniCluster, states: Mapping[str, NodeState], asker: str, *, is_preliminary: bool = False
) -> list[Problem]:
    """Return problems unless the node with the latest transactions would lead. `asker` has read the states, by URL.

    While a replica can read an old leader key, it may report that leader's timeline from a cache instead of its own.
    A preliminary check therefore does not compare the replicas' timelines, and must be repeated once etcd is stopped.
    """
    answers = _find_answers(cluster, states)
    running = {name: node for name, node in answers.items() if node.position}
    problems = [
        Problem(
            "patroni-no-leader", "", f"Patroni's cluster {cluster.label} would elect no leader. {why}", remedy, _ACCEPT
        )
        for why, remedy in _find_obstacles(cluster, answers)
    ]
    if not (reason := _describe_risk(cluster, running, is_preliminary)):
        return problems
    nodes = (
        f"{name!r}: timeline {state.timeline}, WAL position {state.position >> 32:X}/{state.position & 0xFFFFFFFF:X}."
        if (state := running.get(name))
        else f"{name!r}: {'PostgreSQL is not running' if url in states else f'no answer to {asker}'}."
        for name, url in sorted(cluster.nodes.items())
    )
    summary = lines(f"Patroni's cluster {cluster.label} may promote a node that lacks transactions. {reason}", *nodes)
    return [Problem("patroni-election-unsafe", "", summary, _BY_HAND, _ACCEPT), *problems]


def _find_obstacles(cluster: PatroniCluster, answers: Mapping[str, NodeState]) -> Iterator[tuple[str, str]]:
    """Yield each reason why no node would take the lock, with its remedy."""
    afterwards = f"To recover etcd first, {rerun_with(_ACCEPT)}. Afterwards:"
    if _is_election_paused(answers) and "config" not in cluster.kept:
        yield (
            "It is paused and has no running primary. The recovered data is not known to have its present settings, "
            "and `patronictl resume` fails without them.",
            lines(afterwards, _RESTORE_CONFIG, "Then run `patronictl resume` when the pause may end."),
        )
    running = [node for node in answers.values() if node.position]
    if cluster.system_id and running and all(node.system_id not in ("", cluster.system_id) for node in running):
        yield (
            "Its key `initialize` has another system identifier than its nodes, as after a major upgrade. "
            "Patroni exits when it reads that, unless it is paused.",
            lines(afterwards, "Set that key to the identifier that pg_controldata prints, and start Patroni."),
        )
    if not running or any(node.is_primary for node in running):  # Neither tags nor lag keep a primary from the lock.
        return
    if not (positions := [node.position for node in running if node.may_promote]):
        yield (
            "Every running node has the tag `nofailover`, a `failover_priority` of 0 or a failed watchdog.",
            "Correct that on the node that was the leader last, send SIGHUP to its Patroni, and rerun.",
        )
    elif (lag := cluster.position - max(positions)) > cluster.maximum_lag:
        yield (
            f"Its best candidate is {lag} bytes behind the position in the key `status`, "
            "which is more than `maximum_lag_on_failover`.",
            lines(
                afterwards, "Start the last leader if it still exists, or run `patronictl failover --candidate NODE`."
            ),
        )


def _describe_risk(cluster: PatroniCluster, running: Mapping[str, NodeState], is_preliminary: bool) -> str:
    """Return why the next leader may lack transactions; empty if it will have them all."""
    if not running:
        return "No node reports its WAL position."
    newest_timeline = max(node.timeline for node in running.values())

    # No replica competes with a running primary. It must be the only one, and no node may have been promoted after it.
    if leader_timelines := [node.timeline for node in running.values() if node.is_leader]:
        return "" if leader_timelines == [newest_timeline] else "A former primary still accepts writes."

    replicas = running
    if is_preliminary:  # The timelines may come from a cache, so they are taken to be equal.
        replicas = {name: replace(node, timeline=newest_timeline) for name, node in running.items()}
    if _may_elect_outdated_node(replicas):
        return "The node with the latest transactions would not win the election."

    # A primary's key under `members/` expires with the leader key. Without the latter, `nodes` may lack the primary.
    if cluster.leader and len(replicas) == len(cluster.nodes):
        if _has_unknown_source(replicas):
            return "The replicas stream from a node that the recovered data does not name."
        return ""

    # A minority may have been cut off while the others failed over.
    is_majority = 2 * len(replicas) > len(cluster.nodes)
    if is_majority and _has_demoted_primary(replicas, newest_timeline):
        return ""
    return "The node that was the primary last may be missing."


def _may_elect_outdated_node(replicas: Mapping[str, NodeState]) -> bool:
    """Return whether the election may be won by a node that is not furthest along the newest timeline."""
    eligible = [node for node in replicas.values() if node.may_promote]
    if not eligible:
        return False  # `_find_obstacles` reports this.
    # Patroni compares WAL positions. Either of two equal ones can win, so the one on the older timeline is assumed to.
    winner = max(eligible, key=lambda node: (node.position, -node.timeline))
    return (winner.timeline, winner.position) != max((node.timeline, node.position) for node in replicas.values())


def _has_unknown_source(replicas: Mapping[str, NodeState]) -> bool:
    """Return whether all these nodes stream, and one of them from a node that is not among them."""
    followers = {name for node in replicas.values() for name in node.followers}
    return all(node.is_streaming for node in replicas.values()) and bool(replicas.keys() - followers)


def _has_demoted_primary(replicas: Mapping[str, NodeState], timeline: int) -> bool:
    """Return whether this timeline's primary is among the nodes. It streams from no one, and replicas still stream from it."""
    direct = {name for name, node in replicas.items() if not node.is_cascading}
    sources = [node for node in replicas.values() if node.followers & direct]
    return any(node.timeline == timeline and not node.is_streaming for node in sources)


def cannot_remove(host: str, reason: str) -> Problem:
    summary = lines("Patroni's keys may name a former primary as the leader, and cannot be removed.", reason)
    return Problem(
        "patroni-keys-remain", host, summary, lines("Correct that if you can. Otherwise:", _BY_HAND), _ACCEPT
    )
