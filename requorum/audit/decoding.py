"""Turn parsed JSON into the dataclasses that describe a stored format, and check it against their annotations."""

from collections.abc import Mapping
from dataclasses import MISSING, fields, is_dataclass
from functools import cache
from types import UnionType
from typing import Any, Literal, TypeVar, Union, cast, get_args, get_origin, get_type_hints

Value = TypeVar("Value")

_LARGEST = 2**64
"""No ID of etcd, count or duration is as large. The comparison also excludes infinity and NaN."""


class FieldError(ValueError):
    """A field is missing or has the wrong type. `where` is its path, such as ``changes[1].host``."""

    def __init__(self, where: str) -> None:
        self.where = where.lstrip(".")
        super().__init__(f"`{self.where}` is missing or has the wrong type")


def decode(kind: type[Value], data: object, *, strict: bool = True) -> Value:
    """Return the data as a dataclass. Unknown keys are ignored. Raises FieldError.

    Without `strict`, a value of the wrong type is kept as it is.
    """
    return cast("Value", _decode(kind, data, "", strict))


@cache
def _fields(kind: Any) -> list[tuple[str, Any, bool]]:
    """Return the name and type of each field, and whether it is required."""
    hints = get_type_hints(kind)
    return [
        (field.name, hints[field.name], field.default is MISSING is field.default_factory) for field in fields(kind)
    ]


def _decode_fields(kind: Any, stored: dict[str, Any], where: str, strict: bool) -> Any:
    values = {}
    for name, hint, is_required in _fields(kind):
        value = stored.get(name, MISSING)
        if hint is str and type(value) is str:  # Most fields are text, and a journal has thousands.
            values[name] = value
        elif is_required or value is not MISSING:
            values[name] = _decode(hint, value, f"{where}.{name}", strict)
    return kind(**values)


def _decode(kind: Any, value: Any, where: str, strict: bool) -> Any:
    if type(value) is kind or (kind is float and type(value) is int):
        if strict and kind in (int, float) and not abs(value) < _LARGEST:
            raise FieldError(where)
        return value
    origin = get_origin(kind)
    arguments = get_args(kind)
    if origin in (Union, UnionType):  # the only unions are of the form `X | None`
        return None if value is None else _decode(arguments[0], value, where, strict)
    if origin in (list, tuple) and isinstance(value, list):
        has_any_length = origin is list or arguments[-1] is ...
        kinds = arguments[:1] * len(value) if has_any_length else arguments
        if len(kinds) == len(value):
            return origin(_decode(kinds[at], item, f"{where}[{at}]", strict) for at, item in enumerate(value))
    if origin in (dict, Mapping) and isinstance(value, dict):
        return {key: _decode(arguments[1], item, f"{where}.{key}", strict) for key, item in value.items()}
    if isinstance(kind, type) and is_dataclass(kind) and isinstance(value, dict):
        return _decode_fields(kind, value, where, strict)
    is_valid_literal = origin is Literal and value in arguments
    if value is MISSING or (strict and not is_valid_literal):
        raise FieldError(where)
    return value
