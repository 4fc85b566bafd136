"""`requorum explain`: explain a problem code from the installed documentation, or a message or log of etcd."""

import argparse
import difflib
import os
import re
import stat
import sys
import textwrap
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from itertools import chain

from requorum.audit.stdout import show
from requorum.cli import json_output
from requorum.cli.parser import Parser
from requorum.common import bundle
from requorum.common.parsing.utf8 import printable
lazy from requorum.cli.log_input import LogError, read_blocks
lazy from requorum.offline.logs import wording
lazy from requorum.offline.logs.scan import Finding, scan
lazy from requorum.offline.logs.situations import PLAN, SITUATIONS

PAGE = bundle.ROOT / "docs/reference/problems.md"

_ENTRY = re.compile(r"^### ([a-z0-9-]+)\n(.*?)(?=^###? |\Z)", re.M | re.S)
_VERDICT_ROW = re.compile(r"^\| `([a-z]+)` \| (.+) \| (.+) \|$", re.M)
_KINDS = re.compile(r"\*\*([A-Za-z, ]+)\.\*\*\s")
_KINDS_IN_JSON = {"repairable": "repaired"}
"""The kinds for which `--json` has another word."""
_BY_HAND_LINK = "[Recover by hand](#recovering-by-hand)."
_BY_HAND_SECTION = re.compile(r"^## Recovering by hand\n(.*?)(?=^## )", re.M | re.S)
_LINK = re.compile(r"\[([^]]+)\]\(([^)#]*)(#[^)]+)?\)")
_NO_BREAK = "\N{NO-BREAK SPACE}"
_MAX_CODE_LENGTH = 80
_CODE_SHAPE = re.compile(r"[a-z0-9]+(-[a-z0-9]+)+")
_CODE_IN_MESSAGE = re.compile(r"\[([a-z0-9-]+)\]")
_FILE_SHAPE = re.compile(r"[.~]*/[^\s:]+|\S+\.(log|txt|json|gz|xz|bz2|zst)(\.\d+)?")
_IS_EMPTY = "is empty. etcd logs to standard error, so `docker logs` needs `2>&1`."
_UNRECOGNIZED = 1
SUMMARY = "explain a verdict, a problem code, or etcd's messages"
USAGE = "%(prog)s [--json] [VERDICT | CODE ... | MESSAGE | FILE ... | -]"
DETAILS = """\
Print what a verdict or a problem code means, and what to do about it. Given a
message of etcd or a client, or a log, name the likely situation and the command
to run next. Exits with 1 if it recognizes no current fault. Needs no inventory.
Without arguments or input, list all codes."""
EXAMPLES = """\
examples:
  requorum explain unproven
  requorum explain host-not-declared-lost
  requorum explain alarm-nospace data-damaged
  requorum explain 'request cluster ID mismatch'
  requorum explain etcd.log.gz
  journalctl -u etcd -n 5000 | requorum explain
"""


def add_arguments(parser: Parser) -> None:
    json_output.add_option(parser)
    # A message that is pasted without quotes may have words that look like options.
    text = "a verdict, a code in square brackets, a message, a log file, or - for standard input"
    parser.add_argument("codes", nargs=argparse.REMAINDER, metavar="CODE", help=text)


def read_explanations() -> dict[str, str]:
    """Return the Markdown text for each code. Raises OSError."""
    page = PAGE.read_text(encoding="utf-8")
    # An entry is printed alone, so it gets the advice itself instead of a link to it.
    for advice in _BY_HAND_SECTION.findall(page):
        page = page.replace(_BY_HAND_LINK, advice.strip())
    return dict(_ENTRY.findall(page))


def read_verdicts() -> dict[str, str]:
    """Return the Markdown text for each verdict, in the form of a code's entry. Raises OSError."""
    before_codes = PAGE.read_text(encoding="utf-8").partition("\n### ")[0]
    rows = _VERDICT_ROW.findall(before_codes)
    return {verdict: f"**Verdict.** {meaning}\n\n{advice}" for verdict, meaning, advice in rows}


def split_kinds(entry: str) -> tuple[list[str], str]:
    """Return the kinds with which an entry begins, in lower case, and the rest of it."""
    match = _KINDS.match(entry)
    return (re.split(", | or ", match[1].lower()), entry[match.end() :]) if match else ([], entry)


def run(args: argparse.Namespace) -> int:
    words = [word for word in args.codes if word != json_output.OPTION]
    if words[-1:] in (["-h"], ["--help"]):
        args.parser.print_help()
        return 0
    try:
        known = read_explanations()
        verdicts = read_verdicts()
    except OSError as error:
        args.parser.error(f"{PAGE} cannot be read: {error.strerror}. Install Requorum again.")
    args.document.update(situations=[], past=[], explanations=[])
    if words in ([], ["-"]):
        return _explain_input(args, known, is_requested=bool(words))

    codes = [word.strip("[],. ").lower()[:_MAX_CODE_LENGTH] for word in words]
    if len(codes) == 2 and codes[0] == "verdict":  # as on the screen
        return _explain_codes(args, codes[1:], verdicts | known)
    # A verdict counts only among names, because a message may begin with the same word: "lost leader".
    if all(code in known or code in verdicts for code in codes):
        return _explain_codes(args, codes, verdicts | known)
    if all(os.path.exists(word) or _FILE_SHAPE.fullmatch(word) for word in words):
        return _explain_files(args, words)
    if cited := [code for code in _CODE_IN_MESSAGE.findall(" ".join(words)) if code in known]:
        return _explain_codes(args, list(dict.fromkeys(cited)), known)
    if codes[0] in known or all(map(_CODE_SHAPE.fullmatch, codes)):
        return _explain_codes(args, codes, known)
    return _explain_message(args, words, codes, verdicts | known)


