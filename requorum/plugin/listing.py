"""The plugin for `--collect-only`. It prints the steps as a procedure: number, title and hosts.

With an inventory, the run has chosen the steps and their hosts. Without one, every step is listed with a description of
its role, and no host is contacted. `-q` keeps pytest's node IDs.
"""

import ast
import inspect
import itertools
import math
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import cache, partial

import pytest

from requorum.audit.report.terms import display_name
from requorum.common.text import visible
from requorum.plugin import ABORT, LOST, QUORUM, RESTORE, UNDELETE, options
from requorum.plugin.output.layout import flatten
from requorum.plugin.scheduling.ordering import find_steps_folder
from requorum.plugin.scheduling.runner import host_of, step_id, step_of, title_of
from requorum.plugin.site.nodes import site_of
from requorum.plugin.site.placement import SITE_LABEL
from requorum.plugin.steps.definition import ATTRIBUTE, Step
from requorum.run.roles import LocalRole

_WIDTH = 120
_MAX_TITLE_WIDTH = 56
_HEADINGS = {"statefulset": "For a StatefulSet", "k3s": "For k3s and RKE2"}
_ONLY_WHEN = {
    LOST: "Only if quorum is lost.",
    QUORUM: "Not in a forced recovery or a restore.",
    RESTORE: "Only in a restore.",
    UNDELETE: "Only in an undelete.",
    ABORT: "Only in an abort.",
}


@dataclass(frozen=True)
class _Row:
    number: str
    title: str
    hosts: str
    explanation: str = ""


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session: pytest.Session) -> None:
    """Replace the tree that pytest is about to print, for which it has no hook."""
    reporter = session.config.pluginmanager.getplugin("terminalreporter")
    if reporter and session.config.option.verbose >= 0 and all(map(_find_step, session.items)):
        reporter._printcollecteditems = partial(_print_procedure, session.config)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.option.inventory:
        items.sort(key=_position_of)


def pytest_report_collectionfinish(config: pytest.Config) -> list[str]:
    if config.option.verbose < 0 or config.option.inventory:
        return []
    return [
        "The steps are listed in order. A run leaves out those that have no hosts, or that its verdict does not call for.",
        "Add `--inventory FILE` to survey a cluster and list only the steps that it needs.",
    ]


def _find_step(item: pytest.Item) -> Step | None:
    step = getattr(getattr(item, "obj", None), ATTRIBUTE, None)
    return step if isinstance(step, Step) else None


def _deployment_of(item: pytest.Item) -> str:
    return find_steps_folder(item.path.parent, (options.RUNBOOK, options.CHECKS)) or ""


def _position_of(item: pytest.Item) -> tuple[str, float]:
    """Return the sort key of a step. Each kind of deployment has its own folder and its own numbers."""
    step = _find_step(item)
    return _deployment_of(item), step.number if step else math.inf


def _print_procedure(config: pytest.Config, items: Sequence[pytest.Item]) -> None:
    lines: list[str] = []
    if config.option.inventory:
        lines += ["", *_format_table(_rows(config, items))] if items else []
    else:
        for folder, in_folder in itertools.groupby(items, key=_deployment_of):
            heading = _HEADINGS.get(folder, "For etcd on hosts")
            lines += ["", heading, "", *_format_table(_rows(config, list(in_folder)))]
    config.get_terminal_writer().line(visible("\n".join(lines[1:])))


def _rows(config: pytest.Config, items: Sequence[pytest.Item]) -> list[_Row]:
    """Return one row for each step. With an inventory, a step has one item for each of its hosts."""
    items_of_step: dict[str, list[pytest.Item]] = {}
    for item in items:
        items_of_step.setdefault(step_id(item.nodeid).partition("[")[0], []).append(item)
    rows = []
    for same in items_of_step.values():
        first = same[0]
        step = step_of(first)
        if config.option.inventory:
            title = title_of(first).replace(SITE_LABEL, "") + (SITE_LABEL if site_of(first) else "")
            hosts = ", ".join(display_name(host_of(item)) for item in same)
        else:
            title = step.title
            hosts = f"{_describe_role(step.on)} {_ONLY_WHEN.get(step.when, '')}"
        explanation = _explain(first) if config.option.verbose > 0 else ""
        rows.append(_Row(str(step.number), title, hosts, explanation))
    return rows


def _explain(item: pytest.Item) -> str:
    """Return the name by which a site step refers to a step, and the step's docstring."""
    name = item.name.partition("[")[0].removeprefix("test_")
    return f"Name: {name}. {inspect.getdoc(getattr(item, 'obj', None)) or ''}"


def _format_table(rows: list[_Row]) -> Iterator[str]:
    rows = [_Row("Step", "Title", "Hosts"), *rows]
    number_width = max(len(row.number) for row in rows) + 2
    title_width = min(max(len(row.title) for row in rows), _MAX_TITLE_WIDTH) + 2
    for row in rows:
        titles = _wrap(row.title, title_width - 2)
        hosts = _wrap(row.hosts, _WIDTH - number_width - title_width)
        for number, title, host in itertools.zip_longest([row.number], titles, hosts, fillvalue=""):
            yield f"{number:{number_width}}{title:{title_width}}{host}".rstrip()
        indent = " " * (number_width + 2)
        for line in _wrap(flatten(row.explanation), _WIDTH - len(indent)):
            yield indent + line


def _wrap(text: str, width: int) -> list[str]:
    """Wrap a text without breaking a host's name."""
    return textwrap.wrap(text, width, break_long_words=False, break_on_hyphens=False)


def _describe_role(role: str) -> str:
    """Return the first sentence of a role's docstring, or its name if it has none."""
    docstring = ""
    if isinstance(role, LocalRole):
        docstring = (role.select.__doc__ or "").removeprefix("Select ")
    elif isinstance(role, Enum):
        docstring = _member_docstrings(type(role)).get(role.name, "")
    text = flatten(docstring or role).partition(". ")[0].rstrip(".")
    return f"{text[:1].upper()}{text[1:]}."


@cache
def _member_docstrings(roles: type[Enum]) -> dict[str, str]:
    """Return the docstrings of an enumeration's members, by name. Python does not keep them, so the source is read."""
    [definition] = ast.parse(inspect.getsource(roles)).body
    docstrings = {}
    for pair in itertools.pairwise(ast.iter_child_nodes(definition)):
        match pair:
            case ast.Assign(targets=[ast.Name(id=name)]), ast.Expr(value=ast.Constant(value=str(text))):
                docstrings[name] = text
    return docstrings
