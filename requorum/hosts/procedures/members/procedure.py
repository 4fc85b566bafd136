"""The planned change of the members. New hosts join with the ordinary steps, and clients follow before any member leaves."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from requorum.audit.report.terms import MEMBER_CHANGE, MEMBER_CHANGE_NAME
from requorum.common.consent import LossKind
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.text import plural
from requorum.common.wording import Routine
from requorum.hosts.diagnosis.endpoints import host_addresses
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, in_order
from requorum.hosts.procedures import consequences
from requorum.hosts.procedures.members import rules
from requorum.hosts.procedures.repair import Repair
from requorum.hosts.recovery.roles import Role
from requorum.hosts.survey.describe import is_past_no_return
from requorum.run.description import Item
from requorum.run.diagnosis import RepairWork
lazy from requorum.hosts.procedures.members.ca_keys import LeavingKeys, check_keys_stay, find_leaving_keys
lazy from requorum.hosts.procedures.members.tasks import describe_endpoints


class ChangeMembers(Repair):
    """Let new hosts join a healthy cluster, and retire the hosts that `--retire` names.

    Invariant: this is the only work of its run. A resumed run that finds other work does that, and leaves this for later.
    """

    name = MEMBER_CHANGE_NAME
    title = "Change the members"
    terms = MEMBER_CHANGE
    is_maintenance = True

    @property
    def _retiring(self) -> tuple[str, ...]:
        return in_order(self.run.inventory, self.run.inventory.decisions.retire)

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        run = self.run
        if run.mode == "abort":
            return super().diagnose(diagnosis)
        retiring = self._retiring
        begun = self._pending()
        if not self.may_begin:
            return diagnosis
        changes_members = retiring or begun or rules.is_growth(diagnosis, run.reached)
        if not changes_members:
            return diagnosis
        other_work = rules.find_other_work(diagnosis, retiring, run.reached)
        if run.own_markers and not begun:
            other_work = f"Recovery {run.recovery} is unfinished."
        if other_work:
            return self._give_way(diagnosis, other_work)
        if problems := rules.check_some_host_stays(run.inventory.host_names, retiring):
            return diagnosis.refused(problems)
        if not diagnosis.may_continue:
            return diagnosis

        pending = [name for name in retiring if name in diagnosis.members or not run.is_fenced(name)]
        work = self._work({*pending, *diagnosis.joiners, *(begun.hosts if begun else ())}, {})
        diagnosis = self._set_retiring_apart(diagnosis)
        if work is None:  # The command is repeated after it has succeeded.
            return diagnosis
        return self._with_work(replace(diagnosis, is_planned=True), work)

    def _give_way(self, diagnosis: HostDiagnosis, other_work: str) -> HostDiagnosis:
        """Leave the run to the other work. A new `--retire` is refused instead, because it must not begin a recovery."""
        if not self._retiring:
            return diagnosis
        for marker in self.run.own_markers:
            if marker.decided and Decisions.parse(marker.decided.flags).retire:
                return self._add_task(diagnosis, RepairWork(self.name, self._retiring))
        return diagnosis.refused([rules.refuse_retirement(other_work)], first=True)

    def _set_retiring_apart(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Return the diagnosis in which a retired host is neither missing nor stale. Its own step fences it."""
        retiring = self._retiring

        def without_retiring(names: tuple[str, ...]) -> tuple[str, ...]:
            return tuple(name for name in names if name not in retiring)

        proof = [f"The cluster has quorum, with {plural(len(diagnosis.members), 'healthy member')}."]
        proof += [f"{name}: It is retired." for name in retiring if name not in diagnosis.members]
        return replace(
            diagnosis,
            proof=tuple(proof),
            retiring=retiring,
            others=without_retiring(diagnosis.others),
            missing=without_retiring(diagnosis.missing),
            stale_members=without_retiring(diagnosis.stale_members),
            unfenced=without_retiring(diagnosis.unfenced),
        )

    def obstacles(self, diagnosis: HostDiagnosis) -> list[Problem]:
        run = self.run
        # A host whose member has been removed only needs its fence. A task names its keys.
        members = [name for name in diagnosis.retiring if name in diagnosis.members]
        if not members or run.inventory.consent.allows(LossKind.CA_KEY):
            return []
        leaving = [keys for keys in self._find_leaving_keys(diagnosis) if keys.host in members]
        return check_keys_stay(leaving, [run.reached[name] for name in members])

    def _find_leaving_keys(self, diagnosis: HostDiagnosis) -> list[LeavingKeys]:
        run = self.run
        return find_leaving_keys(diagnosis.retiring, run.all_reached, host_addresses(run.inventory, run.survey))

    def _describe_pending(self, work: RepairWork) -> str:
        return Routine(f"A change of the members is planned for {', '.join(work.hosts)}.")

    def advise_finishing(self, work: RepairWork) -> str:
        return "repeat any `--retire` to finish the change of the members."

    def findings(self) -> Iterator[Problem]:
        for name in self.work.hosts:
            summary = "Its retirement is pending." if name in self._retiring else "It is to join as a new member."
            yield Problem("repair-needed", name, summary)

    def explain_verdict(self) -> str:
        return "Every member is healthy. A planned change of the members is pending." if self._is_planned else ""

    @property
    def _is_planned(self) -> bool:
        return self.run.diagnosis is not None and self.run.diagnosis.is_planned

    def heading(self) -> str:
        return f"This run will change the members of cluster {self.run.inventory.cluster}."

    def describe(self) -> str:
        count = len(self.run.hosts(Role.FINAL_MEMBERS))
        members = f"The cluster will have {plural(count, 'member')}."
        if count % 2:
            return members
        return f"{members} That is no more available than a cluster of {count - 1}."

    def outline(self) -> Iterator[str]:
        diagnosis = self.run.current_diagnosis
        yield "Take a backup."
        if diagnosis.joiners:
            order = ", one at a time" if len(diagnosis.joiners) > 1 else ""
            yield f"Add {', '.join(diagnosis.joiners)} to the cluster{order}. Any old data there is moved aside."
        if diagnosis.retiring:
            yield f"Retire {', '.join(diagnosis.retiring)}. etcd stays stopped there, and its data stays in place."

    def consequences(self) -> Iterator[Item]:
        diagnosis = self.run.current_diagnosis
        yield "Members", self.describe()
        retirement = Routine("Each hands over any leadership, is removed from the member list, and is fenced.")
        yield from consequences.about(diagnosis.retiring, "Retire", retirement)
        if diagnosis.retiring:
            yield "Clients", describe_endpoints(self.run)
            for keys in self._find_leaving_keys(diagnosis):
                yield "CA", f"{keys.host}. {keys.summary}"
        yield from consequences.unreachable_client_hosts(self.run)
        yield from consequences.host_changes(self.run)

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        diagnosis = self.run.current_diagnosis
        if is_past_no_return(self.run.reached.get(diagnosis.survivor)):
            yield "", "The point of no return has passed: the member list has changed."
        else:
            what = "adding the first member" if diagnosis.joiners else "removing the first member"
            yield "", consequences.no_return_notice(what, has_site_steps=has_site_steps)

    def plan_roles(self) -> Mapping[str, Collection[str]]:
        return {"survivor": (self.survivor,), **super().plan_roles()}

    def results(self) -> Iterator[Item]:
        final = self.run.hosts(Role.FINAL_MEMBERS)
        if joined := [name for name in self.work.hosts if name in final]:
            yield "joined", ", ".join(joined)
        if retired := self.run.current_diagnosis.retiring:
            yield "retired", ", ".join(retired)

    def describe_for_abort(self) -> tuple[str, str]:
        return "It is a planned change of the members.", "same state"
