"""The script around `etcdctl backup`. tests/real_etcd/test_v2_backup.py runs it with the real programs."""

from pathlib import Path

import pytest

from requorum.hosts.procedures.v2.changes import _ETCDCTL_BACKUP
from tests.unit.local_shell import LocalShell, stand_in


@pytest.mark.parametrize(
    ("written", "origin"), [("1.snap", "sandbox"), ("1.snap db", "etcdctl")], ids=["etcdctl 3.2", "a later etcdctl"]
)
def test_a_backup_with_a_raft_snapshot_has_a_database(tmp_path: Path, written: str, origin: str) -> None:
    sandbox = tmp_path / "scratch/data/member/snap"
    sandbox.mkdir(parents=True)
    (sandbox / "db").write_text("sandbox")
    backup = tmp_path / "part/data/member/snap"
    programs = stand_in(
        tmp_path / "bin", "etcdctl", f"mkdir -p {backup}; cd {backup} && printf etcdctl | tee {written}"
    )
    setup = f'scratch={tmp_path}/scratch part={tmp_path}/part; tool() {{ echo "$1"; }}'

    said = LocalShell(programs).run(f"{setup}\n{_ETCDCTL_BACKUP}etcdctl_backup", seconds=30)

    assert said.exit == 0, said.stderr
    assert (backup / "db").read_text() == origin
