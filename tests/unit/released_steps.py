"""Check the source of a released step against today's library, without running it.

Types are inferred from annotations: those of a step's fixtures, and those of the library's functions and fields.
"""

from __future__ import annotations

import ast
import builtins
import inspect
import re
import sys
import types
import typing
from dataclasses import dataclass, replace
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from requorum import _compat

UNANNOTATED = {
    "AnsibleGroup.surveyed": "requorum.platforms.ansible.facts.AnsibleFile",
    "Cluster.backup": "requorum.operations.backup.BackupPaths",
    "Cluster.diagnosis": "requorum.diagnosis.verdict.Diagnosis",
    "Cluster.run": "requorum.engine.run.Run",
    "Run.ansible": "requorum.platforms.ansible.facts.AnsibleFile",
    "Run.inventory": "requorum.inventory.Inventory",
    "Run.undoing": "requorum._compat._Undoing",
}
"""The types of the attributes that have no annotation."""


@dataclass(frozen=True)
class Instance:
    """An expression of which only the type is known. Other expressions are represented by their actual value."""

    type: Any


@dataclass(frozen=True)
class Method:
    function: Any
    owner: Any


UNKNOWN = Instance(None)


def instance_of(annotation: Any) -> Instance:
    """Return an instance of the annotated type. Of a union, the first alternative is taken."""
    if typing.get_origin(annotation) in (typing.Union, types.UnionType):
        annotation = typing.get_args(annotation)[0]
    return Instance(annotation)


def annotation_of(owner: Any, name: str) -> Any:
    """Evaluate one annotation of a function or class. Return None if there is none."""
    owner = inspect.unwrap(owner)
    annotation = getattr(owner, "__annotations__", {}).get(name)
    return eval(annotation, vars(sys.modules[owner.__module__])) if isinstance(annotation, str) else annotation


