"""Operations on Flannel's configuration and daemon."""

from collections.abc import Collection, Mapping

from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.clients.endpoint_list import (
    edit_config,
    record_pending_restart,
    remove_saved_original,
    restore_client,
    text_with_endpoints,
)
from requorum.hosts.clients.flannel.changes import RestartFlannel
from requorum.hosts.clients.flannel.facts import (
    LEASES,
    ORIGINAL,
    PROCESS,
    RESTART_PENDING,
    SERVED,
    Flannel,
    flannel_of,
    format_leases,
)
from requorum.hosts.diagnosis.endpoints import HostAddresses
from requorum.hosts.facts.client_host import AnyFacts
from requorum.run.change import Change

_PENDING_TEXT = "Requorum has edited /etc/sysconfig/flanneld, and restarts flanneld. See its report.\n"
"""Compared on hosts when a recovery resumes: do not reword it."""


def set_endpoints(
    facts: AnyFacts, wanted: Collection[str], urls: Mapping[str, str], known: HostAddresses, *, restart: bool = False
) -> list[Change]:
    """Make flanneld list exactly the hosts `wanted`, record the pending restart, and save the leases.

    `urls` has the endpoint for a host that the file has never listed. With `restart`, the restart is recorded even if the
    file does not change. Raises MissingFactError if the host has no Flannel.
    """
    flannel = flannel_of(facts)
    edit = edit_config(facts.name, flannel, text_with_endpoints(facts.name, flannel, wanted, urls, known))
    if not edit and not restart:
        return []
    # The edit comes last, so that an interrupted run loses neither the restart nor the original. The restart is recorded
    # first, because an abort treats a saved original without a pending restart as "edited and restarted".
    changes = [record_pending_restart(facts.name, flannel, PROCESS, _PENDING_TEXT)]
    if edit and not flannel.original:
        changes.append(WriteFile(facts.name, ORIGINAL, flannel.config.text, mode="0600"))
    if flannel.saved_leases is None and flannel.keys == SERVED:
        changes.append(WriteFile(facts.name, LEASES, format_leases(flannel.leases), mode="0600"))
    return [*changes, *edit]


def restart(facts: AnyFacts) -> list[Change]:
    """Restart flanneld if its restart is pending. If it is not meant to run, only clear the pending restart."""
    flannel = flannel_of(facts)
    if not flannel.pending_restarts or not flannel.should_run:
        return cancel_restart(facts)
    return [RestartFlannel(facts.name, flannel.config)]


def cancel_restart(facts: AnyFacts) -> list[Change]:
    return [RemoveFile(facts.name, RESTART_PENDING)] if flannel_of(facts).pending_restarts else []


def remove_saved_leases(facts: AnyFacts) -> list[Change]:
    return [RemoveFile(facts.name, LEASES)] if flannel_of(facts).saved_leases is not None else []


def roll_back(facts: AnyFacts, *, restarts: bool) -> list[Change]:
    """Undo `set_endpoints`: restore the configuration, and restart flanneld if it may be running with the edited one.

    `restarts` is `HostRollbackPlan.restarts`.
    """
    flannel = Flannel.of(facts)
    if flannel is None:
        return []
    if flannel.original is None and not flannel.pending_restarts:
        return remove_saved_leases(facts)  # nothing is edited, but an interrupted abort may have left the leases
    restart_original = RestartFlannel(facts.name, flannel.original or flannel.config)
    allowed = {PROCESS: restart_original} if restarts and flannel.should_run else {}
    return [
        *restore_client(facts.name, flannel, allowed, _PENDING_TEXT),
        *remove_saved_leases(facts),
        *remove_saved_original(facts.name, flannel),
    ]
