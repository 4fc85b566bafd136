"""The part of the survey that finds out which members have moved to another address. Changes nothing."""

from __future__ import annotations

from collections.abc import Collection

from requorum.diagnosis.addresses import is_stalled, names_to_resolve, with_move
from requorum.facts.addresses import parse_resolved, resolve_command
from requorum.facts.host import HostFacts
from requorum.remote import Remote, harmless


def locate_member(remote: Remote, facts: HostFacts, reached: Collection[HostFacts]) -> HostFacts:
    """Return a host's facts with its move, if any. The host is asked only if a move is suspected and involves names.

    Raises RemoteError.
    """
    address, resolved = remote.host.address, dict[str, tuple[str, ...]]()
    if names := names_to_resolve(facts, address):
        resolved = parse_resolved(remote.run(harmless(resolve_command(names)), seconds=30).stdout)
    located = with_move(facts, address, resolved, stalled=is_stalled(reached))
    remote.variables = located.variables
    return located
