"""Inspect the data of a cluster's only member before other members copy it. Changes nothing.

A backup on its host is inspected, because etcd does not write to that. A comparison with the backup cannot show this
damage, since both have it.
"""

import posixpath
from dataclasses import replace

from requorum.common.consent import LossKind, flags_for
from requorum.common.problems import Problem
from requorum.etcd.storage.errors import DataError
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.roles import Role, Roles
from requorum.hosts.recovery.survivor_comparison import find_in_last_copy
from requorum.hosts.survey.damage import find_damage
from requorum.remote import UnexpectedOutputError
from requorum.run.damage import describe_damaged_source
from requorum.run.verdict import Verdict


def is_survivor_unchecked(roles: Roles) -> bool:
    """Return whether the cluster is to continue from one member's data, which nothing has confirmed yet."""
    diagnosis = roles.diagnosis
    facts = roles.reached.get(diagnosis.survivor)
    if facts is None or facts.database_damage is not None:
        return False  # The survey has inspected it.
    if {*diagnosis.members, *diagnosis.to_start} != {facts.name}:
        return False  # Several members are compared with each other.
    if facts.own_marker and facts.own_marker.restore:
        return False  # Its data is a verified snapshot, and its backup has the data that was replaced.
    return bool(diagnosis.joiners or diagnosis.to_start or roles.hosts(Role.UNVERIFIED_SURVIVOR))


def inspect_survivor(cluster: Cluster) -> tuple[list[Problem], str]:
    """Return a problem if the survivor's database is damaged, and a note if that is accepted or unknown."""
    if not cluster.run.changes:
        return [], ""  # Only a recovery has made the backup.
    name = cluster.survivor.name
    database, wal_dir = _locate_backup(cluster)
    if not database:
        return [], f"The data of {name} was not compared with its WAL, because its backup is gone."
    accept = flags_for(LossKind.DIFFERENCE, "v3")
    is_accepted = cluster.run.inventory.consent.allows(LossKind.DIFFERENCE, naming=["v3"])
    size = cluster.survivor.surveyed.machine.data_used
    try:
        damage = find_damage(cluster.run.remotes[name], database, wal_dir, size, is_copy=True)
    except DataError as error:
        raise UnexpectedOutputError(name, expected=f"all of {database}", found=str(error), advice="Rerun.") from None
    if not damage:
        return [], ""
    if is_accepted:
        return [], f"`{accept}` accepts this damage on {name}: {damage}"
    last_resort = f"Only if the true data cannot be had, rerun with `{accept}` to keep the database as it is."
    return [describe_damaged_source(name, damage, last_resort)], ""


def _locate_backup(cluster: Cluster) -> tuple[str, str]:
    """Return the survivor's backed-up database and a WAL that has its writes. The first is empty if there is none."""
    facts, paths = cluster.survivor.surveyed, cluster.backup
    if cluster.diagnosis.verdict is Verdict.LOST:
        return str(paths.database(facts)), str(paths.wal(facts))
    database = find_in_last_copy(cluster, "data", "member/snap/db")
    if database:  # It was made before a start, or by an earlier run before the forced start.
        copy = posixpath.relpath(database, paths.directory).partition("/")[0]
        position = copy.removeprefix("etcd-data-").removesuffix(paths.recovery)
        return database, str(replace(paths, position=position).wal(facts))
    if facts.api.is_healthy:
        return str(paths.snapshot("before", facts) / "snapshot.db"), facts.conf.wal_dir
    return "", ""
