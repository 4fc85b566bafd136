"""Work out which unit runs a host's member, and from which settings. Pure: `discovery` supplies the material.

A unit is chosen only if the choice is clear. Picking the wrong one would stop, or force, another cluster's etcd.
"""

import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from requorum.common.decisions import Decisions
from requorum.common.parsing.env_file import Dialect
from requorum.common.problems import Evidence, Problem
from requorum.common.shell import quote, sh, shell_script
from requorum.etcd.config import env_file
from requorum.etcd.config.command import UnfollowedError
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.editable import editable_paths
from requorum.etcd.config.manifest import ManifestSource
from requorum.etcd.config.model import (
    URL_SETTINGS,
    ConfigError,
    ConfigSource,
    EtcdConfig,
    Launch,
    MissingFileError,
    NotEtcdError,
    variable_of,
)
from requorum.etcd.config.traced import UNKNOWN
from requorum.etcd.config.unit import UnitSource
from requorum.etcd.config.unit_force import overlay_for
from requorum.etcd.config.values import DEFAULT_NAME, PEER_URLS, split_urls
from requorum.hosts.launchers.containers import docker as containers
from requorum.hosts.launchers.containers.docker import DOCKER, Container
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts import compose_settings, container_engine
from requorum.hosts.launchers.facts.config_files import paths_of
from requorum.hosts.launchers.facts.container_data import DataInContainerError, data_in_unit, find_unmounted
from requorum.hosts.launchers.facts.discovery import USUAL_DATA, Candidate, Discovered
from requorum.hosts.launchers.facts.discovery_errors import (
    DiscoveryError,
    UnreadFileError,
    advise_commands,
    unknown_launcher,
    unreadable_file,
)
from requorum.hosts.launchers.facts.foreign import rootless
from requorum.hosts.launchers.facts.offline import find_data_dir, find_flag
from requorum.hosts.launchers.facts.runtime import KUBELET, SERVICE

SET_UNIT = (
    "Set `unit: NAME` in the inventory, under `etcd` for all hosts or under this host in etcd.hosts. "
    "For `init`, add `--unit NAME`."
)
_IF_REPROVISIONED = (
    "If the host was reprovisioned, install and configure etcd like on the other members, with its own name and "
    "addresses. Do not start it. A recovery then lets it join."
)
_OR_LOST = "Or name it with `--lost` to go on without it. Any data left on its disks is then ignored and lost."
_COMPOSE_FILES = "compose-files"
_CREATE_CONTAINER = "docker compose up --no-start --no-recreate"
_IF_COMPOSE = (
    "If Docker Compose runs etcd here and its container was removed, create the container again without starting it. "
    f"In the project's directory, with your usual options, run:\n  {_CREATE_CONTAINER}"
)
_NAMES_ETCD = re.compile(r"""^\s*ExecStart\s*=(.*[\s/"'])?etcd([\s"'\\]|$)""", re.MULTILINE)
_HIDES_ENVIRONMENT = re.compile(r"^ExecStart=.*\b(runc|crun|rkt|ctr|nerdctl|docker|podman)\s", re.MULTILINE)
_FLATCAR = re.compile(r"^ExecStart=/usr/lib(64)?/(flatcar|coreos)/etcd-wrapper\b")
_DIALECTS = {"service": Dialect.SYSTEMD, "container": Dialect.DOCKER, "static-pod": Dialect.SHELL}
_MEMBER_SETTINGS = ("data-dir", "advertise-client-urls", "initial-advertise-peer-urls")
"""A member sets at least one of these. A unit without any has lost its configuration file, or never had one."""


@dataclass(frozen=True, slots=True)
class Deployment:
    unit: str
    source: ConfigSource
    conf: EtcdConfig | None = None
    """The settings, read without knowing etcd's version or runtime. None if the survey will report them as invalid."""
    neighbours: tuple[str, ...] = ()
    """Other units that run an etcd with another data directory. Their processes are left alone."""
    neighbour_data: tuple[str, ...] = ()
    """See `Machine.neighbour_data`."""
    companions: tuple[str, ...] = ()
    """The names of the other programs that a stop of etcd also stops."""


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


