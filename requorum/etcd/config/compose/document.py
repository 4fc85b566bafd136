"""The YAML nodes of one Compose file, with the places in which they can be edited."""

import copy
import re
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import yaml

from requorum.common.parsing import bounded_yaml
from requorum.common.parsing.words import newline_of
from requorum.common.parsing.yaml_nodes import named_values
from requorum.etcd.config.command import Slot
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.traced import Char, Span, Traced

_PROPERTIES = re.compile(r"(?:[&!]\S*\s*)*")
"""The anchor and the tag in front of a value."""
_ESCAPE = re.compile(r"\\(?:x..|u.{4}|U.{8}|.)")


class _Loader(yaml.SafeLoader):
    """Gives each alias a node of its own, which knows where the alias is written."""

    def compose_node(self, parent: Any, index: Any) -> Any:
        event = self.peek_event()  # type: ignore[no-untyped-call]
        if not isinstance(event, yaml.AliasEvent):
            self.anchors.pop(event.anchor, None)  # Compose allows an anchor to be defined again.
            return super().compose_node(parent, index)
        node: Any = copy.copy(super().compose_node(parent, index))
        node.alias = event
        return node

    def compose_mapping_node(self, anchor: Any) -> yaml.MappingNode:
        node = super().compose_mapping_node(anchor)
        keys = [key for key, _ in named_values(node) if key != "<<"]
        if len(set(keys)) < len(keys):  # PyYAML accepts this, but Compose does not.
            raise yaml.MarkedYAMLError(problem="a mapping that repeats a key", problem_mark=node.start_mark)
        return node


@dataclass(frozen=True, slots=True)
class Document:
    path: str
    text: str
    root: yaml.Node | None

    def place(self, node: yaml.Node) -> Span:
        """Return where a value, or the alias for it, is written."""
        written = getattr(node, "alias", node)
        start = self._skip(_PROPERTIES, written.start_mark.index)
        return Span(self.path, start, start + len(self.text[start : written.end_mark.index].rstrip()))

    def scalar(self, node: yaml.Node | None) -> Traced:
        """Return the text of a scalar, traced through its quotes and folded lines; nothing for any other node."""
        if not isinstance(node, yaml.ScalarNode):
            return ()
        text, at, chars = self.text, self._skip(_PROPERTIES, node.start_mark.index), []
        at = text.find("\n", at) + 1 if node.style in ("|", ">") else at + bool(node.style)
        gap = re.compile(r"(?:\s|\\\r?\n)*" if node.style == '"' else r"\s*")
        is_boolean = node.tag.endswith(":bool") and node.value.lower() in ("true", "false")
        for char in node.value.lower() if is_boolean else node.value:
            at = at if char.isspace() and text[at : at + 1].isspace() else self._skip(gap, at)
            escape = _ESCAPE.match(text, at) if node.style == '"' else None
            end = escape.end() if escape else at + 1 + (node.style == char == "'")
            chars.append(Char(char, (Span(self.path, at, end),)))
            at = end
        return tuple(chars) or (Char("", (Span(self.path, at, at),)),)

    def slot_after(self, node: yaml.Node, parent: yaml.CollectionNode, entry: str) -> Slot:
        """Return the place for a new entry of a list or a mapping, after the one whose value is the scalar `node`."""
        end = self.place(node).end
        if parent.flow_style:
            return Slot(Span(self.path, end, end), f", {entry}")
        end = self._skip(re.compile(r"[^\r\n]*"), end)
        dash = "- " if isinstance(parent, yaml.SequenceNode) else ""
        first = self.place(parent.value[0] if dash else parent.value[0][0]).start
        line = self.text[self.text.rfind("\n", 0, first) + 1 : first]
        indent = line[: len(line) - len(line.lstrip())]
        return Slot(Span(self.path, end, end), f"{newline_of(self.text)}{indent}{dash}{entry}")

    def slot_in(self, mapping: yaml.MappingNode, entry: str) -> Slot:
        """Return the place for a new first entry of a mapping. An alias becomes a mapping that merges it."""
        if hasattr(mapping, "alias") or not mapping.value:
            span = self.place(mapping)
            merged = f"<<: {self.text[span.start : span.end]}, " if mapping.value else ""
            return Slot(span, "{{" + merged + entry + "}}")
        first = mapping.value[0][0].start_mark
        gap = ", " if mapping.flow_style else newline_of(self.text) + " " * first.column
        return Slot(Span(self.path, first.index, first.index), entry + gap)

    def _skip(self, pattern: re.Pattern[str], at: int) -> int:
        match = pattern.match(self.text, at)
        return match.end() if match else at


@lru_cache(maxsize=32)
def parse(path: str, text: str) -> Document:
    """Parse a Compose file. Raises ConfigError."""
    try:
        return Document(path, text, bounded_yaml.compose_config(text, _Loader))
    except bounded_yaml.NO_YAML as error:
        line, fault = bounded_yaml.locate_error(text, error)
        raise ConfigError(f"{path}, line {line}: expected one document of valid YAML, found {fault}.") from None


def entries(node: yaml.Node | None) -> dict[str, yaml.Node]:
    """Return the entries of a mapping, including those merged in with `<<`; none for any other node."""
    own = dict(named_values(node))
    return {
        key: value for merged in reversed(items(own.pop("<<", None))) for key, value in entries(merged).items()
    } | own


def items(node: yaml.Node | None) -> list[yaml.Node]:
    """Return the items of a list. A single value stands for a list of one."""
    if node is None or is_null(node):
        return []
    return list(node.value) if isinstance(node, yaml.SequenceNode) else [node]


def is_null(node: yaml.Node) -> bool:
    """Return whether a node has no value, or removes that of an earlier file."""
    return node.tag.endswith(":null") or node.tag == "!reset"
