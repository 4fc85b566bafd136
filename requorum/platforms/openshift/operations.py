"""Operations on the configuration of an OpenShift master, and on its processes."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from requorum.changes import Change, ChangeSequence, ClientChange, EditFile, RemoveFile, WriteFile
from requorum.diagnosis.endpoints import HostAddresses
from requorum.facts.client_host import AnyFacts
from requorum.facts.host import MissingFactError
from requorum.platforms.endpoint_list import text_with_endpoints, texts_we_wrote
from requorum.platforms.openshift import api as master_api
from requorum.platforms.openshift import config
from requorum.platforms.openshift import facts as openshift_facts
from requorum.platforms.openshift.changes import RestartMaster, SaveOriginal
from requorum.platforms.openshift.config import MasterConfigError
from requorum.platforms.openshift.facts import COMPONENTS, Component, Master

_OWED = "Requorum has edited master-config.yaml, and restarts this component. See its report.\n"


def set_endpoints(
    facts: AnyFacts, wanted: Collection[str], urls: Mapping[str, str], known: HostAddresses, *, restart: bool = False
) -> list[Change]:
    """38.1.2 and stage 6: every list of members in master-config.yaml names the hosts `wanted`, and no other.

    Each master keeps an order of its own, so the file is edited from what the recovery found first. `urls` says what is
    written for a host that a list has never named. `restart`: API and controllers are to be restarted in any case.
    Raises MissingFact where the host was not read as a master, or its file cannot be edited, which stage 1 tells first.
    """
    found = _master(facts)
    try:
        text = text_with_endpoints(facts.name, found.config, found.found, wanted, urls, known, config.parse)
    except MasterConfigError as error:
        raise MissingFactError(facts.name, "a configuration that can be edited", str(error)) from None
    differs = text != found.config.text
    if not differs and not restart:
        return []
    # First: a run that is killed after the edit must not forget the restart, nor how the file was. The debt before the note:
    # an abort takes a master with the note alone for one that was edited and restarted.
    changes: list[ClientChange] = [
        WriteFile(facts.name, openshift_facts.pending_path(one), _OWED, mode="0600") for one in COMPONENTS
    ]
    changes += [SaveOriginal(facts.name)] if differs and not found.found else []
    changes += [EditFile(facts.name, config.PATH, text, found.config.text)] if differs else []
    return [ChangeSequence(facts.name, tuple(changes))]


def restart(facts: AnyFacts, component: Component) -> list[Change]:
    """Restart a component that still runs with another configuration; nothing where that is not owed."""
    found = _master(facts)
    if component not in found.pending_restarts:
        return []
    return [_restart(facts, found, component)]


def _restart(facts: AnyFacts, found: Master, component: Component) -> Change:
    server, command = master_api.server_of(facts), found.restart_command(component)
    return RestartMaster(facts.name, component, server, found.config.port, command)


def remove_original(facts: AnyFacts, *, whole: bool) -> list[Change]:
    """Every member is named again: how the file was found is not needed any more."""
    return [RemoveFile(facts.name, openshift_facts.ORIGINAL)] if whole and _master(facts).found else []


def roll_back(facts: AnyFacts, *, restarts: bool) -> list[Change]:
    """Undo `name_members`: master-config.yaml as the recovery found it, and what was restarted with the other one is again.

    `restarts`: it may be (`Undoing.restarts`). The notes cannot say so: an abort that is cut off here has removed some of
    them, and an earlier recovery that ended without a host has left its own.
    """
    found = facts.master
    if found is None:
        return []
    if found.found is None:  # nothing was edited: killed before it, or there was nothing to edit
        return [
            RemoveFile(facts.name, openshift_facts.pending_path(one))
            for one in COMPONENTS
            if one in found.pending_restarts
        ]
    is_back = found.found.text == found.config.text
    changes: list[Change] = []
    if not is_back:
        changes.append(EditFile(facts.name, config.PATH, found.found.text, found.config.text))
    for component in COMPONENTS:
        path, owed = openshift_facts.pending_path(component), component in found.pending_restarts
        # What is owed beside an edit was not restarted since, unless that began. Beside a file that is back, an abort was cut
        # off in its restart.
        if restarts and (is_back or not owed or component in found.began):
            changes += [] if owed else [WriteFile(facts.name, path, _OWED, mode="0600")]
            changes.append(_restart(facts, found, component))
        elif owed:
            changes.append(RemoveFile(facts.name, path))
    return [*changes, RemoveFile(facts.name, openshift_facts.ORIGINAL)]


def was_edited_externally(facts: AnyFacts, urls: Mapping[str, str], known: HostAddresses) -> bool:
    """The file is neither what a recovery found nor what it made of that."""
    found = facts.master
    if found is None or found.found is None:
        return False
    ours = texts_we_wrote(facts.name, found.config, found.found, urls, known)
    return found.config.text not in (found.found.text, ours)


def _master(facts: AnyFacts) -> Master:
    if facts.master is None:
        raise MissingFactError(facts.name, "a master", "a host that was not read as one")
    return facts.master