def interpret(host: str, discovered: Discovered, unit: str = "") -> Deployment:
    """Return how a host runs its member. `unit` is the one that the inventory names, if any.

    Raises DiscoveryError or OpaqueUnitError. After UnreadFileError, the caller adds to `found.files` and calls again.
    """
    if discovered.is_run_by_platform and discovered.unit != KUBELET:
        return _usual_file(host, discovered, discovered.unit)
    readings = [reading for candidate in discovered.candidates if (reading := _read(candidate, discovered, unit))]
    may_be_compose = unit == DOCKER or (not unit and discovered.unit != KUBELET)
    if may_be_compose and (compose := _compose(host, readings, discovered, unit)):
        return compose
    if discovered.unit == KUBELET:
        if _is_pod_meant(host, readings, discovered, unit):
            return _kubeadm(host, readings, discovered)
        discovered = replace(discovered, kind="service", unit=SERVICE)
    elif unit == KUBELET or (discovered.moved_manifests and not unit and not _find_rivals(readings, discovered)):
        raise _without_manifest(host, discovered)
    chosen = _named(host, readings, unit) if unit else _choose(host, readings, discovered)
    _refuse_rootless(host, chosen, discovered, unit)
    has_usual_file = env_file.PATH not in discovered.files.missing
    if chosen is None or (chosen.unit.name == SERVICE and isinstance(chosen.error, NotEtcdError) and has_usual_file):
        return _usual_file(host, discovered, SERVICE)  # the diagnosis reports what is wrong with the unit
    if chosen.conf is None or (chosen.conf.launch and chosen.conf.launch.image):
        for name, engine in _source(chosen.unit, discovered).named_volumes(discovered.files.texts).items():
            container_engine.ask_volumes(engine, [name], discovered.files)
            container_engine.require_located(host, engine, [name], discovered.files)
    if isinstance(chosen.error, UnfollowedError) and not chosen.unit.is_fenced:
        raise OpaqueUnitError(chosen.unit.name)
    conf = _with_image_problems(host, _settings(host, chosen, discovered), discovered)
    require_data_on_host(host, chosen.unit.name, conf)
    if not chosen.unit.is_fenced and not _is_editable(conf):
        raise OpaqueUnitError(chosen.unit.name)
    return Deployment(chosen.unit.name, conf.source, conf, _neighbours(readings, conf, is_named=bool(unit)))


def _neighbours(readings: Sequence[_Reading], conf: EtcdConfig, *, is_named: bool) -> tuple[str, ...]:
    units = []
    for reading in readings:
        other = reading.conf
        if other is None or other.data_dir == conf.data_dir:
            continue
        if is_named or reading.is_proxy or _has_other_ports(other, conf):
            units.append(reading.unit.name)
    return tuple(units)


def _has_other_ports(other: EtcdConfig, conf: EtcdConfig) -> bool:
    return (other.client_ports | other.peer_ports).isdisjoint(conf.client_ports | conf.peer_ports)


def find_other_clusters(discovered: Discovered, units: Collection[str], peers: Sequence[EtcdConfig]) -> dict[str, str]:
    """Return the data directory of each of these units that shares neither a port nor a peer URL with the other members."""
    listed = {url for peer in peers for _, url in peer.initial_cluster}
    directories = {}
    for unit in discovered.candidates:
        reading = _read(unit, discovered, "") if unit.name in units and peers else None
        other = reading.conf if reading else None
        if other and listed.isdisjoint(other.peer_urls) and all(_has_other_ports(other, peer) for peer in peers):
            directories[unit.name] = other.data_dir
    return directories


def find_neighbours(discovered: Discovered, unit: str, conf: EtcdConfig, *, is_named: bool) -> tuple[str, ...]:
    """Return `Deployment.neighbours` for a member whose settings were observed. `unit` is its own."""
    readings = [_read(other, discovered, "") for other in discovered.candidates if other.name != unit]
    return _neighbours(list(filter(None, readings)), conf, is_named=is_named)


