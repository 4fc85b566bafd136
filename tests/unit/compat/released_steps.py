"""Check the source of a released step against today's library, without running it.

Types are inferred from annotations: those of a step's fixtures, and those of the library's functions and fields.
"""

from __future__ import annotations

import abc
import ast
import builtins
import enum
import functools
import inspect
import sys
import types
import typing
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

import testinfra.host
import testinfra.modules

from requorum import _compat
from requorum.api import EtcdMember, Problem, action

UNANNOTATED = {
    "AnsibleGroup.surveyed": "requorum.hosts.clients.ansible.facts.AnsibleFile",
    "BumpCheck.record": "requorum.etcd.restore.Restore",
    "Cluster.backup": "requorum.hosts.operations.backup.BackupPaths",
    "Cluster.diagnosis": "requorum.hosts.diagnosis.verdict.result.HostDiagnosis",
    "Cluster.run": "requorum.hosts.recovery.run.Run",
    "Restoration.snapshot": "requorum.etcd.snapshot.Snapshot",
    "Run.ansible": "requorum.hosts.clients.ansible.facts.AnsibleFile",
    "Run.inventory": "requorum.inventory.Inventory",
    "Run.undoing": "requorum._compat._Undoing",
    "Servers.run": "requorum.k3s.run.K3sRun",
    "Starter.members": list[EtcdMember],
    "StatefulSet.operations": "requorum.statefulset.operations.Operations",
    "StatefulSet.run": "requorum.statefulset.run.StatefulSetRun",
    "StatefulSet.survey": "requorum.statefulset.facts.survey.Survey",
    "StatefulSet.work": "requorum.statefulset.rules.work.Work",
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
FOREIGN = Instance(object)
"""A value that comes from Python or testinfra. Its attributes do not depend on the library."""


def instance_of(annotation: Any) -> Instance:
    """Return an instance of the annotated type. Of a union, the first alternative is taken."""
    if typing.get_origin(annotation) in (typing.Union, types.UnionType, typing.ClassVar):
        annotation = typing.get_args(annotation)[0]
    return Instance(annotation)


def annotation_of(owner: Any, name: str) -> Any:
    """Evaluate one annotation of a function or class. Return None if there is none."""
    owner = inspect.unwrap(owner)
    annotation = getattr(owner, "__annotations__", {}).get(name)
    if not isinstance(annotation, str):
        return annotation
    module = sys.modules[owner.__module__]
    try:
        return eval(annotation, vars(module))
    except NameError:
        return eval(annotation, vars(module), import_for_type_checking(module))


@functools.cache
def import_for_type_checking(module: types.ModuleType) -> dict[str, Any]:
    """Return the names that a module imports under `if TYPE_CHECKING`."""
    names: dict[str, Any] = {}
    for node in ast.parse(inspect.getsource(module)).body:
        if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING":
            exec(ast.unparse(node), {"TYPE_CHECKING": True}, names)
    return names


def is_ours(value: Any) -> bool:
    return str(getattr(value, "__module__", "")).startswith("requorum")


def element_of(iterable: Any) -> Instance:
    if iterable == FOREIGN:
        return FOREIGN
    arguments = typing.get_args(iterable.type) if isinstance(iterable, Instance) else ()
    return instance_of(arguments[0]) if arguments else UNKNOWN


def value_of(mapping: Any) -> Instance:
    if isinstance(mapping, Instance) and typing.get_origin(mapping.type) in (dict, Mapping):
        return instance_of(typing.get_args(mapping.type)[1])
    return UNKNOWN


@functools.cache
def assigned_attributes(owner: type) -> set[str]:
    """Return the names that a class's methods assign to on `self`."""
    return {
        node.attr
        for node in ast.walk(ast.parse(inspect.getsource(owner)))
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self"
    }


class Checker(ast.NodeVisitor):
    """Find the attributes that do not exist and the calls that do not fit.

    With `expects_strings`, as for the first release, a `Problem` that reaches a step is a fault too.
    """

    def __init__(self, path: Path, module: types.ModuleType, *, expects_strings: bool) -> None:
        self._expects_strings = expects_strings
        self.faults: set[str] = set()
        self.checked = 0
        self._path = path
        self._globals = vars(module) | import_for_type_checking(module)
        self._locals: dict[str, Any] = {}
        tree = ast.parse(path.read_text(encoding="utf-8"))
        classes = [self._globals[node.name] for node in tree.body if isinstance(node, ast.ClassDef)]
        self._instances = {own: types.SimpleNamespace(**vars(own)) for own in classes}
        self._used_as_value = {
            child
            for node in ast.walk(tree)
            if isinstance(node, (ast.Assert, ast.If, ast.BoolOp, ast.UnaryOp, ast.Compare, ast.FormattedValue, ast.For))
            for child in ast.iter_child_nodes(node)
        }
        for node in sorted(tree.body, key=lambda node: not isinstance(node, ast.ClassDef)):
            self.visit(node)

    def visit_ClassDef(self, node: ast.ClassDef) -> None:
        """Represent the instances of a class in the steps by a namespace, which gets what the methods assign to `self`."""
        own = self._globals[node.name]
        self._locals["self"] = self._instances[own]
        self.generic_visit(node)

    def visit_FunctionDef(self, node: ast.FunctionDef) -> None:
        outer = self._locals
        self._locals = outer | {
            one.arg: instance_of(eval(ast.unparse(one.annotation), self._globals)) if one.annotation else outer[one.arg]
            for one in (*node.args.args, *node.args.kwonlyargs)
        }
        for child in (*node.decorator_list, *node.body):
            self.visit(child)
        self._locals = outer

    def visit_Lambda(self, node: ast.Lambda, annotation: Any = None) -> Instance:
        """Take the types of the parameters from the `Callable` that the called function expects."""
        outer, names = self._locals, [one.arg for one in node.args.args]
        expected = next(iter(typing.get_args(instance_of(annotation).type)), None)
        if not isinstance(expected, list):
            expected = [None] * len(names)
        if len(expected) != len(names):
            self._fault(node, f"it is called with {len(expected)} arguments")
        self._locals = outer | dict(zip(names, map(instance_of, expected), strict=False))
        self.visit(node.body)
        self._locals = outer
        return UNKNOWN

    def visit_ImportFrom(self, node: ast.ImportFrom) -> None:
        if node.col_offset:  # Loading the module has not run the imports inside its functions.
            for alias in node.names:
                self._locals[alias.asname or alias.name] = resolve_name(f"{node.module}.{alias.name}")

    def visit_BinOp(self, node: ast.BinOp) -> Any:
        self.visit(node.right)
        if self.visit(node.left) == Instance(Path):
            return Instance(Path)
        return UNKNOWN

    def visit_NamedExpr(self, node: ast.NamedExpr) -> Any:
        self._bind(node.target, self.visit(node.value))
        return self.visit(node.target)

    def visit_JoinedStr(self, node: ast.JoinedStr) -> Instance:
        self.generic_visit(node)
        return Instance(str)

    def visit_Assign(self, node: ast.Assign) -> None:
        value = self.visit(node.value)
        if node.col_offset:  # The module's own names have their actual values.
            self._bind(node.targets[0], value)

    def visit_For(self, node: ast.For | ast.comprehension) -> None:
        self._bind(node.target, element_of(self.visit(node.iter)))
        for child in (*node.body, *node.orelse) if isinstance(node, ast.For) else node.ifs:
            self.visit(child)

    def visit_withitem(self, node: ast.withitem) -> None:
        value = self.visit(node.context_expr)
        if not node.optional_vars:
            return
        if not ast.unparse(node.context_expr).startswith("closing("):
            enter = getattr(getattr(value, "type", None), "__enter__", action.__enter__)
            value = instance_of(annotation_of(enter, "return"))
        self._bind(node.optional_vars, value)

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
        container = self.visit(node.value)
        if self.visit(node.slice) is str and container is list:
            return FOREIGN
        return value_of(container)

    def visit_AnnAssign(self, node: ast.AnnAssign) -> None:
        self.generic_visit(node)
        if node.col_offset:
            self._bind(node.target, instance_of(eval(ast.unparse(node.annotation), self._globals)))

    def visit_Name(self, node: ast.Name) -> Any:
        return {**vars(builtins), **self._globals, **self._locals}.get(node.id, UNKNOWN)

    def visit_Call(self, node: ast.Call) -> Instance:
        called = self.visit(node.func)
        arguments = [value for argument in node.args for value in self._arguments(argument)]
        keywords = {keyword.arg: self._arguments(keyword.value)[0] for keyword in node.keywords}
        keywords.pop(None, None)  # The names in `**mapping` are not known.
        if isinstance(called, type) and called in self._instances:
            return self._instances[called]
        if called == UNKNOWN and isinstance(node.func, ast.Attribute) and node.func.attr == "get":
            return value_of(self.visit(node.func.value))
        if called == UNKNOWN and isinstance(node.func, ast.Attribute) and node.func.attr == "items":
            return Instance(list[tuple[None, value_of(self.visit(node.func.value)).type]])
        if called is map and isinstance(arguments[0], Method):
            return Instance(list[annotation_of(arguments[0].function, "return")])
        if called is sorted:
            element = element_of(arguments[0]).type
            self._check_argument(node, keywords.get("key"), Callable[[element], Any])
            return Instance(list[element])
        if called is set:
            return Instance(set)
        if called is closing:
            return arguments[0]
        if called is replace:
            for name in keywords:
                self._attribute_of(node, arguments[0].type, name)
            return arguments[0]
        function = called.function if isinstance(called, Method) else called
        if isinstance(function, Instance) or not is_ours(function):
            for value in (*arguments, *keywords.values()):
                self._check_argument(node, value, None)
            if isinstance(function, Instance) and function not in (FOREIGN, UNKNOWN):
                kind = typing.get_origin(function.type) or function.type
                if not any("__call__" in vars(base) for base in getattr(kind, "__mro__", ())):
                    self._fault(node, "it cannot be called")
            return FOREIGN if function == FOREIGN else UNKNOWN
        if isinstance(function, type) and function.__new__ is str.__new__:  # It has no signature to check.
            return Instance(function)
        try:
            bound = inspect.signature(function).bind(*[None] * isinstance(called, Method), *arguments, **keywords)
        except TypeError as error:
            self._fault(node, str(error))
        else:
            for name, value in bound.arguments.items():
                self._check_argument(node, value, annotation_of(function, name))
        if isinstance(function, type):
            return Instance(function)
        if not isinstance(called, Method):
            self._reject_problems(node, function, converted=hasattr(function, "__wrapped__"))
        result = annotation_of(function, "return")
        if isinstance(result, typing.TypeVar):  # The method is inherited from a generic base class.
            result = typing.get_args(called.owner.__orig_bases__[0])[0]
        return instance_of(result)

    def _arguments(self, node: ast.expr) -> list[Any]:
        """Return the values that one argument stands for. A lambda stays a node until its parameter is known."""
        if isinstance(node, ast.Starred):
            values = self.visit(node.value)
            return list(values) if isinstance(values, tuple) else [UNKNOWN]
        return [node if isinstance(node, ast.Lambda) else self.visit(node)]

    def _check_argument(self, node: ast.Call, value: Any, annotation: Any) -> None:
        """Compare an argument with its parameter, if both have a plain class and one of those is the library's."""
        if isinstance(value, ast.Lambda):
            self.visit_Lambda(value, annotation)
        elif isinstance(value, Instance) and value != FOREIGN:
            pair = (str if self._expects_strings and value.type is Problem else value.type, annotation)
            is_plain = all(type(one) in (type, abc.ABCMeta, enum.EnumMeta) for one in pair)
            if is_plain and any(map(is_ours, pair)) and not issubclass(*pair):
                self._fault(node, f"it passes {value.type.__name__} for {annotation.__name__}")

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
        if not is_ours(owner):
            if owner.__module__ == "builtins" and owner is not object and not hasattr(owner, name):
                self._fault(node, f"{owner.__name__} has no attribute {name}")
            return FOREIGN if owner in (object, str, Path) else UNKNOWN  # A container may hold the library's values.
        if issubclass(owner, testinfra.host.Host) and name in (*testinfra.modules.modules, "check_output"):
            return FOREIGN
        known = UNANNOTATED.get(f"{owner.__name__}.{name}")
        fallback = Instance(resolve_name(known) if isinstance(known, str) else known) if known else UNKNOWN
        if inspect.isfunction(member):
            self._reject_problems(node, member, converted=converted)
            if node in self._used_as_value:
                self._fault(node, "it is a method, and is not called")
            return Method(member, owner)
        if getter := getattr(member, "fget", None) or getattr(member, "func", None):
            self._reject_problems(node, getter, converted=converted)
            return fallback if known else instance_of(annotation_of(getter, "return"))
        for base in owner.__mro__[:-1]:
            if name in vars(base).get("__annotations__", {}):
                if self._expects_strings and "Problem" in str(base.__annotations__[name]) and not converted:
                    self._fault(node, "it contains problems, not strings")
                return instance_of(annotation_of(base, name))
            if (is_ours(base) or base.__module__.startswith("testinfra")) and (
                name in vars(base) or name in assigned_attributes(base)
            ):
                return fallback
        if owner.__name__ == "BaseRun" and ast.unparse(node).startswith("run_of("):  # Only a run on hosts called it.
            return self._attribute_of(node, resolve_name("requorum.hosts.recovery.run.Run"), name)
        if owner is _compat._Undoing:
            return self._attribute_of(node, resolve_name("requorum.hosts.diagnosis.rollback.HostRollbackPlan"), name)
        self._fault(node, f"{owner.__name__} has no attribute {name}")
        return UNKNOWN

    def _reject_problems(self, node: ast.AST, function: Any, *, converted: bool) -> None:
        if (
            self._expects_strings
            and not converted
            and "Problem" in str(getattr(function, "__annotations__", {}).get("return"))
        ):
            self._fault(node, "it returns problems, not strings")

    def _bind(self, target: ast.expr, value: Any) -> None:
        if isinstance(target, ast.Name):
            self._locals[target.id] = UNKNOWN if value is None else value
            return
        if isinstance(target, ast.Attribute):
            setattr(self._locals[ast.unparse(target.value)], target.attr, UNKNOWN if value is None else value)
            return
        if isinstance(value, Instance):
            value = [instance_of(one) for one in typing.get_args(value.type)]
        for index, element in enumerate(target.elts):
            self._bind(element, value[index] if value and index < len(value) else UNKNOWN)

    def _fault(self, node: ast.AST, message: str) -> None:
        self.faults.add(f"{self._path.name}:{node.lineno}: {ast.unparse(node)}: {message}")
