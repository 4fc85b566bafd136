"""The sources of a pod's settings, and their ranking.

What etcd has really used comes before what the template suggests, provided that its pod was made from that template.
"""

import posixpath
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.etcd.config import other_members
from requorum.etcd.config.model import FORCE_FLAG
from requorum.etcd.config.observation import Observation, combine
from requorum.etcd.config.other_members import MemberValue, generalize, specialize
from requorum.etcd.config.traced import UNKNOWN
from requorum.etcd.config.values import IDENTITY
from requorum.statefulset.facts.settings import BOOTSTRAP_FLAGS, POD_IP, Settings, parse_settings


class Source:
    """The origins of a pod's settings."""

    INVENTORY = "the inventory"
    LOG = "etcd's log"
    PROCESS = "etcd's process"
    MARKER = "the marker"
    TEMPORARY_POD = "a pod with the template's variables and mounts"
    CONTAINER = "the container's variables and files"
    TEMPLATE = "the pod template"
    DATA = "the member's data"
    SAVED = "what `init` has saved"


_OF_A_START = (Source.LOG, Source.PROCESS, Source.MARKER)
_OF_THE_TEMPLATE = (Source.TEMPORARY_POD, Source.CONTAINER, Source.TEMPLATE)


@dataclass(frozen=True, kw_only=True)
class PodObservation(Observation):
    member: str = ""
    revision: str = ""
    """That of the template from which the observed pod was made."""
    pod_uid: str = ""
    variables: frozenset[str] = frozenset()
    inputs: frozenset[str] = frozenset()
    """The paths of the files and the names of the variables that the values may depend on."""
    from_manifest: frozenset[str] = frozenset()
    """The settings that the observed pod's own manifest has set."""
    is_followed: bool = False
    """The command was followed all the way to etcd, with every file that it reads."""


def find_settings(
    observed: Sequence[PodObservation], member: str, revision: str, pod_uid: str, address: str
) -> Settings:
    """Return the settings of a member's pod from some revision of the template. A future pod has no UID or address."""
    current = [observation for observation in observed if observation.revision == revision]
    earlier = [_select_lasting(observation) for observation in observed if observation.revision != revision]
    template = _select(current, member, _OF_THE_TEMPLATE)
    ranked = [
        *_select(observed, member, [Source.INVENTORY]),
        *(start for start in _select(current, member, _OF_A_START) if pod_uid and start.pod_uid == pod_uid),
        *map(_select_changeable, template),
        *_with_other_members(current, member, _OF_A_START),
        *template,
        *_with_other_members(earlier, member, _OF_A_START),
        *_with_other_members(observed, member, [Source.DATA]),
        *_select(observed, member, [Source.SAVED]),
    ]
    known = combine([_apply_to_pod(observation, address) for observation in ranked])
    settings = dict(known.settings)
    for flag in BOOTSTRAP_FLAGS:  # These are not set only if no source has any sign of them.
        if flag not in settings and any(observation.written(flag) == "" for observation in ranked):
            settings |= parse_settings({flag: ""})
    variables = frozenset(name for observation in template for name in observation.variables)
    return Settings(known.origin, settings, variables=variables)


def _apply_to_pod(observation: Observation, address: str) -> Observation:
    """Fill in the pod's address. A listener is of use without it."""
    values = {}
    for flag, value in observation.values.items():
        if value or flag not in BOOTSTRAP_FLAGS:
            without_address = POD_IP if flag == "listen-client-urls" else UNKNOWN
            values[flag] = value.replace(POD_IP, address or without_address)
    return Observation(observation.origin).adding(values)


def find_pending_changes(observed: Sequence[PodObservation], member: str, settings: Settings) -> dict[str, str]:
    """Return the directories and the identity that a changed ConfigMap or Secret would give a member's next pod."""
    containers = _select(observed, member, [Source.CONTAINER])
    changes = {}
    for future in _select(observed, member, [Source.TEMPORARY_POD]):
        next_pod = _apply_to_pod(future, "")
        for flag in ("data-dir", "wal-dir", *IDENTITY):
            is_given = flag in settings.settings and settings.settings[flag].path == Source.INVENTORY
            if is_given or not next_pod.is_known(flag):
                continue
            value = next_pod.get(flag)
            has_changed = any(container.values.get(flag, value) != value for container in containers)
            if (future.is_followed or has_changed) and _parts(value) != _parts(settings.written(flag)):
                changes[flag] = value
    return changes


def _parts(value: str) -> set[str]:
    return {posixpath.normpath(part) for part in value.split(",")}


def _select(observed: Sequence[PodObservation], member: str, sources: Sequence[str]) -> list[PodObservation]:
    """Return a member's observations from these sources, in their order."""
    own = [observation for observation in observed if observation.member == member and observation.origin in sources]
    return sorted(own, key=lambda observation: sources.index(observation.origin))


def _select_lasting(earlier: PodObservation) -> PodObservation:
    """Return what a pod of an earlier template says about the present one, from which a flag may have been removed."""
    outdated = earlier.from_manifest | {FORCE_FLAG}
    return replace(earlier, settings={flag: earlier.settings[flag] for flag in earlier.settings.keys() - outdated})


def _select_changeable(template: PodObservation) -> Observation:
    """Return what an earlier start says little about. A ConfigMap can change these without a new revision."""
    shows_next_start = template.is_followed and template.origin == Source.TEMPORARY_POD
    values = {}
    for flag, value in template.values.items():
        is_listener = shows_next_start and (flag == "listen-client-urls" or flag.endswith("-file"))
        is_quota_or_members = flag in ("quota-backend-bytes", "initial-cluster")
        if flag == FORCE_FLAG or is_listener or (value and is_quota_or_members):
            values[flag] = value
    return Observation(template.origin).adding(values)


def _with_other_members(observed: Sequence[PodObservation], member: str, sources: Sequence[str]) -> list[Observation]:
    others = []
    for other in {observation.member for observation in observed} - {member}:
        others += _select(observed, other, sources)
    return [*_select(observed, member, sources), apply_patterns(other_members.ORIGIN, find_patterns(others), member)]


def find_patterns(observed: Iterable[PodObservation]) -> dict[str, str]:
    """Return the patterns that hold for every member. The first observation that shows a member's value counts."""
    shown: dict[str, dict[str, MemberValue]] = {}
    for observation in observed:
        for flag, value in observation.values.items():
            if observation.is_known(flag) and (value or flag not in BOOTSTRAP_FLAGS):
                shown.setdefault(flag, {}).setdefault(observation.member, MemberValue(observation.member, value))
    patterns = {flag: generalize(flag, list(members.values())) for flag, members in shown.items()}
    return {flag: pattern for flag, pattern in patterns.items() if pattern != UNKNOWN}


def apply_patterns(origin: str, patterns: Mapping[str, str], member: str) -> PodObservation:
    values = {flag: specialize(pattern, member) for flag, pattern in patterns.items()}
    return PodObservation(origin, parse_settings(values), member=member)
