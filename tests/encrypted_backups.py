"""Encrypt backups without Requorum's writer, so that the reader is tested against the documented format."""

import importlib
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.parsing.backup_names import ENCRYPTED, MANIFEST
from requorum.offline.backups.file_types import ZSTD
from requorum.offline.backups.format import SavedFile, read_backup


def new_key(path: Path) -> str:
    """Write a key file like that of `age-keygen`, and return the public key."""
    identity = pytest.importorskip("pyrage").x25519.Identity.generate()
    path.write_text(f"# public key: {identity.to_public()}\n{identity}\n")
    return str(identity.to_public())


def compress(content: bytes) -> bytes:
    return bytes(importlib.import_module(ZSTD).compress(content))


def encrypt(content: bytes, recipient: str) -> bytes:
    age = pytest.importorskip("pyrage")
    kind = age.ssh if recipient.startswith("ssh-") else age.x25519
    return bytes(age.encrypt(content, [kind.Recipient.from_str(recipient)]))


def encrypt_backup(directory: Path, recipient: str) -> Path:
    """Encrypt a plain backup in place."""
    manifest, files = read_backup(directory).manifest, {}
    for name in manifest.files:
        stored = (directory / name).rename(directory / (name + ENCRYPTED))
        stored.write_bytes(encrypt(compress(stored.read_bytes()), recipient))
        files[stored.name] = SavedFile.of(stored)
    (directory / MANIFEST).write_text(
        replace(manifest, files=files, plain=manifest.files, recipients=(recipient,)).text()
    )
    return directory
