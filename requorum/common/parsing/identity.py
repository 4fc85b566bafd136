"""The values of `--identity`."""

import re
from collections.abc import Sequence
from pathlib import Path

AGE_SECRET = re.compile(
    r"AGE-(?:SECRET-KEY-(?:[A-Z0-9]+-)?1[A-Z0-9]+|PLUGIN-[\w+.-]{1,64}-1[A-Z0-9]{6,})", re.IGNORECASE
)
"""A private key of age: a classic or post-quantum one, or the identity of a plugin."""


def parse_identity_paths(values: Sequence[str] | None) -> tuple[Path, ...]:
    """Return the paths. Raises ValueError for a key in place of a path, because journals record the command line."""
    for value in values or ():
        if not value.strip() or AGE_SECRET.search(value) or "PRIVATE KEY-" in value:
            raise ValueError("--identity needs the path of a file that contains the private key")
    return tuple(map(Path, values or ()))
