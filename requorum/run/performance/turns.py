"""The one rule for a member's defragmentation, which is called its turn. Every deployment and every printed command uses it.

Invariant: while clients can write, no turn begins that could cost them a lease or data, unless the operator has asked for it.

A member renews no lease during its turn. A follower thus fails only its own clients. A leader fails all of them, and goes on
expiring their leases (etcd issue 13313), so it first hands over its leadership.
"""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.etcd.api.client import EtcdClient
from requorum.etcd.api.responses import Status
from requorum.etcd.versions import capabilities
from requorum.remote.errors import ConnectionLostError, RemoteError
from requorum.run.change import ChangeFailedError

ACCEPT_PAUSE = flags_for(LossKind.LEASES)
_COPIED_BYTES_PER_SECOND = 25_000_000
"""A cautious rate. Fast disks are several times quicker, but many small keys are slow on any disk."""
_SHORTEST_POSSIBLE_LEASE = 2
"""etcd grants no shorter lease with its default timers."""
_SPARE_SHARE = 0.5
"""The part of a lease that is assumed to be left when a turn begins. Clients usually renew after a third."""


@dataclass(frozen=True, slots=True)
class Limits:
    """What a turn may outlast. A run judges these once, before it is confirmed."""

    used_bytes: int = 0
    """The most that the member has to copy."""
    lease_seconds: float | None = math.inf
    """The time to live of the cluster's shortest lease; None if the leases could not be read."""
    probe_seconds: float = math.inf
    """How long the member may fail its liveness probe."""

    @property
    def turn_seconds(self) -> float:
        return self.used_bytes / _COPIED_BYTES_PER_SECOND

    @property
    def may_outlast_lease(self) -> bool:
        shortest = _SHORTEST_POSSIBLE_LEASE if self.lease_seconds is None else self.lease_seconds
        return self.turn_seconds > shortest * _SPARE_SHARE


@dataclass(frozen=True, slots=True)
class Turn:
    """How one member is defragmented."""

    name: str
    successor: int = 0
    """The ID of the member to which it hands over, if it is the leader by then; 0 if that is not possible."""
    must_hand_over: bool = True
    """The turn does not begin if the handover fails."""
    removes_leftover: bool = False
    obstacles: tuple[Problem, ...] = ()
    """Why it must not begin."""
    risks: tuple[Problem, ...] = ()
    """Why it may begin only with the operator's consent."""


def plan_turn(
    name: str,
    serving: Mapping[str, Status],
    limits: Limits | None = None,
    *,
    is_outage: bool = False,
    accepts_pause: bool = False,
) -> Turn:
    """Return how a member is defragmented, and what speaks against it.

    Args:
        serving: The status of this member and of the others that could take over.
        is_outage: The cluster refuses writes until space is freed. Nothing then holds the turn back.
        accepts_pause: The operator has consented to the risks.
    """
    status = serving[name]
    can = capabilities(status.version)
    successor = 0
    others = [other for other in serving.values() if other.member_id != status.member_id and not other.is_learner]
    if others and can.moves_leader:
        successor = others[0].member_id
    if is_outage:
        return Turn(name, successor, must_hand_over=False, removes_leftover=can.reuses_defragmented_file)
    return Turn(
        name,
        successor,
        must_hand_over=not accepts_pause,
        removes_leftover=can.reuses_defragmented_file,
        obstacles=tuple(check_versions(member.version for member in serving.values())),
        risks=tuple(_check_limits(name, limits or Limits())),
    )


def check_versions(versions: Iterable[str]) -> list[Problem]:
    """Return a problem if one of these versions must not be defragmented while clients can write."""
    for version in versions:
        if capabilities(version).defragments_unsafely:
            summary = f"If etcd {version} crashes during a defragmentation, the members' data can differ afterwards."
            return [Problem("defragment-unsafe-version", "", summary, "Upgrade etcd to 3.5.6 or later first.")]
    return []


def _check_limits(name: str, limits: Limits) -> list[Problem]:
    dangers = []
    if limits.may_outlast_lease:
        lease = "The leases could not be read, and one may be shorter."
        if limits.lease_seconds is not None:
            lease = f"A client has a lease of {limits.lease_seconds:.0f} s, and may have used up half of it."
        dangers.append(f"{lease} If it expires meanwhile, etcd deletes its keys.")
    if limits.turn_seconds >= limits.probe_seconds:
        dangers.append(f"Its liveness probe tolerates only {limits.probe_seconds:.0f} s.")
    if not dangers:
        return []
    summary = f"Its defragmentation could take {math.ceil(limits.turn_seconds)} s, in which it answers no request."
    remedy = lines("Choose a time at which the clients can bear that, and run:", _command_with_consent())
    return [Problem("defragment-too-long", name, " ".join([summary, *dangers]), remedy, ACCEPT_PAUSE)]


def _command_with_consent() -> str:
    return command(invocation.command("recovery", adding=ACCEPT_PAUSE))


def describe_turn(turn: Turn) -> str:
    """Return the command for a plan and a report. It is the same whichever member leads."""
    preparations = []
    if turn.successor:
        preparations.append("move-leader if this member is the leader")
    if turn.removes_leftover:
        preparations.append("removing any leftover member/snap/db.tmp")
    return f"etcdctl defrag    (after {', and after '.join(preparations)})" if preparations else "etcdctl defrag"


def take_turn(turn: Turn, client: EtcdClient, seconds: int) -> None:
    """Defragment the member that `client` reaches. Raises ChangeFailedError and RemoteError."""
    if turn.obstacles:
        raise ChangeFailedError(str(turn.obstacles[0]))
    # This can take long, so the leader is determined afterwards. It also outwaits the turn of an interrupted run,
    # whose file is therefore no longer in use.
    client.wait_for_compaction(seconds)
    if turn.removes_leftover:
        client.remove_defragmented_file()
    if turn.successor:
        _hand_over(turn, client)
    client.defragment(seconds)


def _hand_over(turn: Turn, client: EtcdClient) -> None:
    reason = ""
    for _ in range(2):  # etcd gives a handover up if the successor does not win within one election timeout.
        if not client.status().is_leader:
            return
        try:
            client.move_leader(turn.successor)
        except ConnectionLostError:
            raise
        except (ChangeFailedError, RemoteError) as error:
            reason = error.found if isinstance(error, RemoteError) else str(error)
    if turn.must_hand_over and client.status().is_leader:
        raise ChangeFailedError(
            lines(
                "It could not hand over its leadership, so it was not defragmented.",
                reason,
                "To defragment it as the leader, which renews no lease meanwhile, run:",
                _command_with_consent(),
            )
        )
