"""Compose's syntax for variables, environment files and commands, as text that remembers where it is written."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from requorum.etcd.config import traced
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.traced import Char, Span, Traced, plain

_REFERENCE = re.compile(r"\$\$|\$([A-Za-z_]\w*)|\$\{([A-Za-z_]\w*)(:?[-?+])?", re.ASCII)
_ASSIGNMENT = re.compile(
    r"""^\ufeff?[ \t]*(?:export[ \t]+)?(?P<name>[\w.\[\]-]+)[ \t]*(?:\r?$|[=:][ \t]*"""
    r"""(?:"(?P<double>(?:[^"\\]|\\[\s\S])*)"|'(?P<single>(?:[^'\\]|\\[\s\S])*)'|(?P<bare>(?:(?! \#)[^\r\n])*)))""",
    re.MULTILINE,
)
_RAW_ASSIGNMENT = re.compile(r"^[ \t]*(?P<name>[^\s#=]+)(?:=(?P<single>[^\r\n]*))?", re.MULTILINE)
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", "$": "$$"}
MAX_LENGTH = 131_072
"""The limit on a value after interpolation. Linux has the same one for an argument or a variable."""


@dataclass(frozen=True, slots=True)
class Variables:
    values: Mapping[str, Traced]
    unset: dict[Span, str] = field(default_factory=dict)
    """Collects the references that have neither a value nor a default, each with the variable's name."""

    def over(self, defaults: Mapping[str, Traced]) -> Variables:
        """Return these variables, and the defaults for those that are not set."""
        return Variables({**defaults, **self.values}, self.unset)

    def interpolate(self, text: Traced) -> Traced:
        """Return a text with `$NAME`, `${NAME}` and their forms with an operator replaced. Raises ConfigError."""
        chars, written, expanded, at = tuple(char for char in text if char.char), plain(text), list[Char](), 0
        while match := _REFERENCE.search(written, at):
            end = _closing_brace(written, match.end()) + 1 if match[2] else match.end()
            reference, name = chars[match.start() : end], match[1] or match[2]
            value = self._value(name, match[3] or "", chars[match.end() : end - 1]) if name else traced.given("$")
            expanded += [*chars[at : match.start()], *traced.substitute(reference, value or ())]
            if value is None:
                self.unset[expanded[-1].trail[-1]] = name
            if len(expanded) > MAX_LENGTH:
                path = reference[0].trail[0].path
                raise ConfigError(f"{path}: a value expands to more than the limit of {MAX_LENGTH:,} characters.")
            at = end
        return (*expanded, *chars[at:]) if at else text

    def _value(self, name: str, operator: str, operand: Traced) -> Traced | None:
        value = self.values.get(name)
        is_set = value is not None and (bool(plain(value)) or not operator.startswith(":"))
        if operator.endswith("+"):
            return self.interpolate(operand) if is_set else ()
        return self.interpolate(operand) if operator.endswith("-") and not is_set else value

    def read(self, path: str, text: str, *, is_raw: bool = False) -> dict[str, Traced]:
        """Return the assignments of an environment file. They may refer to these variables and to earlier lines."""
        assignments: dict[str, Traced] = {}
        for match in (_RAW_ASSIGNMENT if is_raw else _ASSIGNMENT).finditer(text):
            name, form = match["name"], match.lastgroup or "name"
            if form == "name":
                assignments |= {name: self.values[name]} if name in self.values else {}
                continue
            start, written = match.start(form), match[form].rstrip() if form == "bare" else match[form]
            value = tuple(Char(char, (Span(path, at, at + 1),)) for at, char in enumerate(written, start))
            value = value or (Char("", (Span(path, start, start),)),)
            if form == "double":
                value = traced.expand(
                    value, r'\\([nrt$"\\])', lambda escape: traced.given(_ESCAPES.get(escape[1], escape[1]))
                )
            assignments[name] = value if form == "single" else self.over(assignments).interpolate(value)
        return assignments


def _closing_brace(text: str, start: int) -> int:
    depth = 1
    for at in range(start, len(text)):
        depth += (text[at] == "{") - (text[at] == "}")
        if not depth:
            return at
    return len(text) - 1


def split_command(text: Traced) -> list[Traced]:
    """Return the words of a command that is written as one string. Compose applies quotes and backslashes, but no shell."""
    words: list[Traced] = []
    word, quote, is_escaped, is_quoted = list[Char](), "", False, False
    for char in (*text, Char(" ", ())):
        if is_escaped or not char.char:
            word.append(char)
            is_escaped &= not char.char
        elif char.char == "\\" and quote != "'":
            is_escaped = True
        elif char.char == quote or (not quote and char.char in "'\""):
            if quote and not word and char.trail:  # marks the place between two quotes
                word.append(Char("", (*char.trail[:-1], char.trail[-1]._replace(end=char.trail[-1].start))))
            quote, is_quoted = "" if quote else char.char, True
        elif quote or not char.char.isspace():
            word.append(char)
        else:
            if plain(word) or is_quoted:
                words.append(tuple(word))
            elif word and words and re.fullmatch(r"-[^=]+", plain(words[-1])):  # the flag's value may be missing
                words[-1] += tuple(word)
            word, is_quoted = [], False
    return words
