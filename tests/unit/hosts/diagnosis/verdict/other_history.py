"""What identifies a history that is discarded."""

from dataclasses import replace

from requorum.etcd.storage.backend import Alarm
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.facts.state.v2_api import V2
from tests.unit.builders import data, leaderless, members, node, stopped
from tests.unit.hosts.diagnosis.assessment.two_clusters import new, old, serving

FOREIGN = data(2, cluster=0xC2, last=(9, 900), commit=900, consistent=900, revision=800)
"""Data of another cluster, which is far ahead of the kept one."""


def forced_by_hand():
    """Return the data of member 2 after a forced start has removed the others, and clients have written to it."""
    removals = tuple(ConfChange(101 + n, "remove", node(n), "", (), forced=True) for n in (0, 1))
    removed = (node(0), node(1))
    return data(
        2, members(2), last=(4, 150), commit=150, consistent=150, revision=90, changes=removals, removed=removed
    )


def with_database(**values):
    return replace(FOREIGN, db=replace(FOREIGN.db, **values))


OTHER = {
    "bootstrapped and stopped": stopped(2, new(2, revision=500)),
    "bootstrapped and serving": serving(2, new(2, (2,), revision=500, cluster=0xC2)),
    "empty control plane": stopped(2, replace(new(2), is_bare_control_plane=True)),
    "forced by hand": stopped(2, forced_by_hand()),
    "forced by hand and serving": serving(2, forced_by_hand()),
    "copy of member 1": stopped(2, old(1)),
    "far ahead": stopped(2, FOREIGN),
    "damaged": stopped(2, replace(FOREIGN, error="its database is corrupt")),
    "being written": leaderless(2, replace(FOREIGN, busy=True)),
    "with a quorum on the v2 API": replace(leaderless(2, FOREIGN), v2=V2(health=("member a2 is healthy: ok",))),
    "with the CORRUPT alarm": stopped(2, with_database(alarms=(Alarm(node(2), "CORRUPT"),))),
    "with a contradictory member list": stopped(2, with_database(removed=(node(1),))),
}
