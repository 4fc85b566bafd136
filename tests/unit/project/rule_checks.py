"""Find two mistakes in the source of a rule: nothing applies it, or the gate always withholds its advice."""

import ast
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.problems import REBUILD, Evidence, Problem, may_advise

_SIGN_OF_RULE = re.compile(r"\b(Problem|Rule|refuse_if|RefusalError)\b")
_IMPORT = re.compile(r"from ([\w.]+) import (\([^)]*\)|.*)")
_ATTRIBUTE = re.compile(r"\b(\w+)\.(\w+)")
_PROBLEM_FIELDS = tuple(Problem.__dataclass_fields__)


def find_unused_rules(sources: Mapping[str, str]) -> list[str]:
    """Return the rules, and the lists of rules, that no other code uses. `sources` has the text of each module by name.

    A rule is any function or method that mentions problems. A comment, or a namesake in another module, is no use of it.
    """
    imported = set()
    attributes = set()
    for source in sources.values():  # Patterns take a fraction of the time that parsing every module would.
        code = re.sub(r"(?s:\"{3}.*?\"{3})|# .*", "", source)
        imported |= _list_imported(code)
        attributes.update(re.findall(r"\.(\w+)", code))

    unused = []
    for module, source in sources.items():
        if not _SIGN_OF_RULE.search(source):
            continue
        tree = ast.parse(source)
        lines = source.splitlines()
        uses = [node for node in ast.walk(tree) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load)]
        for name, definition, is_method in _list_definitions(tree):
            own_lines = range(definition.lineno, (definition.end_lineno or 0) + 1)
            if not any(_SIGN_OF_RULE.search(lines[number - 1]) for number in own_lines):
                continue
            if is_method:  # The type of its object is not known, so any attribute of that name counts.
                is_used = name in attributes
            else:
                is_used = any(use.id == name and use.lineno not in own_lines for use in uses)
                is_used = is_used or f"{module}.{name}" in imported
            if not is_used:
                unused.append(f"{module}.{name}")
    return unused


def _list_definitions(tree: ast.Module) -> Iterator[tuple[str, ast.stmt, bool]]:
    """Yield the name and the statement of each function, method and constant, and whether it is a method."""
    for statement in tree.body:
        match statement:
            case ast.FunctionDef(name=name) if not name.startswith(("test_", "pytest_")):
                if not any("fixture" in ast.unparse(decorator) for decorator in statement.decorator_list):
                    yield name, statement, False
            case ast.AnnAssign(target=ast.Name(id=name)):
                yield name, statement, False
            case ast.ClassDef(body=body):
                for method in body:
                    if isinstance(method, ast.FunctionDef) and not method.name.startswith(("__", "pytest_")):
                        yield method.name, method, True


def _list_imported(source: str) -> set[str]:
    """Return the full names of what a module imports, or uses through an import. ruff rejects an unused import."""
    full_names = {}
    for package, names in _IMPORT.findall(source):
        for name, alias in re.findall(r"(\w+)(?: as (\w+))?", names):
            full_names[alias or name] = f"{package}.{name}"
    imported = set(full_names.values())
    for owner, attribute in set(_ATTRIBUTE.findall(source)):
        if owner in full_names:
            imported.add(f"{full_names[owner]}.{attribute}")
    return imported


def find_withheld_advice(source: str) -> list[int]:
    """Return the lines that advise flags which the problem's evidence does not allow.

    Flags that come from elsewhere need some evidence. Evidence that comes from elsewhere is taken on trust.
    """
    tree = ast.parse(source)
    functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)]
    constants = [node for node in tree.body if isinstance(node, ast.Assign)]
    withheld = set()
    for function in functions:
        for call in ast.walk(function):
            if not isinstance(call, ast.Call) or not (advice := _read_advice(call)):
                continue
            values = _list_values([*ast.walk(function), *constants, *functions])
            evidence = _list_evidence(_trace(advice.evidence, values)) if advice.evidence else [None]
            if not evidence:
                continue
            for decisions in _list_decisions(_trace(advice.decisions, values)) or [REBUILD]:
                if not any(may_advise(decisions, kind) for kind in evidence):
                    withheld.add(call.lineno)
    return sorted(withheld)


@dataclass(frozen=True)
class _Advice:
    decisions: ast.expr
    evidence: ast.expr | None
    """The evidence, or the problem that has it."""


def _read_advice(call: ast.Call) -> _Advice | None:
    """Return what a call of `Problem`, `Problem.offering` or `replace` advises, if anything."""
    keywords = {keyword.arg: keyword.value for keyword in call.keywords}
    match call:
        case ast.Call(func=ast.Name(id="Problem")):
            arguments = keywords | dict(zip(_PROBLEM_FIELDS, call.args, strict=False))
            if "decisions" in arguments:
                return _Advice(arguments["decisions"], arguments.get("evidence"))
        case ast.Call(func=ast.Attribute(attr="offering", value=problem), args=[decisions, *_]):
            return _Advice(decisions, problem)
        case ast.Call(func=ast.Name(id="replace"), args=[problem]) if "decisions" in keywords:
            return _Advice(keywords["decisions"], keywords.get("evidence", problem))
    return None


def _list_values(nodes: list[ast.AST]) -> dict[str, list[ast.AST]]:
    """Return what is assigned to each name. The value of a function's name is what it returns or assigns."""
    values: dict[str, list[ast.AST]] = {}
    for node in nodes:
        match node:
            case ast.Assign(targets=[target], value=value) | ast.NamedExpr(target=target, value=value):
                for name in ast.walk(target):
                    if isinstance(name, ast.Name):
                        values.setdefault(name.id, []).append(value)
            case ast.FunctionDef(name=name, returns=returns) if returns and "Decisions" in ast.unparse(returns):
                values.setdefault(name, []).append(node)
    return values


def _trace(expression: ast.expr, values: Mapping[str, list[ast.AST]]) -> list[ast.AST]:
    """Return the nodes of an expression, and those of the values of its names."""
    nodes = list(ast.walk(expression))
    followed = set()
    for node in nodes:  # The list grows meanwhile.
        if isinstance(node, ast.Name) and node.id not in followed:
            followed.add(node.id)
            for value in values.get(node.id, ()):
                nodes += ast.walk(value)
    return nodes


def _list_evidence(nodes: list[ast.AST]) -> list[Evidence | None]:
    """Return the kinds of evidence that a problem may have; an empty list if the source does not show them."""
    kinds: list[Evidence | None] = []
    is_created_here = False
    is_passed_in = False
    for node in nodes:
        match node:
            case ast.Attribute(value=ast.Name(id="Evidence"), attr=kind):
                kinds.append(Evidence[kind])
            case ast.keyword(arg="evidence"):
                is_passed_in = True
            case ast.Call(func=ast.Name(id="Problem")):
                is_created_here = True
                is_passed_in |= len(node.args) > _PROBLEM_FIELDS.index("evidence")
    if not kinds and is_created_here and not is_passed_in:
        return [None]
    return kinds


def _list_decisions(nodes: list[ast.AST]) -> list[Decisions]:
    """Return an example of each set of flags that the nodes create."""
    examples = []
    for node in nodes:
        match node:
            case ast.Call(func=ast.Name(id="Decisions"), keywords=keywords):
                examples.append(Decisions(**{keyword.arg: True for keyword in keywords if keyword.arg}))  # type: ignore[arg-type]
            case ast.Attribute(value=ast.Name(id="LossKind"), attr=kind):
                examples.append(flags_for(LossKind[kind], "etcd-0"))
    return examples
