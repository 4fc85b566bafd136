"""Which differences between host fingerprints count as changes."""

import pytest

from lab.checksums import DEAF, changes


@pytest.mark.parametrize(
    ("old", "new", "counts"),
    [
        ("InvocationID=a NRestarts=0", "InvocationID=a NRestarts=0", False),
        ("InvocationID=a NRestarts=1", "InvocationID=b NRestarts=2", False),  # start timeout
        ("InvocationID=a NRestarts=1", "InvocationID=b NRestarts=0", True),
        ("InvocationID=a NRestarts=0", "InvocationID=b NRestarts=0", True),
        ("InvocationID=a NRestarts=0", None, True),
    ],
)
def test_a_restart_of_a_waiting_member_counts_unless_systemd_did_it(old: str, new: str | None, counts: bool) -> None:
    after = {} if new is None else {DEAF: new}
    assert bool(changes({"etcd-0": {DEAF: old}}, {"etcd-0": after})) is counts


def test_any_other_difference_counts() -> None:
    assert changes({"etcd-0": {"boot": "1"}}, {"etcd-0": {"boot": "2"}}) == ["etcd-0: boot: 1 → 2"]
