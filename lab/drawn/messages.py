"""Find empty values and repeated paragraphs in what Requorum says. The text may be one message or a whole output."""

import re
from collections.abc import Iterator
from itertools import zip_longest

_PARAGRAPH_WORDS, _SENTENCE_WORDS = 14, 20
"""How long several sentences, or one alone, must be to count as a paragraph. Less may rightly recur, as "Then rerun." does."""

_LABEL = re.compile(r"^(?:\w+(?: \w+)? {2,}(?<=^.{10})|(?:data loss|[A-Z]{9}) )", re.MULTILINE)
"""The label in the left margin of the output."""
_QUOTED = re.compile(r'\{"|\d\d:\d\d:\d\d\.\d+|\w\[\d+\]: ')
"""Marks a line from a service log, which Requorum did not word."""
_HOSTS = r"(?:For )?etcd-\d[\w.]*(?:(?:, | and )etcd-\d[\w.]*)*:"
"""The hosts with which a finding or a remedy begins."""
_GAPS = (
    # Wrapping turns "from  to" into "from to", so the words around a gap have to show it.
    r"\b(from|of|by|than|between|at) (to|and|but)\b(?!-)",
    r"\b(the|an|its|The|Its) (is|has|and|of|on|in) ",
    r"[\w:,] [.,;:]( |$)",
    r"(?<![\w)])\( ?\)|``|\(, |, \)",
    r" --(lost|survivor|replace)( --|$| `)",
    r"([a-z,] |[(=/'\"`]|(?<![Ll]oss)(?<!history): )None\b(?! of )",
)


def find_flaws(text: str) -> list[str]:
    """Return each empty value in a text, and the first repeated paragraph."""
    flaws = [f"a value is empty: {gap!r}" for gap in _find_gaps(text)]
    flaws += [f"nothing follows {line.strip()!r}" for line in _find_bare_labels(text)]
    flaws += [f"a paragraph is repeated: {paragraph!r}" for paragraph in list(_find_repeats(text))[:1]]
    return list(dict.fromkeys(flaws))


def _find_gaps(text: str) -> Iterator[str]:
    lines = [line.strip() for line in _LABEL.sub("| ", text).splitlines() if not _QUOTED.search(line)]
    # A row of a table has wide spaces too, but is no sentence.
    yield from (line for line in lines if re.search(r"^\S+( \S+)* [a-z]+  [a-z]\S*( \S+)*\.$", line))
    flat = " ".join(" ".join(lines).split())
    for match in re.finditer("|".join(_GAPS), flat):
        yield flat[max(0, match.start() - 30) : match.end() + 30]


def _find_bare_labels(text: str) -> Iterator[str]:
    """Yield the lines that announce a text which does not come."""
    lines = text.splitlines()
    for line, following in zip_longest(lines, lines[1:], fillvalue=""):
        is_last = not following.strip() or _LABEL.match(following)
        if line.endswith(": ") or (line.endswith(":") and is_last) or re.fullmatch(r"([a-z]{4,9}|[A-Z]{6,9}) *", line):
            yield line


def _find_repeats(text: str) -> Iterator[str]:
    """Yield the paragraphs that have occurred before, however they are wrapped and whichever hosts they begin with."""
    seen = set[str]()
    for part in re.split(
        rf"\n\n|^ *(?:{_HOSTS}|\[[a-z0-9-]+\] (?:{_HOSTS})?)", _LABEL.sub("\n\n", text), flags=re.MULTILINE
    ):
        sentences = re.split(r"(?<=\.) ", " ".join(part.split()))
        for paragraph in filter(None, (_first_paragraph(sentences[start:]) for start in range(len(sentences)))):
            if paragraph in seen:
                yield paragraph
            seen.add(paragraph)


def _first_paragraph(sentences: list[str]) -> str:
    """Return the fewest leading sentences that count as a paragraph; empty if they are too short."""
    for count in range(1, len(sentences) + 1):
        text = " ".join(sentences[:count])
        if len(text.split()) >= (_PARAGRAPH_WORDS if count > 1 else _SENTENCE_WORDS):
            return text
    return ""