class Checker(ast.NodeVisitor):
    """Find the attributes that do not exist, the calls that do not fit, and the problems that reach an old step."""

    def __init__(self, path: Path, module: types.ModuleType) -> None:
        self.faults: set[str] = set()
        self.checked = 0
        self._path, self._globals, self._locals = path, vars(module), dict[str, Any]()
        self.visit(ast.parse(path.read_text(encoding="utf-8")))

    def visit_FunctionDef(self, node: ast.FunctionDef) -> None:
        self._locals = {
            one.arg: instance_of(eval(ast.unparse(one.annotation), self._globals)) for one in node.args.args
        }
        for child in (*node.decorator_list, *node.body):
            self.visit(child)

    def visit_Assign(self, node: ast.Assign) -> None:
        self._bind(node.targets[0], self.visit(node.value))

    def visit_For(self, node: ast.For | ast.comprehension) -> None:
        iterable = self.visit(node.iter)
        arguments = typing.get_args(iterable.type) if isinstance(iterable, Instance) else ()
        self._bind(node.target, instance_of(arguments[0]) if arguments else UNKNOWN)
        for child in node.body if isinstance(node, ast.For) else node.ifs:
            self.visit(child)

    def visit_withitem(self, node: ast.withitem) -> None:
        self.visit(node.context_expr)
        if node.optional_vars:
            self._bind(node.optional_vars, Instance(resolve_name("requorum.api.Executor")))

    def visit_ListComp(self, node: Any) -> Instance:
        for generator in node.generators:
            self.visit_For(generator)
        if isinstance(node, ast.DictComp):
            self.visit(node.key)
            self.visit(node.value)
            return Instance(dict)
        element = self.visit(node.elt)
        return Instance(list[element.type] if isinstance(element, Instance) else list)

    visit_SetComp = visit_DictComp = visit_GeneratorExp = visit_ListComp  # noqa: N815

    def visit_Tuple(self, node: ast.Tuple) -> tuple[Any, ...]:
        return tuple(map(self.visit, node.elts))

    def visit_IfExp(self, node: ast.IfExp) -> Any:
        self.visit(node.test)
        self.visit(node.orelse)
        return self.visit(node.body)

    def visit_Constant(self, node: ast.Constant) -> Any:
        return node.value

    def visit_Subscript(self, node: ast.Subscript) -> Instance:
        self.generic_visit(node)
        return UNKNOWN

    def visit_Name(self, node: ast.Name) -> Any:
        return {**vars(builtins), **self._globals, **self._locals}.get(node.id, UNKNOWN)

    def visit_Call(self, node: ast.Call) -> Instance:
        called = self.visit(node.func)
        arguments = [self.visit(argument) for argument in node.args]
        keywords = {keyword.arg: self.visit(keyword.value) for keyword in node.keywords}
        if called is replace:
            for name in keywords:
                self._attribute_of(node, arguments[0].type, name)
            return arguments[0]
        function = called.function if isinstance(called, Method) else called
        if isinstance(function, Instance) or not str(getattr(function, "__module__", "")).startswith("requorum"):
            return UNKNOWN
        try:
            inspect.signature(function).bind(*[None] * isinstance(called, Method), *arguments, **keywords)
        except TypeError as error:
            self._fault(node, str(error))
        if isinstance(function, type):
            return Instance(function)
        if not isinstance(called, Method):
            self._reject_problems(node, function, converted=hasattr(function, "__wrapped__"))
        result = annotation_of(function, "return")
        if isinstance(result, typing.TypeVar):  # The method is inherited from a generic base class.
            result = typing.get_args(called.owner.__orig_bases__[0])[0]
        return instance_of(result)

    def visit_Attribute(self, node: ast.Attribute) -> Any:
        self.checked += 1
        owner = self.visit(node.value)
        if owner is None or owner == UNKNOWN:
            self._fault(node, "the type cannot be inferred; add it to UNANNOTATED")
        elif isinstance(owner, Instance):
            return self._attribute_of(node, typing.get_origin(owner.type) or owner.type, node.attr)
        elif hasattr(owner, node.attr):
            return getattr(owner, node.attr)
        else:
            self._fault(node, "it does not exist")
        return UNKNOWN

    def _attribute_of(self, node: ast.AST, owner: type, name: str, *, converted: bool = False) -> Any:
        member = inspect.getattr_static(owner, name, None)
        if isinstance(member, _compat._OldAttribute):
            if member._replaced is None:
                return self._attribute_of(node, owner, member._new.rpartition(".")[2], converted=True)
            member, converted = member._replaced, True
        if not owner.__module__.startswith("requorum"):
            return UNKNOWN
        known = UNANNOTATED.get(f"{owner.__name__}.{name}")
        fallback = Instance(resolve_name(known)) if known else UNKNOWN
        if inspect.isfunction(member):
            self._reject_problems(node, member, converted=converted)
            return Method(member, owner)
        if getter := getattr(member, "fget", None) or getattr(member, "func", None):
            self._reject_problems(node, getter, converted=converted)
            return fallback if known else instance_of(annotation_of(getter, "return"))
        for base in owner.__mro__[:-1]:
            if name in vars(base).get("__annotations__", {}):
                if "Problem" in str(base.__annotations__[name]) and not converted:
                    self._fault(node, "it contains problems, not strings")
                return instance_of(annotation_of(base, name))
            if base.__module__.startswith("requorum") and re.search(
                rf"self\.{name}\b[^=\n(]* = ", inspect.getsource(base)
            ):
                return fallback
        if owner is _compat._Undoing:
            return self._attribute_of(node, resolve_name("requorum.diagnosis.rollback.RollbackPlan"), name)
        self._fault(node, f"{owner.__name__} has no attribute {name}")
        return UNKNOWN

    def _reject_problems(self, node: ast.AST, function: Any, *, converted: bool) -> None:
        if not converted and "Problem" in str(getattr(function, "__annotations__", {}).get("return")):
            self._fault(node, "it returns problems, not strings")

    def _bind(self, target: ast.expr, value: Any) -> None:
        if isinstance(target, ast.Name):
            self._locals[target.id] = UNKNOWN if value is None else value
            return
        if isinstance(value, Instance):
            value = [instance_of(one) for one in typing.get_args(value.type)]
        for index, element in enumerate(target.elts):
            self._bind(element, value[index] if value and index < len(value) else UNKNOWN)

    def _fault(self, node: ast.AST, message: str) -> None:
        self.faults.add(f"{self._path.name}:{node.lineno}: {ast.unparse(node)}: {message}")
