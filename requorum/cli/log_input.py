"""Read a log in blocks, whether it is compressed or not. Formats are recognized by content, so a pipe works too."""

import importlib
import io
from collections.abc import Iterator
from typing import IO

from requorum.common.files import Rewound
from requorum.offline.backups.file_types import DATABASE, DECOMPRESSORS, MAGIC_BYTES, format_of

_BLOCK_BYTES = 1 << 18
_JOURNAL_MAGIC = b"LPKSHHRH"


class LogError(Exception):
    """A stream is no readable log. The message is the reason, without a full stop."""


def read_blocks(stream: IO[bytes]) -> Iterator[bytes]:
    """Yield the text of a log. Raises LogError and OSError."""
    head = stream.read(MAGIC_BYTES)
    if len(head) < MAGIC_BYTES:
        stream = io.BytesIO()  # A terminal reports the end only once.
    whole = io.BufferedReader(Rewound(head, stream))
    kind = format_of(head)
    if kind not in DECOMPRESSORS:
        yield from _read_text(whole)
        return
    try:
        module = importlib.import_module(DECOMPRESSORS[kind])
    except ImportError:
        raise LogError(f"this Python lacks {kind}. Decompress the log first") from None
    try:
        with module.open(whole) as text:
            yield from _read_text(text)
    except LogError:
        raise
    except Exception as error:  # The decompressors' errors have no other base in common.
        raise LogError(f"its {kind} data is damaged or incomplete. Pipe it through `{kind} -dc`") from error


def _read_text(stream: IO[bytes]) -> Iterator[bytes]:
    block = stream.read(_BLOCK_BYTES)
    kind = format_of(block)
    if kind == DATABASE:
        raise LogError("it is a database, and not a log. Give it to `requorum inspect`")
    if kind:
        raise LogError(f"it is a {kind} archive. Extract the logs, and give those")
    if block.startswith(_JOURNAL_MAGIC):
        raise LogError("it is a binary journal. Give the output of `journalctl --file` instead")
    while block:
        yield block
        block = stream.read(_BLOCK_BYTES)
