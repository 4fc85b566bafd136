"""Find a deletion with `requorum history`, and undo it with the command that is printed."""

from __future__ import annotations

import re
import shlex
import sys
from pathlib import Path

import pytest

from lab import Lab, kubernetes
from tests.rehearsal.conftest import Labs
from tests.rehearsal.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.restores import assert_succeeded
from tests.rehearsal.runbook_runs import run_installed

pytestmark = pytest.mark.full

VENV = Path(sys.prefix)


def _undo(lab: Lab, directory: Path, deleted: str, *options: str) -> list[str]:
    """Return the arguments of the rollback that is printed for a deletion, without the inventory."""
    done = run_installed(lab, VENV, directory, "history", *options)
    print(done.output)
    assert done.exit == 0
    assert "hunter2" not in done.output
    [command] = re.findall(
        rf"^deleted +{deleted}.*\n(?:.+\n)*?.*?requorum (.*--to-revision.*)$", done.output, re.MULTILINE
    )
    return [word for word in shlex.split(command) if word not in ("-i", str(lab.inventory_path))]


def test_a_deleted_namespace_comes_back_with_its_objects(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION)

    def kubectl(arguments: str) -> str:
        return kubernetes.kubectl(lab, "cp-0", *arguments.split(), timeout=120).stdout

    kubectl("create namespace shop")
    kubectl("-n shop create secret generic login --from-literal password=hunter2")
    kubectl("-n shop create configmap settings --from-literal colour=blue")
    kubectl("-n shop create service clusterip web --tcp 80")
    listing = "-n shop get namespace/shop secret/login configmap/settings service/web -o json"
    original, kept = kubectl(listing), create(lab, "cp-0", "before")
    kubectl("delete namespace shop")
    later = create(lab, "cp-0", "later")

    command = _undo(lab, tmp_path, 'The namespace "shop"')
    assert _undo(lab, tmp_path, 'The namespace "shop", with 1 key', "--prefix", "/registry/secrets/") == command
    done = run_installed(lab, VENV, tmp_path, *command)
    print(done.output)
    assert_succeeded(done, "3 of 3 members")
    assert_control_plane(lab, kept, later)
    assert kubectl(listing) == original