def find_neighbour_data(discovered: Discovered, conf: EtcdConfig) -> tuple[str, ...]:
    """Return the data directories of the units and containers that define another member than this one."""
    directories = []
    for unit in discovered.candidates:
        try:
            reading = _read(unit, discovered, "")
        except UnreadFileError:
            continue
        if reading and reading.conf and _is_other_member(reading.conf.name, reading.conf.peer_urls, conf):
            directories.append(reading.conf.data_dir)
    for container in discovered.containers:
        name = _find_container_setting(container, "name") or DEFAULT_NAME
        peer_urls = _find_container_setting(container, PEER_URLS)
        if peer_urls and "$" not in name + peer_urls and _is_other_member(name, split_urls(peer_urls), conf):
            directories.append(find_data_dir(container.created))
    return tuple(directory for directory in directories if directory.startswith("/") and directory != conf.data_dir)


def _find_container_setting(container: Container, setting: str) -> str:
    return find_flag(container.created, setting) or container.created.environment.get(variable_of(setting), "")


def _is_other_member(name: str, peer_urls: Sequence[str], conf: EtcdConfig) -> bool:
    """Return whether a definition is that of another member. An earlier one of this member may have another address."""
    if not peer_urls or set(peer_urls) & set(conf.peer_urls):
        return False
    ports = {url.rpartition(":")[2] for url in peer_urls}
    return name != conf.name or ports.isdisjoint(url.rpartition(":")[2] for url in conf.peer_urls)


class OpaqueUnitError(Exception):
    """The member's unit is known, but Requorum cannot follow it to etcd's settings, or cannot change them."""

    def __init__(self, unit: str) -> None:
        super().__init__(unit)
        self.unit = unit


def _is_editable(conf: EtcdConfig) -> bool:
    try:
        editable_paths(conf)
        if isinstance(conf.source, UnitSource):
            overlay_for(conf.source, conf.texts, {})
    except ConfigError:
        return False
    return True


def is_opaque(unit: Candidate, discovered: Discovered) -> bool:
    """Return whether a unit's command cannot be followed to etcd."""
    reading = _read(unit, discovered, unit.name)
    return reading is not None and isinstance(reading.error, NotEtcdError | UnfollowedError)


def passes_usual_file(discovered: Discovered, named: str) -> bool:
    """Return whether etcd.service gives the variables of the usual file to a wrapper, so that they can be edited there."""
    for unit in discovered.candidates:
        if unit.name == SERVICE and named in ("", SERVICE) and env_file.PATH not in discovered.files.missing:
            text = discovered.text_of(unit)
            is_loaded = re.search(rf"(?m)^EnvironmentFile *= *-?{env_file.PATH}\b", text)
            is_passed = bool(is_loaded) and not _HIDES_ENVIRONMENT.search(text)
            return (is_passed or unit.is_fenced) and is_opaque(unit, discovered)  # A fenced unit must keep its runtime.
    return False


def has_member_in_usual_file(discovered: Discovered, unit: str) -> bool:
    """Return whether the usual file appears to describe the member of a unit that cannot be followed."""
    if unit != SERVICE or env_file.PATH not in discovered.files.texts:
        return False
    try:
        conf = env_file.EnvFile(dialect=Dialect.SYSTEMD).parse(discovered.files.texts)
    except ConfigError:
        return False
    return bool(conf.data_dir and (conf.get("initial-advertise-peer-urls") or discovered.processes))


def _source(unit: Candidate, discovered: Discovered) -> UnitSource:
    volumes = container_engine.volumes_in(discovered.files)
    return UnitSource(unit.name, unit.files, discovered.specifiers, accounts=discovered.accounts, volumes=volumes)


def _with_image_problems(host: str, conf: EtcdConfig, discovered: Discovered) -> EtcdConfig:
    """Compare the image of a unit's container with that of its next start. Raises UnreadFileError."""
    source, name = conf.source, conf.launch.container if conf.launch else ""
    container = source.resolve(conf.texts).command.container if name and isinstance(source, UnitSource) else None
    if not isinstance(source, UnitSource) or container is None or UNKNOWN in name + container.image:
        return conf
    problems = container_engine.check_tag(host, container.engine, name, container.image, discovered.files)
    return replace(conf, source=replace(source, image_problems=problems))


