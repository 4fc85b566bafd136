"""A database without a WAL or a key is empty only if it has no users or leases either."""

from types import SimpleNamespace

import pytest

from requorum.statefulset.data.copies import _may_have_writes
from tests.unit.etcd.keyless_states import keyless


@pytest.mark.parametrize(("users", "leases", "has_writes"), [("", (), False), ("a", (), True), ("", (1,), True)])
def test_users_and_leases_are_writes(users, leases, has_writes):
    inspection = SimpleNamespace(
        source=SimpleNamespace(wal_dir=None, database="db"),
        log=None,
        revision=1,
        unapplied_writes=0,
        may_have_lost_keys=False,
        keyless=keyless(users=users, leases=leases, revision=1),
    )
    assert _may_have_writes(inspection) is has_writes
