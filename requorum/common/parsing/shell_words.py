"""Split shell text into simple commands and words, without running anything."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from requorum.common.parsing.errors import FileContentError
from requorum.common.parsing.words import Word, WordBuilder, line_at

_BLANKS = re.compile(r"(?:[ \t]|\\\n)*(?:#[^\n]*)?")
_OPERATOR = re.compile(r"&&|\|\||;;|[\n;&|()]|[<>][<>&|]*")
_VARIABLE = re.compile(r"\$(?:([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(?:(:?-)([\w.,:=/@%+\[\]-]*))?\})", re.ASCII)
_EXPANSION = re.compile(r"""\$(?:\([^()'"\n]*\)|\{[^{}'"\n]*\}|[\d@*#?$!-])|`[^`\\\n]*`""")
_NESTED = re.compile(r"\$(?:[({\[]|\\\n)|`")


class ShellSyntaxError(FileContentError):
    """The text is not valid shell, or is too complex to read without running it."""

    def __init__(self, line: int, reason: str) -> None:
        super().__init__(reason)
        self.line = line


@dataclass(frozen=True, slots=True)
class ShellWord(Word):
    """A word with its variables expanded. It is not split at blanks, and patterns are not matched."""

    is_known: bool = True
    """False if the value depends on an unknown variable or on a command. That part is left as it is written."""


@dataclass(frozen=True, slots=True)
class ShellCommand:
    """The words up to the next operator."""

    words: tuple[ShellWord, ...]
    operator: str
    """What follows the words, such as a line feed, `;`, `&&` or `>`. Empty at the end of the text."""
    end: int
    """The offset of the operator."""


def commands(text: str, variables: Mapping[str, str]) -> Iterator[ShellCommand]:
    """Yield each command. The caller may update `variables` between two commands. Raises ShellSyntaxError."""
    at = 0
    while at < len(text):
        words: list[ShellWord] = []
        while (at := _skip_blanks(text, at)) < len(text) and not _OPERATOR.match(text, at):
            words.append(read_word(text, at, variables))
            at = words[-1].end
        operator = match[0] if (match := _OPERATOR.match(text, at)) else ""
        if words or operator.strip():
            yield ShellCommand(tuple(words), operator, at)
        at += len(operator)


def read_word(text: str, start: int, variables: Mapping[str, str]) -> ShellWord:
    """Return the word that starts at an offset. Raises ShellSyntaxError."""
    word = WordBuilder(start)
    at = start
    quote = ""
    is_known = True
    while at < len(text) and (quote or text[at] not in " \t\n;&|()<>"):
        char = text[at]
        after = text[at + 1 : at + 2]
        end = at + 1
        if char == quote or (not quote and char in "'\""):
            quote = "" if quote else char
        elif quote == "'":
            word.add(char, at, end)
        elif char == "\\" and after and (not quote or after in '"\\`$\n'):
            end += 1
            word.add(after.strip("\n"), at, end)
        elif match := _VARIABLE.match(text, at):
            end = match.end()
            value = variables.get(match[1] or match[2])
            is_known &= value is not None and not (match[1] and text.startswith("\\\n", end))
            default = match[4] if match[3] == ":-" else ""
            word.add(match[0] if value is None else value or default, at, end)
        elif expansion := _EXPANSION.match(text, at):
            end = expansion.end()
            is_known = False
            word.add(expansion[0], at, end)
        elif _NESTED.match(text, at) or (char == "$" and not quote and after in ("'", '"')):
            raise ShellSyntaxError(line_at(text, at), "an expansion that only a shell can evaluate")
        else:
            is_known &= bool(after) or char != "\\"  # bash sometimes drops a backslash that ends the text
            is_home_directory = char == "~" and not quote and word.value[-1:] in ("", "=", ":")
            is_known &= not is_home_directory
            word.add(char, at, end)
        at = end
    if quote:
        raise ShellSyntaxError(line_at(text, start), f"no closing {quote}")
    return ShellWord(word.value, start, at, line_at(text, start), tuple(word.spans), is_known)


def _skip_blanks(text: str, at: int) -> int:
    match = _BLANKS.match(text, at)
    return match.end() if match else at
