"""The list of procedures, and which of them a run carries out. The core reaches a subject and its fixture only from here."""

from collections.abc import Callable
from dataclasses import replace

from requorum import __version__
from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.wording import as_sentence
from requorum.hosts.clients.patroni.fixture import add_patroni
from requorum.hosts.diagnosis.assessment.capabilities import Capabilities
from requorum.hosts.diagnosis.preflight.start_failures import describe_unusable_data, lacks_usable_data
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.abort.changed_hosts import accept_changed_hosts as accept_changed_hosts
from requorum.hosts.procedures.abort.procedure import AbortProcedure
from requorum.hosts.procedures.abort.rules import plan_rollback as plan_rollback
from requorum.hosts.procedures.base import Procedure
from requorum.hosts.procedures.bump.rules import add_forced_bump
from requorum.hosts.procedures.certificates.fixture import Authority as Authority
from requorum.hosts.procedures.certificates.procedure import CertificateRepair
from requorum.hosts.procedures.drill.procedure import Drill
from requorum.hosts.procedures.histories import HistoryRepair
from requorum.hosts.procedures.manual_force import ManualForceRepair
from requorum.hosts.procedures.members.procedure import ChangeMembers
from requorum.hosts.procedures.outline import find_needless_records
from requorum.hosts.procedures.preview import Preview
from requorum.hosts.procedures.quota.facts import measure_usage as measure_usage
from requorum.hosts.procedures.quota.procedure import FreeSpace, RaiseQuota
from requorum.hosts.procedures.recovery import RecoveryProcedure
from requorum.hosts.procedures.repair import Repair
from requorum.hosts.procedures.replace import ReplaceMembers
from requorum.hosts.procedures.restore.preflight import check_restorable as check_restorable
from requorum.hosts.procedures.restore.salvage.procedure import SalvageProcedure
from requorum.hosts.procedures.settings import AlignSettings
from requorum.hosts.procedures.start.procedure import StartRepair
from requorum.hosts.procedures.v2.fixture import V2Store as V2Store
from requorum.hosts.recovery.run import Run
lazy from requorum.hosts.procedures.backup.hosts import compare_with_backups
lazy from requorum.hosts.procedures.undelete.procedure import Undelete

REPAIRS: list[type[Repair]] = [
    HistoryRepair,
    # It can change the verdict, the survivor, the members and `to_start`. ReplaceMembers, FreeSpace and StartRepair
    # choose their work from those, and would otherwise plan for a diagnosis that is then replaced.
    CertificateRepair,
    ManualForceRepair,
    ReplaceMembers,
    # It may postpone itself. RaiseQuota has to know that, because it then checks the database at its present size.
    FreeSpace,
    RaiseQuota,
    StartRepair,
    AlignSettings,  # It gives way to every other repair.
    ChangeMembers,  # It gives way too, and so has to see all others.
]
"""In the order in which they are diagnosed and described. The numbers of their steps decide when they run.

Add a new repair at the end, unless another one has to see its result. Keep the order of the others: the first that
applies gives the run its name, and the marker lists them in this order.
"""

FOLLOW_UPS: list[Callable[[Run], HostDiagnosis]] = [
    add_forced_bump,
    add_patroni,  # It learns from the bump whether writes may be lost. Without a bump, it would keep outdated keys.
]
"""Each adds work that accompanies a procedure. They follow `conclude`, which settles whether a run acts or rolls back."""


class Procedures:
    """The procedures of a run, according to its present diagnosis."""

    def __init__(self, run: Run) -> None:
        self.repairs = [kind(run) for kind in REPAIRS]
        restore, recovery = SalvageProcedure(run), _choose_recovery(run)
        main = restore if restore.applies() else recovery
        named: Procedure = next((repair for repair in self.repairs if repair.is_alone), main)
        abort = AbortProcedure(run, named)
        self.all: tuple[Procedure, ...] = (abort, restore, *self.repairs, recovery)
        """Every procedure, in the order in which `decision.py` asks them.

        - The abort is first, because it makes the rollback plan. A repair that saw none would not add its undo, or
          refuse past its point of no return.
        - The restore always gives a verdict, which is the ordinary one if there is nothing to restore. So no procedure
          after it is asked for its own.
        - The recovery is last, so it compares an approved plan's survivor with the one that the repairs have left.
        """
        self.active: tuple[Procedure, ...] = (
            (abort,) if abort.applies() else (main, *(repair for repair in self.repairs if repair.applies()))
        )
        """Those that the run carries out, under one confirmation."""
        if run.diagnosis and run.diagnosis.is_planned:
            self.active = (named,)  # Nothing is recovered.
        self.leading = abort if abort.applies() else named
        """The one after which the run is named."""
        if run.request.undelete is not None:
            undelete = Undelete(run)
            self.repairs, self.all, self.active, self.leading = [], (undelete,), (undelete,), undelete


