"""Journal what a step prints. pytest's capture would not do: `-s` turns it off, and it cannot tell threads apart."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from io import StringIO
from typing import TextIO

from requorum.audit.journal.file import JournalError
from requorum.audit.journal.records import Printed
from requorum.common.text import shorten
from requorum.plugin.site.errors import redact_site_text
from requorum.plugin.steps.step import StepContext, current_step


class _CopiedStream:
    """Writes to a stream, and keeps a copy for the step that writes."""

    def __init__(self, stream: TextIO, name: str) -> None:
        self._stream = stream
        self._name = name

    def write(self, text: str) -> int:
        with suppress(RuntimeError):  # No step is running.
            current_step().printed.setdefault(self._name, StringIO()).write(text)
        return self._stream.write(text)

    def flush(self) -> None:
        self._stream.flush()

    def __getattr__(self, name: str) -> object:
        return getattr(self._stream, name)


@contextmanager
def copying_prints() -> Iterator[None]:
    """Keep what each step prints within the block. The streams belong to the process, so enter it in the main thread."""
    with redirect_stdout(_CopiedStream(sys.stdout, "stdout")), redirect_stderr(_CopiedStream(sys.stderr, "stderr")):
        yield


def record_prints(context: StepContext) -> None:
    """Journal what a step has printed. It is redacted before it is shortened, which could cut a secret in two."""
    for stream, copy in context.printed.items():
        head, omitted, tail = shorten(redact_site_text(copy.getvalue()))
        gap = f"\n[{omitted:,} characters not recorded]\n" if omitted else ""
        with suppress(JournalError):  # It must not replace the step's own result.
            context.run.journal.add(Printed(context.id, context.host, stream, head + gap + tail))
