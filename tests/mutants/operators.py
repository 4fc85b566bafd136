"""The kinds of mutation: those of mutmut, and a few for decisions that it leaves as they are."""

from collections.abc import Iterator

import libcst as cst
from mutmut.mutation.mutators import mutation_operators

OPPOSITES = {"any": "all", "all": "any", "min": "max", "max": "min"}


def swap_aggregate(node: cst.Call) -> Iterator[cst.CSTNode]:
    if isinstance(node.func, cst.Name) and node.func.value in OPPOSITES:
        yield node.with_changes(func=cst.Name(OPPOSITES[node.func.value]))


def drop_operand(node: cst.BooleanOperation) -> Iterator[cst.CSTNode]:
    for operand in (node.left, node.right):
        yield operand.with_changes(lpar=[*node.lpar, *operand.lpar], rpar=[*operand.rpar, *node.rpar])


def drop_condition(node: cst.If | cst.CompIf) -> Iterator[cst.CSTNode]:
    """Skip the branch of an `if`, or let everything through the filter of a comprehension."""
    yield node.with_changes(test=cst.Name("False" if isinstance(node, cst.If) else "True"))


def drop_result(node: cst.Return) -> Iterator[cst.CSTNode]:
    # None would act like False, and mutmut already inverts True.
    is_constant = isinstance(node.value, cst.Name) and node.value.value in ("None", "True", "False")
    if node.value and not is_constant:
        yield node.with_changes(value=cst.Name("None"))


def drop_entry(node: cst.Tuple | cst.List | cst.Set | cst.Dict) -> Iterator[cst.CSTNode]:
    if len(node.elements) > 1:
        for dropped in node.elements:
            yield node.with_changes(elements=[entry for entry in node.elements if entry is not dropped])


# A string that is compared is already changed by `string.wrap`.
_REDUNDANT = ("string.lower", "string.upper")

OPERATORS = (
    *(operator for operator in mutation_operators if operator[1] not in _REDUNDANT),
    (cst.Call, "aggregate", swap_aggregate),
    (cst.BooleanOperation, "operand", drop_operand),
    ((cst.If, cst.CompIf), "condition", drop_condition),
    (cst.Return, "return", drop_result),
)

TABLE_OPERATORS = (*OPERATORS, ((cst.Tuple, cst.List, cst.Set, cst.Dict), "entry", drop_entry))
"""These apply outside functions."""
