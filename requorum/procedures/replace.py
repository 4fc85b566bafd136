"""Replace members that crash on their data, differ from the others, or were named with `--replace`."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from requorum.decisions import Decisions
from requorum.diagnosis.hazards.disagreement import DIFFERS, HAS_MORE, NOT_COMPARED, Disagreement, find_disagreement
from requorum.diagnosis.hazards.other_cluster import find_other_cluster
from requorum.diagnosis.preflight.capacity import CORRUPT, has_alarm
from requorum.diagnosis.verdict.data_loss import NO_LOSS
from requorum.diagnosis.verdict.diagnose import Diagnosis, Verdict
from requorum.diagnosis.verdict.replacement import REPAIR_NAME, REQUESTED
from requorum.diagnosis.verdict.unreachable import Survey
from requorum.diagnosis.wording import lines, rerun_with
from requorum.facts.host import HostFacts
from requorum.facts.marker import RepairWork
from requorum.problems import Problem
from requorum.procedures.base import Item
from requorum.procedures.repair import Repair


class ReplaceMembers(Repair):
    """The diagnosis itself finds the failed members to replace. This repair adds the healthy ones, and records all."""

    name = REPAIR_NAME
    title = "Replace damaged or diverged members"
    steps_file = "test_replace_members.py"

    @property
    def _disagreement(self) -> Disagreement | None:
        run = self.run
        found = find_disagreement(run.inventory, list(run.reached.values()))
        return found if found and find_other_cluster(run.inventory, run.survey) is None else None

    @property
    def _has_alarm(self) -> bool:
        return any(facts.api.is_healthy and has_alarm(facts, CORRUPT) for facts in self.run.reached.values())

    def _rejected(self) -> dict[str, str]:
        run, found = self.run, self._disagreement
        named = [name for name, f in run.reached.items() if run.inventory.host(name).replace and f.api.is_healthy]
        return dict.fromkeys(named, REQUESTED) | dict(found.rejected if found else {})

    def find(self) -> Collection[str]:
        """Return the rejected hosts or, if it is not known that any is wrong, all that were compared."""
        found = self._disagreement
        return self._rejected() or (found.hosts if found and not self._recorded() else ())

    def disregard_fault(self, survey: Survey) -> Survey:
        """Mark the rejected members, and take out an alarm that the comparison has explained."""
        rejected, is_explained = self._rejected(), self._disagreement is not None

        def amended(facts: HostFacts) -> HostFacts:
            if is_explained and (status := facts.api.status):
                errors = tuple(error for error in status.errors if CORRUPT not in error)
                facts = replace(facts, api=replace(facts.api, status=replace(status, errors=errors)))
            return replace(facts, rejection=rejected.get(facts.name, ""))

        return {name: amended(one) if isinstance(one, HostFacts) else one for name, one in survey.items()}

    def diagnose(self, found: Diagnosis) -> Diagnosis:
        """Add the differences, and record each replacement under its member ID, which the new member will not have."""
        if not self.is_available():
            return found.refused(self._unavailable(found))
        if not self.may_begin:
            return super().diagnose(found)
        begun = self._pending() or RepairWork(self.name, ())
        hosts = {*begun.hosts, *(one.host for one in found.replaced)}
        if not hosts:
            return found
        details = dict(begun.details) | {one.member: one.reason for one in found.replaced if one.member}
        details |= {f"ahead {name}": HAS_MORE for name in found.ahead}  # A resumed run must still report the loss.
        in_order = tuple(name for name in self.run.inventory.host_names if name in hosts)
        disagreement, loss = self._disagreement, found.loss
        if loss and HAS_MORE in details.values():
            loss = lines(
                "Writes that only the replaced members have are lost. Their data is backed up.",
                loss.replace(NO_LOSS, ""),
            )
        idle = Verdict.UNPROVEN if disagreement and disagreement.problems else Verdict.UNFINISHED
        return replace(
            found,
            verdict=idle if found.verdict is Verdict.HEALTHY else found.verdict,
            proof=(*found.proof, *(disagreement.evidence if disagreement else ())),
            loss=loss,
            repairs=(*found.repairs, RepairWork(self.name, in_order, tuple(sorted(details.items())))),
        )

    def _unavailable(self, found: Diagnosis) -> Iterator[Problem]:
        """Yield what a runbook without the steps cannot do. Its ordinary steps do replace a member that is declared lost."""
        reasons = {one.host: f"{one.reason} {one.evidence}".strip() for one in found.replaced}
        for host in self.run.inventory.etcd.hosts:
            if host.name in reasons and not host.lost:
                lost = Decisions(lost=(host.name,))
                yield Problem(
                    "data-damaged", host.name, reasons[host.name], f"To replace it, {rerun_with(lost)}.", lost
                )
            elif host.replace and host.name in found.members:
                summary = f"It cannot be replaced, because this runbook lacks {self.steps_file}."
                yield Problem("repair-unknown", host.name, summary, "Use the runbook of this version of Requorum.")

    def obstacles(self, found: Diagnosis) -> Iterable[Problem]:
        """Return the decisions that the operator has to make about members that differ."""
        return disagreement.problems if (disagreement := self._disagreement) else ()

    def findings(self) -> Iterator[Problem]:
        """Yield the alarm, and why each member is replaced."""
        if self._has_alarm:
            yield Problem("alarm-corrupt", "", "The CORRUPT alarm is raised, so etcd refuses every write.")
        for one in self.run.current_diagnosis.replaced:
            if one.reason in (DIFFERS, HAS_MORE, NOT_COMPARED):
                yield Problem("members-differ", one.host, one.reason)
            elif one.reason != REQUESTED:
                yield Problem("data-damaged", one.host, f"{one.reason} {one.evidence}".strip())

    def explain_verdict(self) -> str:
        """Return what `degraded` means if the member to replace still responds."""
        found, reached = self.run.diagnosis, self.run.reached
        if (
            found
            and found.verdict is Verdict.DEGRADED
            and any(reached[one.host].api.is_healthy for one in found.replaced)
        ):
            return "The cluster has quorum, but a member has to be replaced."
        return super().explain_verdict()

    def describe(self) -> str:
        """Return what happens to each member."""
        return "Its data will be backed up, and the host will get a new member."

    def consequences(self) -> Iterator[Item]:
        """Yield each replacement with its reason, and what happens to the alarm."""
        for one in self.run.current_diagnosis.replaced:
            yield "Replace", f"{one.host}. {one.reason} {self.describe()}"
        if self._has_alarm:
            yield "Alarm", "The CORRUPT alarm will be disarmed once all remaining members have the same data."

    def results(self) -> Iterator[Item]:
        """Yield the replaced members and the alarm."""
        if self.work.details or self.run.current_diagnosis.replaced:
            yield "replaced", ", ".join(self.work.hosts)
        if self._has_alarm:
            yield "repaired", "The CORRUPT alarm is disarmed."
