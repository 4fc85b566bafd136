"""The repair that keeps one of several histories. The ordinary steps back up the others and let their hosts rejoin."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from requorum import invocation
from requorum.decisions import Decisions
from requorum.diagnosis.hazards.histories import (
    Compare,
    Split,
    find_histories,
    group_by_history,
    identity,
    recommend,
    still_having,
    voter_ids,
    without_discarded,
)
from requorum.diagnosis.hazards.other_cluster import find_other_cluster
from requorum.diagnosis.hazards.rejoined_voter import NO_RESPONSE
from requorum.diagnosis.verdict.data_loss import NO_LOSS
from requorum.diagnosis.verdict.diagnose import Diagnosis, Verdict
from requorum.diagnosis.verdict.lineage import own_id
from requorum.diagnosis.verdict.members import classify
from requorum.diagnosis.verdict.rules import EVERY_CLUSTER, first_objection
from requorum.diagnosis.verdict.unreachable import Survey
from requorum.diagnosis.wording import acceptance, command, lines, names_of
from requorum.engine.comparisons.histories import HistoryComparison
from requorum.facts.host import HostFacts
from requorum.problems import Problem
from requorum.procedures.base import Item
from requorum.procedures.repair import Repair


class HistoryRepair(Repair):
    """Its hosts are those whose history is discarded. The details have the `identity` of each one's data."""

    name = "histories"
    title = "Discard the other histories"
    steps_file = "test_manual_attempts.py"

    def find(self) -> Collection[str]:
        """Return the hosts outside the history of the named survivor, or else of the recommended one."""
        return self.details().keys()

    def details(self) -> Mapping[str, str]:
        """Return the identity of the data that is discarded."""
        split = None if self._recorded() else self._first_split()
        return {facts.name: identity(facts) for facts in split.discarded} if split else {}

    def describe(self) -> str:
        """Say what becomes of the other histories."""
        return "The data there belongs to another history than the survivor's. It will not be merged."

    def findings(self) -> Iterable[Problem]:
        """Name the hosts of the other histories."""
        summary = "A forced start or a restore has separated its data from that of the other hosts."
        return [Problem("split-history", name, summary) for name in self.work.hosts]

    def disregard_fault(self, survey: Survey) -> Survey:
        """Let the hosts of the other histories count as empty."""
        return without_discarded(survey, [facts.name for facts in self._discarded()])

    def diagnose(self, found: Diagnosis) -> Diagnosis:
        """Add the table and the loss, or refuse until the operator has decided."""
        found, discarded = super().diagnose(found), self._discarded()
        if not discarded:
            return found
        split = self._resumed_split(found, discarded) if self._recorded() else self._first_split()
        table = (split.describe(),) if split else ()
        if problems := self._undecided(split, discarded):
            return Diagnosis(Verdict.UNPROVEN, table, repairs=found.repairs).refused([*problems, *found.problems])
        survivor = self.run.reached.get(found.survivor)
        is_exposed = survivor is not None and any(_can_lead(facts, survivor) for facts in discarded)
        names = tuple(facts.name for facts in discarded)
        return replace(
            found,
            proof=(*table, *found.proof),
            loss=found.loss and self._describe_loss(found.loss, split, discarded),
            discarded=names,
            other_cluster=tuple(name for name in found.others if name in (*names, *found.other_cluster)),
            is_survivor_exposed=found.is_survivor_exposed or is_exposed,
            stopped_after_abort=(
                *found.stopped_after_abort,
                *(f.name for f in discarded if is_exposed or (f.unit.forces and len(voter_ids(f)) > 1)),
            ),
        )

    def results(self) -> Iterator[Item]:
        """Yield the repair, and the restart that clients need unless a revision bump makes them list again."""
        yield from super().results()
        if not (self.run.bump and self.run.bump.amount):
            yield "clients", "Restart any client that has used a discarded history. Its cache and watches may be wrong."

    def check_no_new_writes(self) -> list[Problem]:
        """Compare the fenced hosts again, if they have changed since the survey. Raises RemoteError."""
        run, found = self.run, self.run.current_diagnosis
        if run.inventory.etcd.accept_loss and run.inventory.etcd.survivor:
            return []
        surveyed = [run.reached[name] for name in found.discarded]
        stopped = [replace(f, api=NO_RESPONSE, data=run.surveyor.data(f), live_data=None) for f in surveyed]
        if all(a.data and b.data and a.data.last == b.data.last for a, b in zip(surveyed, stopped, strict=True)):
            return []
        split = self._split_from(run.reached[found.survivor], stopped)
        if not split.is_loss:
            return []
        problem = _new_writes(split)
        return [replace(problem, summary=lines(problem.summary, split.describe()))]

    @property
    def _compare(self) -> Compare:
        comparison = self.run.resources.get(self.name)
        if not isinstance(comparison, HistoryComparison):
            comparison = self.run.resources[self.name] = HistoryComparison(self.run.remotes)
        return comparison.shortfall

    def _discarded(self) -> list[HostFacts]:
        """Return the hosts that still have the data to discard."""
        recorded = dict(work.details) if (work := self._pending()) else {}
        return still_having(self.run.survey, recorded)

    def _first_split(self, *, as_named: bool = True) -> Split | None:
        """Return the histories that a new recovery finds; None if there is only one, or if other rules must decide."""
        inventory, survey, reached = self.run.inventory, self.run.survey, self.run.reached.values()
        histories = find_histories(
            [f for f in reached if not (f.data and f.data.error and inventory.host(f.name).lost)]
        )
        if len(histories) < 2 or self.run.own_markers or find_other_cluster(inventory, survey) is not None:
            return None
        if first_objection(EVERY_CLUSTER, classify(inventory, survey)):  # The facts cannot be trusted.
            return None
        named = next((one for one in histories if as_named and inventory.etcd.survivor in one.names), None)
        split = Split.keeping(named, histories, self._compare) if named else recommend(histories, self._compare)
        return split if split.is_one_cluster else None

    def _resumed_split(self, found: Diagnosis, discarded: list[HostFacts]) -> Split | None:
        """Compare again, unless an earlier run has gone past the last comparison and the hosts have stayed fenced."""
        reached = self.run.reached
        has_continued = any(facts.forced_by_marker or facts.moved_aside for facts in reached.values())
        if self.run.mode == "abort" or found.survivor not in reached:
            return None
        if has_continued and all(facts.fenced for facts in discarded):
            return None
        return self._split_from(reached[found.survivor], discarded)

    def _split_from(self, survivor: HostFacts, discarded: list[HostFacts]) -> Split:
        [kept] = group_by_history([survivor])
        return Split.keeping(kept, group_by_history(discarded), self._compare)

    def _undecided(self, split: Split | None, discarded: list[HostFacts]) -> list[Problem]:
        named, is_accepted = self.run.inventory.etcd.survivor, self.run.inventory.etcd.accept_loss
        if any(facts.name == named for facts in discarded):
            summary = f"{named} cannot be the survivor, because recovery {self.run.recovery} is discarding its history."
            remedy = lines("To choose again, first abort that recovery:", command(invocation.command("abort")))
            return [Problem("survivor-not-member", "", summary, remedy)]
        if split is None:
            return []
        if self._recorded():
            return [_new_writes(split)] if split.is_loss and not (named and is_accepted) else []
        if not split.needs_choice or (named in split.kept.names and (is_accepted or not split.is_loss)):
            return []
        return [split.refusal(self._first_split(as_named=False) or split, named)]

    def _describe_loss(self, other: str, split: Split | None, discarded: list[HostFacts]) -> str:
        """Return the loss. It has no counts, since they change while clients write."""
        inventory, names = self.run.inventory, names_of(discarded)
        own = f"The survivor has every write that is on {names}."
        may_lose = split is None or split.is_loss or any(facts.processes for facts in discarded)
        if may_lose and inventory.etcd.accept_loss and inventory.etcd.survivor:
            own = f"Any write that is only on {names} is lost, as {acceptance(inventory)} allows. It stays in the backups."
        return lines(own, "" if other == NO_LOSS else f"Within the kept history: {other}")


def _can_lead(other: HostFacts, survivor: HostFacts) -> bool:
    """Return whether the leader of another history can send its entries to a survivor that is running without quorum."""
    is_peer = other.cluster_id == survivor.cluster_id and own_id(survivor) in voter_ids(other)
    return is_peer and other.api.is_healthy and bool(survivor.processes) and not survivor.api.is_healthy


def _new_writes(split: Split) -> Problem:
    name = split.kept.best.name
    flags = Decisions(survivor=name, accept_loss=True)
    remedy = lines(
        f"To continue without them, rerun with `{flags}`.",
        "To choose another survivor, first abort this recovery:",
        command(invocation.command("abort")),
    )
    summary = f"The data on {names_of(split.discarded)} now has, or may have, writes that {name} lacks."
    return Problem("split-history", "", summary, remedy, flags)