def _rootless_user(conf: EtcdConfig | None) -> str:
    """Return the User= of a system unit that runs Podman; empty for root, and for any other way to run etcd."""
    if conf is None or not isinstance(conf.source, UnitSource) or not (conf.launch and conf.launch.image):
        return ""
    resolved = conf.source.resolve(conf.texts)
    user, container = resolved.service.value("User"), resolved.command.container
    return user if container and container.engine == "podman" and user not in ("root", "0") else ""


def member_launches(discovered: Discovered, named: str) -> list[Launch | None]:
    """Return how each unit or static pod that may be the member starts etcd; None where that is not known."""
    if discovered.is_run_by_platform or discovered.moved_manifests:
        return [None]
    launches = []
    for unit in discovered.candidates:
        reading = _read(unit, discovered, named) if named in ("", unit.name, *unit.aliases) else None
        if reading and _may_be_member(reading, is_named=bool(named)):
            launches.append(reading.conf.launch if reading.conf else None)
    return launches


def _may_be_member(reading: _Reading, *, is_named: bool = False) -> bool:
    """Return whether a unit may run the member. It may have been disabled or masked during the outage.

    A package's unconfigured unit counts only if it is named, because operators install the package for etcdctl.
    """
    if reading.is_proxy or isinstance(reading.error, NotEtcdError):
        return False
    conf = reading.conf
    return is_named or conf is None or bool(conf.launch and conf.launch.image) or not _is_as_packaged(conf)


def _is_as_packaged(conf: EtcdConfig) -> bool:
    return conf.data_dir.startswith(USUAL_DATA) and not any(map(conf.get, URL_SETTINGS))


def _refuse_rootless(host: str, chosen: _Reading | None, discovered: Discovered, named: str) -> None:
    """Raise DiscoveryError if the member runs under rootless Podman. Beside a unit in use, such an etcd is not the member."""
    if chosen and (user := _rootless_user(chosen.conf)):
        raise DiscoveryError(rootless(host, f"{chosen.unit.name} has User={user}"))
    running = discovered.rootless_processes
    if (discovered.rootless or running) and not named and not (chosen and _is_rival(chosen, discovered)):
        raise DiscoveryError(rootless(host, ", ".join((*discovered.rootless, *running))))


def _compose(host: str, readings: Sequence[_Reading], discovered: Discovered, named: str) -> Deployment | None:
    """Return the deployment of the host's one Compose service of etcd; None if there is none, or if a unit is meant."""
    members = [member for member in discovered.member_containers if member.project]
    members = [member for member in members if member.is_in_use] or members
    projects = {member.project for member in members if member.project}
    rivals = _find_rivals(readings, discovered)
    if len(projects) != 1:
        if projects or discovered.processes or (rivals and not named):
            return None
        return _compose_without_container(host, discovered, named)
    project, is_in_use = projects.pop(), not members[0].stays_stopped or discovered.has_compose_fence
    if rivals and not (is_in_use or named):
        return None
    units = list(filter(_may_be_member, readings))
    if units and not named:
        summary = f"etcd is both a Compose service ({members[0].name}) and a unit: {'; '.join(map(str, units))}."
        remedy = f"Choose the one that belongs to this cluster; Compose's unit is {DOCKER}. {SET_UNIT}"
        raise DiscoveryError(Problem("unit-ambiguous", host, summary, remedy))
    if service := _removed_member(members[0], project, discovered):
        own = replace(discovered, peer_projects=(replace(project, service=service),))
        return _compose_without_container(host, own, named)
    conf = compose_settings.read_settings(host, project, members[0].created, discovered.files)
    return Deployment(DOCKER, conf.source, conf, _neighbours(rivals, conf, is_named=True))


