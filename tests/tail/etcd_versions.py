"""Download etcd 3.3 to 3.5 from three Debian releases into the user's cache. apt verifies them with Debian's keys."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.tail.tail_cluster import Etcd

SUITES = ("bullseye", "bookworm", "trixie")
MIRROR = "http://deb.debian.org/debian"
KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")


class EtcdUnavailableError(Exception):
    """This etcd version is not available on this machine. The message says why."""


def cache() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "requorum/etcd"


def get(suite: str) -> Etcd:
    """Return the etcd of a Debian release, downloading it on first use. Raises EtcdUnavailableError."""
    folder = cache() / suite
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
        root = Path(tmp)
        for name in ("lists/partial", "cache/archives/partial", "debs", "made"):
            (root / name).mkdir(parents=True)
        (root / "status").touch()
        (root / "sources.list").write_text(f"deb [signed-by={KEYRING}] {MIRROR} {suite} main\n")
        options = {
            "Dir::State": tmp, "Dir::State::lists": f"{tmp}/lists", "Dir::State::status": f"{tmp}/status",
            "Dir::Cache": f"{tmp}/cache", "Dir::Etc::sourcelist": f"{tmp}/sources.list",
            "Dir::Etc::sourceparts": "/dev/null", "APT::Sandbox::User": "root", "Acquire::Languages": "none",
        }  # fmt: skip
        apt = ["apt-get", "-q", *(word for name, value in options.items() for word in ("-o", f"{name}={value}"))]
        _run([*apt, "update"], root)
        _run([*apt, "download", "etcd-server", "etcd-client"], root / "debs")
        for deb in sorted((root / "debs").glob("*.deb")):
            _run(["dpkg-deb", "-x", str(deb), str(root / "unpacked")], root)
        for name in ("etcd", "etcdctl"):
            path = root / "unpacked/usr/bin" / name
            if not path.is_file():
                raise EtcdUnavailableError(f"Debian's packages of {suite} have no /usr/bin/{name}")
            shutil.copy(path, root / "made" / name)
        shutil.rmtree(folder, ignore_errors=True)
        os.rename(root / "made", folder)


def _run(words: list[str], folder: Path) -> None:
    try:
        subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=300, check=True)
    except subprocess.CalledProcessError as error:
        raise EtcdUnavailableError(
            f"`{' '.join(words[:2])} … {words[-1]}`: {(error.stderr or error.stdout).strip()[-300:]}"
        ) from None
    except (OSError, subprocess.TimeoutExpired) as error:
        raise EtcdUnavailableError(f"`{words[0]} … {words[-1]}`: {error}") from None
