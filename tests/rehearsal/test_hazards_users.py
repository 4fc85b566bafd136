"""Clusters with etcd authentication enabled.

See "Environment" in docs/design/hazards.md.
"""

from __future__ import annotations

import pytest

from lab import Lab
from lab.writer import Write
from tests.rehearsal.hazards import LOST, refused
from tests.rehearsal.runbook_runs import state, written


def _enable_auth(lab: Lab) -> list[Write]:
    """Write 200 keys, then enable authentication. Return the writes."""
    writes = written(lab)
    for arguments in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
        lab.etcdctl("etcd-0", arguments)
    return writes


def test_authentication_is_refused_without_quorum(lab3: Lab) -> None:
    """Requorum could neither read nor write the forced cluster, and a rollback would no longer be possible."""

    def make() -> list[Write]:
        writes = _enable_auth(lab3)
        lab3.break_hosts(LOST, "destroyed")
        return writes

    state(lab3, "users-lost", make)
    says = ["etcd-0.example.com: etcd authentication is enabled", "recover it by hand"]
    refused(lab3, "unproven", says)


@pytest.mark.full
def test_authentication_is_refused_with_quorum(lab3: Lab) -> None:
    _enable_auth(lab3)
    says = ["authentication is enabled (Error: etcdserver: permission denied", "auth disable"]
    refused(lab3, "unproven", says)
