"""Settings in the manifest of a static pod whose container runs etcd directly, as kubeadm writes it.

Edits use the positions of the YAML nodes, so every other byte stays. Each edit is verified by parsing its result.
"""

import json
import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache

import yaml

from requorum.common.parsing import pod_manifest
from requorum.common.parsing.env_file import Dialect
from requorum.common.parsing.pod_manifest import ManifestError
from requorum.common.parsing.secrets import HARMLESS_SETTINGS
from requorum.common.parsing.words import newline_of
from requorum.common.parsing.yaml_nodes import child, is_plain_string, items, line_of
from requorum.etcd.config.command import ETCD_PROGRAM
from requorum.etcd.config.env_file import FORCE_MARK
from requorum.etcd.config.model import (
    ConfigError,
    ConfigSource,
    EtcdConfig,
    Launch,
    MissingFileError,
    Setting,
    defaults_of,
    parse_hosts,
    require_plain,
    require_valid_urls,
    setting_of,
    variable_of,
)
from requorum.etcd.config.traced import UNKNOWN
from requorum.etcd.config.values import FLAG, expand_in_pod
from requorum.etcd.versions import capabilities

_ONE_AT_A_TIME = "Saving the file restarts etcd, so edit one host at a time."
FORCE_ITEM = "- --force-new-cluster"
"""The list item that follows `FORCE_MARK` while Requorum forces etcd."""
UNFORCE_SED = f"/^ *{FORCE_MARK}/{{N;/\\n *{FORCE_ITEM}\\r\\?$/d}}"
"""The sed script that does what `without_force` does."""

