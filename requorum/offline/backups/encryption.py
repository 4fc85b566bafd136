"""Encrypt and decrypt files with age and zstd, in bounded memory. No error quotes the content of a key file.

Encryption runs in a process of its own, so that it does not compete with the snapshot's verification for the interpreter lock.
"""

import errno
import importlib
import os
import re
import stat
import subprocess
import sys
import threading
from collections.abc import Callable, Generator, Sequence
from io import BytesIO
from pathlib import Path
from types import ModuleType
from typing import IO, Any

from requorum.common.parsing.text_file import NotTextError, decode_text
from requorum.common.shell import sh
from requorum.offline.backups.file_types import ZSTD

BLOCK = 1 << 20
_PIPE_BYTES = BLOCK if sys.platform == "linux" else -1
MAX_KEY_FILE_BYTES = 1 << 20
_UNSUPPORTED = {
    "AGE-PLUGIN-": "needs an age plugin, which Requorum does not run",
    "AGE-SECRET-KEY-PQ-": "has a post-quantum key, which Requorum cannot use",
}
_piped: dict[tuple[int, int], bytes] = {}
"""What each pipe has delivered, by its device and inode."""
_reading = threading.Lock()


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


def encrypted_blocks(path: Path, recipients: Sequence[str]) -> Generator[bytes]:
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


class IdentityError(Exception):
    """There is no usable key. The message is a clause, and `advice` is empty if the remedy is to name another key."""

    def __init__(self, reason: str, advice: str = "") -> None:
        super().__init__(reason)
        self.advice = advice


class DamagedError(Exception):
    """An encrypted stream is truncated or was altered. The message is a clause."""


def import_age() -> ModuleType:
    """Return pyrage. Raises IdentityError if it or zstd is missing."""
    try:
        importlib.import_module(ZSTD)
    except ImportError:
        raise IdentityError(f"this Python lacks the module {ZSTD}", "Use a Python that has it.") from None
    try:
        return importlib.import_module("pyrage")
    except ImportError:
        advice = sh(t"Install it:\n  {sys.executable} -m pip install pyrage")
        raise IdentityError("pyrage (the extra `requorum[age]`) is not installed", advice) from None


def load_identities(paths: Sequence[Path]) -> list[Any]:
    """Return the private keys in files from `age-keygen` or `ssh-keygen`. Raises IdentityError.

    A key of an unsupported kind is returned as the error that `decrypt` raises if no other key fits.
    """
    if not paths:
        raise IdentityError("no `--identity` was given")
    return [identity for path in paths for identity in _load(import_age(), path)]


def _read(path: Path) -> bytes:
    """Return a key file's content. That of a pipe is remembered, because it can be read only once. Raises OSError."""
    name = os.path.expanduser(path)  # no shell expands `--identity=~/key`
    status = os.stat(name)
    known = {} if stat.S_ISREG(status.st_mode) else _piped
    with _reading:
        if (key := (status.st_dev, status.st_ino)) not in known:
            with open(name, "rb") as file:
                known[key] = file.read(MAX_KEY_FILE_BYTES + 1)
        return known[key]


def _load(age: ModuleType, path: Path) -> list[Any]:
    try:
        content = _read(path)
    except OSError as error:
        raise IdentityError(f"the key file {path} cannot be read: {error.strerror}") from None
    if len(content) > MAX_KEY_FILE_BYTES:
        raise IdentityError(f"{path} is too large to be a key file")
    if content.lstrip().startswith((b"age-encryption.org/", b"-----BEGIN AGE")):
        raise IdentityError(f"{path} has a passphrase", "Decrypt the key with `age -d`, and name that copy.")
    try:
        text = decode_text(content).strip()
    except NotTextError as error:
        raise IdentityError(f"the key file {path} cannot be read: {error}") from None
    if text.startswith("-----BEGIN"):
        try:
            return [age.ssh.Identity.from_buffer(f"{text}\n".encode())]
        except age.IdentityError:
            advice = "Name another key, or remove the passphrase from a copy with `ssh-keygen -p -f COPY`."
            raise IdentityError(f"{path} has a passphrase, or is no Ed25519 or RSA key of SSH", advice) from None
    identities: list[Any] = []
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        try:
            if why := next((why for prefix, why in _UNSUPPORTED.items() if line.upper().startswith(prefix)), ""):
                advice = "Decrypt the file with `age -d`, and give the result to `--restore`."
                identities.append(IdentityError(f"{path} {why}", advice))
            elif line and not line.startswith("#"):
                identities.append(age.x25519.Identity.from_str(line))
        except age.IdentityError:
            raise IdentityError(f"line {number} of {path} is not a private key") from None
    if not identities:
        raise IdentityError(f"{path} contains no key")
    return identities


def decrypt(
    source: IO[bytes], write: Callable[[bytes], object], identities: Sequence[Any], *, is_compressed: bool
) -> None:
    """Pass a stream's plain content to `write`. With `is_compressed`, the content is also decompressed with zstd.

    Raises IdentityError, DamagedError, and whatever `source` and `write` raise.
    """
    age = import_age()
    streams = _Streams(source, write, is_compressed=is_compressed)
    unsupported = [identity for identity in identities if isinstance(identity, IdentityError)]
    try:
        age.decrypt_io(streams, streams, [identity for identity in identities if identity not in unsupported])
    except (age.DecryptError, OSError) as error:
        if streams.error is None and "No matching keys" in str(error):
            raise (unsupported[0] if unsupported else IdentityError("none of the given keys decrypts it")) from None
        streams.error = streams.error or DamagedError("it cannot be decrypted, because it is truncated or was altered")
    streams.finish()


class _Streams:
    """The reader and writer that pyrage calls. It keeps their first exception, which pyrage would replace or drop."""

    def __init__(self, source: IO[bytes], write: Callable[[bytes], object], *, is_compressed: bool) -> None:
        self._source, self._write = source, write
        self._zstd = importlib.import_module(ZSTD)
        self._frame = self._zstd.ZstdDecompressor()
        self._is_compressed = is_compressed
        self.error: BaseException | None = None

    def read(self, size: int) -> bytes:
        try:
            return b"" if self.error else self._source.read(size)
        except BaseException as error:  # noqa: BLE001  # `finish` raises it
            self.error = error
            return b""

    def write(self, data: bytes) -> int:
        try:
            if self.error is None:
                (self._decompress if self._is_compressed else self._write)(data)
        except self._zstd.ZstdError:
            self.error = DamagedError("its content cannot be decompressed")
        except BaseException as error:  # noqa: BLE001  # `finish` raises it
            self.error = error
        return len(data)

    def flush(self) -> None:
        """Do nothing, since nothing is buffered here."""

    def finish(self) -> None:
        if self.error:
            raise self.error
        if self._is_compressed and not self._frame.eof:
            raise DamagedError("its compressed content is truncated")

    def _decompress(self, data: bytes) -> None:
        while data or not (self._frame.needs_input or self._frame.eof):
            if self._frame.eof:
                self._frame = self._zstd.ZstdDecompressor()
            self._write(self._frame.decompress(data, BLOCK))
            data = self._frame.unused_data
