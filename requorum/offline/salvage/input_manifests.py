"""Compare the snapshot of a backup among the inputs with the manifest beside it."""

import os

from requorum.common.parsing.backup_names import MANIFEST, SNAPSHOT
from requorum.common.parsing.utf8 import printable
from requorum.offline.backups.database_file import hash_image
from requorum.offline.backups.file_types import BLOCK, CHECKSUM_BYTES
from requorum.offline.backups.format import (
    MAX_MANIFEST_BYTES,
    BackupError,
    DamagedManifestError,
    parse_manifest,
)
from requorum.offline.backups.plain_copy import reading
from requorum.offline.backups.snapshot_file import FileImage
from requorum.offline.salvage.input_files import File, refusal


def read_listed_hash(manifest: File) -> str:
    """Return the SHA-256 of a backup's snapshot; empty for the manifest of another program."""
    with reading(printable(str(manifest.place))), manifest.path.open("rb") as file:
        text = file.read(MAX_MANIFEST_BYTES).decode(errors="replace")
    try:
        return parse_manifest(text).contents[SNAPSHOT].sha256
    except DamagedManifestError as error:
        remedy = "To do without the manifest, name the snapshot file itself."
        raise refusal("snapshot-damaged", f"{manifest.place} {error}.", remedy) from None
    except BackupError:
        return ""


def require_listed_hash(file: File, expected: str) -> None:
    """Refuse a snapshot that differs from its manifest, unless its own checksum will show the damage to the caller."""
    with reading(printable(str(file.place))), file.path.open("rb") as stream:
        size = os.fstat(stream.fileno()).st_size
        sha256, is_intact = hash_image(FileImage(stream), max(0, size - CHECKSUM_BYTES), size)
    if sha256 == expected:
        return
    has_checksum = size % BLOCK == CHECKSUM_BYTES
    if has_checksum and not is_intact:
        return  # The caller finds this damage by itself.
    summary = f"{file.place} does not have the SHA-256 that {MANIFEST} lists."
    raise refusal(
        "snapshot-damaged", summary, "Use another backup. To read this snapshot anyway, name the file itself."
    )
