"""A host refuses every change unless the run has its lock, so a host without a member is locked too."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from requorum.common.request import Request
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.hosts.recovery import locks
from requorum.remote import Output
from requorum.remote import lock as hostlock
from requorum.remote.control_lock import LockedError


def run_with(remote: Mock, lock: str) -> SimpleNamespace:
    remote.batch.return_value = {"lock": Output(0, lock, "")}
    remote.hold.return_value = hostlock.TAKEN
    return SimpleNamespace(
        has_all_locks=False,
        all_reached={},
        survey={"h": HostWithoutMember("h", "unknown settings", "")},
        remotes={"h": remote},
        token="own",
        owner=hostlock.Owner("own", "run-2", "eve", "now"),
        request=Request(),
    )


def test_it_is_locked_with_the_others() -> None:
    remote = Mock()
    locks.lock_all_hosts(run_with(remote, ""))  # type: ignore[arg-type]
    assert (remote.hold.call_count, remote.keep_lock.call_count) == (1, 1)


def test_another_runs_lock_is_not_taken() -> None:
    remote = Mock()
    with pytest.raises(LockedError, match="run-1 by ada"):
        locks.lock_all_hosts(run_with(remote, "no yes other 7 9 then run-1 ada"))  # type: ignore[arg-type]
    assert not remote.hold.called
