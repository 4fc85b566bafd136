"""Apply what the other members suggest about a member's settings to a host. No I/O.

Invariant: a suggestion counts only with evidence from the member's own host. A fence in the wrong directory does not hold.
"""

import re
from collections.abc import Collection, Sequence

from requorum.common.parsing.urls import host_of
from requorum.etcd.config.model import URL_SETTINGS, EtcdConfig
from requorum.etcd.config.observation import DIRECTORY, PROGRAM, USER, Observation
from requorum.etcd.config.other_members import MemberValue, generalize, specialize
from requorum.etcd.config.traced import UNKNOWN
from requorum.etcd.config.values import PEER_URLS
from requorum.hosts.launchers.facts.observed import ObservedSource


def find_identity(known: Observation, peers: Sequence[EtcdConfig], addresses: Collection[str]) -> dict[str, str]:
    """Return the name and the peer URLs that the others list for this member's name, or else for its host's address."""
    entries = set()
    for peer in peers:
        for name, url in peer.initial_cluster:
            if name == known.get("name") or (not known.is_known("name") and host_of(url) in addresses):
                entries.add((name, url))
    names = {name for name, _ in entries}
    if len(names) != 1 or any(peer.name in names for peer in peers):
        return {}
    return {"name": names.pop(), PEER_URLS: ",".join(sorted(url for _, url in entries))}


def suggest(setting: str, known: Observation, peers: Sequence[EtcdConfig]) -> str | None:
    """Return the value that all the others have, with this member's name and address; None if they differ."""
    own_label = known.get("name")
    if setting in URL_SETTINGS:
        own_label = host_of(known.get(PEER_URLS).partition(",")[0])
    pattern = generalize(setting, [_read_peer(setting, peer) for peer in peers], will_verify=True)
    value = specialize(pattern, own_label)
    return None if UNKNOWN in value else value


def _read_peer(setting: str, peer: EtcdConfig) -> MemberValue:
    if setting == USER:
        return MemberValue("", peer.source.user if isinstance(peer.source, ObservedSource) else UNKNOWN)
    if setting == DIRECTORY:
        return MemberValue(peer.name, peer.working_directory or UNKNOWN)
    if setting == PROGRAM:
        return MemberValue("", peer.launch.executable if peer.launch else UNKNOWN)
    if setting in URL_SETTINGS:
        return MemberValue(host_of(peer.peer_urls[0]) if peer.peer_urls else "", peer.effective(setting))
    return MemberValue(peer.name, peer.effective(setting))


def has_same_urls(known: Observation, peers: Sequence[EtcdConfig]) -> bool:
    """Return whether the member advertises the same URLs as the others, apart from its address."""
    advertised = ("advertise-client-urls", PEER_URLS)
    return all(known.get(name) and known.get(name) == suggest(name, known, peers) for name in advertised)


def is_mentioned(setting: str, text: str) -> bool:
    """Return whether a text may turn a setting on, as a flag, a variable or a YAML key."""
    name = setting.replace("-", "[-_]")
    return bool(re.search(rf"""^[^#\n]*{name}(?![=: "']+false)""", text, re.MULTILINE | re.IGNORECASE))
