"""A collection in which procedures and platforms keep values that the engine does not know."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, TypeVar

T = TypeVar("T")


class ByType:
    """Holds at most one value of each type."""

    def __init__(self) -> None:
        self._values: dict[type, Any] = {}

    def __iter__(self) -> Iterator[object]:
        return iter(self._values.values())

    def get(self, kind: type[T]) -> T | None:
        return self._values.get(kind)

    def put(self, value: T) -> T:
        self._values[type(value)] = value
        return value