def _removed_member(container: containers.Container, project: Project, discovered: Discovered) -> str:
    """Return the member's service if it has no container, and the one that is left is its sidecar; otherwise empty."""
    if discovered.processes or containers.signs_of(container, ()).is_certain:
        return ""
    services = compose_settings.member_services(project.files, partial(_read_file, discovered))
    existing = {
        sibling.project.service
        for sibling in discovered.containers
        if sibling.project and sibling.project.name == project.name
    }
    return services.pop() if len(services) == 1 and not services & existing else ""


def _read_file(discovered: Discovered, path: str) -> str | None:
    if path not in discovered.files:
        raise UnreadFileError(path)
    return discovered.files.texts.get(path)


def _compose_without_container(host: str, discovered: Discovered, named: str) -> Deployment | None:
    """Return the deployment that the host has at its peers' paths, unless that would overlook data in a volume."""
    peers = discovered.peer_projects if discovered.has_docker else ()
    project = compose_settings.like_peers(peers, partial(_read_file, discovered))
    if project is None:
        if named:
            raise _without_unit(host, discovered)
        return None
    conf = compose_settings.read_settings(host, project, None, discovered.files)
    if discovered.volume_data and f"{conf.data_dir}/member" not in discovered.volume_data:
        summary = (
            f"etcd has no container. The Compose project in {project.directory} would use {conf.data_dir}, "
            f"but there is etcd data in {', '.join(discovered.volume_data)}."
        )
        remedy = f"If that is this member's data, make sure that the service mounts its volume.\n{_IF_COMPOSE}"
        raise DiscoveryError(Problem("etcd-not-found", host, summary, remedy))
    return Deployment(DOCKER, conf.source, conf)


def _is_pod_meant(host: str, readings: Sequence[_Reading], discovered: Discovered, named: str) -> bool:
    """Return whether kubeadm's pod is the member, and not a unit. Raises DiscoveryError if both may be.

    A unit without a member's settings does not count: it comes with the package that an operator installs for etcdctl.
    """
    if named:
        return named == KUBELET
    rivals = _find_rivals(readings, discovered)
    if rivals and not discovered.is_manifest_aside:
        summary = f"etcd is both a static pod ({KUBEADM.manifest}) and a unit: {'; '.join(map(str, rivals))}."
        remedy = f"Choose the one that belongs to this cluster; the pod's unit is {KUBELET}. {SET_UNIT}"
        raise DiscoveryError(Problem("unit-ambiguous", host, summary, remedy))
    return not rivals


def _find_rivals(readings: Sequence[_Reading], discovered: Discovered) -> list[_Reading]:
    return [reading for reading in readings if _is_rival(reading, discovered)]


def _is_rival(reading: _Reading, discovered: Discovered) -> bool:
    """Return whether a unit is in use and may run a member of a cluster."""
    unit, conf = reading.unit, reading.conf
    if unit.name == KUBELET or reading.is_proxy or isinstance(reading.error, NotEtcdError):
        return False
    is_member = conf is None or any(map(conf.get, URL_SETTINGS))
    return is_member and (unit.is_in_use or discovered.runs_in(unit.name))


def _kubeadm(host: str, readings: Sequence[_Reading], discovered: Discovered) -> Deployment:
    """Return the deployment of kubeadm's static pod. Raises DiscoveryError."""
    source = ManifestSource(KUBEADM.manifest)
    _require_readable(host, discovered, source.paths)
    try:
        conf = source.parse(discovered.files.texts)
    except ConfigError as error:
        summary = f"The settings of etcd's static pod cannot be determined: {str(error).removesuffix('.')}."
        remedy = (
            f"Correct a copy outside {KUBEADM.directory}, then move it over the manifest. That restarts etcd, so take "
            f"one host at a time. The manifest of a stopped pod is {KUBEADM.parked} or {KUBEADM.aside}."
        )
        raise DiscoveryError(Problem("config-unreadable", host, summary, remedy)) from None
    return Deployment(KUBELET, source, conf, _neighbours(_find_rivals(readings, discovered), conf, is_named=True))


