"""Ask Compose for the settings of a member, and find out what re-creating its container would change.

Compose's output and its errors may contain the secrets of any service, so neither is recorded.
"""

import hashlib
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

import yaml

from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.config.compose.differences import changed_mounts, existing_mounts, find_differences
from requorum.etcd.config.compose.project import Created, Difference, Project, Rendered, parse_rendered
from requorum.etcd.config.compose.source import ComposeSource
from requorum.etcd.config.model import (
    ConfigError,
    ConfigSource,
    EtcdConfig,
    MissingFileError,
    Volume,
    host_path,
)
from requorum.hosts.launchers.containers.docker import ENGINE, Signs, is_member_command
from requorum.hosts.launchers.facts import config_files, container_engine
from requorum.hosts.launchers.facts.container_data import DataInContainerError, Unmounted, data_in_container
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError, UnreadFileError, unreadable_file
from requorum.remote.probes.files import Files

_MAIN = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDES = tuple(f"{stem}.override.{end}" for stem in ("compose", "docker-compose") for end in ("yml", "yaml"))
"""Without `-f`, Compose reads the first file of each of these two lists that exists."""


def read_settings(host: str, project: Project, created: Created | None, files: Files) -> EtcdConfig:
    """Return the settings of a service. `created` is its container, if it has one.

    Raises DiscoveryError, or UnreadFileError, after which the caller adds what it asks for to `files` and calls again.
    """
    if "compose" not in files.answers:
        paths = (*project.files, *(project.env_files or [f"{project.directory}/.env"]))
        raise UnreadFileError(*paths, questions=_ask_compose(project) + (_ask_image(created.image) if created else ""))
    _refuse_portainer(host, project, files)
    try:
        if missing := [path for path in (*project.files, *project.env_files) if path not in files.texts]:
            raise MissingFileError(missing[0], f"The Compose project {project.name}")
        _require_compose(host, files)
        volumes = container_engine.volumes_in(files)
        service = _rendered(project, files, volumes)
        names = [mount.volume for mount in service.mounts if mount.volume]
        container_engine.ask_volumes("docker", names, files)
        if not created:  # A container that was found confirms the data root.
            container_engine.require_located(host, "docker", names, files)
        image, mounts = _image(service.image, created, files), created.mounts if created else ()
        source = ComposeSource(project, service, image, mounts, files.answers.get("home", ""), named_volumes=volumes)
        _require_read(host, files, source.wanted(files.texts))
        try:
            source = _confirmed(source, files.texts)
        except MissingFileError as error:
            _require_same_mounts(host, source, created, [error.path])
            raise
        conf = source.parse(files.texts)
        _require_lasting_data(host, source, conf, created)
        _require_same_mounts(host, source, created, (*conf.referenced_files, *conf.texts))
        _require_nsenter(host, project, conf, files)
        if created:
            problems = _check_same_image(host, source, created)
            if problems:  # The running etcd has the defaults of its own image.
                source = replace(source, image=_image(created.image_id or created.image, created, files))
            differences = tuple(find_differences(source, created, files.texts))
            conf = replace(source, image_problems=problems, differences=differences).parse(files.texts)
    except MissingFileError as error:
        _require_read(host, files, [error.path])
        remedy = "Restore the file. If the project has moved, re-create etcd's container from its new directory."
        raise DiscoveryError(Problem("config-missing", host, str(error), remedy)) from None
    except ConfigError as error:
        summary = f"The settings of the Compose service {project.service} cannot be determined: {error}"
        remedy = f"This shows how Compose reads the project:\n  docker compose {project.options()} config"
        raise DiscoveryError(Problem("config-unreadable", host, summary, remedy)) from None
    return conf


def command(source: ConfigSource) -> str:
    """Return the command that reads the files of any source again. Compose is asked only if its files have changed."""
    paths = config_files.paths_of(source)
    if not isinstance(source, ComposeSource):
        return config_files.command(paths)
    is_same = sh(t'[ "$(cat -- {paths:words} 2>/dev/null | sha256sum)" = "{source.confirmed:raw}  -" ]')
    return config_files.command(paths, f"{is_same} || {{\n{_ask_compose(source.project)}}}\n")


