"""Shorten the imports at the start of a run. Nothing here changes what the imported code does, or is needed for it."""

from __future__ import annotations

import dataclasses
import gc
import marshal
import os
import sys
import tempfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.util import MAGIC_NUMBER
from pathlib import Path
from typing import Any

from requorum import bundle

_MAX_ENTRIES = 10_000
"""The cache starts over at this size, about four times what one version of Requorum needs."""


@contextmanager
def quick_imports() -> Iterator[None]:
    """Make the imports within the block faster.

    What they create lives until exit, so garbage collection is suspended. paramiko imports `invoke`, and with it
    asyncio, only for its own ssh_config parser, which Requorum does not use.
    """
    was_collecting, hides_invoke = gc.isenabled(), "invoke" not in sys.modules
    gc.disable()
    if hides_invoke:
        sys.modules["invoke"] = None  # type: ignore[assignment]
    try:
        with _cached_dataclass_methods():
            yield
    finally:
        if hides_invoke:
            sys.modules.pop("invoke", None)
        if was_collecting:
            gc.freeze()
            gc.enable()


def cache_rewritten_tests() -> None:
    """Make pytest keep its rewritten modules in the user's cache, not next to sources that are installed."""
    from _pytest.assertion import rewrite

    directory = bundle.cache_directory() / "rewritten"
    with suppress(OSError):
        directory.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        directory.mkdir(mode=0o700, exist_ok=True)
        if _is_private(directory.parent.stat()) and _is_private(directory.stat()):
            rewrite.get_cache_dir = lambda file_path: directory.joinpath(*file_path.parts[1:-1])


def _is_private(status: os.stat_result) -> bool:
    return status.st_uid == os.geteuid() and not status.st_mode & 0o022


@contextmanager
def _cached_dataclass_methods() -> Iterator[None]:
    """Reuse the bytecode of the methods that `dataclasses` generates. Compiling them is a third of the start.

    The key is the generated source itself, so an entry cannot be out of date.
    """
    file = bundle.cache_directory() / f"dataclass-methods-{sys.implementation.cache_tag}-{MAGIC_NUMBER.hex()}"
    cache = _load(file)
    added: dict[str, bytes] = {}

    def cached_exec(source: Any, *namespaces: Any) -> None:
        if isinstance(source, str):
            if source not in cache:
                cache[source] = added[source] = marshal.dumps(compile(source, "<string>", "exec", dont_inherit=True))
            source = marshal.loads(cache[source])
        exec(source, *namespaces)

    vars(dataclasses)["exec"] = cached_exec
    try:
        yield
    finally:
        vars(dataclasses).pop("exec", None)
    if added:
        _save(file, cache if len(cache) <= _MAX_ENTRIES else added)


def _load(file: Path) -> dict[str, bytes]:
    """Return the cache, unless it is damaged or another user could have written it."""
    with suppress(OSError, EOFError, ValueError, TypeError), file.open("rb") as stream:
        status, checksum, data = os.fstat(stream.fileno()), stream.read(4), stream.read()
        if _is_private(status) and checksum == _checksum(data):
            return dict(marshal.loads(data))
    return {}


def _save(file: Path, cache: dict[str, bytes]) -> None:
    data = marshal.dumps(cache)
    with suppress(OSError):
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        descriptor, name = tempfile.mkstemp(dir=file.parent)
        try:
            with open(descriptor, "wb") as stream:
                stream.write(_checksum(data) + data)
            os.replace(name, file)
        finally:
            Path(name).unlink(missing_ok=True)


def _checksum(data: bytes) -> bytes:
    return zlib.crc32(data).to_bytes(4, "big")
