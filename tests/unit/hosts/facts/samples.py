"""Access to the data directories that `record_samples.py` recorded, and to what etcd reported about them."""

import base64
import json
import lzma
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path
from typing import Any

RECORDED = Path(__file__).parent / "recorded"
VERSIONS = ("3.2.32", "3.3.25", "3.4.23", "3.5.16")
SEGMENTS = RECORDED / "3.4.23-segments"


def unpack(path: Path) -> bytes:
    content, size = _unpack_without_padding(path)
    return content.ljust(size, b"\0")


@cache
def _unpack_without_padding(path: Path) -> tuple[bytes, int]:
    """A WAL segment takes long to unpack. It has 64 MB, but nearly all of that is zeros, which need not be kept."""
    content = lzma.decompress(path.read_bytes())
    return content.rstrip(b"\0"), len(content)


def segments(folder: Path) -> list[tuple[str, bytes]]:
    return [(path.name.removesuffix(".xz"), unpack(path)) for path in sorted(folder.glob("*.wal.xz"))]


@dataclass(frozen=True)
class Sample:
    """The recorded cluster of one etcd version."""

    version: str

    @cached_property
    def said(self) -> Any:
        return json.loads((RECORDED / self.version / "said.json").read_text())

    def segments(self, member: str) -> list[tuple[str, bytes]]:
        return segments(RECORDED / self.version / member)

    def db(self, member: str) -> bytes:
        return unpack(RECORDED / self.version / member / "db.xz")

    def snapshot(self) -> bytes:
        return unpack(RECORDED / self.version / "snapshot.db.xz")

    def keys(self) -> dict[int, dict[bytes, int]]:
        return {
            int(revision): {base64.b64decode(key): changed for key, changed in keys.items()}
            for revision, keys in self.said["keys"].items()
        }
