"""Find where a project's files spell out the command and the variables of a service.

Compose reports values, but not where they are written, and it cannot be asked about an edit that is only planned. This
model answers both. It counts only while Compose agrees with it; see `ComposeSource.confirm`.
"""

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import yaml

from requorum.common.parsing.words import newline_of
from requorum.etcd.config import traced
from requorum.etcd.config.command import Files, Slot, Value
from requorum.etcd.config.compose import document
from requorum.etcd.config.compose.document import Document, entries, is_null, items
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.compose.syntax import Variables, split_command
from requorum.etcd.config.model import ConfigError, MissingFileError
from requorum.etcd.config.traced import Span, Traced, plain

_START_KEYS = ("entrypoint", "command", "environment", "env_file")
_ENTRY = '{variable}: "{value}"'


@dataclass(frozen=True, slots=True)
class _Scope:
    """A Compose file, with the directory and the variables that apply to it."""

    file: Document
    directory: str
    variables: Variables

    def text(self, node: yaml.Node | None) -> Traced:
        return self.variables.interpolate(self.file.scalar(node))

    def path(self, node: yaml.Node | None) -> str:
        path = plain(self.text(node))
        if path.startswith("~/"):
            path = plain(self.variables.values.get("HOME", ())) + path[1:]
        return posixpath.normpath(posixpath.join(self.directory, path))

    def content(self, node: yaml.Node) -> object:
        if isinstance(node, yaml.ScalarNode):
            return plain(self.text(node)) if "$" in node.value else node.value
        if isinstance(node, yaml.MappingNode):
            return {key: self.content(value) for key, value in entries(node).items()}
        return [self.content(item) for item in node.value]

    @property
    def services(self) -> dict[str, yaml.Node]:
        return entries(entries(self.file.root).get("services"))


