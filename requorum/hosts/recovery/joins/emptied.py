"""Let an emptied host become a joiner in the middle of a run.

The steps are chosen before any of them runs, so each later step for joiners is also chosen for such a host. It is skipped
unless the journal shows that the host's settings were learned. Every process of the run decides that for itself.
"""

from dataclasses import replace

from requorum.audit.journal.records import StepEnded
from requorum.hosts.diagnosis.verdict.members import find_emptied_joiners
from requorum.hosts.diagnosis.verdict.result import in_order
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.plugin.scheduling.ordering import is_after
from requorum.plugin.steps.definition import Step

LEARNING_STEP = "test_learn_settings"
"""It is the last step before the joins."""
_ROLES = (Role.REACHED, Role.AFFECTED, Role.OTHERS, Role.JOINERS, Role.NEW_MEMBERS, Role.INCOMING, Role.FINAL_MEMBERS)


def find_hosts_to_learn(run: Run) -> list[str]:
    """Return the emptied hosts whose settings the run has yet to learn."""
    hosts = find_emptied_joiners(run.inventory, run.survey)
    if not hosts or run.is_restoring or run.request.undelete is not None or run.current_diagnosis.lacks_login:
        return []
    return hosts


def find_late_hosts(run: Run, step: Step) -> list[str]:
    """Return the emptied hosts that may have gained a step's role by the time that it runs."""
    hosts = find_hosts_to_learn(run) if run.mode == "recovery" and step.on in _ROLES else []
    return hosts if hosts and is_after(step, LEARNING_STEP) else []


def read_learned(run: Run, name: str) -> HostFacts:
    """Survey a host after its trial start. Raises RemoteError, also if its settings are still unknown."""
    run.surveyor.add_peers(run.reached.values())
    return run.surveyor.read_host(name)


def add_joiner(run: Run, facts: HostFacts) -> None:
    """Put a fenced host into a run's survey and diagnosis, as a new member."""
    diagnosis = run.current_diagnosis
    run.survey = {**run.survey, facts.name: facts}
    run.diagnosis = replace(
        diagnosis,
        others=in_order(run.inventory, {*diagnosis.others, facts.name}),
        joiners=in_order(run.inventory, {*diagnosis.joiners, facts.name}),
        missing=tuple(name for name in diagnosis.missing if name != facts.name),
    )


def add_learned_joiners(run: Run, step: Step | None = None) -> None:
    """Before a step, add the hosts that another worker has learned. Raises RemoteError."""
    steps = {f"{LEARNING_STEP}[{name}]" for name in find_hosts_to_learn(run)} if run.mode == "recovery" else set()
    if not steps or (step and not is_after(step, LEARNING_STEP)):
        return
    for record in [entry.record for entry in run.journal.entries()]:
        if isinstance(record, StepEnded) and record.step in steps and record.outcome == "passed":
            add_joiner(run, read_learned(run, record.host))
