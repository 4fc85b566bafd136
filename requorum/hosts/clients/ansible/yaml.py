"""Parse an Ansible inventory in YAML format, keeping the position of each host. No I/O.

The file is edited line by line and never dumped again, because no YAML library preserves every byte.
"""

from functools import lru_cache
from typing import Any

import yaml

from requorum.common.parsing.bounded_yaml import NO_YAML, YamlLimitError, compose, locate_error, without_tabs
from requorum.common.parsing.host_patterns import PatternError, expand
from requorum.common.parsing.yaml_nodes import line_of, pairs
from requorum.hosts.clients.ansible.groups import Entry, Groups, MalformedError, NotEditableError, TooLargeError

_ALIAS = "!requorum-alias"
_NULL = "tag:yaml.org,2002:null"
_STR = "tag:yaml.org,2002:str"
_MERGE = "tag:yaml.org,2002:merge"


class _Loader(yaml.SafeLoader):
    """Compose nodes without resolving aliases, so that an alias keeps its own position."""

    def compose_node(self, parent: yaml.Node | None, index: Any) -> yaml.Node:
        if self.check_event(yaml.AliasEvent) and self.peek_event().anchor in self.anchors:  # type: ignore[no-untyped-call]
            event = self.get_event()  # type: ignore[no-untyped-call]
            return yaml.ScalarNode(_ALIAS, event.anchor, event.start_mark, event.end_mark)
        return super().compose_node(parent, index)


def is_mapping(text: str) -> bool:
    """Return whether the text is one YAML mapping, as Ansible requires. Raises MalformedError if it is not YAML."""
    return isinstance(_root(text), yaml.MappingNode)


def parse(text: str) -> Groups:
    """Parse the file. Raises MalformedError, or NotEditableError if the hosts are not on separate lines."""
    root = _root(text)
    if not isinstance(root, yaml.MappingNode):
        raise MalformedError(line_of(root), "a mapping of groups", "something else")
    if any(key.value == "plugin" for key, _ in root.value):
        raise NotEditableError("it configures an inventory plugin, which gets the hosts from another source")
    reader = _Reader(Groups(text), text.splitlines())
    for key, value in root.value:
        reader.group(key, value)
    return reader.groups


@lru_cache(maxsize=2)
def _root(text: str) -> yaml.Node | None:
    text = without_tabs(text)
    try:
        return compose(text, loader=_Loader)
    except NO_YAML as error:
        line, fault = locate_error(text, error)
        kind = TooLargeError if isinstance(error, YamlLimitError) else MalformedError
        raise kind(line, "YAML", fault) from None
    except ValueError, OverflowError:
        raise MalformedError(1, "YAML", "a number, date or escape that is not valid") from None


class _Reader:
    def __init__(self, groups: Groups, lines: list[str]) -> None:
        self.groups = groups
        self._lines = lines

    def group(self, key: yaml.Node, value: yaml.Node) -> None:
        name = _name(key, "the name of a group")
        self.groups.children.setdefault(name, [])
        for part, inner in _pairs(value, f"the group {name}"):
            what = _name(part, "vars, hosts or children")
            if what == "hosts":
                self._hosts(name, inner)
            elif what == "children":
                for child, below in _pairs(inner, f"the children of {name}"):
                    self.groups.children[name].append(_name(child, "the name of a group"))
                    self.group(child, below)

    def _hosts(self, group: str, node: yaml.Node) -> None:
        if isinstance(node, yaml.ScalarNode) and node.tag == _STR:
            raise NotEditableError(f"line {line_of(node)}: the host of {group} is text, not a mapping")
        flow = isinstance(node, yaml.MappingNode) and bool(node.flow_style)
        for key, value in _pairs(node, f"the hosts of {group}"):
            pattern = _name(key, "the name of a host (numbers in quotes)")
            try:
                hosts = expand(pattern)
            except PatternError as error:
                raise MalformedError(line_of(key), "a host name or a range", str(error)) from None
            self.groups.add(self._entry(group, pattern, hosts, key, value, flow))

    def _entry(
        self, group: str, pattern: str, hosts: tuple[str, ...], key: yaml.Node, value: yaml.Node, flow: bool
    ) -> Entry:
        number = key.start_mark.line
        raw = self._lines[number]
        start = key.start_mark.column
        end = key.end_mark.column
        if raw[start:end][:1] in ("'", '"'):
            start = start + 1
            end = end - 1
        is_on_own_line = not flow and raw[start:end] == pattern and not raw[: key.start_mark.column].strip()
        if group == "etcd" and not is_on_own_line:
            raise NotEditableError(f"line {number + 1}: {pattern} is not on a line of its own")
        count = max(self._last_line(value), number) - number + 1
        variables = tuple((str(k.value), str(v.value)) for k, v in pairs(value) if isinstance(v, yaml.ScalarNode))
        return Entry(group, pattern, hosts, variables, number + 1, count, start, end)

    def _last_line(self, node: yaml.Node) -> int:
        """Return the last line of a node's content, counted from 0. Its end mark may be after trailing comments."""
        if isinstance(node, yaml.CollectionNode) and not node.flow_style and node.value:
            last = node.value[-1]
            return self._last_line(last[1] if isinstance(last, tuple) else last)
        line = int(node.end_mark.line)
        if isinstance(node, yaml.ScalarNode) and node.style in ("|", ">") and node.end_mark.column == 0:
            line -= 1
            while line > node.start_mark.line and not self._lines[line].strip():
                line -= 1
        return line


def _pairs(node: yaml.Node, what: str) -> list[tuple[yaml.Node, yaml.Node]]:
    if isinstance(node, yaml.ScalarNode) and node.tag == _NULL:
        return []
    if node.tag == _ALIAS:
        raise NotEditableError(f"line {line_of(node)}: {what} are an alias (*{node.value})")
    if not isinstance(node, yaml.MappingNode):
        raise MalformedError(line_of(node), f"a mapping: {what}", "something else")
    if any(key.tag == _MERGE for key, _ in node.value):
        raise NotEditableError(f"line {line_of(node)}: {what} are merged from elsewhere (<<)")
    return list(node.value)


def _name(node: yaml.Node, what: str) -> str:
    if not isinstance(node, yaml.ScalarNode) or node.tag != _STR:
        raise MalformedError(line_of(node), what, "something else")
    return str(node.value)
