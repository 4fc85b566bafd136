"""An earlier failure prevents a start only while its cause is known to be still there."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import Crash, Trial
from requorum.hosts.diagnosis.preflight.start_failures import check_peer_listener
from requorum.hosts.diagnosis.preflight.stopped import has_failed, is_crash_looping, is_start_futile, is_to_start
from requorum.hosts.facts.machine.running import RESERVED_FILES
from requorum.hosts.facts.state.ending import Ending
from tests.unit.builders import STOPPED, conf, data, healthy, leaderless, machine, stopped, unit

DATABASE = replace(data(0).db, size=1 << 20)
TIGHT = DATABASE.size + (64 << 20)
NO_FILES = ("accept4: too many open files",)


def ended(*, ago=0, times=2, trial=None, **ending):
    member = stopped(0, replace(data(0), db=DATABASE, trial=trial))
    return replace(member, ending=Ending(member.machine.clock - ago, times=times, **ending))


@pytest.mark.parametrize(
    ("member", "is_looping"),
    [
        (ended(), True),
        (ended(times=1, is_restarted=True), False),
        (ended(changed=("/etc/etcd/etcd.conf",)), False),
        (ended(errors=("the member has been permanently removed from the cluster",)), False),
        (ended(times=1, result="oom-kill"), False),
        (ended(times=1, result="oom-kill", is_restarted=True), True),
        (ended(has_loaded=True, result="oom-kill"), True),
        (ended(has_loaded=True, seconds=0), False),
        (ended(has_loaded=True, seconds=9), True),
        (ended(has_loaded=True, seconds=10), False),
        (ended(has_loaded=True, seconds=9, errors=("fatal",)), False),
    ],
)
def test_a_crash_loop_is_a_repeated_end_that_the_peers_cannot_have_caused(member, is_looping):
    assert is_crash_looping(member) == is_looping


@pytest.mark.parametrize(
    "change",
    [
        {"api": healthy(0).api},
        {"data": replace(data(0), crash=Crash("panic"))},
        {"is_disturbed": True},
        {"certificates": replace(stopped(0).certificates, renewed=("peer",))},
        {"unit": unit(STOPPED, forced=True)},
        {"unit": replace(unit(STOPPED), forces=("/etc/etcd/etcd.conf",))},
        {"unit": unit(STOPPED, load="masked")},
    ],
)
def test_a_failure_that_is_over_named_or_repaired_is_not_an_unknown_one(change):
    assert has_failed(ended())
    assert not has_failed(replace(ended(), **change))


@pytest.mark.parametrize(
    ("member", "is_futile"),
    [
        (ended(ago=14), True),
        (ended(ago=15), False),
        (ended(seconds=9), True),
        (ended(seconds=10), False),
        (ended(seconds=10, result="timeout"), False),
        (ended(seconds=10, result="oom-kill"), True),
        (ended(trial=Trial(has_started=True)), True),
        (ended(trial=Trial(obstacle="etcd is not extracted")), False),
        (ended(trial=Trial(obstacle="etcd is not extracted"), result="oom-kill"), True),
        (ended(ago=99, result="oom-kill", memory_limit=TIGHT), True),
        (ended(ago=99, result="oom-kill", memory_limit=TIGHT + 1), False),
        (ended(ago=99, result="oom-kill", memory_limit=TIGHT, times=1), False),
        (ended(ago=99, result="oom-kill"), False),
        (ended(ago=99, memory_limit=TIGHT, open_files=RESERVED_FILES), False),
        (ended(ago=99, errors=NO_FILES, open_files=RESERVED_FILES), True),
        (ended(ago=99, errors=NO_FILES, open_files=RESERVED_FILES + 1), False),
        (ended(ago=99, errors=NO_FILES), False),
        (ended(ago=99, errors=("invalid value for ETCD_DATA_DIR",)), True),
        (ended(ago=99, errors=("invalid value for ETCD_DATA_DIR",), changed=("/etc/etcd/etcd.conf",)), False),
        (ended(ago=99, errors=("invalid value for ETCD_SNAPSHOT_COUNT",)), False),
    ],
)
def test_a_start_is_futile_only_while_the_cause_is_there(member, is_futile):
    assert is_start_futile(member, may_lack_quorum=True) == is_futile


def test_a_running_member_is_started_only_if_waiting_cannot_help():
    member = replace(leaderless(0), may_start=True)
    assert not is_to_start(member)
    assert is_to_start(replace(member, is_disturbed=True))
    assert is_to_start(replace(member, certificates=replace(member.certificates, renewed=("peer",))))
    assert not is_to_start(replace(member, is_disturbed=True, may_start=False))


@pytest.mark.parametrize(("host", "is_refused"), [("10.0.0.10", True), ("192.0.2.1", False), ("etcd.example", False)])
def test_a_name_or_an_address_behind_nat_may_lead_to_any_interface(host, is_refused):
    urls = {
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"http://{host}:2380",
        "ETCD_LISTEN_PEER_URLS": "http://10.0.1.10:12380",
    }
    member = replace(stopped(0), conf=conf(0, **urls), machine=machine(0, addresses=("10.0.0.10", "10.0.1.10")))
    assert bool(check_peer_listener(member)) == is_refused
