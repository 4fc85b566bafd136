"""Follow a container's command to etcd's settings, without running it. The parsers are those for hosts."""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache

from requorum.etcd.config import bitnami, traced, yaml_file
from requorum.etcd.config.command import Command, Files, Value
from requorum.etcd.config.model import ConfigError, MissingFileError, setting_of, variable_of
from requorum.etcd.config.resolve import drop_computed, etcd_commands, read_flags
from requorum.etcd.config.shell import SHELLS
from requorum.etcd.config.start_log import LoggedStart
from requorum.etcd.config.values import is_off
from requorum.parsing.secrets import HARMLESS_SETTINGS
from requorum.statefulset.facts.settings import (
    BIN_DIR,
    BITNAMI_VOLUME,
    BOOTSTRAP_FLAGS,
    DEFAULTS,
    FORCE,
    LOCAL_PEER_URL,
    POD_IP,
    UNKNOWN,
    Json,
)

_KUBERNETES_REFERENCE = re.compile(r"\$\$|\$\(([\w.-]+)\)")
_ANY_REFERENCE = re.compile(r"\$[({]?([A-Za-z_]\w*)")
_COMMENT = re.compile("#.*")
_FORCE_SETTING = re.compile(rf"""(?:-{FORCE}(?![\w-])|\b{variable_of(FORCE)}(?==))(=["']?([\w$]*))?""")
_ADDRESS = "\1"
"""Stands for the pod's address while a script is followed. A dollar sign would be expanded there."""
_OF_OTHER_PROGRAMS = re.compile("ETCD_DISASTER_RECOVERY|ETCDCTL_(?!USER|PASSWORD).+")


@dataclass(frozen=True)
class Inside:
    """What was read in a container. A variable whose value was not fetched has `traced.UNKNOWN`."""

    environment: Mapping[str, str]
    files: Mapping[str, str] = field(default_factory=dict)
    directory: str = traced.UNKNOWN
    arguments: Sequence[str] = ()
    """Those of the running etcd, if there is one."""
    etcd_environment: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Launch:
    values: Mapping[str, str]
    """A setting is absent if nothing shows it, and empty if it is known not to be set."""
    variables: frozenset[str] = frozenset()
    inputs: frozenset[str] = frozenset()
    """The paths of the files and the names of the variables that the values may depend on."""
    is_followed: bool = False
    """The command was followed all the way to etcd, with every file that it reads."""


def describe_pod(metadata: Json, name: str, namespace: str) -> dict[str, str]:
    """Return the fields of the downward API that are known before a member's pod starts."""
    fields = {"metadata.name": name, "metadata.namespace": namespace, "status.podIP": _ADDRESS}
    added = {"statefulset.kubernetes.io/pod-name": name, "apps.kubernetes.io/pod-index": name.rpartition("-")[2]}
    for key, value in (metadata.get("labels", {}) | added).items():
        fields[f"metadata.labels['{key}']"] = value
    for key, value in metadata.get("annotations", {}).items():
        fields[f"metadata.annotations['{key}']"] = value
    return fields


def read_manifest(container: Json, fields: Mapping[str, str]) -> Launch:
    """Return what a container's manifest alone shows."""
    return _read_serialized(json.dumps([container, fields]))


@lru_cache(maxsize=64)
def _read_serialized(arguments: str) -> Launch:
    return read_launch(*json.loads(arguments))


def read_launch(container: Json, fields: Mapping[str, str], inside: Inside | None = None) -> Launch:
    """Return the settings with which a container starts etcd."""
    environment = _read_environment(container, fields, inside)
    has_hidden_variables = inside is None and bool(container.get("envFrom"))
    variables = frozenset(environment)
    words = [*container.get("command", ()), *container.get("args", ())]
    files = Files(inside.files if inside else {}, hostname=fields["metadata.name"])
    referenced = set(_ANY_REFERENCE.findall(" ".join([json.dumps(container), *files.texts.values()])))
    words = [_expand(word, environment) for word in words]
    if inside is None:  # The image may set these.
        environment = dict.fromkeys(referenced, traced.UNKNOWN) | environment

    directory = container.get("workingDir") or (inside.directory if inside else traced.UNKNOWN)
    if starts := _find_starts(_command(words, environment, directory), files):
        values = _agree([_read_start(start, files, is_whole=not has_hidden_variables) for start in starts])
    else:
        values = _read_opaque(container, words, environment, files, has_hidden_variables=has_hidden_variables)
    for name, value in environment.items():
        if name in variables and _OF_OTHER_PROGRAMS.fullmatch(name):
            values[name.removeprefix("ETCD_").lower().replace("_", "-")] = _publish(value)
    return Launch(
        values,
        variables,
        frozenset({*referenced, *files.absent, *files.used}),
        is_followed=bool(starts) and not files.absent,
    )


def read_process(inside: Inside) -> Launch:
    """Return the settings of the etcd that runs in a container."""
    if not inside.arguments:
        return Launch({})
    files = Files(inside.files)
    values = _read_start(_command(inside.arguments, inside.etcd_environment, traced.UNKNOWN), files, is_whole=True)
    return Launch(values, inputs=frozenset({*files.absent, *files.used}))


