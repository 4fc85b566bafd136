"""Plan a drill, and put it into words.

Invariant: a drill only stops members, so every acknowledged write stays in a WAL that the recovery reads. The recovery
then chooses its survivor as in any outage, by the newest WAL.
"""

from collections.abc import Iterator
from dataclasses import replace

from requorum.audit.report.terms import DRILL
from requorum.common.wording import as_sentence
from requorum.etcd.storage.membership import quorum_of
from requorum.hosts.diagnosis.drills import is_drill_before_force
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.preview import assume_outage
from requorum.hosts.procedures.recovery import RecoveryProcedure
from requorum.hosts.recovery.run import Run
from requorum.run.description import WARNING, Item
from requorum.run.diagnosis import Exercise
from requorum.run.loss import Loss
from requorum.run.verdict import Verdict

_FEWEST_MEMBERS = 3
_NO_LOSS = Loss("None. A drill keeps every acknowledged write.", extent="none")


def is_interrupted_stop(run: Run) -> bool:
    """Return whether an earlier drill has ended before it had stopped a majority. Its cluster still has its members."""
    serving = [facts for facts in run.reached.values() if facts.api.is_healthy]
    markers = [marker for marker in run.own_markers if marker.drill]
    return bool(serving and markers) and member_lines(serving[0]) == markers[0].members


def find_hosts_to_notify(run: Run) -> list[str]:
    """Return the hosts whose markers are to show that a drill has not begun its forced start, until it does."""
    diagnosis = run.current_diagnosis
    if diagnosis.verdict is not Verdict.LOST or not is_drill_before_force(run.reached.values()):
        return []
    marked = [facts for facts in run.reached.values() if facts.marker and facts.has_data]
    return [facts.name for facts in marked if facts.name != diagnosis.survivor]


def find_obstacle(run: Run) -> str:
    """Return why a drill of this serving cluster would not be safe, as a sentence; empty if it is."""
    inventory, diagnosis = run.inventory, run.current_diagnosis
    members = diagnosis.members
    if is_interrupted_stop(run):  # The diagnosis takes a fenced member for one that has to join again.
        members = (*members, *diagnosis.to_start, *diagnosis.joiners)
    if len(members) < _FEWEST_MEMBERS:
        return f"A drill needs at least {_FEWEST_MEMBERS} members, so that one is left when a majority stops."
    if set(members) != set(inventory.host_names):
        return "A drill needs every host of the inventory as a member, because it would let the others join."
    if diagnosis.never_written:
        return "A drill needs at least one key. Without one, the members would look as if they had lost their data."
    if not inventory.etcd.keep_tail:
        return "With `keep_tail: false` in the inventory, a drill could lose acknowledged writes."
    if inventory.etcd.survivor:
        return "The inventory names a `survivor`, which may lack the last writes. A drill has to choose its own."
    for facts in run.reached.values():
        data = facts.live_data
        if data is None or data.unread or data.busy:
            continue  # Nothing is known against it.
        if data.error:
            return (
                f"The data of {facts.name} cannot be read, so its etcd may not start again. {as_sentence(data.error)}"
            )
        if data.membership_conflict:
            return (
                f"A recovery could not determine the members. The database of {facts.name} {data.membership_conflict}."
            )
    return ""


def reserve_snapshot(facts: HostFacts) -> HostFacts:
    """Return the facts of the survivor, with the room set aside that the drill's snapshot takes before the recovery."""
    provisions = facts.machine.provisions
    disks = []
    for disk in provisions.disks:
        if provisions.is_same_disk(disk.place, "backup"):
            disk = replace(disk, room=replace(disk.room, reserved=database_bytes(facts)))
        disks.append(disk)
    return replace(facts, machine=replace(facts.machine, provisions=replace(provisions, disks=tuple(disks))))


def assume_drill(run: Run) -> HostDiagnosis:
    """Return the diagnosis that the stop of a majority is expected to lead to."""
    present = run.current_diagnosis
    survivor = present.survivor  # This is the leader, whose WAL is the newest.
    outage = assume_outage(run.inventory, present, run.reached, Verdict.LOST, (survivor,))
    # The members that an earlier run has stopped come first, so that they count towards the majority.
    followers = sorted(outage.others, key=lambda name: name in present.members)
    stopped = tuple(followers[: quorum_of(len(run.reached))])
    meaning = "The cluster has quorum. This is a drill, which takes that quorum away."
    outage = replace(outage, meaning=meaning, possible_loss=_NO_LOSS, to_start=(), removals=(), repairs=())
    return outage.with_plan(Exercise("drill", stopped))


class Drill(RecoveryProcedure):
    """The procedure of a drill, from its confirmation to its end."""

    terms = DRILL

    def heading(self) -> str:
        return f"This run is a drill on cluster {self.run.inventory.cluster}."

    def explain_verdict(self) -> str:
        return "The cluster has no quorum, because a drill has stopped it." if self.run.current_diagnosis.down else ""

    def describe_for_abort(self) -> tuple[str, str]:
        return "It is a drill.", "same state"

    def outline(self) -> Iterator[str]:
        actions = list(super().outline())
        if stopped := self.run.current_diagnosis.plan(Exercise).hosts:
            actions[0] = f"Take a backup and a snapshot. Stop etcd on {', '.join(stopped)}, which ends the quorum."
        yield from actions

    def consequences(self) -> Iterator[Item]:
        if self.run.current_diagnosis.has_plan(Exercise):
            yield WARNING, "This drill is a real outage. Clients cannot write until the recovery has ended it."
        yield from super().consequences()