def updated(source: ConfigSource, files: Files) -> ConfigSource | None:
    """Return a source after the output of `command`; None if it has to be discovered again. Raises ConfigError."""
    if not isinstance(source, ComposeSource) or "compose" not in files.answers:
        return source
    service = _rendered(source.project, files, source.named_volumes)
    return _confirmed(replace(source, rendered=service), files.texts) if service == source.rendered else None


def _ask_compose(project: Project) -> str:
    # Reading the files needs no daemon, and a connection to docker.socket would start one that is stopped.
    return sh(t"""{ENGINE:raw}
said=$(timeout 25 {project.command(is_offline=True):raw} config --format json {project.service} 2>/dev/null) || {{
  said=
  docker compose version > /dev/null 2>&1 || answer no-plugin "$(docker-compose version --short 2>/dev/null)"
}}
answer compose "$said"; answer home "$HOME"
type -P nsenter > /dev/null || answer no-nsenter yes
""")


def _ask_image(image: str) -> str:
    inspect = sh(t"ask_docker image inspect -f '{{{{json .}}}}' -- {image} 2>/dev/null")
    return sh(t'answer {f"image {image}"} "$(docker_is_up && {inspect:raw})"\n')


def _refuse_portainer(host: str, project: Project, files: Files) -> None:
    """Raise DiscoveryError if the project's paths are those inside Portainer's container, and the host has no copy."""
    paths = (*project.files, *project.env_files)
    if not re.match(r"/data/compose/\d+(/|$)", project.directory):
        return
    _require_read(host, files, paths)
    if project.files and all(path in files.texts for path in paths):
        return
    directory = project.directory
    copy = sh(t"mkdir -p {directory} && docker cp portainer:{directory}/. {directory}")
    summary = (
        f"The Compose project {project.name} is a stack of Portainer. Its files are in {project.directory} inside "
        "Portainer's container, and Requorum needs them on the host."
    )
    remedy = (
        "Copy them to the same path on this host. If Portainer's container runs here and is named portainer, run:\n"
        f"  {copy}\n"
    )
    if not project.files:
        remedy += (
            "The container names no files, so it must be re-created from the copy. That destroys any data outside its "
            f"volumes. If etcd's data directory is in a volume, run this on one host at a time:\n"
            f"{_recreate(project)} --force-recreate\n"
        )
    remedy += "Do not redeploy the stack during a recovery. Afterwards, enter any change to the copy in Portainer."
    raise DiscoveryError(Problem("config-missing", host, summary, remedy))


def _require_compose(host: str, files: Files) -> None:
    if (version := files.answers.get("no-plugin")) is not None:
        installed = f"only the separate program docker-compose {version}" if version else "no `docker compose`"
        summary = (
            f"etcd is a Compose service, but the host has {installed}. Requorum needs the plugin, version 2 or later."
        )
        remedy = (
            "Install Compose as a plugin of Docker. It reads the same files, and installing it restarts no container. "
            "This must then work as root:\n  docker compose version"
        )
        raise DiscoveryError(Problem("compose-missing", host, summary, remedy))


def _require_read(host: str, files: Files, paths: Iterable[str]) -> None:
    for path in paths:
        if path not in files:
            raise UnreadFileError(path)
        if path in files.unreadable:
            raise unreadable_file(host, path, files.unreadable[path])


def _rendered(project: Project, files: Files, volumes: Mapping[str, Volume]) -> Rendered:
    if not files.answers["compose"]:
        raise ConfigError(f"`docker compose config {project.service}` fails for {', '.join(project.files)}.")
    return parse_rendered(files.answers["compose"], project, volumes)


def _confirmed(source: ComposeSource, texts: Mapping[str, str]) -> ComposeSource:
    content = "".join(source.parse(texts).texts.values()).encode("utf-8", "surrogateescape")
    source.confirm(texts)
    return replace(source, confirmed=hashlib.sha256(content).hexdigest())