def _read(unit: Candidate, discovered: Discovered, named: str) -> _Reading | None:
    """Return a unit's settings; None if nothing shows that it runs etcd."""
    is_certain = named in (unit.name, *unit.aliases) or unit.name == SERVICE or unit.is_fenced
    if unit.type == "oneshot" and not is_certain:  # a backup or a defragmentation, which may start a temporary etcd
        return None
    starts = re.findall(r"(?m)^ExecStart=.+", discovered.text_of(unit))
    if starts and _FLATCAR.match(starts[-1]):  # It passes variables to Docker in a loop.
        return _Reading(unit, error=NotEtcdError(f"{unit.name} uses Flatcar's wrapper.")) if is_certain else None
    try:
        return _Reading(unit, _source(unit, discovered).parse(discovered.files.texts))
    except NotEtcdError as error:
        return _Reading(unit, error=error) if is_certain else None
    except ConfigError as error:
        if unit.is_shared and not is_certain:
            return None
        names_etcd = any(_NAMES_ETCD.search(discovered.files.texts.get(path, "")) for path in unit.files)
        return _Reading(unit, error=error) if is_certain or names_etcd or discovered.runs_in(unit.name) else None


def _named(host: str, readings: Sequence[_Reading], unit: str) -> _Reading:
    if named := next((reading for reading in readings if unit in (reading.unit.name, *reading.unit.aliases)), None):
        return named
    others = f"These units run etcd: {'; '.join(map(str, readings))}." if readings else "No other unit runs etcd."
    summary = f"This host has no unit file for {unit}, which was named as etcd's unit. {others}"
    remedy = "Correct `unit` in the inventory, or `--unit` of `init`. A host in etcd.hosts may have its own."
    raise DiscoveryError(Problem("unit-not-found", host, summary, remedy))


def _choose(host: str, readings: Sequence[_Reading], discovered: Discovered) -> _Reading | None:
    """Return the only unit that can be the member's; None if there is none. Raises DiscoveryError if there are several."""
    left = list(readings)
    for is_likelier in (
        lambda reading: not isinstance(reading.error, NotEtcdError),
        lambda reading: not reading.is_proxy,
        lambda reading: reading.unit.is_in_use or discovered.runs_in(reading.unit.name),
        lambda reading: (
            not reading.unit.file_state.startswith("masked")
            or discovered.runs_in(reading.unit.name)
            or reading.unit.is_fenced
        ),
    ):
        left = list(filter(is_likelier, left)) or left
    if len(left) > 1:
        summary = f"Several units run etcd: {'; '.join(map(str, left))}."
        remedy = f"Choose the one that belongs to this cluster. {SET_UNIT}"
        raise DiscoveryError(Problem("unit-ambiguous", host, summary, remedy))
    return left[0] if left else None


def _settings(host: str, chosen: _Reading, discovered: Discovered) -> EtcdConfig:
    """Return the settings of the chosen unit. Raises DiscoveryError or UnreadFileError."""
    conf, error, name = chosen.conf, chosen.error, chosen.unit.name
    wanted = paths_of(conf.source) if conf else (error.path,) if isinstance(error, MissingFileError) else ()
    _require_readable(host, discovered, wanted)
    if isinstance(error, MissingFileError):
        if error.path not in discovered.files:
            raise UnreadFileError(error.path)
        raise _unconfigured(host, discovered, f"{name} needs {error.path}, which does not exist.", name)
    if conf is None:
        remedy = f"This shows the unit:\n  systemctl cat {name}\nIf another unit runs the member: {SET_UNIT}"
        summary = f"The settings of {name} cannot be determined: {str(error).removesuffix('.')}."
        raise DiscoveryError(Problem("config-unreadable", host, summary, remedy))
    absent = [path for path in wanted if path not in conf.texts and not conf.source.needs_reload(path)]
    if absent and not any(map(conf.get, _MEMBER_SETTINGS)):
        if unread := next((path for path in absent if path not in discovered.files), ""):
            raise UnreadFileError(unread)
        summary = f"{name} reads its settings from {' or '.join(absent)}, which does not exist."
        raise _unconfigured(host, discovered, summary, name)
    return conf


