"""What the other members suggest about a member's settings. No I/O.

Invariant: a suggestion counts only with evidence from the member's own host. A fence in the wrong directory does not hold.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence

from requorum.etcd.config.model import URL_SETTINGS, EtcdConfig, Setting
from requorum.etcd.config.observed import ObservedSource
from requorum.etcd.config.traced import UNKNOWN
from requorum.facts.deployment.observation import PROGRAM, USER, Observation
from requorum.parsing.urls import host_of

ORIGIN = "the other members"
PEER_URLS = "initial-advertise-peer-urls"


def find_identity(known: Observation, peers: Sequence[EtcdConfig], addresses: Collection[str]) -> dict[str, str]:
    """Return the name and the peer URLs that the others list for this member's name, or else for its host's address."""
    entries = set()
    for peer in peers:
        for name, url in peer.initial_cluster:
            if name == known.get("name") or (not known.shows("name") and host_of(url) in addresses):
                entries.add((name, url))
    names = {name for name, _ in entries}
    if len(names) != 1 or any(peer.name in names for peer in peers):
        return {}
    return {"name": names.pop(), PEER_URLS: ",".join(sorted(url for _, url in entries))}


def suggest(setting: str, known: Observation, peers: Sequence[EtcdConfig]) -> str | None:
    """Return the value that all the others have, with this member's name and address; None if they differ."""
    values = {_translate(setting, known, peer) for peer in peers}
    return values.pop() if len(values) == 1 else None


def _translate(setting: str, known: Observation, peer: EtcdConfig) -> str | None:
    if setting == USER:
        return peer.source.user if isinstance(peer.source, ObservedSource) else None
    if setting == PROGRAM:
        return peer.launch.executable if peer.launch else None
    theirs = peer.name
    own = known.get("name")
    if setting in URL_SETTINGS:
        theirs = host_of(peer.peer_urls[0]) if peer.peer_urls else ""
        own = host_of(known.get(PEER_URLS).partition(",")[0])
    value = peer.effective(setting)
    if theirs and theirs in value:
        return re.sub(rf"\b{re.escape(theirs)}\b", lambda _: own, value) if own else None
    return value


def has_same_urls(known: Observation, peers: Sequence[EtcdConfig]) -> bool:
    """Return whether the member advertises the same URLs as the others, apart from its address."""
    advertised = ("advertise-client-urls", PEER_URLS)
    return all(known.get(name) and known.get(name) == suggest(name, known, peers) for name in advertised)


def fits(value: str, computed: Setting | None) -> bool:
    """Return whether URLs are what a script has, apart from the addresses that it computes."""
    if computed is None:
        return False
    return bool(re.fullmatch("[^/,]+".join(map(re.escape, computed.value.split(UNKNOWN))), value))


def is_named(value: str, text: str) -> bool:
    """Return whether a text has a value as a whole word, outside comments."""
    return bool(re.search(rf"^[^#\n]*(?<![\w./-]){re.escape(value)}/?(?![\w./$-])", text, re.MULTILINE))


def is_mentioned(setting: str, text: str) -> bool:
    """Return whether a text may turn a setting on, as a flag, a variable or a YAML key."""
    name = setting.replace("-", "[-_]")
    return bool(re.search(rf"""^[^#\n]*{name}(?![=: "']+false)""", text, re.MULTILINE | re.IGNORECASE))
