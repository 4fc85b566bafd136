"""The search for etcd data in a container engine's other volumes."""

import os
import subprocess
from pathlib import Path

import pytest

from requorum.common.shell import shell_script
from requorum.hosts.facts.machine.nearby_data import NEARBY
from requorum.hosts.facts.restore import STAGING_PREFIX
from requorum.run.other_data import mark_unwanted_command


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
    script = f'{shell_script("hosts/facts/machine/volumes.sh")}{NEARBY}{fake_etcd}; unused_volume_data "$1"'
    output = subprocess.check_output(["bash", "-c", script, "bash", data["own"], data["running"]], text=True)
    assert output == f"{data['old']}/member//"


@pytest.mark.parametrize(
    ("program", "is_own", "is_found"),
    [("etcd", "false", False), ("etcd", "true", True), ("etcdutl", "false", True)],
    ids=["another etcd", "the member, after a rename", "a tool"],
)
def test_nearby_data_that_another_etcd_has_open_is_left_out(
    tmp_path: Path, program: str, is_own: str, is_found: bool
) -> None:
    (tmp_path / "other/member/snap").mkdir(parents=True)
    (tmp_path / "other/member/snap/db").write_text("keys")
    script = f"""{shell_script("hosts/facts/machine/volumes.sh")}{NEARBY}
is_own_etcd() {{ {is_own}; }}
printf {program} > /proc/$$/comm; exec 7< "$1/other/member/snap/db"
near_by "$1/own" "$1/own/member/wal" /backup"""
    output = subprocess.check_output(["bash", "-c", script, "bash", tmp_path], text=True)
    assert (f"{tmp_path}/other/member//" in output) == is_found


@pytest.mark.parametrize(
    ("call", "own", "other"),
    [
        ('near_by "$1" "$1/member/wal" /backup', "lib/etcd", "lib/etcd/member.bak"),
        ('near_by "$1" "$1/member/wal" /backup', "lib/etcd/default", "lib/etcd.old/default/member"),
        ('unused_volume_data "$1"', "volumes/new/_data", "volumes/old/_data/member"),
        ('unused_data_in "${1%/*}"', "lib/restored", "lib/etcd/member"),
    ],
)
def test_unwanted_data_is_skipped_until_etcd_has_used_it_again(tmp_path: Path, call: str, own: str, other: str) -> None:
    for member in (f"{own}/member", other):
        database = tmp_path / member / "snap/db"
        database.parent.mkdir(parents=True)
        database.write_text("keys")
        os.utime(database, (1, 1))

    def is_found() -> bool:
        script = f"{shell_script('hosts/facts/machine/volumes.sh')}{NEARBY}{call}"
        return f"{tmp_path / other}//" in subprocess.check_output(
            ["bash", "-c", script, "bash", tmp_path / own], text=True
        )

    assert is_found()
    subprocess.run(["bash", "-c", mark_unwanted_command([str(tmp_path / other)])], check=True)
    assert not is_found()
    os.utime(tmp_path / other / "requorum-unwanted", (2, 2))
    os.utime(tmp_path / other / "snap/db")
    assert is_found()