def _image(name: str, created: Created | None, files: Files) -> Created:
    """Return the defaults of an image. While Docker is stopped, they are inferred from the container."""
    answer = files.answers.get(f"image {name}")
    if answer is None:
        raise UnreadFileError(questions=ENGINE + _ask_image(name))
    try:
        inspected = json.loads(answer)
    except ValueError:
        return replace(created, image_id="") if created else Created()
    config = inspected.get("Config") or {}
    return Created(
        image=name,
        entrypoint=tuple(config.get("Entrypoint") or ()),
        command=tuple(config.get("Cmd") or ()),
        environment=dict(pair.partition("=")[::2] for pair in config.get("Env") or ()),
        directory=config.get("WorkingDir", ""),
        image_id=inspected.get("Id", ""),
        user=config.get("User", ""),
    )


def _check_same_image(host: str, source: ComposeSource, created: Created) -> tuple[Problem, ...]:
    """Return a problem if the next container would have another image, which could upgrade etcd unnoticed."""
    service, next_id = source.rendered, source.image.image_id
    is_same = next_id == created.image_id if next_id and created.image_id else service.image == created.image
    if is_same:
        return ()
    if service.image == created.image:
        return (container_engine.moved_tag(host, "docker", service.container, created.image, created.image_id),)
    summary = f"The container {service.container} has the image {created.image}, but its files name {service.image}."
    remedy = (
        f"A recovery re-creates the container. To keep etcd's version, first name {created.image} in "
        f"{source.project.files[-1]} or its `.env`.\n"
        f"If you want the other image, run this on one host at a time:\n"
        f"{_recreate(source.project)}"
    )
    return (Problem("settings-not-applied", host, summary, remedy),)


def not_applied(host: str, source: ComposeSource, differences: Iterable[Difference], *, starts: bool) -> Problem:
    """Return the problem that the next container would differ. `starts` says whether the advice may start etcd."""
    project = source.project
    changes = "; ".join(difference.text for difference in differences)
    summary = f"Re-creating the container {source.rendered.container} would change {changes}."
    env_file = (f"{project.directory}/.env", *project.env_files)[-1]
    how = "on one host at a time" if starts else "which leaves etcd stopped, and rerun before you go on to another host"
    start = "-d" if starts else "--no-start"
    recreate = sh(t"docker compose {project.options():raw} up {start} --no-deps --force-recreate {project.service}")
    remedy = (
        f"If the container is right, correct {' or '.join(project.files)}. Write out a path that begins with `~`, and "
        f"add the variables that came from your shell to {env_file}.\n"
        f"If the files are right, re-create the container, {how}:\n"
        f"  {recreate}"
    )
    return Problem("settings-not-applied", host, summary, remedy)


def _require_same_mounts(host: str, source: ComposeSource, created: Created | None, paths: Sequence[str]) -> None:
    """Raise DiscoveryError if one of these files of the host is not the one that the existing container has mounted."""
    changed = changed_mounts(source, created) if created else {}
    folders = tuple(f"{path}/" for path, target in source.volumes if target in changed)
    if any(f"{path}/".startswith(folders) for path in paths):
        problem = not_applied(host, source, changed.values(), starts=False)
        # Without its files, the place of etcd's data may be unknown.
        warning = "Before you re-create it, make sure that etcd's data is in a volume that the files still mount."
        raise DiscoveryError(replace(problem, summary=f"{problem.summary} {warning}"))


def _require_nsenter(host: str, project: Project, conf: EtcdConfig, files: Files) -> None:
    """Raise DiscoveryError if the host cannot query its member, which would then seem to have no quorum."""
    if conf.is_unpublished and "no-nsenter" in files.answers:
        summary = (
            f"The Compose service {project.service} publishes no client port, and the host lacks nsenter, "
            "with which Requorum queries etcd inside the container's network."
        )
        raise DiscoveryError(Problem("port-not-published", host, summary, "Install util-linux."))


def _recreate(project: Project) -> str:
    return sh(t"  docker compose {project.options():raw} up -d --no-deps {project.service}")


