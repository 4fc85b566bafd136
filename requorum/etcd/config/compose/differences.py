"""Compare a service's container with the one that Compose would create now.

They differ if a file was edited since, or if a value came from the operator's shell or home directory. A variable of the
shell even overrides `.env`, so the files alone cannot tell.
"""

import posixpath
from collections.abc import Iterator, Mapping

from requorum.common.parsing.secrets import HARMLESS_SETTINGS, redact_value
from requorum.etcd.config.compose.project import Created, Difference
from requorum.etcd.config.compose.source import ComposeSource
from requorum.etcd.config.editable import DISCOVERY_SETTINGS, EDITED_SETTINGS
from requorum.etcd.config.model import Port, printable, setting_of
from requorum.etcd.config.resolve import Start
from requorum.etcd.config.traced import plain

_IGNORED = (*EDITED_SETTINGS, *DISCOVERY_SETTINGS, "initial-cluster-token", "force-new-cluster")
"""Requorum decides how a member bootstraps, and edits these settings without re-creating its container."""


def find_differences(source: ComposeSource, created: Created, texts: Mapping[str, str]) -> Iterator[Difference]:
    """Yield what re-creating the container would change, apart from its image. Raises ConfigError."""
    now, later, service = source.start_of(created, texts), source.resolve(texts), source.rendered
    yield from _settings(now, later)
    yield from _variables(now, later, service.environment)
    yield from changed_mounts(source, created).values()
    for what, old, new in (
        ("`user`", created.user, service.user or source.image.user),
        ("`ports`", _ports(created.ports if service.ports else ()), _ports(service.ports)),
        ("`extra_hosts`", _hosts(created.hosts), _hosts(service.hosts)),
    ):
        if old != new:
            yield Difference(_describe(what, old, new))


def existing_mounts(source: ComposeSource, created: Created) -> list[tuple[str, str]]:
    """Return the mounts of a container that are on the host, as pairs of host path and container path."""
    # Docker lists a volume at its mount point, even if the data is elsewhere.
    volumes = {(mount.volume, mount.target): mount.source for mount in source.rendered.mounts if mount.volume}
    names = dict(created.volume_names)
    mounts = ((volumes.get((names.get(to, ""), to), posixpath.normpath(path)), to) for path, to in created.mounts)
    return [pair for pair in mounts if pair[0]]


def changed_mounts(source: ComposeSource, created: Created) -> dict[str, Difference]:
    """Return the mounts that the next container would lack or take from elsewhere, by their path in the container."""
    later = {target: path for path, target in source.volumes}
    return {
        target: Difference(_describe(f"the mount at {target}", path, later.get(target, "")))
        for path, target in existing_mounts(source, created)
        if later.get(target) != path
    }


def _settings(now: Start, later: Start) -> Iterator[Difference]:
    before, after = now.values, later.values
    for name, value in {**now.settings, **later.settings}.items():
        old, new = before.get(name, ""), after.get(name, "")
        # A repair changes these, or asks the operator to. A value that is written out is then meant to apply.
        is_repaired = name.endswith("-urls") or name == "quota-backend-bytes"
        is_written_out = bool(new) and all(len(char.trail) == 1 for char in value.text)
        if old == new or name in _IGNORED or (is_repaired and is_written_out):
            continue
        if name in HARMLESS_SETTINGS:
            yield Difference(_describe(value.spelling, redact_value(old), redact_value(new)), is_repaired)
        else:
            yield Difference(f"the value of {value.spelling}", is_repaired)


def _variables(now: Start, later: Start, declared: Mapping[str, str]) -> Iterator[Difference]:
    """Yield the other variables that differ, without their values. One that feeds a setting counts as that setting."""
    before, after = now.command.environment, later.command.environment
    in_settings = {char.trail[-1] for value in later.settings.values() for char in value.text if char.trail}
    for key in {**before, **after}:
        old, new = (environment[key].text if key in environment else () for environment in (before, after))
        is_setting = setting_of(key) in {*now.variables, *later.variables}
        is_setting |= any(char.trail[-1] in in_settings for char in new if char.trail)
        # Docker adds the image's variables, and the proxies of its own configuration.
        is_added = key not in declared and (not old or key.lower().endswith("_proxy"))
        if plain(old) != plain(new) and not is_setting and not is_added:
            yield Difference(f"the value of {printable(key)}")


def _describe(what: str, old: str, new: str) -> str:
    return printable(f"{what} from {old or 'nothing'} to {new or 'nothing'}")


def _ports(ports: tuple[Port, ...]) -> str:
    return ", ".join(sorted({f"{port.address or '0.0.0.0'}:{port.published}:{port.target}" for port in ports}))


def _hosts(hosts: tuple[tuple[str, str], ...]) -> str:
    return ", ".join(sorted(map("=".join, hosts)))
