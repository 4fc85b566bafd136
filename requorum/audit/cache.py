"""The compiled templates in the user's cache. Nothing there is needed for a run."""

from __future__ import annotations

import os
from contextlib import suppress

import jinja2
from jinja2.bccache import Bucket

from requorum import __version__
from requorum.bundle import cache_directory


class TemplateCache(jinja2.FileSystemBytecodeCache):
    """Saves compiling the templates, which is half the time of a report. A cache that fails is ignored."""

    def __init__(self) -> None:
        super().__init__(str(cache_directory() / f"templates-{__version__}-{jinja2.__version__}"))

    def load_bytecode(self, bucket: Bucket) -> None:
        """Load a template if it was compiled from the same source."""
        try:
            super().load_bytecode(bucket)
        except Exception:  # noqa: BLE001 (a damaged pickle can raise anything)
            bucket.reset()

    def dump_bytecode(self, bucket: Bucket) -> None:
        """Save a template, if the directory is writable."""
        with suppress(OSError):
            os.makedirs(self.directory, mode=0o700, exist_ok=True)
            super().dump_bytecode(bucket)
