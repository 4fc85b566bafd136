"""Operations on the control plane of one host."""

from collections.abc import Collection, Mapping

from requorum.hosts.clients.endpoint_list import SaveOriginal, text_with_endpoints
from requorum.hosts.clients.kubernetes.changes import (
    EditServers,
    ReleaseLeases,
    RestoreManifests,
    StartComponents,
    StopComponents,
)
from requorum.hosts.clients.kubernetes.facts import API, CONTROLLERS, control_plane_of, parked_path
from requorum.hosts.clients.kubernetes.manifest import ManifestError
from requorum.hosts.clients.kubernetes.old_address import find_old_address
from requorum.hosts.diagnosis.endpoints import HostAddresses, follows_members
from requorum.hosts.facts.client_host import AnyFacts
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError

GRACE_SECONDS = 5
"""The time that a working API server gets to finish its requests."""


def stop(facts: AnyFacts) -> list[Change]:
    """Stop every component on a host, and keep it stopped across reboots."""
    return [StopComponents(facts.name, control_plane_of(facts).components)]


def stop_api_server(facts: AnyFacts) -> list[Change]:
    return [StopComponents(facts.name, (API,), GRACE_SECONDS)] if API in control_plane_of(facts).active else []


def set_endpoints(
    facts: AnyFacts, wanted: Collection[str], urls: Mapping[str, str], known: HostAddresses
) -> list[Change]:
    """Make `--etcd-servers` list exactly the hosts `wanted`. If that takes an edit, the API server is left stopped.

    An API server that uses its own host's member or a proxy is left alone. `urls` has the endpoint for a host that the
    manifest has never listed. Raises MissingFactError if the manifest cannot be edited.
    """
    state = control_plane_of(facts)
    if not follows_members(facts.name, state, known):
        return []
    try:
        text = text_with_endpoints(facts.name, state, wanted, urls, known)
    except ManifestError as error:
        raise MissingFactError(facts.name, f"a list of endpoints in {state.path} to edit", str(error)) from None
    if text == state.config.text:
        return []
    return [
        StopComponents(facts.name, (API,), GRACE_SECONDS),
        *([] if state.original else [SaveOriginal(facts.name, type(state), parked_path(API))]),
        EditServers(facts.name, parked_path(API), text, state.config.text),
    ]


def start(facts: AnyFacts, edits: list[Change]) -> list[Change]:
    """Apply the result of `set_endpoints`, and start every component that is stopped or in a back-off.

    A process whose manifest is parked has outlived an interrupted stop, and is ended first.
    """
    state = control_plane_of(facts)
    parked = tuple(name for name in state.components if name in state.pending_restarts or (edits and name == API))
    outlived = tuple(name for name in state.pending_restarts if name in state.running and name not in state.active)
    changes: list[Change] = [StopComponents(facts.name, outlived)] if outlived else []
    changes += [*edits, RestoreManifests(facts.name, parked)] if parked else []
    if parked or set(state.components) - set(state.running):
        address = find_old_address(facts)
        can_bind = address is None or address.old != state.config.address
        changes.append(StartComponents(facts.name, state.components, can_run=can_bind))
    return changes


def release_leases(facts: AnyFacts) -> list[Change]:
    state = control_plane_of(facts)
    elected = tuple(component for component in state.components if component in CONTROLLERS)
    return [ReleaseLeases(facts.name, elected, state.config.address, state.config.port)] if elected else []


def roll_back(facts: AnyFacts) -> list[Change]:
    """Undo `stop`. Without quorum the components may not stay up, so this does not wait for them.

    `--etcd-servers` is edited only to follow the member list, which a rollback does not change.
    """
    parked = control_plane_of(facts).pending_restarts
    return [RestoreManifests(facts.name, parked)] if parked else []
