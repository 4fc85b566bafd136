"""Diagnose client-only hosts, and check that clients can be rolled back.

Client-only hosts have no say in quorum or survivor, but work may be pending on them.
"""

from collections.abc import Mapping
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.endpoints import (
    HostAddresses,
    host_addresses,
    hosts_of,
    pending_on_clients,
    text_as_recovery_wrote,
)
from requorum.hosts.diagnosis.hazards.blockers import duplicate_machines
from requorum.hosts.diagnosis.preflight.hosts import not_root
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.client_host import AnyFacts, ClientHostFacts
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict

ClientSurvey = Mapping[str, ClientHostFacts | UnreachableHost]


def describe_unreachable_clients(inventory: Inventory, client_hosts: ClientSurvey) -> list[str]:
    notes = []
    for name in inventory.client_host_names:
        facts = client_hosts.get(name)
        if isinstance(facts, UnreachableHost):
            notes.append(
                f"The client-only host {name} is unreachable: {facts.reason.rstrip('.')}.\n{facts.advice}\n"
                "Rerun this command when the host is back, to update its etcd endpoints."
            )
    return notes


def add_client_hosts(
    inventory: Inventory, survey: Survey, client_hosts: ClientSurvey, diagnosis: HostDiagnosis
) -> HostDiagnosis:
    """Return the diagnosis with the findings on client-only hosts added.

    A healthy cluster becomes unfinished if work is pending there. Two inventory names for one machine are refused.
    """
    members = reached_hosts(survey)
    reached = [facts for facts in client_hosts.values() if isinstance(facts, ClientHostFacts)]
    duplicates = duplicate_machines(reached, members, inventory.all_names)
    if duplicates:
        return replace(diagnosis.refused(duplicates), verdict=Verdict.UNPROVEN)
    pending = _pending_work(inventory, survey, client_hosts, diagnosis)
    verdict = diagnosis.verdict
    if pending and verdict is Verdict.HEALTHY:
        verdict = Verdict.UNFINISHED  # A run changes nothing in a healthy cluster, so the work would never be done.
    proof = (*pending, *describe_unreachable_clients(inventory, client_hosts), *_dropped_hosts(inventory, survey))
    diagnosis = replace(diagnosis, verdict=verdict, proof=(*diagnosis.proof, *proof))
    # Refuse now: before the operator is asked to confirm, and before taking the host lock fails there.
    unprivileged = [not_root(facts.name) for facts in reached if facts.machine.uid != 0]
    if diagnosis.acts and unprivileged:
        return diagnosis.refused(unprivileged)
    return diagnosis


def _pending_work(
    inventory: Inventory, survey: Survey, client_hosts: ClientSurvey, diagnosis: HostDiagnosis
) -> list[str]:
    """Describe the edits and restarts that the clients still need."""
    if diagnosis.verdict not in (Verdict.HEALTHY, Verdict.UNFINISHED, Verdict.DEGRADED):
        return []  # Only a quorum that is kept has a member list with which the clients' endpoints can be compared.
    survivor = survey.get(diagnosis.survivor)
    if not isinstance(survivor, HostFacts) or survivor.api.members is None:
        return []
    known = host_addresses(inventory, survey)
    reached = [facts for facts in client_hosts.values() if isinstance(facts, ClientHostFacts)]
    wanted = hosts_of(survivor.api.members.members, known)
    pending = pending_on_clients(reached, wanted, known, whole=not diagnosis.missing)
    for facts in reached_hosts(survey):
        for name in facts.unreachable_at_force:
            host = client_hosts.get(name, survey.get(name))  # The inventory may list it as an etcd host by now.
            if host is None or isinstance(host, UnreachableHost):
                continue  # This run can restart nothing there, so the host only gets a note.
            pending.append(
                f"{name} was unreachable when a new cluster was forced on {facts.name}. Its etcd clients must be restarted."
            )
    return pending


def _dropped_hosts(inventory: Inventory, survey: Survey) -> list[str]:
    """Describe the hosts whose clients need a restart, but which the inventory no longer lists."""
    notes = []
    for facts in reached_hosts(survey):
        for name in facts.unreachable_at_force:
            if name not in inventory.all_names:
                notes.append(
                    f"{name} was unreachable when a new cluster was forced on {facts.name}, and is not in this inventory. "
                    "Restart its etcd clients by hand, or add it to the inventory again."
                )
    return notes


def check_not_edited_externally(facts: AnyFacts, urls: Mapping[str, str], known: HostAddresses) -> list[Problem]:
    """Return the client configurations on a host that are neither the original nor what a recovery made of it."""
    problems = []
    for client in facts.clients.values():
        if client.original is None or not client.is_edited:
            continue  # A rollback does not change this file.
        if client.config.text == text_as_recovery_wrote(facts.name, client.config, client.original, urls, known):
            continue  # A rollback undoes only the recovery's own edit.
        summary = f"{client.path} was edited outside Requorum during the recovery. A rollback would discard that edit."
        remedy = (
            "Make a note of the edit, then restore the original on that host:\n"
            f"  cp -a {client.original_path} {client.path}\n"
            "Abort again, and repeat the edit afterwards."
        )
        problems.append(Problem("abort-client-edited", facts.name, summary, remedy))
    return problems


def client_differences(before: AnyFacts, now: AnyFacts) -> list[Problem]:
    """Return what a rollback has not restored for the clients on a host. `before` is the survey that preceded it."""
    summaries = []
    for name, client in now.clients.items():
        if client.has_own_rollback:
            continue
        # A rollback removes the saved copy, so only the earlier survey still has the original.
        original = before.clients[name].original if name in before.clients else None
        if client.original is not None:
            summaries.append(f"The saved copy {client.original_path} is still there.")
        if original is not None and original.text != client.config.text:
            summaries.append(f"{client.path} differs from the original.")
        for process in client.pending_restarts:
            summaries.append(f"A restart of {client.describe_process(process)} is pending.")
    return [Problem("abort-client-not-restored", now.name, summary, "Abort again.") for summary in summaries]
