"""Download etcd 3.3 to 3.5 from three Debian releases into the user's cache. apt verifies them with Debian's keys."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from lab import LabError, binaries, state
from tests.real_etcd.tail_cluster import Etcd

SUITES = ("bullseye", "bookworm", "trixie")


class EtcdUnavailableError(Exception):
    """This etcd version is not available on this machine. The message says why."""


def cache() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "requorum/etcd"


def get(suite: str) -> Etcd:
    """Return the etcd of a Debian release, downloading it on first use. Raises EtcdUnavailableError."""
    folder = cache() / suite
    with state.locked(folder.with_suffix(".lock"), f"the etcd of {suite}"):
        if not (folder / "etcd").exists():
            _fetch(suite, folder)
    etcd = Etcd(folder)
    try:
        _ = etcd.version
    except (OSError, subprocess.CalledProcessError, IndexError) as error:
        raise EtcdUnavailableError(f"{folder}/etcd does not run: {error}") from None
    return etcd


def _fetch(suite: str, folder: Path) -> None:
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as tmp:
        made = Path(tmp) / "made"
        made.mkdir()
        try:
            unpacked = binaries.unpack_debian(suite, Path(tmp))
        except LabError as error:
            raise EtcdUnavailableError(str(error)) from None
        for name in ("etcd", "etcdctl"):
            if not (unpacked / name).is_file():
                raise EtcdUnavailableError(f"Debian's packages of {suite} have no /usr/bin/{name}")
            shutil.copy(unpacked / name, made / name)
        shutil.rmtree(folder, ignore_errors=True)
        os.rename(made, folder)
