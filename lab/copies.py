"""Copy what a host has on disk. The host must be off or frozen."""

import shutil
from pathlib import Path

from lab.shell import run
from lab.spec import Host
from lab.state import Record


def save_host(record: Record, host: Host, saved: Path) -> None:
    """Copy a host's disk into the directory of a saved state."""
    _layer(record.upper(host), saved / host.short)
    if host in record.kubelets:
        image_store(record.image_store(host), saved / f"{host.short}.containerd")


def restore_host(record: Record, host: Host, saved: Path) -> None:
    """Replace a host's disk with its copy in the directory of a saved state."""
    _layer(saved / host.short, record.upper(host))
    if host in record.kubelets:
        image_store(saved / f"{host.short}.containerd", record.image_store(host))


def linked(source: Path, target: Path) -> None:
    """Replace `target` with a tree of hard links to the files of `source`."""
    _remove(target)
    target.parent.mkdir(parents=True, exist_ok=True)
    run(["cp", "--archive", "--link", str(source), str(target)], timeout=120)


def image_store(source: Path, target: Path) -> None:
    """Copy containerd's directory. Only its databases change in place, so the image layers are shared by hard links."""
    linked(source, target)
    for database in source.glob("*/*.db"):
        copy = target / database.relative_to(source)
        copy.unlink()
        shutil.copy2(database, copy)


def _layer(source: Path, target: Path) -> None:
    """Copy a layer with all its overlayfs metadata: owners, whiteouts and extended attributes.

    The copy is sparse, because most of a layer is zeros in etcd's preallocated WAL segments.
    """
    _remove(target)
    run(["cp", "--archive", "--reflink=auto", "--sparse=always", str(source), str(target)], timeout=120)


def _remove(directory: Path) -> None:
    if directory.exists():
        shutil.rmtree(directory)
