"""Container images for the lab: directory trees on the shared root file system, hard-linked to its files.

An image is the root directory that a container sees. `etcd` imitates rhel7/etcd: /bin/sh is bash, as on RHEL, and it
has etcd and etcdctl even if the host does not. `control-plane` imitates OpenShift's image and has Python for the fakes.
A host adds files to an image by writing them to the same path in its own layer.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from lab.shell import run

PLACE = "var/lib/openshift-images"
"""The directory of the images on a host."""

REFERENCES = {
    "etcd": ("registry.redhat.io/rhel7/etcd", "registry.access.redhat.com/rhel7/etcd"),
    "control-plane": ("docker.io/openshift/origin-control-plane", "docker.io/openshift/origin-pod"),
}
"""The repositories, without a tag, under which each image is found."""

FIRST_IN_PATH = f"{PLACE}/etcd/usr/local/bin"
"""A host directory whose programs take precedence over those of the `etcd` image."""

ETCDCTL = "usr/bin/etcdctl"
"""The real etcdctl in the `etcd` image. A fake of etcdctl 3.2 in /usr/local/bin precedes it in PATH."""

RECIPE = 2
"""Increment this when the code below changes what it builds."""

_LINKED = ("bin", "sbin", "lib", "lib64", "usr/bin", "usr/sbin", "usr/lib", "usr/lib64")
_COPIED = ("passwd", "group", "nsswitch.conf", "ld.so.cache", "ssl")


def make(root: Path) -> None:
    """Create the images below `root`."""
    for name in REFERENCES:
        image = root / PLACE / name
        image.mkdir(parents=True)
        for place in _LINKED:
            _link(root / place, image / place)
        (image / "etc").mkdir()
        for place in _COPIED:
            run(["cp", "-a", str(root / "etc" / place), str(image / "etc" / place)])
    etcd = root / PLACE / "etcd"
    _replace(etcd / "usr/bin/sh" if (etcd / "bin").is_symlink() else etcd / "bin/sh", "bash")
    for program in ("etcd", "etcdctl"):
        (root / PLACE / "control-plane/usr/bin" / program).unlink()
    shutil.rmtree(etcd / "usr/lib/python3", ignore_errors=True)


def _link(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_symlink() or source.is_dir():
        run(["cp", "-al", str(source), str(target)], timeout=120)


def _replace(path: Path, points_at: str) -> None:
    path.unlink()
    path.symlink_to(points_at)
