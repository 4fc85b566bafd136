"""Recognize databases, compressed files and archives by their first bytes."""

DATABASE = "bbolt"
FORMATS = (
    (DATABASE, 16, bytes.fromhex("edda0ced")),
    ("zip", 0, b"PK\x03\x04"),
    ("gzip", 0, b"\x1f\x8b"),
    ("xz", 0, b"\xfd7zXZ\0"),
    ("bzip2", 0, b"BZh"),
    ("zstd", 0, bytes.fromhex("28b52ffd")),
    ("zstd", 0, bytes.fromhex("502a4d18")),  # pzstd begins with a skippable frame
    ("tar", 257, b"ustar"),
)
"""Each format, with the offset and the value of its magic number."""
MAGIC_BYTES = max(at + len(magic) for _, at, magic in FORMATS)
ZSTD = "compression.zstd"
DECOMPRESSORS = {"gzip": "gzip", "xz": "lzma", "bzip2": "bz2", "zstd": ZSTD}
"""The module for each format. It is imported only when needed, because Python can be built without it."""
CHECKSUM_BYTES, BLOCK = 32, 512
"""A database is a whole number of blocks. `snapshot save` appends a checksum."""


def format_of(head: bytes) -> str:
    """Return the format of a file that begins with these bytes; empty if it cannot contain a snapshot."""
    return next((name for name, at, magic in FORMATS if head.startswith(magic, at)), "")
