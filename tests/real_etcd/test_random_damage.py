"""A real etcd agrees with what `inspect` and `salvage` say about randomly damaged files."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.real_etcd.damage_etcd import Record
from tests.real_etcd.damage_judge import is_undetectable
from tests.real_etcd.damage_kinds import KINDS
from tests.releases import FOURTH, PROJECT

KEY = Record(b"/a", create_revision=2, mod_revision=3, version=2, lease=0, value=b"true value")


@pytest.fixture(scope="module")
def judge(tmp_path_factory):
    """Return a function that runs the command. Its runs share their recorded members."""
    if os.geteuid() != 0:
        pytest.skip("needs root: etcd 3.2 is kept with the lab's programs")
    members = tmp_path_factory.mktemp("members")

    def run(*options):
        folders = [f"--members={members}", f"--reports={tmp_path_factory.mktemp('damage')}"]
        command = [sys.executable, "-m", "tests.real_etcd.random_damage", *folders, *options]
        return subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)

    yield run
    shutil.rmtree(members)


def test_etcd_agrees_about_a_sample_of_images(judge, seed):
    done = judge("--images=20", f"--seed={seed}")
    assert done.returncode == 0, done.stdout + done.stderr
    assert all(f"| `{kind}` |" in done.stdout for kind in KINDS)


def test_a_release_that_overlooks_a_damaged_freelist_fails(judge):
    done = judge(f"--images={len(KINDS)}", "--seed=1", "--kind=freelist-page", f"--release={FOURTH}")
    assert done.returncode == 1
    assert "VIOLATION intact-but-fails" in done.stdout, done.stdout + done.stderr
    assert "VIOLATION snapshot-fails" in done.stdout


@pytest.mark.parametrize(
    ("served", "wal", "is_excused"),
    [
        ([KEY._replace(value=b"true\0\0\0\0\0\0")], b"other value", True),
        ([KEY._replace(value=b"true\0\0\0\0\0\0")], b"put true value", False),
        ([KEY._replace(value=b"true")], b"", False),
        ([KEY._replace(value=b"past value", mod_revision=2)], b"", False),
        ([KEY._replace(key=b"/b")], b"", False),
        ([], b"", False),
    ],
)
def test_only_a_changed_value_that_the_wal_lacks_is_excused(tmp_path, served, wal, is_excused):
    (tmp_path / "segment.wal").write_bytes(wal)
    assert is_undetectable(frozenset(served), frozenset([KEY]), tmp_path) == is_excused
