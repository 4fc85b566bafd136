"""Fakes of the OpenShift 3.11 programs that Debian lacks. Each file is copied to the lab's hosts and runs there.

They accept and reject the same input as the real programs. Each docstring lists the behaviour that the fake reproduces,
taken from OpenShift's source. They know nothing about Requorum.
"""

from __future__ import annotations

from pathlib import Path

PLACE = "usr/local/lib/openshift-standins"
"""Their directory on a host."""

MASTER_PROCESSES = ("etcd_gateway.py", "watch_cache.py", "master_api.py", "master_controllers.py")
"""The files of the fake API server and controllers."""


def text(name: str) -> str:
    """Return the text of one fake."""
    return (Path(__file__).parent / name).read_text(encoding="utf-8")
