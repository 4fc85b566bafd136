"""The list of procedures, and which of them a run carries out."""

from __future__ import annotations

from requorum.engine.run import Run
from requorum.problems import Problem
from requorum.procedures.abort import AbortProcedure
from requorum.procedures.base import Procedure
from requorum.procedures.recovery import RecoveryProcedure
from requorum.procedures.repair import Repair
from requorum.procedures.restore import RestoreProcedure

REPAIRS: list[type[Repair]] = []
"""In the order in which they are diagnosed and described. The numbers of their steps decide when they run."""


class Procedures:
    """The procedures of a run, according to its present diagnosis."""

    def __init__(self, run: Run) -> None:
        self.repairs = [kind(run) for kind in REPAIRS]
        restore, recovery = RestoreProcedure(run), RecoveryProcedure(run)
        main = restore if restore.applies() else recovery
        named: Procedure = next((one for one in self.repairs if one.is_alone), main)
        abort = AbortProcedure(run, named)
        self.all = (abort, restore, *self.repairs, recovery)
        """Every procedure, in the order in which they amend the diagnosis."""
        self.active = (abort,) if abort.applies() else (main, *(one for one in self.repairs if one.applies()))
        """Those that the run carries out, under one confirmation."""
        self.leading = abort if abort.applies() else named
        """The one after which the run is named."""


def uncorrected(run: Run, problems: list[Problem]) -> list[Problem]:
    """Return the preflight problems that no repair of this run is going to correct."""
    corrected = {(code, host) for one in Procedures(run).repairs for code in one.corrects for host in one.work.hosts}
    return [problem for problem in problems if (problem.code, problem.host) not in corrected]
