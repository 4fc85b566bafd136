"""Operations on an OpenShift master's configuration and processes."""

from collections.abc import Collection, Mapping

from requorum.hosts.changes.base import ChangeSequence
from requorum.hosts.clients.endpoint_list import (
    SaveOriginal,
    edit_config,
    record_pending_restart,
    remove_saved_original,
    restore_client,
    text_with_endpoints,
)
from requorum.hosts.clients.openshift.changes import RestartMaster
from requorum.hosts.clients.openshift.config import MasterConfigError
from requorum.hosts.clients.openshift.facts import COMPONENTS, Component, Master, master_of
from requorum.hosts.diagnosis.endpoints import HostAddresses
from requorum.hosts.facts.client_host import AnyFacts
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError

_PENDING_TEXT = "Requorum has edited master-config.yaml, and restarts this component. See its report.\n"
"""Compared on hosts when a recovery resumes: do not reword it."""


def set_endpoints(
    facts: AnyFacts, wanted: Collection[str], urls: Mapping[str, str], known: HostAddresses, *, restart: bool = False
) -> list[Change]:
    """Make every endpoint list in master-config.yaml list exactly the hosts `wanted`, and record the pending restarts.

    `urls` has the endpoint for a host that the file has never listed. With `restart`, the restarts are recorded even if the
    file does not change. Raises MissingFactError if the host is not a master or its file cannot be edited.
    """
    master = master_of(facts)
    try:
        edit = edit_config(facts.name, master, text_with_endpoints(facts.name, master, wanted, urls, known))
    except MasterConfigError as error:
        raise MissingFactError(facts.name, "a configuration that can be edited", str(error)) from None
    if not edit and not restart:
        return []
    # The edit comes last, so that an interrupted run loses neither the restarts nor the original. The restarts are recorded
    # first, because an abort treats a saved original without pending restarts as "edited and restarted".
    changes = [record_pending_restart(facts.name, master, component, _PENDING_TEXT) for component in COMPONENTS]
    if edit and not master.original:
        changes.append(SaveOriginal(facts.name, Master, master.path))
    return [ChangeSequence(facts.name, (*changes, *edit))]


def restart(facts: AnyFacts, component: Component) -> list[Change]:
    master = master_of(facts)
    return [_restart(facts, master, component)] if component in master.pending_restarts else []


def _restart(facts: AnyFacts, master: Master, component: Component) -> Change:
    command = master.restart_command(component)
    return RestartMaster(facts.name, component, master.server_url(facts), master.config.port, command)


def roll_back(facts: AnyFacts, *, restarts: bool) -> list[Change]:
    """Undo `set_endpoints`: restore master-config.yaml, and restart what may be running with the edited file.

    `restarts` is `HostRollbackPlan.restarts`. The files on the host cannot show whether a restart is safe: an interrupted abort
    has removed some of them, and an earlier recovery that ended without all hosts has left its own.
    """
    master = Master.of(facts)
    if master is None:
        return []
    # Without a saved original, the file was never edited.
    components = COMPONENTS if restarts and master.original else ()
    allowed: dict[str, Change] = {component: _restart(facts, master, component) for component in components}
    return [*restore_client(facts.name, master, allowed, _PENDING_TEXT), *remove_saved_original(facts.name, master)]