def _explain_message(args: argparse.Namespace, words: list[str], codes: list[str], known: dict[str, str]) -> int:
    message = " ".join(" ".join(words).split())
    # Line breaks separate the lines of a pasted log, but a terminal may also have put one into a message.
    # A word such as "panic" counts only with its colon.
    findings = scan([os.fsencode(" ".join(words))]) or scan([os.fsencode(f"{message}:")])
    if not findings and " " not in message:
        return _explain_codes(args, codes, known)
    return _show_findings(args, findings)


def _explain_files(args: argparse.Namespace, paths: list[str]) -> int:
    """Explain some logs. Each is judged by itself, because one member's start does not end another's fault."""
    findings = []
    for path in paths:
        name = printable(path)
        try:
            with open(path, "rb") as file:
                if not file.peek(1):
                    sys.stderr.write(f"{name} {_IS_EMPTY}\n")
                for finding in scan(read_blocks(file)):
                    findings.append(replace(finding, file=name) if paths[1:] else finding)
        except OSError as error:
            args.parser.error(f"{name} cannot be read: {error.strerror}.")
        except LogError as error:
            args.parser.error(f"{name} cannot be read: {error}.")
    findings.sort(key=lambda finding: SITUATIONS.index(finding.situation))
    return _show_findings(args, findings)


def _explain_input(args: argparse.Namespace, known: dict[str, str], *, is_requested: bool) -> int:
    """Explain the log on standard input, or list the codes if there is none."""
    first = b""
    try:
        if sys.stdin is not None and (is_requested or not sys.stdin.isatty()):
            blocks = read_blocks(sys.stdin.buffer)
            first = next(blocks, b"")
            findings = scan(chain([first], blocks))
    except OSError as error:
        if is_requested or first:  # nohup, for example, leaves a standard input that cannot be read
            args.parser.error(f"Standard input cannot be read: {error.strerror}.")
    except LogError as error:
        args.parser.error(f"Standard input cannot be read: {error}.")
    if first:
        return _show_findings(args, findings)
    if is_requested or _is_pipe():
        sys.stderr.write(f"The input {_IS_EMPTY}\n")
    if is_requested:
        return _show_findings(args, [])
    args.document.update({"class": "listed", "explanations": [_describe_code(code, known) for code in sorted(known)]})
    show("\n".join(sorted(known)))
    return 0


def _is_pipe() -> bool:
    with suppress(OSError):
        return stat.S_ISFIFO(os.fstat(0).st_mode)
    return False


def _explain_codes(args: argparse.Namespace, codes: list[str], known: dict[str, str]) -> int:
    if known_codes := [code for code in codes if code in known]:
        args.document["explanations"] = [_describe_code(code, known) for code in known_codes]
        show("\n\n".join(_explain(code, known[code]) for code in known_codes))
    for code in codes:
        if code not in known:
            args.parser.error(f"{code!r} is not a problem code or a verdict.\n       {_suggest(code, known)}")
    args.document["class"] = "explained"
    return 0


def _describe_code(code: str, known: dict[str, str]) -> json_output.Document:
    kinds, text = split_kinds(known[code])
    return {"code": code, "kinds": [_KINDS_IN_JSON.get(kind, kind) for kind in kinds], "text": text.strip()}


def _show_findings(args: argparse.Namespace, findings: list[Finding]) -> int:
    show(wording.describe_findings(findings))
    current = [finding for finding in findings if not finding.has_ended]
    args.document["past"] = [_describe_finding(finding) for finding in findings if finding.has_ended]
    if not current:
        args.document.update({"class": "unrecognized", "message": wording.NOTHING, "next": [PLAN]})
        return _UNRECOGNIZED
    likeliest = current[0].situation
    args.document.update({"class": "explained", "message": likeliest.title, "next": [likeliest.command]})
    args.document["situations"] = [_describe_finding(finding) for finding in current]
    return 0


def _describe_finding(finding: Finding) -> json_output.Document:
    situation = finding.situation
    return {
        "name": situation.name,
        "title": situation.title,
        "advice": situation.advice,
        "commands": [situation.command],
        "page": wording.page_of(situation),
        "count": finding.count,
        "line": finding.line,
        "file": finding.file,
    }


def _explain(code: str, entry: str) -> str:
    kinds, text = split_kinds(entry)
    label = " or ".join(kinds).replace(" or ", ", ", max(len(kinds) - 2, 0))
    return f"{code} ({label})\n{_render(text)}"


def _suggest(code: str, known: Collection[str]) -> str:
    similar = difflib.get_close_matches(code, known, cutoff=0.75) or [name for name in known if code and code in name]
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
