"""Today's code rolls back or finishes a rebuild that the last release began on a StatefulSet.

tests/unit/compat/test_released_annotations.py tests what each release stores there.
"""

import copy
from pathlib import Path

import pytest

from requorum.audit.integrity.verify import Status, verify
from tests.rehearsal.statefulset.outages import await_outage_after_abort, lose_quorum
from tests.rehearsal.statefulset.user import User
from tests.releases import LAST, PROJECT, check_out


def has_installed_survivor(record: dict) -> bool:
    return record["kind"] == "change-ended" and record["step"].startswith("test_install") and record["host"] == "etcd-0"


@pytest.mark.parametrize("commit", [LAST])
def test_a_rebuild_that_the_release_began_is_aborted_or_resumed(
    deploy, commit: str, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    """The release has also written the inventory."""
    etcd = deploy(nodes=("cp-0",) * 3)
    user = User(etcd, tmp_path, checkout=check_out(commit, tmp_path_factory.mktemp("released")))
    upgraded = copy.copy(user)
    upgraded.checkout = PROJECT
    lose_quorum(etcd)
    [wal] = etcd.volume(0).glob("wal/*.wal")
    inode = wal.stat().st_ino

    user.kill(user.recover_until(has_installed_survivor))
    assert wal.stat().st_ino != inode
    upgraded.run("abort")
    assert upgraded.done.summary["class"] == "aborted"
    upgraded.assert_nothing_left()
    assert wal.stat().st_ino == inode
    for member in etcd.members:
        assert list(etcd.volume(member).glob("requorum-*")) == []

    await_outage_after_abort(user)
    user.kill(user.recover_until(has_installed_survivor))
    killed = user.journals()[-1].parent
    upgraded.run("recover")
    upgraded.assert_recovered()
    assert upgraded.done.summary["recovery"] == killed.name
    assert verify(killed).status is Status.UNSEALED
