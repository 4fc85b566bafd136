"""Make Debian hosts behave as RHEL 7 does: real old OpenSSL and sed, and strict fakes of systemd 219's commands.

The programs are in /usr/local/bin, so a login finds them first. The lab's own commands still use Debian's.
"""

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from lab import binaries, standins, state
from lab.docker import File
from lab.errors import LabError

PACKAGES = ("openssl=1.0.2k", "sed=4.2.2")
FAKES = ("systemctl", "journalctl", "sync")
PROPERTIES = "systemd-219-properties.txt"
"""The file that lists the properties of services and mounts in systemd 219."""
OPENSSL_CONFIG = "libexec/openssl.cnf"

_FETCHED = {
    "bin/sed": "bin/sed",
    "libexec/openssl": "bin/openssl",
    "lib/libssl.so.1.0.0": "lib/libssl.so.1.0.0",
    "lib/libcrypto.so.1.0.0": "lib/libcrypto.so.1.0.0",
    OPENSSL_CONFIG: "ssl/openssl.cnf",
}
"""The files that are kept, and their paths in conda-forge's packages."""

# The program looks for its configuration where it was first unpacked.
_OPENSSL = """#!/bin/sh
export OPENSSL_CONF="${OPENSSL_CONF-${0%/*}/../libexec/openssl.cnf}"
exec "${0%/*}/../libexec/openssl" "$@"
"""


def programs() -> Path:
    """Return the directory whose `bin` has OpenSSL and sed, after fetching them if necessary. Raises LabError."""
    target = state.base() / "programs" / "-".join(PACKAGES).replace("=", "-")
    with state.locked(state.base() / "programs.lock", "the fetched programs"):
        if target.is_dir():
            return target
        if shutil.which("micromamba") is None:
            raise LabError("RHEL 7's OpenSSL and sed come from conda-forge, and micromamba is not installed here")
        target.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".fetch-", dir=target.parent) as work:
            unpacked, kept = binaries.unpack_conda_forge(list(PACKAGES), Path(work)).parent, Path(work, "kept")
            for path, source in _FETCHED.items():
                (kept / path).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(unpacked / source, kept / path)
            (kept / "bin/openssl").write_text(_OPENSSL, encoding="utf-8")
            (kept / "bin/openssl").chmod(0o755)
            kept.rename(target)
    return target


def files() -> Iterator[File]:
    """Yield the files that such a host has in addition to Debian's."""
    fetched = programs()
    for path in (*_FETCHED, "bin/openssl"):
        yield File(f"usr/local/{path}", (fetched / path).read_bytes(), 0o755)
    for name in FAKES:
        yield File(f"usr/local/bin/{name}", standins.text(f"rhel7/{name}"), 0o755)
    for name in (PROPERTIES, "options.sh"):
        yield File(f"usr/local/bin/{name}", standins.text(f"rhel7/{name}"), 0o644)
