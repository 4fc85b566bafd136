"""OpenShift masters as a `Platform`."""

from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import ClassVar

from requorum.hosts.clients.openshift.facts import (
    AGAIN,
    COMMAND,
    NO_OC,
    NOT_OPENSHIFT,
    Master,
    master_of,
    parse,
    uses_oc,
)
from requorum.hosts.diagnosis.endpoints import disagreements, host_addresses, hosts_of
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.clients import ClientState
from requorum.hosts.launchers.facts.discovery_errors import NEEDS_ROOT
from requorum.hosts.platform import Platform
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.run import Run
from requorum.remote import Output, UnexpectedOutputError
from requorum.remote.answers import TIMEOUT_EXITS
from requorum.run.change import Change
from requorum.run.verdict import Verdict
lazy from requorum.hosts.clients.openshift import operations
lazy from requorum.hosts.clients.openshift.fixture import Masters


@dataclass(frozen=True)
class OpenShiftPlatform(Platform[Run]):
    name: ClassVar[str] = Master.name

    hosts: frozenset[str]

    def command(self, host: str, *, again: bool) -> str:
        if host not in self.hosts:
            return ""
        return AGAIN if again else COMMAND

    def check_output(self, host: str, output: Output) -> None:
        """Raise UnexpectedOutputError if master-config.yaml could not be read."""
        if output.exit == 0:
            return
        failure = output.stderr.strip()
        advice = "If this host is not a master, remove it from `masters` in the inventory."
        if output.exit in TIMEOUT_EXITS:
            failure = f"no complete output in time; {failure}"
            advice = "Check whether the host is overloaded, then run the same command again."
        if "Permission denied" in failure:
            advice = NEEDS_ROOT
        raise UnexpectedOutputError(
            host, expected="the configuration of an OpenShift master", found=failure, advice=advice
        )

    def may_have_api_server(self, output: Output) -> bool:
        return True  # Only masters are asked.

    def parse(self, output: str, known: ClientState | None) -> Master | None:
        """Parse the command's output, taking the static facts from `known`; None on a Kubernetes master."""
        if output.strip() == NOT_OPENSHIFT:
            return None
        return parse(output, known if isinstance(known, Master) else None)

    def notes(self, run: Run) -> list[str]:
        masters = _masters_of(run)
        return [*masters.unreachable_notes, *masters.unlisted_notes] if masters else []

    def planned_changes(self, run: Run) -> list[tuple[str, str]]:
        hosts = () if run.mode == "abort" else _masters_to_change(run)
        text = (
            f"{', '.join(hosts)}: master-config.yaml will be edited. "
            "The API server and the controllers will be restarted, one master at a time."
        )
        return [("Masters", text)] if hosts else []

    def snapshot_note(self, facts: AnyFacts) -> str:
        return NO_OC if uses_oc(facts) else ""

    def snapshot_fallback(self, run: Run, facts: AnyFacts, directory: PurePosixPath) -> str:
        return masters.saved_without_oc(facts, directory) if (masters := _masters_of(run)) else ""

    def manual_tasks(self, run: Run) -> list[str]:
        return masters.manual_tasks() if (masters := _masters_of(run)) else []

    def roll_back(self, facts: AnyFacts, *, restarts: bool) -> list[Change]:
        return operations.roll_back(facts, restarts=restarts)


def _masters_of(run: Run) -> Masters | None:
    """Return the fixture; None if the inventory lists no master and the survey has found none."""
    if not run.inventory.master_names and not any(facts.machine.is_master for facts in run.reached.values()):
        return None
    return Masters(run)


def _masters_to_change(run: Run) -> tuple[str, ...]:
    """Return all masters if the member list changes; otherwise those on which an earlier run has left work pending."""
    names = run.hosts(Master.role)
    diagnosis = run.current_diagnosis
    listed = run.reached[diagnosis.survivor].api.members if diagnosis.survivor in run.reached else None
    changes_members = diagnosis.verdict in (Verdict.LOST, Verdict.RESTORE) or diagnosis.joiners or diagnosis.removals
    if changes_members or diagnosis.retiring or listed is None:
        return names
    known = host_addresses(run.inventory, run.survey)
    wanted = hosts_of(listed.members, known)
    pending = []
    for name in names:
        master = master_of(run.all_reached[name])
        is_outdated = master.pending_restarts or disagreements(name, master, wanted, known)
        if is_outdated or ClientHost(run, name).was_unreachable:
            pending.append(name)
    return tuple(pending)
