"""Follow a container's command to etcd's settings, without running it. The parsers are those for hosts."""

import json
import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache

from requorum.common.parsing.secrets import HARMLESS_SETTINGS
from requorum.etcd.config import bitnami, traced
from requorum.etcd.config.command import Command, Files, build_command
from requorum.etcd.config.model import FORCE_FLAG, ConfigError, MissingFileError
from requorum.etcd.config.observation import Observation, agree, read_command
from requorum.etcd.config.resolve import etcd_commands
from requorum.etcd.config.shell import SHELLS
from requorum.etcd.config.start_log import LoggedStart
from requorum.etcd.config.traced import UNKNOWN
from requorum.etcd.config.values import (
    FORCE_MENTIONED,
    FORCE_TURNED_OFF,
    LOCAL_PEER_URL,
    default_data_dir,
    expand_in_pod,
)
from requorum.statefulset.facts.observations import PodObservation, Source
from requorum.statefulset.facts.settings import (
    BIN_DIR,
    BITNAMI_VOLUME,
    BOOTSTRAP_FLAGS,
    DEFAULTS,
    POD_IP,
    Json,
    parse_settings,
)

_ANY_REFERENCE = re.compile(r"\$[({]?([A-Za-z_]\w*)")
_COMMENT = re.compile(r"(?<!\S)#.*")
_ADDRESS = "\1"
"""Stands for the pod's address while a script is followed. A dollar sign would be expanded there."""
_OF_OTHER_PROGRAMS = re.compile("ETCD_DISASTER_RECOVERY|ETCDCTL_(?!USER|PASSWORD).+")


@dataclass(frozen=True)
class Inside:
    """What was read in a container. A variable whose value was not fetched has `UNKNOWN`."""

    environment: Mapping[str, str]
    files: Mapping[str, str] = field(default_factory=dict)
    directory: str = UNKNOWN
    arguments: Sequence[str] = ()
    """Those of the running etcd, if there is one."""
    etcd_environment: Mapping[str, str] = field(default_factory=dict)


def describe_pod(metadata: Json, name: str, namespace: str) -> dict[str, str]:
    """Return the fields of the downward API that are known before a member's pod starts."""
    fields = {"metadata.name": name, "metadata.namespace": namespace, "status.podIP": _ADDRESS}
    added = {"statefulset.kubernetes.io/pod-name": name, "apps.kubernetes.io/pod-index": name.rpartition("-")[2]}
    for key, value in (metadata.get("labels", {}) | added).items():
        fields[f"metadata.labels['{key}']"] = value
    for key, value in metadata.get("annotations", {}).items():
        fields[f"metadata.annotations['{key}']"] = value
    return fields


def read_manifest(container: Json, fields: Mapping[str, str]) -> PodObservation:
    """Return what a container's manifest alone shows."""
    return _read_serialized(json.dumps([container, fields]))


@lru_cache(maxsize=64)
def _read_serialized(arguments: str) -> PodObservation:
    return read_launch(*json.loads(arguments))


def read_launch(container: Json, fields: Mapping[str, str], inside: Inside | None = None) -> PodObservation:
    """Return the settings with which a container starts etcd."""
    environment = read_environment(container, fields, inside)
    has_hidden_variables = inside is None and bool(container.get("envFrom"))
    variables = frozenset(environment)
    words = [*container.get("command", ()), *container.get("args", ())]
    files = Files(inside.files if inside else {}, hostname=fields["metadata.name"])
    referenced = set(_ANY_REFERENCE.findall(" ".join([json.dumps(container), *files.texts.values()])))
    words = [expand_in_pod(word, environment) for word in words]
    if inside is None:  # The image may set these.
        environment = dict.fromkeys(referenced, UNKNOWN) | environment

    directory = container.get("workingDir") or (inside.directory if inside else UNKNOWN)
    if starts := _find_starts(build_command(words, environment, directory), files):
        values = _agree([_read_start(start, files, is_whole=not has_hidden_variables) for start in starts])
    else:
        values = _read_opaque(container, words, environment, files, has_hidden_variables=has_hidden_variables)
    is_followed = bool(starts) and not files.absent
    if not is_followed and any(map(_may_set_force, words)):
        values[FORCE_FLAG] = "true"
    for name, value in environment.items():
        if name in variables and _OF_OTHER_PROGRAMS.fullmatch(name):
            values[name.removeprefix("ETCD_").lower().replace("_", "-")] = value.replace(_ADDRESS, POD_IP)
    return PodObservation(
        Source.TEMPLATE,
        parse_settings(values),
        variables=variables,
        inputs=frozenset({*referenced, *files.absent, *files.used}),
        is_followed=is_followed,
    )


def read_process(inside: Inside) -> PodObservation:
    """Return the settings of the etcd that runs in a container."""
    if not inside.arguments:
        return PodObservation(Source.PROCESS)
    files = Files(inside.files)
    values = _read_start(build_command(inside.arguments, inside.etcd_environment, UNKNOWN), files, is_whole=True)
    return PodObservation(Source.PROCESS, parse_settings(values), inputs=frozenset({*files.absent, *files.used}))