_FORCE_LINES = re.compile(rf"^ *{re.escape(FORCE_MARK)}.*\n *{FORCE_ITEM}\r?\n", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class _Written:
    value: str
    spelling: str
    node: yaml.Node | None
    """The scalar that contains the value; None for a variable without a literal value."""
    line: int
    prefix: str = ""
    """What precedes the value in that scalar."""


@dataclass(frozen=True, slots=True)
class _Container:
    node: yaml.MappingNode
    program: str
    arguments: tuple[yaml.Node, ...]
    environment: Mapping[str, _Written]
    flags: Mapping[str, _Written]
    volumes: tuple[tuple[str, str], ...]
    hosts: tuple[tuple[str, str], ...]

    @property
    def variables(self) -> dict[str, _Written]:
        return {setting_of(key): written for key, written in self.environment.items() if setting_of(key)}

    @property
    def settings(self) -> dict[str, _Written]:
        return self.variables | dict(self.flags)

    @property
    def values(self) -> dict[str, str]:
        return {name: written.value for name, written in self.settings.items()}

    def text_of(self, key: str) -> str:
        node = child(self.node, key)
        return node.value if isinstance(node, yaml.ScalarNode) else ""


@dataclass(frozen=True, slots=True)
class ManifestSource(ConfigSource):
    """The command, arguments and variables of a static pod's container."""

    path: str
    """The manifest's path in the manifest directory, even while the file is elsewhere because the pod is stopped."""
    version: str = field(default="", compare=False)
    """etcd's version; empty if it is unknown."""

    @property
    def paths(self) -> tuple[str, ...]:
        return (self.path,)

    required = paths

    def as_read_by(self, version: str, dialect: Dialect) -> ManifestSource:
        """Return this source with the version. A manifest has only one syntax."""
        return replace(self, version=version)

    def spell(self, setting: str) -> str:
        return f"--{setting}"

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        """Return the effective settings. Raises ConfigError."""
        if self.path not in texts:
            raise MissingFileError(self.path, "The kubelet")
        text = without_force(texts[self.path])
        container = _read(text, self.path)
        shadowed = tuple(name for name in container.flags if name in container.variables)
        launch = Launch(
            container.program,
            frozenset(container.flags),
            image=container.text_of("image"),
            container=container.text_of("name"),
            volumes=container.volumes,
            hosts=container.hosts,
            conflicts=shadowed if capabilities(self.version).refuses_flag_with_variable else (),
        )
        config = EtcdConfig(
            self,
            {self.path: text},
            self._settings(container),
            {key: written.value for key, written in container.environment.items() if UNKNOWN not in written.value},
            forced=text != texts[self.path],
            working_directory=container.text_of("workingDir"),
            launch=launch,
        )
        require_valid_urls(config)
        return replace(config, defaults=defaults_of(config))

    def _settings(self, container: _Container) -> dict[str, Setting]:
        settings = {}
        for name, written in container.settings.items():
            where = f"{self.path}, line {written.line}"
            if name == "config-file" and written.value:
                raise ConfigError(
                    f"{where}: {written.spelling} makes etcd ignore its flags. In a static pod, Requorum needs the settings "
                    f"as flags or variables. {_ONE_AT_A_TIME}"
                )
            if UNKNOWN not in written.value:
                settings[name] = Setting(written.value, self.path, written.line, written.spelling)
            elif name in HARMLESS_SETTINGS:
                raise ConfigError(
                    f"{where}: the value of {written.spelling} comes from `valueFrom`, which only the kubelet can resolve. "
                    f"Write the value itself. {_ONE_AT_A_TIME}"
                )
        return settings

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        """Change each setting where it is written, or add it as a flag. Raises ConfigError."""
        text = texts[self.path]
        for setting, value in settings.items():
            require_plain(self.spell(setting), value)
            text = _with_setting(text, self.path, setting, value)
        return {**texts, self.path: text}


def with_force(text: str, path: str = "The manifest") -> str:
    """Return a manifest with `--force-new-cluster` as etcd's last argument, on lines of its own. Raises ConfigError."""
    text = without_force(text)
    container = _read(text, path)
    last, newline = container.arguments[-1], newline_of(text)
    at, indent = text.find("\n", _end(text, last)) + 1, _item_indent(text, last)
    forced = f"{text[:at]}{indent}{FORCE_MARK}{newline}{indent}{FORCE_ITEM}{newline}{text[at:]}"
    if indent is None or not at or not _has_effect(text, forced, path, "force-new-cluster", "true"):
        raise ConfigError(
            f"{path}, line {line_of(last)}: --force-new-cluster cannot be added. Write etcd's arguments as a "
            f"list with one `- ` item per line. {_ONE_AT_A_TIME}"
        )
    return forced


def without_force(text: str) -> str:
    return _FORCE_LINES.sub("", text)


@lru_cache(maxsize=32)
def _read(text: str, path: str) -> _Container:
    try:
        root = pod_manifest.root_of(text, path)
        node = pod_manifest.etcd_container(root, path)
        volumes = pod_manifest.volumes_of(root, node, path)
    except ManifestError as error:
        raise ConfigError(str(error)) from None
    environment = _environment(node)
    command, args = (items(child(node, key)) for key in ("command", "args"))
    words = (*command, *args)
    if odd := next((word for word in words if not isinstance(word, yaml.ScalarNode)), None):
        raise ConfigError(f"{path}, line {line_of(odd)}: expected an argument of etcd, found a collection.")
    program = words[0].value if words and not words[0].value.startswith("-") else ""
    flags = dict(_flags(words[bool(program) :], environment))
    if not words or (program and not ETCD_PROGRAM.fullmatch(posixpath.basename(program))):
        line = line_of(words[0] if words else node)
        raise ConfigError(f"{path}, line {line}: expected a command that runs etcd directly, with a list of flags.")
    normal = tuple((posixpath.normpath(source), posixpath.normpath(target)) for source, target in volumes)
    return _Container(node, program, words, environment, flags, normal, parse_hosts(_host_aliases(root)))


def _host_aliases(pod: yaml.Node) -> Iterator[str]:
    for alias in items(child(pod, "spec", "hostAliases")):
        if address := child(alias, "ip"):
            yield from (f"{name.value}={address.value}" for name in items(child(alias, "hostnames")))


def _environment(container: yaml.MappingNode) -> dict[str, _Written]:
    variables: dict[str, _Written] = {}
    for entry in items(child(container, "env")):
        name, node = child(entry, "name"), child(entry, "value")
        if not isinstance(name, yaml.ScalarNode):
            continue
        literal = node if isinstance(node, yaml.ScalarNode) else None
        value = _expand(literal.value, variables) if literal else UNKNOWN if child(entry, "valueFrom") else ""
        if value or name.value in variables or not setting_of(name.value):  # etcd ignores an empty variable
            variables[name.value] = _Written(value, name.value, literal, line_of(literal or name))
    return variables


def _expand(text: str, environment: Mapping[str, _Written]) -> str:
    return expand_in_pod(text, {name: variable.value for name, variable in environment.items()})


def _flags(words: tuple[yaml.Node, ...], environment: Mapping[str, _Written]) -> Iterator[tuple[str, _Written]]:
    """Yield each flag. etcd refuses any other argument, so a flag that no value follows is a boolean one."""
    for word, following in zip(words, (*words[1:], None), strict=False):
        flag = FLAG.match(word.value)
        if flag is None:
            continue
        if flag[2]:
            value, node, prefix = word.value[flag.end() :], word, flag[0]
        elif following is not None and not FLAG.match(following.value):
            value, node, prefix = following.value, following, ""
        else:
            value, node, prefix = "true", word, f"{flag[0]}="
        yield flag[1], _Written(_expand(value, environment), f"--{flag[1]}", node, line_of(node), prefix)


def _with_setting(text: str, path: str, setting: str, value: str) -> str:
    container = _read(text, path)
    written = container.settings.get(setting)
    if written is not None and written.value == value:
        return text
    if written is not None and written.node is not None:
        head, tail = text[: written.node.start_mark.index], text[_end(text, written.node) :]
        edits: Iterable[str] = (head + form + tail for form in _forms(written.prefix + value, like=written.node))
    else:
        edits = _insertions(text, container, setting, value)
    for edited in edits:
        if _has_effect(text, edited, path, setting, value):
            return edited
    line = written.line if written else line_of(container.arguments[-1])
    name = written.spelling if written else f"--{setting}"
    raise ConfigError(f"{path}, line {line}: {name} cannot be set without changing other values.")


def _insertions(text: str, container: _Container, setting: str, value: str) -> Iterator[str]:
    """Yield the text with a new flag: after the one that precedes it in kubeadm's alphabetical order, or else last."""
    earlier = [flag.node for name, flag in sorted(container.flags.items()) if name < setting and flag.node]
    if variable_of(setting) in container.environment:  # etcd would refuse to start with both
        return
    for anchor in (*earlier[-1:], container.arguments[-1]):
        end, indent = _end(text, anchor), _item_indent(text, anchor)
        for form in _forms(f"--{setting}={value}", like=anchor):
            if indent is None:
                yield f"{text[:end]}, {form}{text[end:]}"
            else:
                at = end + len(re.split(r"\r?\n", text[end:], maxsplit=1)[0])
                yield f"{text[:at]}{newline_of(text)}{indent}- {form}{text[at:]}"


def _forms(value: str, like: yaml.Node) -> list[str]:
    """Return the ways to write a string, beginning with the style of another scalar."""
    style = like.style if isinstance(like, yaml.ScalarNode) else None
    if style == "'":
        return [f"'{value}'"]
    return [value, json.dumps(value)] if style != '"' and is_plain_string(value) else [json.dumps(value)]


def _has_effect(text: str, edited: str, path: str, setting: str, value: str) -> bool:
    """Return whether an edit has given a setting this value, and changed no other setting and nothing else in the pod."""
    try:
        before, after = _read(text, path), _read(edited, path)
    except ConfigError:
        return False
    expected = {name: content for name, content in (before.values | {setting: value}).items() if content}
    is_set = {name: content for name, content in after.values.items() if content} == expected
    return is_set and _without_settings(text, path) == _without_settings(edited, path)


@lru_cache(maxsize=32)
def _without_settings(text: str, path: str) -> object:
    """Return the content of a pod, apart from the command and the variables of etcd's container."""
    root = pod_manifest.root_of(text, path)
    container = pod_manifest.etcd_container(root, path)

    def content(node: yaml.Node) -> object:
        if isinstance(node, yaml.MappingNode):
            left_out = ("command", "args", "env") if node is container else ()
            return [(content(key), content(value)) for key, value in node.value if key.value not in left_out]
        return [content(item) for item in node.value] if isinstance(node, yaml.SequenceNode) else node.value

    return content(root)


def _end(text: str, scalar: yaml.Node) -> int:
    """Return the offset after a scalar's last character. The node of a block scalar includes its line ends."""
    return len(text[: scalar.end_mark.index].rstrip())


def _item_indent(text: str, item: yaml.Node) -> str | None:
    """Return the blanks in front of a list item's dash; None if the list is not in block style."""
    start = item.start_mark.index
    match = re.fullmatch(r"( *)-[ \t]+", text[text.rfind("\n", 0, start) + 1 : start])
    return match[1] if match else None
