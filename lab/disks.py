"""Fixed-size host disks that can be filled up. Each is an ext4 image mounted at the host's disk directory.

A full disk is really full: the kernel returns ENOSPC to every writer. The filler file is outside the part of the disk
that the host sees.
"""

import errno
import os
from pathlib import Path

from lab.errors import LabError
from lab.shell import run

_FILLER = "filler"
_BLOCK = 4096


def make(place: Path, mebibytes: int) -> None:
    """Mount a new disk of this size at `place`. Its image file is created next to `place`."""
    place.mkdir(parents=True, exist_ok=True)
    image = _image(place)
    with image.open("wb") as stream:
        stream.truncate(mebibytes << 20)
    # Reserve no blocks for root, so that the disk is full for both root and etcd.
    run(["mkfs.ext4", "-q", "-F", "-m", "0", "-E", "lazy_itable_init=1,nodiscard", str(image)])
    run(["mount", "-o", "loop,noatime", str(image), str(place)])


def remove_below(folder: Path) -> None:
    """Unmount every disk below `folder`, including any that a killed process left. The images stay."""
    mounted = Path("/proc/self/mounts").read_text(encoding="utf-8").splitlines()
    places = [line.split()[1].encode().decode("unicode_escape") for line in mounted]
    for place in sorted((mount for mount in places if folder in Path(mount).parents), reverse=True):
        run(["umount", place])


def fill(place: Path) -> None:
    """Allocate every free block of the disk mounted at `place`."""
    if not place.is_dir() or place.stat().st_dev == place.parent.stat().st_dev:
        raise LabError(f"{place} has no disk of its own: only a disk created with --disk-mib can be filled")
    with (place / _FILLER).open("ab") as stream:
        size = os.fstat(stream.fileno()).st_size
        chunk = 1 << 30
        while chunk >= _BLOCK:
            try:
                os.posix_fallocate(stream.fileno(), size, chunk)
                size += chunk
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                chunk //= 2
                os.truncate(stream.fileno(), size)  # release what the failed attempt allocated
        os.fsync(stream.fileno())


def make_room(place: Path) -> None:
    """Free the space that `fill` allocated."""
    (place / _FILLER).unlink(missing_ok=True)


def _image(place: Path) -> Path:
    return place.with_name(f"{place.name}.ext4")
