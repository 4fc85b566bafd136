"""Lose the quorum while the witness creates, changes and deletes keys. It then judges what the run says about the loss."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Literal

import pytest

from lab import Lab, saved, slowness
from lab.witness import OnHosts
from lab.witness.changes import Changes
from tests.rehearsal.helpers.hazards import empty
from tests.rehearsal.helpers.power_loss import without_leader
from tests.rehearsal.helpers.runbook_runs import assert_outcome, run
from tests.rehearsal.helpers.witnesses import witness_of

SECONDS_BEHIND = 20
"""How long the others acknowledge writes without the survivor. That is several times the witness's tolerance."""
LARGE = 1_000_000
"""More bytes than a socket's buffer holds."""


# The states of the survivor. The other hosts fail inside the block, and `other` is one of them.


@contextmanager
def in_contact(lab: Lab, changes: Changes, survivor: str, other: str) -> Iterator[None]:
    yield


@contextmanager
def frozen(lab: Lab, changes: Changes, survivor: str, other: str) -> Iterator[None]:
    """After the thaw, it reads old messages from its sockets, as if its leader were alive."""
    lab.run(survivor, "systemctl kill -s STOP etcd")
    changes.go_on_for(3)
    changes.write_large_value(other, LARGE)  # Otherwise, the sockets could hold every write.
    changes.go_on_for(SECONDS_BEHIND - 3)
    yield
    lab.run(survivor, "systemctl kill -s CONT etcd")


@contextmanager
def lagging(lab: Lab, changes: Changes, survivor: str, other: str) -> Iterator[None]:
    """It receives heartbeats until the end, while the entries wait behind a large one."""
    with slowness.throttling(lab, survivor, kilobytes_per_second=20):
        changes.write_large_value(other, LARGE)
        changes.go_on_for(SECONDS_BEHIND)
        yield


# What happens to the other hosts.


def die(lab: Lab, hosts: list[str]) -> None:
    lab.power_off(*hosts)


def lose_data(lab: Lab, hosts: list[str]) -> None:
    """etcd is stopped, and its data is deleted. The log shows the stop."""
    empty(lab, hosts)


def _boot_without_etcd(lab: Lab, hosts: list[str]) -> None:
    wanted = [lab.host(host) for host in hosts]
    saved.boot(lab, wanted, stopped=wanted)


Failure = Callable[[Lab, list[str]], None]


@dataclass(frozen=True)
class Outage:
    role: Literal["leader", "follower"]
    state: Callable[[Lab, Changes, str, str], AbstractContextManager[None]]
    failure: Failure
    later_failure: Failure | None = None
    """If given, `failure` hits only the first of the other hosts, and this one hits the second some seconds later."""


def lose_quorum(lab: Lab, outage: Outage) -> None:
    # The leadership is not moved. A recent election would make the run cautious, and hide a start that is too late.
    leader = lab.leader().short
    hosts = [leader, *(host.short for host in lab.hosts if host.short != leader)]
    survivor = hosts[0] if outage.role == "leader" else hosts[-1]
    first, second = (host for host in hosts if host != survivor)
    with witness_of(lab).changing_keys(OnHosts(lab).list_member_files) as changes:
        changes.go_on_for(2)
        with outage.state(lab, changes, survivor, first):
            if outage.later_failure is None:
                outage.failure(lab, [first, second])
            else:
                outage.failure(lab, [first])
                changes.go_on_for(10)
                outage.later_failure(lab, [second])
        without_leader(lab, [lab.host(survivor)])


def recover(lab: Lab, outage: Outage) -> None:
    """Cause the outage, and end it under the witness. The answer must be more than "Unknown"."""
    lose_quorum(lab, outage)
    done = run(lab, *(f"--lost={host.name}" for host in lab.hosts if not lab.is_on(host)))
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    if outage.state is not in_contact:
        lost = witness_of(lab).lost_writes
        times = [write.acknowledged_at for write in lost]
        assert len({write.counted_as for write in lost}) == 3, "creations, changes and deletions are lost"
        assert max(times) - min(times) > SECONDS_BEHIND / 2, "a period that begins with the failure would be wrong"
    loss = done.summary["loss"]
    assert loss["extent"] == "none" or loss["period"], done.output


@pytest.mark.parametrize(
    "outage",
    [
        pytest.param(Outage("follower", lagging, die), id="lagging-dead"),
        pytest.param(Outage("leader", in_contact, lose_data, lose_data), id="leader-emptied-in-turn"),
    ],
)
def test_every_lost_write_is_in_the_stated_period(past3: Lab, outage: Outage) -> None:
    recover(past3, outage)


def test_the_writes_that_a_frozen_follower_has_missed_are_counted_when_the_others_return(past3: Lab) -> None:
    recover(past3, Outage("follower", frozen, die))
    # These writes also make keys differ from the old data, but they are no loss.
    with witness_of(past3).changing_keys(OnHosts(past3).list_member_files) as changes:
        changes.go_on_for(3)
    _boot_without_etcd(past3, [host.short for host in past3.hosts if not past3.is_on(host)])
    done = run(past3)
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    counts = done.summary["loss"]["counts"]
    assert min(counts["missing_keys"], counts["changed_keys"], counts["deleted_keys"]) > 0
