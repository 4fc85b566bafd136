"""Cause the outages of a StatefulSet that several rehearsals begin with."""

from functools import partial

from lab import wait
from lab.statefulset import faults
from requorum.common.fetched import find_directories


def lose_quorum(etcd):
    faults.empty_volume(etcd, 1, 2)
    etcd.wait_down(1, 2)


def await_outage_after_abort(user):
    """An emptied member that has restarted just as the rebuild stopped the survivor has a WAL, and is emptied again."""
    etcd = user.etcd
    copies = [directory for run in user.directory.glob("*/*/*/") for directory in find_directories(run)]
    for member in (1, 2):
        if any(any(directory.glob(f"etcd-{member}/member/wal/*.wal")) for directory in copies):
            wait.until(partial(etcd.is_serving, member), "the member with a WAL has joined", within=120, every=0.5)
            faults.empty_volume(etcd, member)
    etcd.wait_down(1, 2)


def remove_one(etcd):
    faults.remove_member(etcd, 2)
    etcd.wait_down(2)
