"""Operations on Flannel's configuration on a host, and on its daemon."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from requorum.changes import Change, EditFile, RemoveFile, WriteFile
from requorum.diagnosis.endpoints import HostAddresses
from requorum.facts.client_host import AnyFacts
from requorum.facts.host import MissingFactError
from requorum.platforms.endpoint_list import text_with_endpoints, texts_we_wrote
from requorum.platforms.flannel import config
from requorum.platforms.flannel.changes import RestartFlannel
from requorum.platforms.flannel.facts import LEASES, ORIGINAL, RESTART_PENDING, SERVED, Flannel, kept_text

_OWED_TEXT = "Requorum has edited /etc/sysconfig/flanneld, and restarts flanneld. See its report.\n"


def set_endpoints(
    facts: AnyFacts, wanted: Collection[str], urls: Mapping[str, str], known: HostAddresses, *, restart: bool = False
) -> list[Change]:
    """38.1.2 and stage 6: flanneld's endpoints are the members on the hosts `wanted`, and no other.

    The file is edited from what the recovery found first: its order comes back. `urls` says what is written for a host
    that it has never named. `restart`: flanneld is to be restarted in any case. Raises MissingFact for a host without it.
    """
    found = _flannel(facts)
    text = text_with_endpoints(facts.name, found.config, found.found, wanted, urls, known, config.parse)
    differs = text != found.config.text
    if not differs and not restart:
        return []
    # Before the edit: a run that is killed must not forget the restart, nor what was there. The debt comes first: a file
    # that was found and owes nothing is one that flanneld was restarted with, and is again by an abort.
    changes = [_note(facts, RESTART_PENDING, _OWED_TEXT)]
    if differs and not found.found:
        changes.append(_note(facts, ORIGINAL, found.config.text))
    if found.kept is None and found.keys == SERVED:
        changes.append(_note(facts, LEASES, kept_text(found.leases)))
    return changes + ([EditFile(facts.name, config.PATH, text, found.config.text)] if differs else [])


def restart(facts: AnyFacts) -> list[Change]:
    """Restart a flanneld that still runs with another configuration; where it does not run, nothing is owed."""
    found = _flannel(facts)
    if not found.pending_restarts:
        return []
    return [RestartFlannel(facts.name, found.config) if found.is_to_run else RemoveFile(facts.name, RESTART_PENDING)]


def remove_saved_leases(facts: AnyFacts) -> list[Change]:
    """The leases were compared."""
    return [RemoveFile(facts.name, LEASES)] if _flannel(facts).kept is not None else []


def remove_original(facts: AnyFacts, *, whole: bool) -> list[Change]:
    """Every member is named again: how the file was found is not needed any more."""
    return [RemoveFile(facts.name, ORIGINAL)] if whole and _flannel(facts).found else []


def roll_back(facts: AnyFacts, *, restarts: bool) -> list[Change]:
    """Undo `name_members`: the configuration as the recovery found it; a flanneld that was restarted since is again.

    `restarts`: it may be (`Undoing.restarts`), as of a master.
    """
    found = facts.flannel
    if found is None:
        return []
    if (
        found.found is None and not found.pending_restarts
    ):  # nothing was edited; an abort may have been cut off before this note
        return remove_saved_leases(facts)
    was, changes = found.found or found.config, list[Change]()
    is_back = found.found is not None and was.text == found.config.text
    if was.text != found.config.text:
        changes.append(EditFile(facts.name, config.PATH, was.text, found.config.text))
    if restarts and found.is_to_run and (is_back or found.began or not found.pending_restarts):  # as of a master
        changes += [] if found.pending_restarts else [_note(facts, RESTART_PENDING, _OWED_TEXT)]
        changes.append(RestartFlannel(facts.name, was))
    elif found.pending_restarts:
        changes.append(RemoveFile(facts.name, RESTART_PENDING))
    changes += [RemoveFile(facts.name, LEASES)] if found.kept is not None else []
    return changes + ([RemoveFile(facts.name, ORIGINAL)] if found.found else [])


def was_edited_externally(facts: AnyFacts, urls: Mapping[str, str], known: HostAddresses) -> bool:
    """The file is neither what a recovery found nor what it made of that."""
    found = facts.flannel
    if found is None or found.found is None:
        return False
    ours = texts_we_wrote(facts.name, found.config, found.found, urls, known)
    return found.config.text not in (found.found.text, ours)


def _note(facts: AnyFacts, path: str, text: str) -> Change:
    return WriteFile(facts.name, path, text, mode="0600")


def _flannel(facts: AnyFacts) -> Flannel:
    if facts.flannel is None:
        raise MissingFactError(facts.name, "Flannel", "a host without /etc/sysconfig/flanneld")
    return facts.flannel
