"""Typed readers for one value of an inventory.

A reader that finds an invalid value records the problem and returns None.
"""

from __future__ import annotations

import difflib
import re
from dataclasses import dataclass

import yaml

from requorum.inventory.problem import Problems, invisible_advice, printable, quoted

_YAML = "tag:yaml.org,2002:"
_BOOLEANS = {"yes": True, "true": True, "on": True, "no": False, "false": False, "off": False}
_KINDS = {"int": "the number", "float": "the number", "bool": "the boolean", "timestamp": "the date"}
_MERGE_DEPTH = 8


@dataclass(frozen=True, slots=True)
class Value:
    """A YAML node with the name and the line (from 1) of its field."""

    node: yaml.Node
    field: str
    line: int
    problems: Problems

    def reject(self, expected: str, fix: str, found: str = "") -> None:
        """Record a problem with this value. `found` defaults to a description of the value."""
        self._add_problem(self.line, expected, found or _describe(self.node), fix)

    def text(self, expected: str = "text") -> str | None:
        """Return the value as text that is not empty and has no control characters or surrounding space."""
        if not _is_scalar(self.node, "str"):
            self._reject_type(
                expected, f'put it in quotes: "{printable(str(self.node.value))}"' if self._is_quotable() else ""
            )
            return None
        text = str(self.node.value)
        if not text.strip():
            self.reject(expected, "write a value, or leave the field out", "empty text")
            return None
        if fix := invisible_advice(text):
            self.reject(f"{expected} without invisible characters", fix)
            return None
        if text != text.strip() or not text.isprintable():
            self.reject(f"{expected}, on one line, without space around it", "remove line breaks and stray spaces")
            return None
        return text

    def boolean(self) -> bool | None:
        """Return the value as a boolean."""
        if _is_scalar(self.node, "bool") and str(self.node.value).lower() in _BOOLEANS:
            return _BOOLEANS[str(self.node.value).lower()]
        is_quoted = _is_scalar(self.node, "str") and str(self.node.value).lower() in _BOOLEANS
        self._reject_type("true or false", "remove the quotes" if is_quoted else "write true or false")
        return None

    def port(self) -> int | None:
        """Return the value as a TCP port. Only decimal is accepted, because YAML reads 022 as 18 and 1:20 as 80."""
        written = str(self.node.value)
        if _is_scalar(self.node, "int") and re.fullmatch(r"[1-9][0-9]{0,4}", written) and int(written) < 65536:
            return int(written)
        is_quoted = _is_scalar(self.node, "str") and re.fullmatch(r"[0-9]+", written)
        fix = "remove the quotes" if is_quoted else "write a decimal number, such as 22"
        self._reject_type("a port from 1 to 65535", fix)
        return None

    def items(self, expected: str, fix: str) -> tuple[Value, ...] | None:
        """Return the items of a list, each with its own line."""
        if not isinstance(self.node, yaml.SequenceNode) or self.node.tag != _YAML + "seq":
            self._reject_type(expected, fix)
            return None
        return tuple(Value(node, self.field, node.start_mark.line + 1, self.problems) for node in self.node.value)

    def fields(self, known: tuple[str, ...]) -> dict[str, Value] | None:
        """Return the value as a mapping, rejecting any key that is not in `known`."""
        found = self.entries(f"a mapping with {', '.join(known)}", f"write `{known[0]}: …` below it, indented")
        if found is None:
            return None
        for name, value in found.items():
            if name not in known:
                near = difflib.get_close_matches(name.lower(), known, n=1, cutoff=0.5)
                hint = f"did you mean '{near[0]}'?" if near else "remove it"
                fix = invisible_advice(name) or hint
                value.reject(f"one of {', '.join(known)}", fix, f"the unknown field {quoted(name)}")
        return {name: value for name, value in found.items() if name in known}

    def entries(self, expected: str, fix: str, *, bracketed: bool = False) -> dict[str, Value] | None:
        """Return the value as a mapping with text keys in file order, with merge keys (`<<`) resolved.

        Set `bracketed` if the keys are host names, so that problems cite `hosts[name]` instead of `hosts.name`.
        """
        if not _is_mapping(self.node):
            self._reject_type(expected, fix)
            return None
        return self._pairs(self.node, bracketed, {}, ())

    def _pairs(
        self, node: yaml.Node, bracketed: bool, cache: dict[int, dict[str, Value]], ancestors: tuple[int, ...]
    ) -> dict[str, Value]:
        if id(node) in cache:
            return cache[id(node)]
        own: dict[str, Value] = {}
        merged: dict[str, Value] = {}
        lines: dict[str, int] = {}
        for key, child in node.value:
            line, name, is_merge = key.start_mark.line + 1, str(key.value), key.tag == _YAML + "merge"
            if not is_merge and not _is_scalar(key, "str"):
                fix = f'put it in quotes: "{printable(name)}":' if _is_plain(key) else "write a plain name"
                self._add_problem(line, "a name (text) before the colon", _describe(key), fix)
            elif name in lines:
                found = f"{quoted(name)} a second time; the first is in line {lines[name]}"
                self.problems.add(
                    line, self._child_field(name, bracketed), "each name once in a mapping", found, "keep one of them"
                )
            elif is_merge:
                merged = self._merge(child, line, bracketed, cache, (*ancestors, id(node)))
            else:
                own[name] = Value(child, self._child_field(name, bracketed), line, self.problems)
            lines.setdefault(name, line)
        cache[id(node)] = {**own, **{name: value for name, value in merged.items() if name not in own}}
        return cache[id(node)]

    def _merge(
        self,
        node: yaml.Node,
        line: int,
        bracketed: bool,
        cache: dict[int, dict[str, Value]],
        ancestors: tuple[int, ...],
    ) -> dict[str, Value]:
        listed = isinstance(node, yaml.SequenceNode) and node.tag == _YAML + "seq"
        sources: list[yaml.Node] = node.value if listed else [node]
        pairs: dict[str, Value] = {}
        for source in sources:
            if not _is_mapping(source):
                self._add_problem(line, "a mapping to merge (`<<: *name`)", _describe(source), "refer to a mapping")
            elif id(source) in ancestors or len(ancestors) > _MERGE_DEPTH:
                found = "a mapping that merges itself, or too many levels"
                self._add_problem(line, "a merge of limited depth", found, "write the fields out")
                return pairs
            else:
                # The first of several merged mappings wins (https://yaml.org/type/merge.html).
                pairs = {**self._pairs(source, bracketed, cache, ancestors), **pairs}
        return pairs

    def _add_problem(self, line: int, expected: str, found: str, fix: str) -> None:
        self.problems.add(line, self.field or "inventory", expected, found, fix)

    def _child_field(self, name: str, bracketed: bool) -> str:
        if bracketed:
            return f"{self.field}[{name}]"
        return f"{self.field}.{name}" if self.field else name

    def _is_quotable(self) -> bool:
        return _is_plain(self.node) and bool(self.node.value)

    def _reject_type(self, expected: str, fix: str) -> None:
        if _is_scalar(self.node, "null"):
            self.reject(expected, "write a value, or leave the field out")
        elif _has_custom_tag(self.node):
            self.reject(expected, "remove the tag; an inventory may contain only plain YAML")
        else:
            self.reject(expected, fix or "write it as text")


def _is_scalar(node: yaml.Node, kind: str) -> bool:
    return isinstance(node, yaml.ScalarNode) and node.tag == _YAML + kind


def _is_mapping(node: yaml.Node) -> bool:
    return isinstance(node, yaml.MappingNode) and node.tag == _YAML + "map"


def _is_plain(node: yaml.Node) -> bool:
    return isinstance(node, yaml.ScalarNode) and any(node.tag == _YAML + kind for kind in _KINDS)


def _has_custom_tag(node: yaml.Node) -> bool:
    usual = {*_KINDS, "str", "null", "map", "seq", "merge", "value"}
    return node.tag not in {_YAML + kind for kind in usual}


def _describe(node: yaml.Node) -> str:
    if _has_custom_tag(node):
        return f"the tag {quoted(node.tag.replace(_YAML, '!!'))}"
    if isinstance(node, yaml.MappingNode):
        return "a mapping"
    if isinstance(node, yaml.SequenceNode):
        return "a list" if node.value else "an empty list"
    if _is_scalar(node, "null"):
        return "nothing (null)"
    kind = _KINDS.get(node.tag.replace(_YAML, ""))
    return f"{kind} {printable(str(node.value))[:80]}" if kind else quoted(str(node.value))
