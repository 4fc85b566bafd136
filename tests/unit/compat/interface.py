"""List the public interface of this checkout.

interface.json has the part of this list that the manual of 0.11.0 shows. Remove an entry from that file only together with an
upgrade step in the changelog.
"""

import argparse
import dataclasses
import enum
import inspect
import re
from collections.abc import Callable, Iterator
from types import ModuleType, SimpleNamespace
from typing import Any

import lab.cli
from requorum import api
from requorum.audit.integrity import verify
from requorum.audit.report import summary
from requorum.audit.report.builder import build_report
from requorum.cli.commands import build_parser
from requorum.cli.parser import USAGE_ERROR
from requorum.inventory import hints
from requorum.inventory import statefulset as statefulset_inventory
from requorum.plugin import fixtures, hooks, outcome
from tests.releases import PROJECT
from tests.unit.docs.shipped_steps import DIRECTORIES, names_of


def interface() -> dict[str, Any]:
    """Return the entries of each part of the interface."""
    parts = {
        "commands": _arguments(build_parser(), "requorum"),
        "pytest options": _arguments(_pytest_parser(), "pytest"),
        "lab commands": _arguments(lab.cli._parser(), "lab"),
        "exit codes": _exit_codes(),
        "inventory keys": _inventory_keys(),
        # tests/unit/project/test_problem_codes.py holds this page equal to the codes in the source.
        "problem codes": re.findall(
            r"^### ([a-z0-9-]+)$", (PROJECT / "docs/reference/problems.md").read_text("utf-8"), re.M
        ),
        "summary.json": _summary_fields(),
        "api": _api_names(api),
        "fixtures": [name for name, value in vars(fixtures).items() if type(value).__module__ == "_pytest.fixtures"],
        "steps": [f"{place} {number} {name}" for place in DIRECTORIES for number, name in names_of(place).items()],
    }
    return {part: sorted(set(entries)) for part, entries in parts.items()}


def parameters_of(function: Callable[..., Any]) -> str:
    """Return the named parameters as in `first second= * third=`. An `=` means that there is a default."""
    words: list[str] = []
    for one in inspect.signature(function).parameters.values():
        if one.kind is one.KEYWORD_ONLY and "*" not in words:
            words.append("*")
        if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD):
            words.append(one.name + ("" if one.default is one.empty else "="))
    return " ".join(words)


def accepts_old_calls(old: str, new: str) -> bool:
    """Return whether every call that fitted the parameters `old` means the same with the parameters `new`."""
    old_names, new_names = (set(re.findall(r"\w+", text)) for text in (old, new))
    old_required, new_required = (set(re.findall(r"\w+\b(?!=)", text)) for text in (old, new))
    old_order, new_order = (re.findall(r"\w+", text.partition("*")[0]) for text in (old, new))
    return old_names <= new_names and new_required <= old_required and new_order[: len(old_order)] == old_order


def _arguments(parser: argparse.ArgumentParser, command: str) -> Iterator[str]:
    yield command
    positionals = [action for action in parser._actions if not action.option_strings]
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, subparser in action.choices.items():
                yield from _arguments(subparser, f"{command} {name}")
        elif not isinstance(action, argparse._HelpAction):
            for name in action.option_strings or [f"argument {positionals.index(action) + 1}"]:
                for value in action.choices or ["" if action.nargs == 0 else "VALUE"]:
                    yield f"{command} {name} {value}".strip()


def _pytest_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser()
    hooks.pytest_addoption(SimpleNamespace(getgroup=lambda *_: SimpleNamespace(addoption=parser.add_argument)))
    return parser


def _exit_codes() -> list[str]:
    codes = {
        "done": outcome.DONE,
        "failed": outcome.FAILED,
        "interrupted": outcome.INTERRUPTED,
        "usage error": USAGE_ERROR,
        "nothing applies": outcome.NONE_CHOSEN,
        "refused": outcome.REFUSED,
        **{f"verify {status.name.lower()}": status.value for status in verify.Status},
    }
    return [f"{meaning}: {code}" for meaning, code in codes.items()]


def _inventory_keys() -> list[str]:
    sections = {
        "": hints.TOP_FIELDS,
        "ssh.": hints.SSH_FIELDS,
        "backup.": hints.BACKUP_FIELDS,
        "etcd.": hints.ETCD_FIELDS,
        "etcd.auth.": hints.AUTH_FIELDS,
        "etcd.hosts.NAME.": hints.HOST_FIELDS,
        "masters.hosts.NAME.": hints.CLIENT_FIELDS,
        "beside statefulset: ": statefulset_inventory.TOP_FIELDS,
        "statefulset.": statefulset_inventory._FIELDS,
    }
    return [section + key for section, keys in sections.items() for key in keys]


def _summary_fields() -> Iterator[str]:
    yield from sorted(summary.summarize(build_report([])))
    nested = {"restore": summary.Restored, "skipped": summary.SkippedStep, "unknown_changes": summary.UnknownChange}
    for key, record in nested.items():
        yield from (f"{key}.{field.name}" for field in dataclasses.fields(record))


def _api_names(module: ModuleType) -> Iterator[str]:
    for name, value in vars(module).items():
        if name.startswith("_"):
            continue
        yield name
        if isinstance(value, enum.EnumMeta):
            yield from (f"{name}.{member}" for member in value.__members__)
