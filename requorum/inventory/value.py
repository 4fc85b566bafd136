"""Typed readers for one value of an inventory.

A scalar is read as it is written, whatever type YAML would give it: `1.10` is not 1.1, and `"22"` is a port.
A reader that finds an invalid value records the problem and returns None.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

import yaml

from requorum.common.parsing.utf8 import printable
from requorum.inventory import hints
from requorum.inventory.problem import InventoryError, InventoryProblem, Problems, invisible_advice, quoted

_YAML = "tag:yaml.org,2002:"
_BOOLEANS = dict.fromkeys(("true", "yes", "on", "y", "1"), True) | dict.fromkeys(
    ("false", "no", "off", "n", "0"), False
)
_KINDS = {"int": "the number", "float": "the number", "bool": "the boolean", "timestamp": "the date"}
_SCALAR_TAGS = frozenset(_YAML + kind for kind in (*_KINDS, "str"))
_USUAL_TAGS = _SCALAR_TAGS | {_YAML + kind for kind in ("null", "map", "seq", "merge", "value")}
_BLANKS = " \t\r\n"

_Keyword = TypeVar("_Keyword", bound=str)


@dataclass(frozen=True, slots=True)
class Value:
    """A YAML node with the name and the line (from 1) of its field."""

    node: yaml.Node
    field: str
    line: int
    problems: Problems
    is_merged: bool = False
    """The field comes from a merge key (`<<`)."""
    fix_if_empty: str = "write a value, or leave it out"

    @property
    def is_null(self) -> bool:
        return self.node.tag == _YAML + "null"

    @property
    def is_scalar(self) -> bool:
        """Whether the value is a text, a number, a boolean or a date."""
        return _is_scalar(self.node)

    @property
    def is_boolean(self) -> bool:
        """Whether the value is a word such as `true` or `no`, without quotes."""
        return self.node.tag == _YAML + "bool"

    @property
    def is_list(self) -> bool:
        return _is_list(self.node)

    @property
    def is_mapping(self) -> bool:
        return _is_mapping(self.node)

    @property
    def is_empty(self) -> bool:
        """Whether the value is nothing, `{}` or `[]`."""
        return self.is_null or ((self.is_list or self.is_mapping) and not self.node.value)

    @property
    def word(self) -> str:
        """A scalar in lower case, without surrounding space. Empty for any other value."""
        return str(self.node.value).strip(_BLANKS).lower() if self.is_scalar else ""

    def reject(self, expected: str, fix: str, found: str = "") -> None:
        """Record a problem with this value. `found` defaults to a description of the value."""
        if self.is_scalar and hints.has_password(self.node.value):
            self.problems.add_password(self.line, self.field)
        else:
            self._add_problem(self.line, expected, found or _describe(self.node), fix)

    def reject_key(self, name: str, expected: str, fix: str, found: str) -> None:
        if hints.is_password(name):
            self.problems.add_password(self.line, self.field)
        else:
            self._add_problem(self.line, expected, found, invisible_advice(name) or fix)

    def warn(self, text: str) -> None:
        """Record a mistake in this value that does not keep the inventory from loading."""
        self.problems.warn(self.line, self.field, text)

    def fatal(self, expected: str, fix: str, found: str) -> InventoryError:
        """Return the error for a problem after which the file is not read any further."""
        return InventoryError((InventoryProblem(self.problems.path, self.line, self.field, expected, found, fix),))

    def text(self, expected: str = "text") -> str | None:
        """Return the value as text that is not empty and has no control characters, without surrounding space."""
        if not self.is_scalar:
            self._reject_type(expected, "write a single value, without dashes, brackets or braces")
            return None
        text = str(self.node.value).strip(_BLANKS)
        if not text:
            self.reject(expected, self.fix_if_empty, "empty text")
        elif fix := invisible_advice(text):
            self.reject(f"{expected} without invisible characters", fix)
        elif not text.isprintable():
            self.reject(f"{expected}, on one line", "remove the line breaks and tabs")
        elif text[0] in "\u201c\u201d\u201e\u2018\u2019":
            self.reject(expected, "remove the typographic quotes")
        else:
            return text
        return None

    def boolean(self, fix: str = "write true or false", description: str = "") -> bool | None:
        if self.word not in _BOOLEANS:
            self._reject_type("true or false", fix, description)
        return _BOOLEANS.get(self.word)

    def port(self) -> int | None:
        """Return the value as a TCP port. Only decimal is accepted, because YAML reads 022 as 18 and 1:20 as 80."""
        if re.fullmatch(r"[1-9][0-9]{0,4}", self.word) and int(self.word) < 65536:
            return int(self.word)
        self._reject_type("a port from 1 to 65535", "write a decimal number without leading zeros, such as 22")
        return None

    def keyword(self, known: Sequence[_Keyword], fix: str) -> _Keyword | None:
        """Return the one of `known` that the value spells, in any letter case."""
        expected = f"one of {', '.join(known)}"
        text = self.text(expected)
        if text is None:
            return None
        keyword = next((name for name in known if hints.fold(name) == hints.fold(text)), None)
        if keyword is None:
            meant = hints.likely_meant(text, known)
            self.reject(expected, f"did you mean '{meant}'?" if meant else fix)
        return keyword

    def items(self) -> tuple[Value, ...]:
        """Return the items of a list, each with its own line. Any other value is a list of one."""
        if not self.is_list:
            return () if self.is_null else (self,)
        return tuple(Value(node, self.field, node.start_mark.line + 1, self.problems) for node in self.node.value)

    def fields(self, known: tuple[str, ...], aliases: Mapping[str, str] | None = None) -> dict[str, Value] | None:
        """Return the value as a mapping with the keys in `known`, in any letter case or by one of their `aliases`.

        A section without content has no fields. Keys that begin with `x-` are ignored, and all others are rejected.
        """
        if self.is_empty:
            return {}
        if not self.is_mapping:
            fix = hints.missing_space(self.word) or f"write `{known[0]}: …`" + " below it, indented" * bool(self.field)
            self._reject_type(f"a mapping with {', '.join(known)}", fix)
            return None
        spellings = {
            hints.fold(name): field for name, field in (*zip(known, known, strict=True), *(aliases or {}).items())
        }
        pairs = self._pairs(self.node, False, spellings, {})
        for name, value in pairs.items():
            if name not in known and not name.lower().startswith("x-"):
                fix = hints.field_advice(name, known) or "correct its name, or remove it"
                value.reject_key(name, f"one of {', '.join(known)}", fix, f"the unknown field {quoted(name)}")
        return {name: value for name, value in pairs.items() if name in known}

    def entries(self, *, bracketed: bool = False) -> dict[str, Value]:
        """Return the entries of a mapping in file order, with merge keys (`<<`) resolved.

        Set `bracketed` if the keys are host names, so that problems cite `hosts[name]` instead of `hosts.name`.
        """
        return self._pairs(self.node, bracketed, {}, {})

    def _pairs(
        self, node: yaml.Node, bracketed: bool, spellings: Mapping[str, str], cache: dict[int, dict[str, Value]]
    ) -> dict[str, Value]:
        if id(node) in cache:
            return cache[id(node)]
        own: dict[str, Value] = {}
        merged: dict[str, Value] = {}
        lines: dict[str, int] = {}
        for key, child in node.value:
            line, is_merge = key.start_mark.line + 1, key.tag == _YAML + "merge"
            if not isinstance(key, yaml.ScalarNode) or not (is_merge or _is_scalar(key)):
                self._add_problem(line, "a name (text) before the colon", _describe(key), "write a plain name")
                continue
            written = key.value.strip(_BLANKS)
            name = spellings.get(hints.fold(written), written) if spellings else written
            field = self._child_field(written, bracketed)
            if name in lines:
                duplicate = f"{quoted(name)} a second time; the first is in line {lines[name]}"
                self.problems.add(line, field, "each name once in a mapping", duplicate, "keep one of them")
            elif is_merge:
                for source in child.value if _is_list(child) else [child]:
                    if _is_mapping(source):
                        # The first of several merged mappings wins (https://yaml.org/type/merge.html).
                        merged = {**self._pairs(source, bracketed, spellings, cache), **merged}
                    else:
                        expected = "a mapping to merge (`<<: *name`)"
                        self._add_problem(line, expected, _describe(source), "refer to a mapping")
            else:
                own[name] = Value(child, field, line, self.problems)
            lines.setdefault(name, line)
        cache[id(node)] = {
            **own,
            **{name: replace(child, is_merged=True) for name, child in merged.items() if name not in own},
        }
        return cache[id(node)]

    def _add_problem(self, line: int, expected: str, found: str, fix: str) -> None:
        self.problems.add(line, self.field or "inventory", expected, found, fix)

    def _child_field(self, name: str, bracketed: bool) -> str:
        if bracketed:
            return f"{self.field}[{name}]"
        return f"{self.field}.{name}" if self.field else name

    def _reject_type(self, expected: str, fix: str, found: str = "") -> None:
        if self.is_null:
            self.reject(expected, self.fix_if_empty)
        elif self.node.tag not in _USUAL_TAGS:
            self.reject(expected, "remove the tag; an inventory may contain only plain YAML")
        else:
            self.reject(expected, fix, found)


def _is_scalar(node: yaml.Node) -> bool:
    return isinstance(node, yaml.ScalarNode) and node.tag in _SCALAR_TAGS


def _is_list(node: yaml.Node) -> bool:
    return isinstance(node, yaml.SequenceNode) and node.tag == _YAML + "seq"


def _is_mapping(node: yaml.Node) -> bool:
    return isinstance(node, yaml.MappingNode) and node.tag == _YAML + "map"


def _describe(node: yaml.Node) -> str:
    if node.tag not in _USUAL_TAGS:
        return f"the tag {quoted(node.tag.replace(_YAML, '!!'))}"
    if isinstance(node, yaml.MappingNode):
        return "a mapping"
    if isinstance(node, yaml.SequenceNode):
        return "a list" if node.value else "an empty list"
    if node.tag == _YAML + "null":
        return "nothing (null)"
    kind = _KINDS.get(node.tag.replace(_YAML, ""))
    return f"{kind} {printable(str(node.value))[:80]}" if kind else quoted(str(node.value))
