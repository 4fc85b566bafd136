"""Start a stopped member with the data that it has."""

from dataclasses import replace

from requorum.hosts.changes.data_dir import GiveDirectory
from requorum.hosts.changes.restart import AwaitMember, GiveData
from requorum.hosts.diagnosis.preflight.capacity import seconds_to_load
from requorum.hosts.diagnosis.preflight.requirements import new_owner_of
from requorum.hosts.diagnosis.preflight.stopped import START, exit_key
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations import etcd, marker
from requorum.run.change import Change


def give_data(facts: HostFacts) -> list[Change]:
    """Give etcd's user the member's files, and the directories that lead only to them."""
    conf, owner = facts.conf, new_owner_of(facts)
    paths = (f"{conf.data_dir}/member", conf.snap_dir, conf.wal_dir)  # Each of them may be a symlink.
    directories = [*etcd.give_directories(facts, creates_wal=False), GiveDirectory(facts.name, conf.data_dir, owner)]
    return [*dict.fromkeys(directories), GiveData(facts.name, paths, owner)]


def await_member(facts: HostFacts, since: int, *, serves: bool) -> list[Change]:
    """Wait until an etcd that was started after the host's time `since` keeps running or, with `serves`, has quorum."""
    return [AwaitMember(facts.name, serves, AwaitMember.patience + seconds_to_load(facts), since)]


def record_exit(facts: HostFacts, reason: str) -> list[Change]:
    """Record in the host's marker why etcd has exited, so that later runs know that a start has been tried."""
    if facts.marker is None:
        return []
    repairs = tuple(
        replace(work, details=tuple({**dict(work.details), exit_key(facts): reason}.items()))
        if work.name == START
        else work
        for work in facts.marker.repairs
    )
    return marker.write_marker(facts, replace(facts.marker, repairs=repairs))