def read_logged(start: LoggedStart) -> dict[str, str]:
    """Return the settings that a start has logged."""
    values = {}
    if not start.has_config_file:
        command = _command(start.arguments or ["etcd"], start.variables, traced.UNKNOWN)
        values = _read_start(command, Files({}), is_whole=bool(start.arguments))
    for flag, value in start.effective.items():
        is_relative = flag.endswith(("-dir", "-file")) and value and not value.startswith("/")
        is_unset = flag in BOOTSTRAP_FLAGS and (value == LOCAL_PEER_URL or values.get(flag) == "")
        if not is_relative:
            values[flag] = "" if is_unset else value
    return values


def expand_references(text: str, container: Json, fields: Mapping[str, str]) -> str:
    """Replace `$NAME`, `${NAME}` and `$(NAME)` with the container's variables."""
    environment = {"hostname": fields["metadata.name"]} | _read_environment(container, fields, None)
    reference = re.compile(r"\$\((\w+)\)|\$\{(\w+)\}|\$(\w+)")
    return _publish(reference.sub(lambda match: environment.get("".join(match.groups("")), traced.UNKNOWN), text))


def _read_environment(container: Json, fields: Mapping[str, str], inside: Inside | None) -> dict[str, str]:
    """The container that was read may be another pod's, so its downward API is not used."""
    seen = inside.environment if inside else {}
    environment = {**seen, "HOSTNAME": fields["metadata.name"]}
    for entry in container.get("env", ()):
        source = entry.get("valueFrom", {})
        if "fieldRef" in source:
            value = fields.get(source["fieldRef"]["fieldPath"], traced.UNKNOWN)
        elif source:
            value = seen.get(entry["name"], "" if inside else traced.UNKNOWN)
        else:
            value = _expand(entry.get("value", ""), environment)
        environment[entry["name"]] = value
    return environment


def _expand(text: str, environment: Mapping[str, str]) -> str:
    """Kubernetes leaves a reference to a variable that it does not know, and turns `$$` into `$`."""
    return _KUBERNETES_REFERENCE.sub(lambda match: environment.get(match[1], match[0]) if match[1] else "$", text)


def _command(words: Sequence[str], environment: Mapping[str, str], directory: str) -> Command:
    variables = {name: Value(traced.given(value)) for name, value in environment.items()}
    return Command(tuple(map(traced.given, words)), variables, directory)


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
    flags = list(words)
    if any(map(_may_set_force, words)):
        flags.append(f"--{FORCE}=true")
    return _read_start(_command(["etcd", *flags], environment, traced.UNKNOWN), files, is_whole=is_whole)


def _may_set_force(script: str) -> bool:
    """Return whether some text names `force-new-cluster` outside a comment, other than to turn it off."""
    for match in _FORCE_SETTING.finditer(_COMMENT.sub("", script)):
        assignment, value = match.groups()
        if not assignment or not is_off(value):
            return True
    return False


def _read_start(command: Command, files: Files, *, is_whole: bool) -> dict[str, str]:
    """Apply etcd's precedence. If the `command` is whole, a setting that it lacks has its default."""
    words = drop_computed(command.words[1:])
    is_whole = is_whole and len(words) == len(command.words) - 1
    given = {setting_of(name): value for name, value in command.environment.items()}
    given |= dict(read_flags(words, files))
    if reference := traced.plain(given.get("config-file", Value(())).text):
        path = command.resolve(reference)
        try:
            given = yaml_file.read_settings(path, files.load(path, (), optional=True) or "")
            is_whole = True
        except ConfigError:
            given = {}
            is_whole = False

    values = dict(DEFAULTS) if is_whole else {}
    for flag, value in given.items():
        text = traced.plain(value.text)
        if text and (flag in DEFAULTS or flag in HARMLESS_SETTINGS):
            values[flag] = command.resolve(text) if flag.endswith(("-dir", "-file")) else text
    if values.get("data-dir") == "":
        values["data-dir"] = command.resolve(f"{values['name']}.etcd")
    if (program := traced.plain(command.words[0])).startswith("/"):
        values[BIN_DIR] = posixpath.dirname(program)
    return {flag: _publish(value) for flag, value in values.items()}


def _agree(branches: Sequence[Mapping[str, str]]) -> dict[str, str]:
    """A script may start etcd in several ways. A setting on which they differ is unknown."""
    values = {}
    for flag in {flag for branch in branches for flag in branch}:
        options = {branch.get(flag, UNKNOWN) for branch in branches}
        if flag in BOOTSTRAP_FLAGS and len(options) > 1:
            options.discard("")
        if flag == FORCE and any("$" not in option and not is_off(option) for option in options):
            options = {"true"}  # One forced start is enough to split the cluster.
        values[flag] = options.pop() if len(options) == 1 else UNKNOWN
    return values


def _publish(value: str) -> str:
    return value.replace(traced.UNKNOWN, UNKNOWN).replace(_ADDRESS, POD_IP)


def parse_inside(output: Sequence[str]) -> Inside | None:
    """Parse the output of `settings.sh`. Return None if it is incomplete."""
    if "end" not in output:
        return None
    environments: dict[str, dict[str, str]] = {"env": {}, "etcd-env": {}}
    files = {}
    arguments = []
    directory = traced.UNKNOWN
    for line in output:
        kind, _, text = line.replace("\1", "\n").partition(" ")
        if kind in environments:
            name, has_value, value = text.partition("=")
            environments[kind][name] = value if has_value else traced.UNKNOWN
        elif kind == "argument":
            arguments.append(text)
        elif kind == "directory":
            directory = text
        elif kind == "file":
            path, _, files[path] = text.partition("\n")
    return Inside(environments["env"], files, directory, arguments, environments["etcd-env"])
