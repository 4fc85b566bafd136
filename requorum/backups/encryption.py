"""Compress a file with zstd and encrypt it with age.

That runs in a process of its own, so that it does not compete with the snapshot's verification for the interpreter lock.
"""

from __future__ import annotations

import errno
import importlib
import re
import subprocess
import sys
from collections.abc import Generator, Sequence
from io import BytesIO
from pathlib import Path
from typing import IO, Any

from requorum.backups.decryption import ZSTD, IdentityError, import_age

BLOCK = 1 << 20
_PIPE_BYTES = BLOCK if sys.platform == "linux" else -1


def parse_recipients(texts: Sequence[str]) -> tuple[str, ...]:
    """Return the distinct public keys, without SSH's comments. Raises IdentityError, which quotes no key."""
    keys = [" ".join(text.split()[:2]) for text in texts]
    for number, key in enumerate(keys, 1):
        try:
            _recipient(key)
        except import_age().RecipientError:
            which = f"recipient {number} of {len(keys)}" if len(keys) > 1 else "the recipient"
            if re.fullmatch(r"age1[a-z][a-z0-9+._-]{0,30}1[a-z0-9]{50,}", key):
                advice = "Use a key that `age-keygen` makes without `-pq`, or an Ed25519 or RSA key of SSH."
                raise IdentityError(f"{which} is a post-quantum key or needs an age plugin", advice) from None
            advice = (
                "Give the public key itself, not a file or a private key. It begins with `age1`, `ssh-ed25519` or "
                "`ssh-rsa`. This prints it:\n  age-keygen -y KEY_FILE"
            )
            raise IdentityError(f"{which} is not a public key of age or SSH", advice) from None
    return tuple(dict.fromkeys(keys))


def _recipient(key: str) -> Any:
    age = import_age()
    return (age.ssh if key.startswith("ssh-") else age.x25519).Recipient.from_str(key)


def encrypted_blocks(path: Path, recipients: Sequence[str]) -> Generator[bytes, None, None]:
    """Yield the compressed and encrypted content of a file. Raises OSError."""
    program = f"import sys; sys.path[:] = {sys.path!r}; from {__name__} import main; main()"
    with (
        path.open("rb") as file,
        subprocess.Popen(
            [sys.executable, "-c", program, *recipients],
            stdin=file,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            pipesize=_PIPE_BYTES,
            start_new_session=True,
        ) as process,
    ):
        try:
            while process.stdout and (block := process.stdout.read(BLOCK)):
                yield block
            errors = process.communicate()[1].decode(errors="replace").strip()
        finally:
            process.kill()
    if process.returncode != 0:
        reason = errors.rpartition("\n")[2] or f"exit code {process.returncode}"
        raise OSError(errno.EIO, f"the encryption of {path.name} failed ({reason})")


class _Compressed:
    """A stream that compresses another while it is read."""

    def __init__(self, source: IO[bytes]) -> None:
        self._source, self._ready = source, BytesIO()
        self._compressor = importlib.import_module(ZSTD).ZstdCompressor()
        self.is_complete = False

    def read(self, size: int) -> bytes:
        while not (data := self._ready.read(size)) and not self.is_complete:
            block = self._source.read(BLOCK)
            self._ready = BytesIO(self._compressor.compress(block) if block else self._compressor.flush())
            self.is_complete = not block
        return data


def main() -> None:
    """Encrypt standard input to standard output, for the recipients in the arguments."""
    source = _Compressed(sys.stdin.buffer)
    with open(sys.stdout.fileno(), "wb", buffering=BLOCK, closefd=False) as output:
        import_age().encrypt_io(source, output, [_recipient(key) for key in sys.argv[1:]])
    if not source.is_complete:
        sys.exit("the file was not read to its end")
