"""Keep the start of a run short: import a subject only when it is used, and collect no garbage during imports."""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pkgutil import resolve_name


@contextmanager
def quick_imports() -> Iterator[None]:
    """Collect no garbage within the block, because what an import creates lives until the process exits."""
    was_collecting = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_collecting:
            gc.freeze()
            gc.enable()


def import_on_use(module: str, places: Mapping[str, str]) -> Callable[[str], object]:
    """Return a `__getattr__` for a module. `places` says where each name is, as `package.module` or `module:name`."""

    def resolve(name: str) -> object:
        if name not in places:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        return resolve_name(places[name])

    return resolve