def require_data_on_host(host: str, unit: str, conf: EtcdConfig) -> None:
    """Raise DiscoveryError if a unit's container has etcd's data in no volume that the next container would get."""
    launch = conf.launch
    if not (launch and launch.image) or any("--volumes-from" in text for text in conf.texts.values()):
        return
    if unmounted := find_unmounted(conf, launch.volumes):
        raise DataInContainerError(data_in_unit(host, unit, unmounted), unmounted[0], launch.volumes)


def _usual_file(host: str, discovered: Discovered, unit: str) -> Deployment:
    """Return the deployment of OpenShift's container and static pod, and of a host that has lost only its unit."""
    source = env_file.EnvFile(dialect=_DIALECTS[discovered.kind])
    _require_readable(host, discovered, source.paths)
    if env_file.PATH in discovered.files.texts:
        with suppress(ConfigError):
            return Deployment(unit, source, source.parse(discovered.files.texts))
        return Deployment(unit, source)
    if discovered.is_run_by_platform:
        summary = f"etcd reads its settings from {env_file.PATH}, which does not exist."
        raise _unconfigured(host, discovered, summary, unit if discovered.kind == "container" else "")
    raise _without_unit(host, discovered)


def _require_readable(host: str, discovered: Discovered, paths: Sequence[str]) -> None:
    for path in paths:
        if reason := discovered.files.unreadable.get(path):
            raise unreadable_file(host, path, reason)


def _unconfigured(host: str, discovered: Discovered, summary: str, unit: str) -> DiscoveryError:
    """Return the error for a missing file of settings. `unit` is etcd's own, if it has one."""
    if discovered.processes:
        pid = min(discovered.processes)
        summary += f" etcd is still running as process {pid}."
        remedy = f"Do not stop it. Restore the file. This shows its settings:\n  xargs -0 -n1 -a /proc/{pid}/environ"
    elif discovered.data:
        summary += f" There is etcd data in {', '.join(discovered.data)}."
        remedy = (
            "Restore the file from a backup, or write it like the other members', with this host's name and addresses."
        )
    else:
        remedy = _IF_REPROVISIONED
    is_blank = not (discovered.processes or discovered.data)
    error = _as_error(Problem("config-missing", host, summary, remedy), _OR_LOST, is_blank=is_blank)
    error.stop_command = sh(t"systemctl stop {unit}") if unit else ""
    return error


def _as_error(problem: Problem, *without_host: str, is_blank: bool) -> DiscoveryError:
    """Return the error for a problem. The advice `without_host` is added only if the host has no data."""
    problem = replace(problem, evidence=Evidence.MISSING_DATA if is_blank else None)
    offered = problem.offering(Decisions(lost=(problem.host,)), *without_host)
    error = DiscoveryError(offered, is_blank=is_blank, host_remedy=problem.remedy)
    error.has_no_definition = True
    return error


def _without_manifest(host: str, discovered: Discovered) -> DiscoveryError:
    """Return the error for a node of Kubernetes on which neither a unit nor a manifest runs etcd."""
    summary = f"The manifest of etcd's static pod is neither at {KUBEADM.manifest} nor at {KUBEADM.aside}."
    is_blank = not (discovered.processes or discovered.data)
    if is_blank and discovered.is_reset_node:
        return _after_reset(host)
    # A unit on the node may run another application's etcd.
    in_pods = [pid for pid, group in discovered.processes.items() if "kubepods" in group]
    if in_pods:
        summary += f" etcd is still running as process {min(in_pods)}."
    if discovered.data:
        summary += f" There is etcd data in {', '.join(discovered.data)}."
    # In the manifest directory, the manifest of a host without data would bootstrap an empty cluster.
    to = KUBEADM.manifest if in_pods else KUBEADM.aside
    if moved := discovered.moved_manifests:
        summary += f" These files are manifests of etcd: {', '.join(moved)}."
        is_clear = len(moved) == 1 and "/kubeadm-backup-" not in moved[0]
        remedy = (
            "Move the one that was last in use to where Requorum finds it. Those in kubeadm-backup-* are from before an "
            f"upgrade, and name an older image.\n  mv {quote(moved[0]) if is_clear else 'FILE'} {to}"
        )
    else:
        remedy = (
            f"If the manifest was moved elsewhere, move it to {to}. If it is lost, copy another member's to that path, "
            "and replace that member's name and address in the copy by this host's.\n"
            "If this cluster's etcd is external, list its hosts under etcd.hosts instead.\n"
            f"If a unit starts etcd here: {SET_UNIT}"
        )
    lost = f"Or rerun with `--lost {host}` to go on without it."
    return _as_error(Problem("manifest-missing", host, summary, remedy), lost, is_blank=is_blank)


