"""Today's code reads what a release has recorded in a backup about a loss of data."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from requorum.offline.backups.format import parse_manifest
from requorum.offline.backups.landmarks import read_landmarks
from tests.releases import EIGHTH, RELEASES, check_out
from tests.unit.compat.stored_values import assert_keeps
from tests.unit.hosts.facts.samples import Sample

# The release runs this, with the path of a snapshot.
WRITER = """
import datetime, os, pathlib, sys
try:
    from requorum.offline.backups import format, landmarks
except ImportError:  # before 0.8.0
    from requorum.backups import format, landmarks

assert format.__file__.startswith(os.getcwd())
snapshot = pathlib.Path(sys.argv[1])
manifest = format.Manifest(
    "prod", "c1", datetime.datetime(2026, 3, 1), "etcd-0", "3.4.23", 9, 8, {snapshot.name: format.SavedFile.of(snapshot)},
    statefulset="shop/etcd", lacks=("lost",), uncompared=("unread",), given_up=("accepted",),
    landmarks=landmarks.read_landmarks(snapshot),
)
print(manifest.text())
"""


@pytest.mark.parametrize("commit", RELEASES[RELEASES.index(EIGHTH) :])
def test_the_manifest_is_read_whole_and_keys_are_described_in_the_same_way(commit: str, tmp_path: Path) -> None:
    snapshot = tmp_path / "snapshot.db"
    snapshot.write_bytes(Sample("3.4.23").snapshot())
    checkout = check_out(commit, tmp_path, "requorum")
    written = subprocess.check_output([sys.executable, "-c", WRITER, snapshot], cwd=checkout, text=True)
    manifest = parse_manifest(written)
    assert_keeps(json.loads(manifest.text()), json.loads(written))
    assert manifest.landmarks.keys
    assert manifest.landmarks == read_landmarks(snapshot)
