"""Skip a test that needs something that this machine lacks. CI must run every test, so there it fails instead."""

import os
import shutil
import subprocess
from typing import NoReturn

import pytest


def is_ci() -> bool:
    return os.environ.get("CI") == "true"


def skip_outside_ci(reason: str) -> NoReturn:
    """Skip the test, or fail it if it runs as root with CI=true."""
    __tracebackhide__ = True
    if is_ci() and os.geteuid() == 0:
        pytest.fail(f"This test {reason}. With CI=true it is not skipped.")
    pytest.skip(reason)


def require_program(program: str) -> None:
    if shutil.which(program) is None:
        skip_outside_ci(f"needs {program}")


def require_namespaces(*options: str) -> None:
    """Try these options of `unshare`. In an ordinary container, even root may not use them."""
    require_program("unshare")
    trial = subprocess.run(["unshare", *options, "true"], capture_output=True, text=True, check=False)
    if trial.returncode != 0:
        skip_outside_ci(f"needs the right to create namespaces ({trial.stderr.strip()})")
