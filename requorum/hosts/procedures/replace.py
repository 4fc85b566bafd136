"""Replace members that crash on their data, differ from the others, or were named with `--replace`."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.etcd.alarms import CORRUPT
from requorum.hosts.diagnosis.assessment.capabilities import REPLACE
from requorum.hosts.diagnosis.assessment.hosts import DAMAGED_HAS_MORE, DAMAGED_MAY_HAVE_MORE, DECLARED_LOST, REQUESTED
from requorum.hosts.diagnosis.assessment.versions import DIFFERS, HAS_MORE, NOT_CHOSEN, NOT_COMPARED
from requorum.hosts.diagnosis.preflight.capacity import has_alarm
from requorum.hosts.diagnosis.verdict.restart import RestartPlan
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, in_order
from requorum.hosts.procedures.repair import Repair
from requorum.run.description import Item
from requorum.run.diagnosis import RepairWork
from requorum.run.verdict import Verdict


class ReplaceMembers(Repair):
    """The diagnosis finds the members to replace. This repair records them, and disarms the CORRUPT alarm."""

    name = REPLACE
    title = "Replace damaged or diverged members"

    def _alarmed(self, diagnosis: HostDiagnosis) -> list[str]:
        reached = self.run.reached
        return [name for name in diagnosis.members or reached if has_alarm(reached[name], CORRUPT)]

    @property
    def _has_alarm(self) -> bool:
        return bool(self._alarmed(self.run.current_diagnosis))

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Record each replacement under its member ID, which the new member will not have."""
        if not self.may_begin:
            return super().diagnose(diagnosis)
        begun = self._pending() or RepairWork(self.name, ())
        replaced_hosts = [replacement.host for replacement in diagnosis.replaced]
        hosts = {*begun.hosts, *replaced_hosts} or set(self._alarmed(diagnosis))
        if not hosts:
            return diagnosis
        details = dict(begun.details) | {
            replacement.member: replacement.reason for replacement in diagnosis.replaced if replacement.member
        }
        ahead = list(diagnosis.plan(RestartPlan).ahead)
        # Data without a readable WAL has no member ID.
        ahead += [
            replacement.host
            for replacement in diagnosis.replaced
            if replacement.reason in (DAMAGED_HAS_MORE, DAMAGED_MAY_HAVE_MORE)
        ]
        details |= {f"ahead {name}": HAS_MORE for name in ahead}  # A resumed run must still report the loss.
        work = RepairWork(self.name, in_order(self.run.inventory, hosts), tuple(sorted(details.items())))
        loss = diagnosis.possible_loss
        if loss and {HAS_MORE, NOT_CHOSEN, DAMAGED_HAS_MORE, DAMAGED_MAY_HAVE_MORE} & set(details.values()):
            loss = replace(loss, has_replaced_writes=True)
        return replace(
            diagnosis,
            verdict=Verdict.UNFINISHED if diagnosis.verdict is Verdict.HEALTHY else diagnosis.verdict,
            possible_loss=loss,
            repairs=(*diagnosis.repairs, work),
        )

    def findings(self) -> Iterator[Problem]:
        if self._has_alarm:
            yield Problem("alarm-corrupt", "", "The CORRUPT alarm is raised, so etcd refuses every write.")
        for replacement in self.run.current_diagnosis.replaced:
            if replacement.reason in (DIFFERS, HAS_MORE, NOT_CHOSEN, NOT_COMPARED):
                yield Problem("members-differ", replacement.host, replacement.reason)
            elif replacement.reason not in (REQUESTED, DECLARED_LOST):
                yield Problem("data-damaged", replacement.host, f"{replacement.reason} {replacement.evidence}".strip())

    def explain_verdict(self) -> str:
        """Return what `degraded` means if the member to replace still responds."""
        diagnosis, reached = self.run.diagnosis, self.run.reached
        replaced = diagnosis.replaced if diagnosis and diagnosis.verdict is Verdict.DEGRADED else ()
        if any(reached[replacement.host].api.is_healthy for replacement in replaced):
            fate = "replaced" if self._rejoining(replacement.host for replacement in replaced) else "removed"
            return f"The cluster has quorum, but a member has to be {fate}."
        return super().explain_verdict()

    def _rejoining(self, hosts: Iterable[str]) -> list[str]:
        return [name for name in hosts if not self.run.inventory.consent.keeps_stopped(name)]

    def describe(self) -> str:
        return "Its data will be backed up, and the host will get a new member."

    def consequences(self) -> Iterator[Item]:
        for replacement in self.run.current_diagnosis.replaced:
            if not self.run.inventory.consent.keeps_stopped(replacement.host):
                yield "Replace", f"{replacement.host}. {replacement.reason} {self.describe()}"
        if self._has_alarm:
            yield "Alarm", "The CORRUPT alarm will be disarmed once all remaining members have the same data."

    def results(self) -> Iterator[Item]:
        replaced = self._rejoining(self.work.hosts)
        if replaced and (self.work.details or self.run.current_diagnosis.replaced):
            yield "replaced", ", ".join(replaced)
        if self._has_alarm:
            yield "repaired", "The CORRUPT alarm is disarmed."
