"""The repair that keeps one of several histories. The ordinary steps back up the others and let their hosts rejoin."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from requorum.decisions import Decisions
from requorum.diagnosis.assessment.histories import History, group_by_history, identity
from requorum.diagnosis.assessment.hosts import NO_RESPONSE, Standing
from requorum.diagnosis.assessment.means import HISTORIES, Compare
from requorum.diagnosis.assessment.selection import ask_for_choice, compare_histories, is_loss_accepted
from requorum.diagnosis.verdict.diagnose import Diagnosis
from requorum.diagnosis.wording import lines
from requorum.engine.comparisons.histories import HistoryComparison
from requorum.problems import Problem
from requorum.procedures.base import Item
from requorum.procedures.repair import Repair


class HistoryRepair(Repair):
    """Its hosts are those whose history is discarded. The details have the `identity` of each one's data."""

    name = HISTORIES
    title = "Discard the other histories"
    steps_file = "test_manual_attempts.py"

    def diagnose(self, found: Diagnosis) -> Diagnosis:
        """Record what is discarded, and forget any data that the operator has since chosen to keep."""
        if not self.may_begin:
            return super().diagnose(found)
        begun = self._pending()
        kept = {(one.host, identity(self.run.reached[one.host])) for one in found.having(Standing.OWN)}
        details = dict(set(begun.details if begun else ()) - kept)
        details |= {one.host: one.member for one in found.having(Standing.APART)}
        # The evidence has the table of histories, and a refusal must not call the undecided repair pending.
        planned = self._with_work(found, self._work(details.keys(), details))
        return replace(planned, proof=found.proof) if found.other_cluster and not begun else planned

    def describe(self) -> str:
        """Say what becomes of the other histories."""
        return "The data there belongs to another history than the survivor's. It will not be merged."

    def findings(self) -> Iterable[Problem]:
        """Name the hosts of the other histories."""
        apart = self.run.current_diagnosis.having(Standing.APART)
        return [Problem("split-history", one.host, one.reason) for one in apart]

    def results(self) -> Iterator[Item]:
        """Yield the repair, and the restart that clients need unless a revision bump makes them list again."""
        yield from super().results()
        if not (self.run.bump and self.run.bump.amount):
            yield "clients", "Restart any client that has used a discarded history. Its cache and watches may be wrong."

    def check_no_new_writes(self) -> list[Problem]:
        """Compare the fenced hosts again, if they have changed since the survey. Raises RemoteError."""
        run, found = self.run, self.run.current_diagnosis
        if is_loss_accepted(run.inventory):
            return []
        surveyed = [run.reached[name] for name in found.other_cluster]
        stopped = [replace(f, api=NO_RESPONSE, data=run.surveyor.data(f), live_data=None) for f in surveyed]
        if all(a.data and b.data and a.data.last == b.data.last for a, b in zip(surveyed, stopped, strict=True)):
            return []
        now = compare_histories(History((run.reached[found.survivor],)), group_by_history(stopped), self.compare)
        problem = ask_for_choice(now, Decisions(survivor=found.survivor, accept_loss=True))
        return [replace(problem, summary=lines(problem.summary, *now.describe()))] if now.losing else []

    @property
    def compare(self) -> Compare:
        """The comparison that reads the hosts' keys. The run keeps its results."""
        comparison = self.run.resources.get(self.name)
        if not isinstance(comparison, HistoryComparison):
            comparison = self.run.resources[self.name] = HistoryComparison(self.run.remotes)
        return comparison.shortfall
