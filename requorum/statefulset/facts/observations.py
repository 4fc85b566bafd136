"""Combine what several sources say about a member's settings.

Invariant: a setting is its default only if some source shows that it is not set. Otherwise it is unknown.
What etcd has really used comes before what the template suggests, provided that its pod was made from that template.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from requorum.statefulset.facts.settings import (
    BOOTSTRAP_FLAGS,
    DEFAULTS,
    FORCE,
    POD_IP,
    POD_NAME,
    UNKNOWN,
    Settings,
    Source,
)

_OF_A_START = (Source.LOG, Source.PROCESS, Source.MARKER)
_OF_THE_TEMPLATE = (Source.TEMPORARY_POD, Source.CONTAINER, Source.TEMPLATE)
_KNOWN = 3
_IDENTITY = ("name", "initial-advertise-peer-urls")


@dataclass(frozen=True)
class Observation:
    source: Source
    member: str
    values: Mapping[str, str] = field(repr=False)
    revision: str = ""
    """That of the template from which the observed pod was made."""
    pod_uid: str = ""
    variables: frozenset[str] = frozenset()
    from_manifest: frozenset[str] = frozenset()
    """The settings that the observed pod's own manifest has set."""
    is_followed: bool = False
    """See `Launch.is_followed`."""


def combine(observed: Iterable[Observation], member: str, revision: str, pod_uid: str, address: str) -> Settings:
    """Return the settings of a member's pod from some revision of the template. A future pod has no UID or address."""
    ordered = sorted(observed, key=lambda observation: list(Source).index(observation.source))
    current = [observation for observation in ordered if observation.revision == revision]
    earlier = [_select_lasting(observation) for observation in ordered if observation.revision != revision]
    starts = _with_other_members(current, member, _OF_A_START)
    template = _select(current, member, _OF_THE_TEMPLATE)
    ranked = [
        *_select(ordered, member, [Source.INVENTORY]),
        *(start for start in starts if pod_uid and start.pod_uid == pod_uid),
        *map(_select_changeable, template),
        *starts,
        *template,
        *_with_other_members(earlier, member, _OF_A_START),
        *_with_other_members(ordered, member, [Source.DATA]),
        *_select(ordered, member, [Source.SAVED]),
    ]

    values = dict.fromkeys(DEFAULTS, UNKNOWN)
    sources: dict[str, Source] = {}
    for observation in ranked:
        for flag, written in observation.values.items():
            value = written.replace(POD_IP, address or POD_IP)
            if flag not in sources or _certainty(flag, value) > _certainty(flag, values[flag]):
                values[flag] = value
                sources[flag] = observation.source
    variables = frozenset(name for observation in template for name in observation.variables)
    return Settings(values, variables, sources)


def find_pending_changes(observed: Sequence[Observation], member: str, settings: Settings) -> dict[str, str]:
    """Return the directories and the identity that a changed ConfigMap or Secret would give a member's next pod."""
    containers = _select(observed, member, [Source.CONTAINER])
    changes = {}
    for future in _select(observed, member, [Source.TEMPORARY_POD]):
        for flag in ("data-dir", "wal-dir", *_IDENTITY):
            value = future.values.get(flag, UNKNOWN)
            if _certainty(flag, value) < _KNOWN or settings.sources.get(flag) is Source.INVENTORY:
                continue
            has_changed = any(container.values.get(flag, value) != value for container in containers)
            if (future.is_followed or has_changed) and _parts(value) != _parts(settings.values[flag]):
                changes[flag] = value
    return changes


def _parts(value: str) -> set[str]:
    return {posixpath.normpath(part) for part in value.split(",")}


def _certainty(flag: str, value: str) -> int:
    if flag in BOOTSTRAP_FLAGS and not value:  # A member with data may be started without these.
        return 0
    if "$" not in value.replace(POD_IP, "" if flag == "listen-client-urls" else UNKNOWN):
        return _KNOWN
    return 1 if value == UNKNOWN else 2


def _select(observed: Iterable[Observation], member: str, sources: Sequence[Source]) -> list[Observation]:
    return [observation for observation in observed if observation.member == member and observation.source in sources]


def _select_lasting(earlier: Observation) -> Observation:
    """Return what a pod of an earlier template says about the present one, from which a flag may have been removed."""
    outdated = earlier.from_manifest | {FORCE}
    return replace(earlier, values={flag: value for flag, value in earlier.values.items() if flag not in outdated})


def _select_changeable(template: Observation) -> Observation:
    """Return what an earlier start says little about. A ConfigMap can change these without a new revision."""
    values = {}
    for flag, value in template.values.items():
        is_listener = template.is_followed and (flag == "listen-client-urls" or flag.endswith("-file"))
        if flag == FORCE or is_listener or (value and flag in ("quota-backend-bytes", "initial-cluster")):
            values[flag] = value
    return Observation(template.source, template.member, values)


def _with_other_members(observed: Sequence[Observation], member: str, sources: Sequence[Source]) -> list[Observation]:
    others = [observation for observation in observed if observation.member != member and observation.source in sources]
    common = specialize(generalize(others), member)
    return [*_select(observed, member, sources), Observation(Source.OTHER_MEMBERS, member, common)]


def generalize(observed: Iterable[Observation]) -> dict[str, str]:
    """Return the values that hold for every member, with `POD_NAME` in place of the pod's name."""
    patterns: dict[str, dict[str, str]] = {}
    for observation in observed:
        own_name = re.compile(rf"{re.escape(observation.member)}(?!\d)")
        for flag, value in observation.values.items():
            if UNKNOWN not in value and (value or flag not in BOOTSTRAP_FLAGS):
                pattern = value if flag == "initial-cluster" else own_name.sub(POD_NAME, value)
                patterns.setdefault(flag, {}).setdefault(observation.member, pattern)
    common = {}
    for flag, pattern_of_member in patterns.items():
        if _is_common(flag, pattern_of_member):
            [common[flag]] = set(pattern_of_member.values())
    return common


def _is_common(flag: str, pattern_of_member: Mapping[str, str]) -> bool:
    if len(set(pattern_of_member.values())) > 1:
        return False
    member, pattern = next(iter(pattern_of_member.items()))
    if flag in _IDENTITY:
        return POD_NAME in pattern
    # One member's /data/node0 says nothing about the others.
    has_ordinal = flag.endswith(("-dir", "-file")) and member.rpartition("-")[2] in pattern
    return len(pattern_of_member) > 1 or not has_ordinal


def specialize(patterns: Mapping[str, str], member: str) -> dict[str, str]:
    return {flag: pattern.replace(POD_NAME, member) for flag, pattern in patterns.items()}
