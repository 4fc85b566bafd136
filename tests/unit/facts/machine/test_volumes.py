"""The search for etcd data in a container engine's other volumes."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from requorum.bundle import shell_script
from requorum.facts.restore import STAGING_PREFIX


@pytest.mark.parametrize("inside", ["", "/default.etcd", "/my data/etcd"])
def test_only_the_data_that_no_etcd_uses_is_found(tmp_path: Path, inside: str) -> None:
    data = {}
    for volume in ("own", "old", "running"):
        data[volume] = tmp_path / f"volumes/{volume}/_data{inside}"
        (data[volume] / "member/snap").mkdir(parents=True)
        (data[volume] / "member/snap/db").write_text("keys")
    staged = data["own"] / f"{STAGING_PREFIX}20270101T000000Z-bump.part/member/snap"
    staged.mkdir(parents=True)
    (staged / "db").write_text("a recovery's copy")
    (tmp_path / "volumes/postgres/_data").mkdir(parents=True)
    fake_etcd = 'printf etcd-fake > /proc/$$/comm; exec 7< "$2/member/snap/db"'
    script = f'{shell_script("facts/machine/volumes.sh")}{fake_etcd}; unused_volume_data "$1"'
    output = subprocess.check_output(["bash", "-c", script, "bash", data["own"], data["running"]], text=True)
    assert output == f"{data['old']}/member//"