def _choose_recovery(run: Run) -> RecoveryProcedure:
    if run.request.assume_lost:
        return Preview(run)
    return Drill(run) if run.is_drill else RecoveryProcedure(run)


def check_backups(run: Run) -> list[Problem]:
    """Return a problem if the cluster lacks data that its backups have."""
    problems, _ = compare_with_backups(run)
    return problems


def capabilities_of(run: Run) -> Capabilities:
    names, histories = {kind.name for kind in REPAIRS if kind(run).may_begin}, HistoryRepair(run)
    compare = histories.compare if histories.may_begin else None
    return Capabilities(names, CertificateRepair(run).renewed(), compare, read_checkpoints=run.read_checkpoints)


def unknown_repairs(run: Run) -> list[Problem]:
    """Return the repairs in the markers that this run can neither finish nor undo. It must not remove their record."""
    known = {kind.name for kind in REPAIRS}
    problems = []
    for name, work in {work.name: work for marker in run.own_markers for work in marker.repairs}.items():
        if name not in known:
            summary = (
                f"Recovery {run.recovery} has begun the repair `{name}` on {', '.join(work.hosts)}. "
                f"Requorum {__version__} does not know it."
            )
            remedy = "Finish or abort it with the version of Requorum that began it."
            problems.append(Problem("repair-unknown", "", summary, remedy))
    return problems


def repairable_faults(run: Run) -> tuple[Problem, ...]:
    """Return the faults that the run's repairs would correct, each with the command that does so."""
    when = "" if run.current_diagnosis.may_continue else ", once the other problems are resolved"
    remedy = f"{invocation.name('recovery')} repairs this{when}:\n  {invocation.command('recovery')}"
    faults = [fault for repair in Procedures(run).repairs if repair.applies() for fault in repair.findings()]
    return tuple(replace(fault, remedy=remedy) for fault in faults or _find_other_faults(run))


def _find_other_faults(run: Run) -> list[Problem]:
    """Return what the steps of every recovery would correct."""
    if not run.current_diagnosis.acts:
        return []
    faults = []
    for name in run.current_diagnosis.joiners:
        facts = run.reached.get(name)
        if facts and not facts.api.is_healthy and lacks_usable_data(facts):
            faults.append(Problem("repair-needed", name, as_sentence(describe_unusable_data(facts))))
    for name in find_needless_records(run):
        summary = "It still has the record of a forced start, although no host of the inventory is missing any more."
        faults.append(Problem("recovery-leftover", name, summary))
    return faults


_NEEDED_ONLY_TO_START = (
    "config-not-editable",
    "config-not-read",
    "config-setting-missing",
    "data-inaccessible",
    "etcd-missing",
    "etcd-version-unsupported",
    "etcdctl-lacks-v2",
    "etcdctl-missing",
    "launcher-deletes-data",
    "port-in-use",
)
"""The problems that do not matter on a host that `--lost` names. It is only fenced, and its data stays where it is."""


def uncorrected(run: Run, problems: list[Problem]) -> list[Problem]:
    """Return the preflight problems that no repair of this run corrects, and for which it leaves no host out."""
    corrected = {
        (code, host) for repair in Procedures(run).repairs for code in repair.corrects for host in repair.work.hosts
    }
    corrected |= {(problem.code, problem.host) for problem in run.current_diagnosis.left_out}
    corrected |= {(code, host) for host in run.inventory.decisions.lost for code in _NEEDED_ONLY_TO_START}
    return [problem for problem in problems if (problem.code, problem.host) not in corrected]