def _require_lasting_data(host: str, source: ComposeSource, conf: EtcdConfig, created: Created | None) -> None:
    """Raise DiscoveryError unless the existing container and the next one keep etcd's data in one place on the host."""
    unmounted: list[Unmounted] = []
    start = source.start_of(created, conf.texts) if created else None
    mounts = existing_mounts(source, created) if created else []
    has_wal_dir = conf.get("wal-dir") or (start and start.values.get("wal-dir"))
    for setting in ("data-dir", "wal-dir") if has_wal_dir else ("data-dir",):
        inside = conf.file_for_etcd(setting)
        now = later = host_path(inside, source.volumes)
        if start and (setting == "data-dir" or start.values.get(setting)):
            inside = start.command.resolve(start.values.get(setting) or f"{start.values.get('name', 'default')}.etcd")
            now = host_path(inside, mounts)
        if not now:
            is_within_data = any(inside.startswith(f"{directory.path}/") for directory in unmounted)
            if not is_within_data:
                unmounted.append(Unmounted(setting, inside, conf.file_for_etcd(setting) or inside))
        elif now != later:
            raise DiscoveryError(_data_would_move(host, source, now, later))
    if unmounted:
        problem = data_in_container(host, source, created, unmounted)
        raise DataInContainerError(problem, unmounted[0], source.volumes)


def _data_would_move(host: str, source: ComposeSource, now: str, later: str) -> Problem:
    summary = (
        f"The container {source.rendered.container} keeps etcd's data in {now}, but one that is created from "
        f"{', '.join(source.project.files)} would use {later or 'no volume'}."
    )
    remedy = (
        f"To keep that data, correct the files so that they mount {now}. Write out a path that depends on `~` or on a "
        "variable of your shell."
    )
    if later:
        remedy += (
            f"\nRe-creating the container moves no data. Do that only if {later} already has the data that you want, "
            "because etcd would otherwise start with an empty store."
        )
    return Problem("settings-not-applied", host, summary, remedy)


def like_peers(peers: Sequence[Project], read: Callable[[str], str | None]) -> Project | None:
    """Return the project that this host has at its peers' paths; None unless there is exactly one, with one etcd.

    It is for a host without a container: `docker compose down` also removes the labels that name the project.
    `read` returns the content of a file on the host, or None if there is none.
    """
    projects = set()
    for peer in peers:
        files = peer.files
        defaults = [[f"{peer.directory}/{name}" for name in names] for names in (_MAIN, _OVERRIDES)]
        if set(files) <= {path for paths in defaults for path in paths}:
            files = tuple(filter(None, (next(filter(read, paths), "") for paths in defaults)))
        if all(read(path) is not None for path in (*files, *peer.env_files)):
            projects |= {replace(peer, files=files, service=name) for name in member_services(files, read)}
    return projects.pop() if len(projects) == 1 else None


def member_services(files: Sequence[str], read: Callable[[str], str | None]) -> set[str]:
    services = [service for path in files for service in _etcd_services(read(path) or "")]
    return {name for name, signs in services if not any(signs.is_sidecar_of(other) for _, other in services)}


def _etcd_services(text: str) -> Iterator[tuple[str, Signs]]:
    """Yield the services of a Compose file that may run etcd. Compose itself reports a file that is invalid."""
    try:
        document = yaml.load(text, yaml.BaseLoader)  # It builds only strings, and ignores tags such as `!reset`.
    except yaml.YAMLError, RecursionError:
        return
    services = document.get("services") if isinstance(document, dict) else None
    for name, service in services.items() if isinstance(services, dict) else ():
        if signs := _signs(name, service):
            yield name, signs


def _signs(name: str, service: object) -> Signs | None:
    if not isinstance(service, dict):
        return None
    image, parts = service.get("image"), (service.get("entrypoint"), service.get("command"))
    words = [word for part in parts for word in (part if isinstance(part, list) else [part]) if isinstance(word, str)]
    # If the image comes from a variable, an anchor or another file, the service's name stands in for it.
    if not is_member_command(image if isinstance(image, str) and not image.startswith("$") else name, words):
        return None
    return Signs(" ".join(words), str(service.get("environment")))
