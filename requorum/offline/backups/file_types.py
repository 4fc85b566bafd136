"""Recognize databases, compressed files and archives by their first bytes.

This is for the user's files. The format of a file that Requorum wrote follows from its manifest or its name.
"""

DATABASE = "bbolt"
FORMATS = (
    ("zip", 0, b"PK\x03\x04"),
    ("gzip", 0, b"\x1f\x8b"),
    ("xz", 0, b"\xfd7zXZ\0"),
    ("bzip2", 0, b"BZh"),
    ("zstd", 0, bytes.fromhex("28b52ffd")),
    ("zstd", 0, bytes.fromhex("502a4d18")),  # pzstd begins with a skippable frame
    ("tar", 257, b"ustar"),
    (DATABASE, 16, bytes.fromhex("edda0ced")),
)
"""Each format, with the offset and the value of its magic number. The first match counts.

A compressor copies the bytes that it cannot shrink, so its output can have the magic number of its content, even at the
same offset. Each format therefore comes before those that it may contain.
"""
MAGIC_BYTES = max(at + len(magic) for _, at, magic in FORMATS)
ZSTD = "compression.zstd"
DECOMPRESSORS = {"gzip": "gzip", "xz": "lzma", "bzip2": "bz2", "zstd": ZSTD}
"""The module for each format. It is imported only when needed, because Python can be built without it."""
CHECKSUM_BYTES, BLOCK = 32, 512
"""A database is a whole number of blocks. `snapshot save` appends a checksum."""


def format_of(head: bytes) -> str:
    """Return the format of a file that begins with these bytes; empty if it cannot contain a snapshot."""
    return next((name for name, at, magic in FORMATS if head.startswith(magic, at)), "")