class Services:
    """The services of a project. The constructor and every method may raise ConfigError."""

    def __init__(self, project: Project, environment: Mapping[str, str], files: Files) -> None:
        self.files, self._project = files, project
        self.scalars: dict[Span, Traced] = {}
        """The list items and variables that were read, each with its text."""
        self.after_word: dict[Traced, Slot] = {}
        """For a word of a command that is a list, the place for a flag after it."""
        outer = Variables({name: traced.given(value) for name, value in environment.items()})
        self.unset = outer.unset
        for path in (*project.files, *project.env_files):
            if path not in files.texts:
                raise MissingFileError(path, f"The Compose project {project.name}")
        self._scopes = list(self._load(project.files, project.directory, project.env_files, outer))
        if not self._definitions(project.service):
            raise ConfigError(f"There is no service {project.service} in {' or '.join(project.files)}.")

    def words(self, key: str) -> list[Traced] | None:
        """Return the `entrypoint` or `command` of etcd's service; None if the image decides."""
        for scope, node in self._values(self._project.service, key)[-1:]:
            if not isinstance(node, yaml.SequenceNode):
                return None if is_null(node) else split_command(scope.text(node))
            words = [self._scalar(scope, item) for item in node.value]
            for word, item in zip(words, node.value, strict=True):
                self.after_word[word] = scope.file.slot_after(item, node, _like(item, node, "--{setting}={value}"))
            return words
        return None

    def environment(self) -> dict[str, Value]:
        """Return the variables of etcd's service, and add the places for a new one to `files.slots`."""
        name, environment = self._project.service, dict[str, Value]()
        for scope, node in self._definitions(name):
            own = entries(node).get("environment")
            if isinstance(own, yaml.MappingNode):
                self.files.slots.append(scope.file.slot_in(own, _ENTRY))
            elif isinstance(own, yaml.SequenceNode) and own.value:
                self.files.slots.append(scope.file.slot_after(own.value[-1], own, '"{variable}={value}"'))
            elif own is None and isinstance(node, yaml.MappingNode):
                self.files.slots.append(scope.file.slot_in(node, "environment: {{" + _ENTRY + "}}"))
        for scope, reference, options in self._env_files(name):
            path, is_optional = scope.path(reference), plain(scope.text(options.get("required"))) == "false"
            text = self.files.load(path, scope.text(reference), optional=is_optional) or ""
            gap = "" if text.endswith("\n") else newline_of(text)
            slot = Slot(Span(path, len(text), len(text)), gap + "{variable}={value}" + newline_of(text))
            variables = scope.variables.over({key: variable.text for key, variable in environment.items()})
            read = variables.read(path, text, is_raw=plain(scope.text(options.get("format"))) == "raw")
            environment |= {key: Value(value, slot) for key, value in read.items()}
        return {key: value for key, value in {**environment, **self._environment(name)}.items() if value is not None}

    def rest(self) -> list[object]:
        """Return a value that stands for the whole project, except for the command and the variables of etcd's service."""
        contents: list[object] = [
            scope.content(node)
            for scope in self._scopes
            for key, node in entries(scope.file.root).items()
            if key != "services" and not key.startswith("x-")
        ]
        for name in dict.fromkeys(name for scope in self._scopes for name in scope.services):
            left_out = _START_KEYS if name == self._project.service else ()
            for scope, node in self._definitions(name):
                contents.append(
                    {key: scope.content(child) for key, child in entries(node).items() if key not in left_out}
                )
            if not left_out:  # The environment files of another service are read only if etcd shares them.
                contents.append(
                    {key: variable and plain(variable.text) for key, variable in self._environment(name).items()}
                )
                contents += [self.files.texts.get(scope.path(node)) for scope, node, _ in self._env_files(name)]
        return contents

    def _load(self, paths: Sequence[str], folder: str, env_files: Sequence[str], outer: Variables) -> Iterator[_Scope]:
        """Yield the files of a project in the order in which they are merged, each after those that it includes."""
        own: dict[str, Traced] = {}
        for path in env_files or [posixpath.join(folder, ".env")]:
            own |= outer.over(own).read(path, self.files.load(path, (), optional=True) or "")
        for path in paths:
            scope = _Scope(self._document(path), folder, outer.over(own))
            for item in items(entries(scope.file.root).get("include")):
                options = entries(item) or {"path": item}
                named = {key: [scope.path(reference) for reference in items(node)] for key, node in options.items()}
                if included := [file for file in named.get("path", ()) if file not in self.files.used]:
                    directory = named.get("project_directory") or [posixpath.dirname(included[0])]
                    yield from self._load(included, directory[0], named.get("env_file", ()), scope.variables)
            yield scope

    def _document(self, path: str) -> Document:
        return document.parse(path, self.files.load(path, (), optional=True) or "")  # Compose reports a missing one

    def _definitions(self, service: str) -> list[tuple[_Scope, yaml.Node]]:
        """Return the mappings that define a service, in the order in which they are merged."""
        definitions: dict[tuple[str, str], tuple[_Scope, yaml.Node]] = {}
        for first in reversed(self._scopes):
            scope, name = first, service
            while name in scope.services and (scope.file.path, name) not in definitions:
                definitions[scope.file.path, name] = scope, scope.services[name]
                base = entries(scope.services[name]).get("extends")
                name = plain(scope.text(entries(base).get("service", base)))
                if "file" in entries(base):
                    path = scope.path(entries(base)["file"])
                    scope = replace(scope, file=self._document(path), directory=posixpath.dirname(path))
        return list(reversed(definitions.values()))

    def _values(self, service: str, key: str) -> list[tuple[_Scope, yaml.Node]]:
        """Return the values of a service's key that count, in the order in which they are merged."""
        values: list[tuple[_Scope, yaml.Node]] = []
        for scope, definition in self._definitions(service):
            node = entries(definition).get(key)
            if {definition.tag, node and node.tag} & {"!reset", "!override"}:
                values.clear()
            if node is not None and node.tag != "!reset":
                values.append((scope, node))
        return values

    def _env_files(self, service: str) -> list[tuple[_Scope, yaml.Node, dict[str, yaml.Node]]]:
        listed = [(scope, item) for scope, node in self._values(service, "env_file") for item in items(node)]
        return [(scope, entries(item).get("path", item), entries(item)) for scope, item in listed]

    def _environment(self, service: str) -> dict[str, Value | None]:
        """Return a service's `environment`. A name alone takes the project's variable, and is None if that is not set."""
        environment: dict[str, Value | None] = {}
        for scope, node in self._values(service, "environment"):
            inherited = {key: Value(text) for key, text in scope.variables.values.items()}
            if isinstance(node, yaml.SequenceNode):
                for item in node.value:
                    text = self._scalar(scope, item)
                    key, equals, _ = plain(text).partition("=")
                    slot = scope.file.slot_after(item, node, _like(item, node, "{variable}={value}"))
                    environment[key] = Value(traced.after(text, len(key) + 1), slot) if equals else inherited.get(key)
            elif isinstance(node, yaml.MappingNode):
                for key, item in entries(node).items():
                    value = Value(self._scalar(scope, item), scope.file.slot_after(item, node, _ENTRY))
                    environment[key] = inherited.get(key) if is_null(item) else value
                    if item.tag == "!reset":
                        del environment[key]
        return environment

    def _scalar(self, scope: _Scope, node: yaml.Node) -> Traced:
        text = self.scalars[scope.file.place(node)] = scope.text(node)
        return text


def _like(item: yaml.Node, parent: yaml.SequenceNode, template: str) -> str:
    """Return a list item in quotes if its neighbour has them, or if a comma would end it."""
    return f'"{template}"' if parent.flow_style or getattr(item, "style", None) else template
