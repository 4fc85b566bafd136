"""Open files that are missing from the data directory are found by inode, using real processes."""

import subprocess
from pathlib import Path

import pytest

from requorum.hosts.launchers.facts.process import ONLY_OPEN, OpenFile, parse_open_files

SEGMENT = "0000000000000000-0000000000000000.wal"
NEWER = "0000000000000001-00000000000000a1.wal"


def open_only(folder: Path, then: str) -> tuple[OpenFile, ...]:
    """Open a member's files in a shell, run `then`, and return the open files that the data directory lacks."""
    script = f"""{ONLY_OPEN}
cd {folder}; mkdir -p data/member/snap data/member/wal
for file in snap/db wal/{SEGMENT} wal/{NEWER}; do echo "$file" > data/member/$file; done
exec 7< data/member/snap/db 8< data/member/wal/{SEGMENT} 9< data/member/wal/{NEWER}
{then}
etcd_data_dir={folder}/data etcd_wal_dir={folder}/data/member/wal
find_displaced_files /proc/$$; echo "$held"
"""
    done = subprocess.run(["bash", "-c", script], capture_output=True, check=True, text=True)
    return parse_open_files(done.stdout.strip())


@pytest.mark.parametrize(
    "then",
    [
        "",
        f"rm data/member/wal/{SEGMENT}",
        "mv data real; ln -s real data",
        "exec 7<&- 8<&- 9<&-; rm -r data",
    ],
    ids=["unchanged", "an old segment was purged", "behind a link", "no file is open"],
)
def test_nothing_is_reported_in_normal_cases(tmp_path: Path, then: str) -> None:
    assert open_only(tmp_path, then) == ()


def test_deleted_directory_is_reported(tmp_path: Path) -> None:
    found = open_only(tmp_path, "rm -r data/member")
    assert [(f.number, f.name) for f in found] == [(7, "db"), (8, SEGMENT), (9, NEWER)]
    assert all(f.is_deleted and not f.is_hidden for f in found)


def test_directory_replaced_by_a_copy_is_reported(tmp_path: Path) -> None:
    found = open_only(tmp_path, "mv data old; cp -a old data")
    assert OpenFile(7, f"{tmp_path}/old/member/snap/db") in found
    assert not any(f.is_deleted or f.is_hidden for f in found)


def test_single_replaced_segment_is_reported(tmp_path: Path) -> None:
    found = open_only(tmp_path, f"cp data/member/wal/{NEWER} new; mv new data/member/wal/{NEWER}")
    assert [(f.number, f.is_database, f.is_deleted) for f in found] == [(9, False, True)]
