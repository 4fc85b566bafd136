"""Work out which unit runs a host's member, and from which settings. Pure: `facts.discovery` supplies the material.

A unit is chosen only if the choice is clear. Picking the wrong one would stop, or force, another cluster's etcd.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from requorum.etcd.config import env_file
from requorum.etcd.config.model import ConfigError, ConfigSource, EtcdConfig, MissingFileError, NotEtcdError
from requorum.etcd.config.unit import UnitSource
from requorum.facts.config_files import paths_of
from requorum.facts.discovery import KUBEADM_MANIFEST, USUAL_DATA, Candidate, Discovered
from requorum.facts.runtime import SERVICE
from requorum.parsing.env_file import Dialect
from requorum.problems import Problem

NEEDS_ROOT = "Log in as root, or set `sudo: true` under ssh in the inventory."

_SET_UNIT = "Set `unit: {}` in the inventory, under `etcd` for all hosts or under this host in etcd.hosts."
_IF_REPROVISIONED = (
    "If the host was reprovisioned, install and configure etcd like on the other members, with its own name and "
    "addresses. It will then join.\n"
    "Or set `lost: true` for it under etcd.hosts to go on without it. Any data left on its disks is then ignored and lost."
)
_NAMES_ETCD = re.compile(r"""^\s*ExecStart\s*=(.*[\s/"'])?etcd([\s"'\\]|$)""", re.MULTILINE)
_DIALECTS = {"service": Dialect.SYSTEMD, "container": Dialect.DOCKER, "static-pod": Dialect.SHELL}
_MEMBER_SETTINGS = ("data-dir", "advertise-client-urls", "initial-advertise-peer-urls")
"""A member sets at least one of these. A unit without any has lost its configuration file, or never had one."""


class DiscoveryError(Exception):
    """It could not be determined how a host runs etcd."""

    def __init__(self, problem: Problem, *, is_blank: bool = False) -> None:
        super().__init__(str(problem))
        self.problem = problem
        self.is_blank = is_blank
        """The host has no configured etcd, no etcd process, and no data in the usual places."""


class UnreadFileError(Exception):
    """etcd's settings need a file that discovery did not try to read."""

    def __init__(self, path: str) -> None:
        super().__init__(path)
        self.path = path


@dataclass(frozen=True, slots=True)
class Deployment:
    """How a host runs its member."""

    unit: str
    source: ConfigSource
    conf: EtcdConfig | None = None
    """The settings, read without knowing etcd's version or runtime. None if the survey will report them as invalid."""
    neighbours: tuple[str, ...] = ()
    """Other units that run an etcd with another data directory. Their processes are left alone."""


@dataclass(frozen=True, slots=True)
class _Reading:
    """A unit that runs etcd, with its settings or why they cannot be read."""

    unit: Candidate
    conf: EtcdConfig | None = None
    error: ConfigError | None = None

    @property
    def is_proxy(self) -> bool:
        return self.conf is not None and self.conf.get("proxy") in ("on", "readonly")

    def __str__(self) -> str:
        state = ", ".join(filter(None, (self.unit.active, self.unit.file_state)))
        member = f"; member {self.conf.name}, data in {self.conf.data_dir}" if self.conf else ""
        return f"{self.unit.name} ({state}{member})"


def interpret(host: str, found: Discovered, unit: str = "") -> Deployment:
    """Return how a host runs its member. `unit` is the one that the inventory names, if any.

    Raises DiscoveryError, or UnreadFileError, after which the caller adds that file to `found.files` and calls again.
    """
    if found.kind != "service":
        return _usual_file(host, found, found.unit)
    readings = [reading for one in found.candidates if (reading := _read(one, found, unit))]
    chosen = _named(host, readings, unit) if unit else _choose(host, readings, found)
    has_usual_file = env_file.PATH not in found.files.missing
    if chosen is None or (chosen.unit.name == SERVICE and isinstance(chosen.error, NotEtcdError) and has_usual_file):
        return _usual_file(host, found, SERVICE)  # the diagnosis reports what is wrong with the unit
    conf = _settings(host, chosen, found)
    others = [one for one in readings if one.conf and one.conf.data_dir != conf.data_dir and (unit or one.is_proxy)]
    return Deployment(chosen.unit.name, conf.source, conf, tuple(one.unit.name for one in others))


def _read(unit: Candidate, found: Discovered, named: str) -> _Reading | None:
    """Return a unit's settings; None if nothing shows that it runs etcd."""
    is_certain = named in (unit.name, *unit.aliases) or unit.name == SERVICE or unit.is_fenced
    if unit.type == "oneshot" and not is_certain:  # a backup or a defragmentation, which may start a temporary etcd
        return None
    try:
        source = UnitSource(unit.name, unit.files, found.specifiers)
        return _Reading(unit, source.parse(found.files.texts))
    except NotEtcdError as error:
        return _Reading(unit, error=error) if is_certain else None
    except ConfigError as error:
        names_etcd = any(_NAMES_ETCD.search(found.files.texts.get(path, "")) for path in unit.files)
        return _Reading(unit, error=error) if is_certain or names_etcd or found.runs_in(unit.name) else None


def _named(host: str, readings: Sequence[_Reading], unit: str) -> _Reading:
    if named := next((one for one in readings if unit in (one.unit.name, *one.unit.aliases)), None):
        return named
    others = f"These units run etcd: {'; '.join(map(str, readings))}." if readings else "No other unit runs etcd."
    summary = f"The inventory names the unit {unit}, but this host has no such unit file. {others}"
    remedy = "Correct `unit` in the inventory. A host in etcd.hosts may have its own."
    raise DiscoveryError(Problem("unit-not-found", host, summary, remedy))


def _choose(host: str, readings: Sequence[_Reading], found: Discovered) -> _Reading | None:
    """Return the only unit that can be the member's; None if there is none. Raises DiscoveryError if there are several."""
    left = list(readings)
    for is_likelier in (
        lambda one: not isinstance(one.error, NotEtcdError),
        lambda one: not one.is_proxy,
        lambda one: one.unit.is_in_use or found.runs_in(one.unit.name),
        lambda one: not one.unit.file_state.startswith("masked") or found.runs_in(one.unit.name) or one.unit.is_fenced,
    ):
        left = list(filter(is_likelier, left)) or left
    if len(left) > 1:
        summary = f"Several units run etcd: {'; '.join(map(str, left))}."
        remedy = f"Choose the one that belongs to this cluster. {_SET_UNIT.format('NAME')}"
        raise DiscoveryError(Problem("unit-ambiguous", host, summary, remedy))
    return left[0] if left else None


def _settings(host: str, chosen: _Reading, found: Discovered) -> EtcdConfig:
    """Return the settings of the chosen unit. Raises DiscoveryError or UnreadFileError."""
    conf, error, name = chosen.conf, chosen.error, chosen.unit.name
    wanted = paths_of(conf.source) if conf else (error.path,) if isinstance(error, MissingFileError) else ()
    _require_readable(host, found, wanted)
    if isinstance(error, MissingFileError):
        if error.path not in found.files:
            raise UnreadFileError(error.path)
        raise _unconfigured(host, found, f"{name} needs {error.path}, which does not exist.")
    if conf is None:
        remedy = (
            f"This shows the unit:\n  systemctl cat {name}\nIf another unit runs the member: {_SET_UNIT.format('NAME')}"
        )
        summary = f"The settings of {name} cannot be determined: {str(error).removesuffix('.')}."
        raise DiscoveryError(Problem("config-unreadable", host, summary, remedy))
    absent = [path for path in wanted if path not in conf.texts and not conf.source.needs_reload(path)]
    if absent and not any(map(conf.get, _MEMBER_SETTINGS)):
        if unread := next((path for path in absent if path not in found.files), ""):
            raise UnreadFileError(unread)
        raise _unconfigured(host, found, f"{name} reads its settings from {' or '.join(absent)}, which does not exist.")
    return conf


def _usual_file(host: str, found: Discovered, unit: str) -> Deployment:
    """Return the deployment of OpenShift's container and static pod, and of a host that has lost only its unit."""
    source = env_file.EnvFile(dialect=_DIALECTS[found.kind])
    _require_readable(host, found, source.paths)
    if env_file.PATH in found.files.texts:
        with suppress(ConfigError):
            return Deployment(unit, source, source.parse(found.files.texts))
        return Deployment(unit, source)
    if found.kind != "service":
        raise _unconfigured(host, found, f"etcd reads its settings from {env_file.PATH}, which does not exist.")
    raise _without_unit(host, found)


def _require_readable(host: str, found: Discovered, paths: Sequence[str]) -> None:
    for path in paths:
        if reason := found.files.unreadable.get(path):
            raise unreadable_file(host, path, reason)


def unreadable_file(host: str, path: str, reason: str) -> DiscoveryError:
    """Return the error for a file of etcd's settings that exists but cannot be read."""
    remedy = NEEDS_ROOT if "Permission denied" in reason else "Make the file readable, then run the same command again."
    return DiscoveryError(Problem("config-unreadable", host, f"{path} cannot be read: {reason}.", remedy))


def _unconfigured(host: str, found: Discovered, summary: str) -> DiscoveryError:
    if found.processes:
        pid = min(found.processes)
        summary += f" etcd is still running as process {pid}."
        remedy = f"Do not stop it. Restore the file. This shows its settings:\n  xargs -0 -n1 -a /proc/{pid}/environ"
    elif found.data:
        summary += f" There is etcd data in {', '.join(found.data)}."
        remedy = (
            "Restore the file from a backup, or write it like the other members', with this host's name and addresses."
        )
    else:
        remedy = _IF_REPROVISIONED
    is_blank = not (found.processes or found.data)
    return DiscoveryError(Problem("config-missing", host, summary, remedy), is_blank=is_blank)


def _without_unit(host: str, found: Discovered) -> DiscoveryError:
    if found.has_kubeadm_manifest:
        summary = f"etcd is a static pod of kubeadm ({KUBEADM_MANIFEST}), which Requorum does not support."
        return DiscoveryError(Problem("runtime-unsupported", host, summary, "Recover this cluster by hand."))
    if found.processes:
        running = ", ".join(f"{pid} (in {group})" if group else str(pid) for pid, group in found.processes.items())
        summary = f"etcd is running as process {running}, but no systemd unit file was found that starts it."
        remedy = (
            f"If a unit does: {_SET_UNIT.format('NAME')}\n"
            "Requorum cannot stop and start an etcd that was started by hand or by another supervisor."
        )
        return DiscoveryError(Problem("etcd-without-unit", host, summary, remedy))
    data = f"There is etcd data in {', '.join(found.data)}." if found.data else f"{USUAL_DATA} contains no data."
    summary = f"No systemd unit, container or static pod runs etcd, and no etcd process is running. {data}"
    remedy = f"Check the host's address. If a unit does start etcd here: {_SET_UNIT.format('NAME')}\n"
    remedy += "Otherwise, restore etcd's unit and configuration." if found.data else _IF_REPROVISIONED
    return DiscoveryError(Problem("etcd-not-found", host, summary, remedy), is_blank=not found.data)
