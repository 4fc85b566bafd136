"""Stop a real member, and copy its data."""

import os
import shutil
from pathlib import Path

from tests.real_etcd.tail_cluster import Member
from tests.unit.etcd.wal_writer import FIRST


def stop_and_copy(member: Member, to: Path) -> Path:
    member.process.terminate()
    member.process.wait(60)
    os.truncate(member.data / "member/wal" / FIRST, 1 << 20)  # only zeros follow
    return shutil.copytree(member.data, to, ignore=shutil.ignore_patterns("*.tmp"))
