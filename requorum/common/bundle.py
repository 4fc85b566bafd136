"""Where the runbook, the checks, the example inventories, the documentation and the cache are."""

import os
from pathlib import Path

_PACKAGE = Path(__file__).resolve().parents[1]

IS_INSTALLED = (_PACKAGE / "_bundle").is_dir()
"""Whether this is a wheel's copy of Requorum. An editable install is the checkout itself."""

ROOT = _PACKAGE / "_bundle" if IS_INSTALLED else _PACKAGE.parent
"""The directory that contains runbook/, checks/, inventories/, docs/ and conftest.py."""


def cache_directory() -> Path:
    """Return Requorum's directory in the user's cache, which may not exist. Nothing there is needed for a run."""
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")).absolute() / "requorum"


def shown(path: str) -> str:
    """Return how a message refers to a file of the project. Without a checkout, the user needs its full path."""
    return str(ROOT / path) if IS_INSTALLED else path