def _after_reset(host: str) -> DiscoveryError:
    """Return the error for an emptied node. Its kubelet cannot start, so a copy of a manifest would never run."""
    summary = "The node has no etcd manifest, data or certificate, and no kubelet.conf, as after `kubeadm reset`."
    remedy = "`kubeadm join` can add the node once the cluster works and does not list its member."
    lost = "To remove that member, name the node with `--lost`."
    error = _as_error(Problem("manifest-missing", host, summary, remedy), lost, is_blank=True)
    error.is_reset_node = True
    return error


def _without_unit(host: str, discovered: Discovered) -> DiscoveryError:
    if discovered.is_kubeadm_node:
        return _without_manifest(host, discovered)
    if discovered.processes:
        running = ", ".join(f"{pid} (in {group})" if group else str(pid) for pid, group in discovered.processes.items())
        summary = f"etcd is running as process {running}, but Requorum does not recognize what starts it."
        units = re.findall(r"[^/]+\.service$", discovered.processes[min(discovered.processes)])
        return unknown_launcher(host, summary, "".join(units))
    discovered = replace(discovered, data=(*discovered.data, *discovered.volume_data))
    if discovered.has_docker and (files := _find_compose_files(discovered)):
        return _without_container(host, discovered, files)
    data = (
        f"There is etcd data in {', '.join(discovered.data)}." if discovered.data else f"{USUAL_DATA} contains no data."
    )
    summary = f"No systemd unit, container or static pod runs etcd, and no etcd process is running. {data}"
    remedy = f"Check the host's address. If a unit does start etcd here: {SET_UNIT}\n"
    remedy += f"{_IF_COMPOSE}\n" if discovered.has_docker else ""
    remedy += "If etcd's unit and configuration were removed, restore them." if discovered.data else _IF_REPROVISIONED
    advice = advise_commands(remark=f"{remedy}\nIf something else starts etcd here, give its commands as shown below.")
    problem = Problem("etcd-not-found", host, summary, f"{remedy}\nSomething else may start etcd here. {advice}")
    error = _as_error(problem, _OR_LOST, is_blank=not discovered.data)
    error.commands_advice = advice
    if not (discovered.data or discovered.has_docker):
        error.join_advice = _IF_REPROVISIONED
    return error


def _find_compose_files(discovered: Discovered) -> list[str]:
    """Return the host's Compose files that name an image of etcd. Raises UnreadFileError until they were looked for."""
    if _COMPOSE_FILES not in discovered.files.answers:
        script = shell_script("hosts/launchers/facts/compose_files.sh")
        raise UnreadFileError(questions=f'list_files() {{\n{script}}}\nanswer {_COMPOSE_FILES} "$(list_files)"\n')
    return discovered.files.answers[_COMPOSE_FILES].splitlines()


def _without_container(host: str, discovered: Discovered, files: Sequence[str]) -> DiscoveryError:
    """Return the error for a host that has only a Compose file of etcd. Its data may be anywhere, so none is discarded."""
    summary = f"etcd has no container and no process. Compose defines it in {', '.join(files)}."
    if discovered.data:
        summary += f" There is etcd data in {', '.join(discovered.data)}."
    remedy = (
        "Create the container again without starting it, and rerun. In the directory of this member's project, "
        f"with your usual options, run:\n  {_CREATE_CONTAINER}\n"
        "If the image can no longer be pulled, load it from another machine, or name another image of the same etcd version."
    )
    return DiscoveryError(Problem("etcd-not-found", host, summary, remedy), is_blank=not discovered.data)
