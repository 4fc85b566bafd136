"""Write a file from parts of other files on the host, so that their content is neither sent nor recorded."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from requorum.changes.base import LABELLED, Change, new_file, quote
from requorum.etcd.config.traced import Span, join


@dataclass(frozen=True)
class AssembleFile(Change):
    """Write a file atomically from byte ranges of other files and new text."""

    path: str
    parts: tuple[Span | str, ...]
    sha256: str
    """The checksum of the result. It differs if one of the other files has changed since it was read."""
    like: str
    """The file whose owner, mode and SELinux label the new one gets."""
    reader: str = ""
    """The user who reads the file. If there is no such user, it is the owner of `reader_of`."""
    reader_of: str = ""
    """If given, the new file's directory is closed to all but root and the reader."""

    @classmethod
    def of(
        cls, host: str, path: str, parts: Sequence[Span | str], texts: Mapping[str, str], **access: str
    ) -> AssembleFile:
        """Return the change for parts whose ranges count the characters of `texts`."""

        def in_bytes(span: Span) -> Span:
            text = texts[span.path]
            return Span(span.path, len(_bytes(text[: span.start])), len(_bytes(text[: span.end])))

        ranges = tuple(part if isinstance(part, str) else in_bytes(part) for part in parts)
        return cls(host, path, ranges, hashlib.sha256(_bytes(join(parts, texts))).hexdigest(), **access)

    @property
    def writes(self) -> str:
        return self.path

    def describe(self) -> str:
        sources = dict.fromkeys(part.path for part in self.parts if isinstance(part, Span))
        new = [line for part in self.parts if isinstance(part, str) for line in part.strip().splitlines()]
        heading = f"write {quote(self.path)}" + (f" from {', '.join(sources)}, with:" if sources else ":")
        return "\n".join([heading, *(f"+{line}" for line in new)])

    def test(self) -> str:
        return f'[ "$(sha256sum 2>/dev/null < {quote(self.path)})" = "{self.sha256}  -" ]'

    def act(self) -> str:
        printed = " && ".join(
            f"printf %s {quote(part)}"
            if isinstance(part, str)
            else f"head -c {part.end} {quote(part.path)} | tail -c +{part.start + 1}"
            for part in self.parts
        )
        # The original may be protected by its directory alone, so the copy must be as well.
        close = f"""chmod 700 "$folder" || return 1
reader={quote(self.reader)}
{{ [ -n "$reader" ] && chown "$reader" "$folder" 2>/dev/null; }} ||
  chown --reference={quote(self.reader_of)} "$folder" || return 1
"""
        return f"""path={quote(self.path)} like={quote(self.like)}
folder=$(dirname "$path")
mkdir -p "$folder" || return 1
{close if self.reader_of else ""}{new_file('"$path"')}
{{ {printed}; }} > "$new"
[ "$(sha256sum < "$new")" = "{self.sha256}  -" ] || {{ rm -f "$new"
  echo "$path was not written: a file of etcd's settings has changed since it was read, or /run is full" >&2; return 1; }}
chown --reference="$like" "$new" && chmod --reference="$like" "$new" &&
  {{ ! {{ {LABELLED}; }} || chcon --reference="$like" "$new"; }} && mv -fT "$new" "$path" || {{ rm -f "$new"; return 1; }}"""


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")
