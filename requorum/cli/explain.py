"""`requorum explain`: print the explanation of a problem code, from the documentation that is installed."""

from __future__ import annotations

import argparse
import difflib
import os
import re
import textwrap
from collections.abc import Collection

from requorum import bundle
from requorum.cli.parser import Parser

PAGE = bundle.ROOT / "docs/reference/problems.md"

_ENTRY = re.compile(r"^### ([a-z0-9-]+)\n(.*?)(?=^###? |\Z)", re.M | re.S)
_KINDS = re.compile(r"\*\*([A-Za-z ]+)\.\*\*\s")
_LINK = re.compile(r"\[([^]]+)\]\(([^)#]*)(#[^)]+)?\)")
_NO_BREAK = "\N{NO-BREAK SPACE}"
_MAX_CODE_LENGTH = 80
SUMMARY = "explain a problem code"
DETAILS = "Print what a problem code means, and what to do about it.\nWithout a code, list all codes."
EXAMPLES = """\
examples:
  requorum explain host-not-declared-lost
  requorum explain alarm-nospace data-damaged
"""


def add_arguments(parser: Parser) -> None:
    parser.add_argument("codes", nargs="*", metavar="CODE", help="a code that a message shows in square brackets")


def read_explanations() -> dict[str, str]:
    """Return the Markdown text for each code. Raises OSError."""
    return dict(_ENTRY.findall(PAGE.read_text(encoding="utf-8")))


def split_kinds(entry: str) -> tuple[list[str], str]:
    """Return the kinds with which an entry begins, in lower case, and the rest of it."""
    found = _KINDS.match(entry)
    return (found[1].lower().split(" or "), entry[found.end() :]) if found else ([], entry)


def run(args: argparse.Namespace) -> int:
    from requorum.audit.stdout import show

    try:
        known = read_explanations()
    except OSError as error:
        args.parser.error(f"{PAGE} cannot be read: {error.strerror}. Install Requorum again.")
    codes = [code.strip("[],. ").lower()[:_MAX_CODE_LENGTH] for code in args.codes]
    if not codes:
        show("\n".join(sorted(known)))
    elif found := [code for code in codes if code in known]:
        show("\n\n".join(_explain(code, known[code]) for code in found))
    for code in codes:
        if code not in known:
            args.parser.error(f"{code!r} is not a problem code.\n       {_suggest(code, known)}")
    return 0


def _explain(code: str, entry: str) -> str:
    kinds, text = split_kinds(entry)
    return f"{code} ({' or '.join(kinds)})\n{_render(text)}"


def _suggest(code: str, known: Collection[str]) -> str:
    similar = difflib.get_close_matches(code, known, cutoff=0.75) or [one for one in known if code and code in one]
    return f"Did you mean {' or '.join(similar[:3])}?" if similar else "`requorum explain` lists all codes."


def _render(markdown: str) -> str:
    """Return an entry as indented text, followed by the paths of the pages that it links to. No command is broken."""
    blocks = []
    for number, part in enumerate(re.split(r"^```\w*$", markdown, flags=re.M)):
        if number % 2:
            blocks.append(textwrap.indent(part.strip("\n"), "  "))
            continue
        prose = re.sub(r"`[^`]*`", lambda span: _NO_BREAK.join(span[0].split()), _LINK.sub(r"\1", part))
        for paragraph in prose.strip().split("\n\n"):
            blocks.append(textwrap.fill(paragraph, 78, break_long_words=False, break_on_hyphens=False))
    pages = [
        (file if "://" in file else os.path.normpath(PAGE.parent / (file or PAGE.name))) + anchor
        for _, file, anchor in _LINK.findall(markdown)
    ]
    blocks.append("\n".join(f"See {page}" for page in dict.fromkeys(pages)))
    return textwrap.indent("\n\n".join(filter(None, blocks)).replace(_NO_BREAK, " "), "  ")
