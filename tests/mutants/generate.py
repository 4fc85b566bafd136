"""Apply the operators to a module. mutmut's own walk is not used, because it skips properties and tables."""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial

import libcst as cst
from libcst.metadata import MetadataWrapper, PositionProvider

from tests.mutants.mutant import Mutant
from tests.mutants.operators import OPERATORS, TABLE_OPERATORS
from tests.mutants.scope import digest, read

Ancestry = tuple[cst.CSTNode, ...]
"""A statement of the module, and its descendants down to one node."""

_SKIPPED = (cst.Annotation, cst.Decorator, cst.Import, cst.ImportFrom, cst.BaseParenthesizableWhitespace)


def list_mutants(file: str) -> dict[str, Callable[[], Mutant]]:
    """Return each mutant's name with a function that builds it, because building all of them would be slow."""
    original = read(file)
    module = cst.parse_module(original)
    positions = MetadataWrapper(module, unsafe_skip_copy=True).resolve(PositionProvider)
    source_lines = original.splitlines()

    def lines_of(node: cst.CSTNode) -> range:
        return range(positions[node].start.line, positions[node].end.line + 1)

    def build(name: str, kind: str, ancestry: Ancestry, mutated: cst.CSTNode) -> Mutant:
        changed = ancestry[0].deep_replace(ancestry[-1], mutated)
        source = original.replace(module.code_for_node(ancestry[0]), module.code_for_node(changed), 1)
        statement = lines_of(_find_statement(ancestry)).start if _is_in_function(ancestry) else None
        return Mutant(name, kind, lines_of(ancestry[-1]).start, statement, source)

    mutants = {}
    occurrences = Counter()
    for statement in module.body:
        for ancestry in _walk((statement,)):
            for kind, mutated in _mutate(ancestry):
                owner = _name_owner(ancestry)
                text = "".join(source_lines[line - 1].strip() for line in lines_of(_find_context(ancestry)))
                occurrences[owner, text, kind] += 1
                name = f"{file}::{owner}::{digest(text, kind, str(occurrences[owner, text, kind]))[:8]}"
                mutants[name] = partial(build, name, kind, ancestry, mutated)
    return mutants


def _walk(ancestry: Ancestry) -> Iterator[Ancestry]:
    node = ancestry[-1]
    if isinstance(node, _SKIPPED) or _is_text(node):
        return
    yield ancestry
    for child in node.children:
        yield from _walk((*ancestry, child))


def _mutate(ancestry: Ancestry) -> Iterator[tuple[str, cst.CSTNode]]:
    node = ancestry[-1]
    operators = OPERATORS if _is_in_function(ancestry) else TABLE_OPERATORS
    for node_type, kind, operator in operators:
        if isinstance(node, node_type):
            for mutated in operator(node):
                if not _only_removes_text(node, mutated):
                    yield kind, mutated


def _is_text(node: cst.CSTNode) -> bool:
    """Return whether this is a message or a docstring, which is any string literal with a space."""
    if isinstance(node, cst.Arg | cst.Element):
        return _is_text(node.value)
    if isinstance(node, cst.ConcatenatedString):
        return _is_text(node.left) or _is_text(node.right)
    if isinstance(node, cst.FormattedString):
        return any(isinstance(part, cst.FormattedStringText) and " " in part.value for part in node.parts)
    return isinstance(node, cst.SimpleString) and " " in node.value and "r" not in node.prefix


def _only_removes_text(node: cst.CSTNode, mutated: cst.CSTNode) -> bool:
    """Return whether a message is dropped from a call or an assignment. A returned one may be a reason to refuse."""
    if not isinstance(node, cst.Call | cst.Assign | cst.AnnAssign):
        return False
    kept = mutated.children
    removed = [child for child in node.children if child not in kept]
    return bool(removed) and all(map(_is_text, removed))


def _is_in_function(ancestry: Ancestry) -> bool:
    """Return whether the node is in the body of a function. A default value is not."""
    return any(isinstance(node, cst.FunctionDef) and node.body in ancestry for node in ancestry)


def _find_statement(ancestry: Ancestry) -> cst.CSTNode:
    return next(node for node in reversed(ancestry) if isinstance(node, cst.BaseSmallStatement | cst.BaseStatement))


def _find_context(ancestry: Ancestry) -> cst.CSTNode:
    """Return the simple statement around the node, or else the expression in the head of a compound one."""
    for node in ancestry:
        if isinstance(node, cst.BaseSmallStatement | cst.BaseExpression):
            return node
    node = ancestry[-1]
    return node.test if isinstance(node, cst.If) else node


def _name_owner(ancestry: Ancestry) -> str:
    names = []
    for node in ancestry:
        if isinstance(node, cst.ClassDef):
            names.append(node.name.value)
        elif isinstance(node, cst.FunctionDef):
            return ".".join([*names, node.name.value])
        elif isinstance(node, cst.Assign | cst.AnnAssign):
            target = node.targets[0].target if isinstance(node, cst.Assign) else node.target
            if isinstance(target, cst.Name):
                names.append(target.value)
    return ".".join(names) or "module"
