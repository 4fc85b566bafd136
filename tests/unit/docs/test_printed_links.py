"""The links that Requorum prints lead to an operator's page."""

import ast
import posixpath
import re
import subprocess

import pytest

from tests import needs
from tests.unit.docs.sources import PROJECT, anchor_of, anchors

PROGRAM = ("requorum", "runbook", "checks")
PROBLEM_CODES = "docs/reference/problems.md"
LINK = re.compile(r"(?P<page>[\w./-]+\.md)\b(?:#(?P<anchor>[\w-]+)|['\")}]*, \*(?P<heading>[^*]+)\*)?")
"""Matches `page.md`, `page.md#anchor` and `page.md, *Heading*`."""


def list_strings(source: str) -> list[str]:
    """Return the strings of a module that name a page, without its docstrings."""
    strings = []
    pending: list[ast.AST] = [ast.parse(source)]
    while pending:
        match node := pending.pop():
            case ast.Expr(value=ast.Constant()):
                pass
            case ast.JoinedStr():
                strings.append(ast.unparse(node))
            case ast.Constant(value=str(text)):
                strings.append(text)
            case _:
                pending.extend(ast.iter_child_nodes(node))
    return [text for text in strings if ".md" in text]


def find_links(text: str, directory: str) -> set[str]:
    """Return each link as `docs/PAGE` or `docs/PAGE#ANCHOR`. A relative one starts from `directory`."""
    links = set()
    for match in LINK.finditer(text):
        page = match["page"].lstrip("/")
        if not page.startswith("docs/"):
            page = posixpath.normpath(f"{directory}/{page}")
        anchor = match["anchor"] or anchor_of(match["heading"] or "")
        links.add(f"{page}#{anchor}" if anchor else page)
    return links


def find_printed_links(files: list[str]) -> set[str]:
    """Return the links that these files can print."""
    links = set()
    for file in files:
        text = (PROJECT / file).read_text(encoding="utf-8")
        if file == PROBLEM_CODES:
            # `explain` prints the links of an entry. The introduction is not printed.
            entries = text.partition("\n## ")[2]
            links |= find_links(" ".join(re.findall(r"\]\((?!https?:)([^)]+)\)", entries)), "docs/reference")
        elif file.endswith(".py"):
            # Only the situations of `explain` have relative links.
            links |= find_links("\n".join(list_strings(text)), "docs/guides")
        else:
            links |= find_links(text, "docs/guides")
    return links


def list_files_with_links() -> list[str]:
    """Return the program's files that name a page."""
    needs.require_program("git")
    patterns = [f"{folder}/*.{suffix}" for folder in PROGRAM for suffix in ("py", "j2")]
    command = ["git", "grep", "-l", r"\.md\b", "--", *patterns, PROBLEM_CODES]
    result = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        needs.skip_outside_ci(f"needs a clone ({result.stderr.strip()})")
    return result.stdout.splitlines()


def is_broken(link: str) -> bool:
    page, _, anchor = link.partition("#")
    if not (PROJECT / page).is_file():
        return True
    return bool(anchor) and anchor not in anchors(PROJECT / page)


def test_the_program_links_only_to_existing_pages_for_operators() -> None:
    links = find_printed_links(list_files_with_links())
    assert "docs/guides/repairs.md#stopped-members" in links
    assert sorted(filter(is_broken, links)) == []
    assert sorted(link for link in links if link.startswith("docs/design/")) == []


@pytest.mark.parametrize(
    ("source", "links"),
    [
        ("print('See docs/a.md.')", {"docs/a.md"}),
        ("PAGE = '../reference/a.md#b-c'", {"docs/reference/a.md#b-c"}),
        ("""print(f"{shown('docs/a.md')}, *What to do*")""", {"docs/a.md#what-to-do"}),
        ("'''See docs/a.md.'''  # docs/b.md", set()),
    ],
)
def test_a_printed_link_is_recognized(source: str, links: set[str]) -> None:
    assert find_links("\n".join(list_strings(source)), "docs/guides") == links
