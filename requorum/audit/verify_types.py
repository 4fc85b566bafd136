"""Check that a record read from a journal has the field types that its class declares."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable
from datetime import datetime
from functools import cache
from types import UnionType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

_Check = Callable[[Any], bool]
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")
_LARGEST = 10**18
"""No count or duration is larger. The comparison also excludes infinity and NaN."""


def check_types(record: object, at: str) -> None:
    """Raise ValueError unless `at` is a UTC time and every field of the record has its declared type."""
    if not _TIME.fullmatch(at):
        raise ValueError("the record's time is not a UTC time")
    datetime.fromisoformat(at[:19])
    kind: type = type(record)
    for name, check in _field_checks(kind):
        if not check(getattr(record, name)):
            raise ValueError(f"the record's field {name!r} has an invalid value")


@cache
def _field_checks(kind: type) -> list[tuple[str, _Check]]:
    hints = get_type_hints(kind)
    return [(field.name, _check_for(hints[field.name])) for field in dataclasses.fields(kind)]


def _check_for(hint: Any) -> _Check:
    origin, arguments = get_origin(hint), get_args(hint)
    if origin is Literal:
        return lambda value: value in arguments
    checks = [_check_for(argument) for argument in arguments if argument is not ...]
    if origin in (Union, UnionType):
        return lambda value: any(check(value) for check in checks)
    if origin is tuple and arguments[-1] is ...:
        return lambda value: isinstance(value, tuple) and all(map(checks[0], value))
    if origin is tuple:
        return lambda value: (
            isinstance(value, tuple)
            and len(value) == len(checks)
            and all(check(item) for check, item in zip(checks, value, strict=True))
        )
    if hint in (int, float):
        return lambda value: type(value) in (int, hint) and abs(value) < _LARGEST
    if isinstance(hint, type) and dataclasses.is_dataclass(hint):
        fields = _field_checks(hint)
        return lambda value: isinstance(value, hint) and all(check(getattr(value, name)) for name, check in fields)
    return lambda value: isinstance(value, origin or hint)
