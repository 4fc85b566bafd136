"""A fake pod, whose scripts run on temporary directories."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.shell import PodShell
from tests.unit.statefulset.builders import TARGET


@pytest.fixture
def fake_program(tmp_path, monkeypatch):
    """Return a function that puts a script at the front of PATH."""
    directory = tmp_path / "bin"
    directory.mkdir()
    monkeypatch.setenv("PATH", f"{directory}:{os.environ['PATH']}")

    def install(name: str, script: str) -> None:
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)

    return install


@pytest.fixture
def records():
    """What the journal would get."""
    return []


@pytest.fixture
def shell(tmp_path, monkeypatch, fake_program, records):
    """Return the shell of a maintenance pod. kubectl's arguments are collected in the file `arguments`."""
    fake_program("kubectl", Path(__file__).with_name("fake_kubectl.sh").read_text())
    fake_program("etcd", '[ "$*" = --version ] && echo "etcd Version: 3.5.16"')
    fake_program("sync", "")  # The real one waits for whatever else this machine writes.
    monkeypatch.setenv("FAKE_ARGUMENTS", str(tmp_path / "arguments"))
    (tmp_path / "work").mkdir()
    with closing(Kubectl(TARGET, records.append)) as kubectl:
        yield PodShell(kubectl, "etcd-0", "etcd-0", work_dir=str(tmp_path / "work"))
