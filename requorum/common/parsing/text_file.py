"""Decode a text file that a user has written or saved."""

import re

from yaml.reader import Reader, ReaderError

from requorum.common.parsing.words import line_at


class NotTextError(ValueError):
    """A file is not text that can be read. The message quotes none of it, because it may be a secret."""

    def __init__(self, line: int, fault: str, fix: str) -> None:
        super().__init__(f"line {line} has {fault}; {fix}")
        self.line = line
        self.fault = fault
        self.fix = fix


class _Reader(Reader):
    def check_printable(self, data: str) -> None:
        """Name the line of a control character. PyYAML's own error has only its offset."""
        if match := self.NON_PRINTABLE.search(data):
            line = line_at(data, match.start())
            if match[0] == "\0":
                raise NotTextError(line, "binary data", "if this is the right file, save it as UTF-8")
            raise NotTextError(line, "a control character", "remove it (`cat -A` shows it)")


def decode_text(data: bytes) -> str:
    """Return the text with line feeds as line ends. PyYAML reads UTF-8, and UTF-16 that has a byte order mark.

    Raises NotTextError for any other content.
    """
    try:
        text: str = _Reader(data).buffer
    except ReaderError as error:
        line = data.count(b"\n", 0, error.position) + 1
        raise NotTextError(line, f"a byte that is not {error.encoding.upper()}", "save the file as UTF-8") from None
    # The reader keeps the byte order mark, and marks the end with a null character.
    return re.sub(r"\r\n?", "\n", text.removeprefix("\ufeff").removesuffix("\0"))
