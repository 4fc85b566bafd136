"""Keep a run from starting a host that `--lost` names.

A new plan gives such a host no role. An unfinished recovery or restore may have fixed its roles without that flag.
"""

from dataclasses import replace

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.inventory import Inventory


def check_lost_stay_stopped(inventory: Inventory, survey: Survey, diagnosis: HostDiagnosis) -> list[Problem]:
    """Return the lost hosts on which the plan would start etcd."""
    if not diagnosis.acts or diagnosis.rollback:
        return []  # An abort puts the hosts back as they were.
    final_members = {diagnosis.survivor, *diagnosis.members, *diagnosis.to_start, *diagnosis.joiners}
    problems = []
    for facts in reached_hosts(survey):
        is_left_running = facts.api.is_healthy and facts.name not in diagnosis.others
        if facts.name in final_members and inventory.consent.keeps_stopped(facts.name) and not is_left_running:
            summary = "It is declared lost, but this run cannot continue without starting etcd on it."
            still_lost = tuple(name for name in inventory.decisions.lost if name != facts.name)
            remedy = lines(
                "If etcd must not start there, power the host off and rerun.",
                "Otherwise, keep the host for now, and remove its member once the cluster serves:",
                f"  {invocation.instead('recovery', replace(inventory.decisions, lost=still_lost))}",
            )
            problems.append(Problem("member-declared-lost", facts.name, summary, remedy))
    return problems