def read_logged(start: LoggedStart) -> dict[str, str]:
    """Return the settings that a start has logged."""
    values = {}
    if not start.has_config_file:
        command = build_command(start.arguments or ["etcd"], start.variables, UNKNOWN)
        values = _read_start(command, Files({}), is_whole=bool(start.arguments))
    for flag, value in start.effective.items():
        is_relative = flag.endswith(("-dir", "-file")) and value and not value.startswith("/")
        is_unset = flag in BOOTSTRAP_FLAGS and (value == LOCAL_PEER_URL or values.get(flag) == "")
        if not is_relative:
            values[flag] = "" if is_unset else value
    return values


def expand_references(text: str, container: Json, fields: Mapping[str, str]) -> str:
    """Replace `$NAME`, `${NAME}` and `$(NAME)` with the container's variables."""
    environment = {"hostname": fields["metadata.name"]} | read_environment(container, fields, None)
    reference = re.compile(r"\$\((\w+)\)|\$\{(\w+)\}|\$(\w+)")
    expanded = reference.sub(lambda match: environment.get("".join(match.groups("")), UNKNOWN), text)
    return expanded.replace(_ADDRESS, POD_IP)


def read_environment(container: Json, fields: Mapping[str, str], inside: Inside | None = None) -> dict[str, str]:
    """Return a container's variables. The one that was read may be another pod's, so its downward API is not used."""
    seen = inside.environment if inside else {}
    environment = {**seen, "HOSTNAME": fields["metadata.name"]}
    for entry in container.get("env", ()):
        source = entry.get("valueFrom", {})
        if "fieldRef" in source:
            value = fields.get(source["fieldRef"]["fieldPath"], UNKNOWN)
        elif source:
            value = seen.get(entry["name"], "" if inside else UNKNOWN)
        else:
            value = expand_in_pod(entry.get("value", ""), environment)
        environment[entry["name"]] = value
    return environment


def _find_starts(command: Command, files: Files) -> list[Command]:
    try:
        starts = list(etcd_commands(command, files))
    except MissingFileError as error:
        files.absent.append(error.path)
        return []
    except ConfigError:
        return []
    if not starts:  # A program that the command names may be a script.
        for word in " ".join(map(traced.plain, command.words)).split()[:5]:
            if word.startswith("/") and posixpath.basename(word) not in SHELLS:
                files.absent.append(word)
    return starts


def _read_opaque(
    container: Json, words: Sequence[str], environment: Mapping[str, str], files: Files, *, has_hidden_variables: bool
) -> dict[str, str]:
    """Return what is passed to a program that cannot be followed. It may add any other setting, unless it is Bitnami's."""
    mounts = [mount["mountPath"] for mount in container.get("volumeMounts", ())]
    is_whole = False
    if BITNAMI_VOLUME in mounts:
        environment = {
            "ETCD_DATA_DIR": bitnami.DATA_DIR,
            "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379",
            **environment,
        }
        has_file = any("/etcd/conf" in path for path in mounts) or any("ETCD_CFG_" in name for name in environment)
        is_whole = not has_file and not has_hidden_variables
    return _read_start(build_command(["etcd", *words], environment, UNKNOWN), files, is_whole=is_whole)


def _may_set_force(script: str) -> bool:
    """Return whether some text names `force-new-cluster` outside a comment, other than to turn it off."""
    text = re.sub(FORCE_TURNED_OFF, "", _COMMENT.sub("", script), flags=re.IGNORECASE)
    return any(re.search(FORCE_MENTIONED, line, re.IGNORECASE) for line in text.splitlines())


def _read_start(command: Command, files: Files, *, is_whole: bool) -> dict[str, str]:
    """Return the settings that may be recorded. If the `command` is whole, a setting that it lacks has its default."""
    start = read_command(command, files)
    has_defaults = start.is_whole and (is_whole or start.get("config-file"))
    values = dict(DEFAULTS) if has_defaults else {}
    for flag, text in start.values.items():
        if text and (flag in DEFAULTS or flag in HARMLESS_SETTINGS):
            values[flag] = command.resolve(text) if flag.endswith(("-dir", "-file")) else text
    if values.get("data-dir") == "":
        values["data-dir"] = command.resolve(default_data_dir(values["name"]))
    if (program := traced.plain(command.words[0])).startswith("/"):
        values[BIN_DIR] = posixpath.dirname(program)
    return {flag: value.replace(_ADDRESS, POD_IP) for flag, value in values.items()}


def _agree(starts: Sequence[Mapping[str, str]]) -> dict[str, str]:
    """A script may give the bootstrap settings only to the first start."""
    branches = [Observation(settings=parse_settings(values)) for values in starts]
    values = agree(branches).values
    for flag in BOOTSTRAP_FLAGS:
        if flag in values and (giving := [branch for branch in branches if branch.written(flag)]):
            values[flag] = agree(giving).written(flag)
    return values


def parse_inside(output: Sequence[str]) -> Inside | None:
    """Parse the output of `settings.sh`. Return None if it is incomplete."""
    if "end" not in output:
        return None
    environments: dict[str, dict[str, str]] = {"env": {}, "etcd-env": {}}
    files = {}
    arguments = []
    directory = UNKNOWN
    for line in output:
        kind, _, text = line.replace("\1", "\n").partition(" ")
        if kind in environments:
            name, has_value, value = text.partition("=")
            environments[kind][name] = value if has_value else UNKNOWN
        elif kind == "argument":
            arguments.append(text)
        elif kind == "directory":
            directory = text
        elif kind == "file":
            path, _, files[path] = text.partition("\n")
    return Inside(environments["env"], files, directory, arguments, environments["etcd-env"])
