"""Make a file unreadable for a test, even if it runs as root."""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_VERSION_3 = 0x20080522
_IGNORE_MODES = 1 << 1 | 1 << 2
"""CAP_DAC_OVERRIDE and CAP_DAC_READ_SEARCH."""
OBEYING_MODES = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.geteuid() == 0 else []
"""What precedes a command, which would otherwise get root's capabilities back."""


@contextmanager
def unreadable(path: Path, mode: int = 0) -> Iterator[None]:
    """Within the block, a path has this mode, and modes apply to this thread and to those that it starts."""
    original = path.stat().st_mode
    path.chmod(mode)
    try:
        with _obeying_modes():
            yield
    finally:
        path.chmod(original)


@contextmanager
def _obeying_modes() -> Iterator[None]:
    if os.geteuid() != 0:
        yield
        return
    libc = ctypes.CDLL(None)
    header = (ctypes.c_uint32 * 2)(_VERSION_3, 0)
    capabilities = (ctypes.c_uint32 * 6)()  # The first word has the effective ones.
    assert libc.capget(header, capabilities) == 0
    effective = capabilities[0]
    capabilities[0] = effective & ~_IGNORE_MODES
    assert libc.capset(header, capabilities) == 0
    try:
        yield
    finally:
        capabilities[0] = effective
        assert libc.capset(header, capabilities) == 0
