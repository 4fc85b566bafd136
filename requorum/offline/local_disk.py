"""Measure the room on the control node."""

import os
import shutil
from pathlib import Path

from requorum.remote.probes.disk import Room


def measure_locally(directory: Path | str) -> Room:
    """Return the room in a directory of the control node. Raises OSError."""
    stats = os.statvfs(directory)
    return Room.from_counts(shutil.disk_usage(directory).free, stats.f_files, stats.f_favail)
