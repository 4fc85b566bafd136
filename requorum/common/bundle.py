"""Where the runbook, the checks, the example inventories the documentation and the cache are."""

from __future__ import annotations

import os
from pathlib import Path

_PACKAGE = Path(__file__).resolve().parents[1]

IS_INSTALLED = (_PACKAGE / "_bundle").is_dir()
"""Whether this is a wheel's copy of Requorum. An editable install is the checkout itself."""

ROOT = _PACKAGE / "_bundle" if IS_INSTALLED else _PACKAGE.parent
"""The directory that contains runbook/, checks/, inventories/, docs/ and conftest.py."""

REPLACE_STEPS = "test_replace_members.py"
QUOTA_STEPS = "test_full_quota.py"
SALVAGE_STEPS = "test_salvage.py"
"""The steps that back up the data before a replay. Without them there is no salvage."""


def has_steps(file: str) -> bool:
    return (ROOT / "runbook" / file).is_file()


def has_step_function(name: str) -> bool:
    definition = f"def {name}(".encode()
    return any(definition in file.read_bytes() for file in (ROOT / "runbook").glob("test_*.py"))


def can_defragment() -> bool:
    """Return whether the runbook can defragment a healthy cluster. A site's copy of an earlier one cannot."""
    return has_step_function("defragmenting_once")


def cache_directory() -> Path:
    """Return Requorum's directory in the user's cache, which may not exist. Nothing there is needed for a run."""
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")).absolute() / "requorum"


def shown(path: str) -> str:
    """Return how a message refers to a file of the project. Without a checkout, the user needs its full path."""
    return str(ROOT / path) if IS_INSTALLED else path
