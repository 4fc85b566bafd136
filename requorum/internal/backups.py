"""What the ordinary steps need to back up a host, which they call as `backups.NAME`."""

from dataclasses import dataclass

from requorum.common.problems import Problem
from requorum.hosts.plugin.backups import (
    check_copy_intact,
    check_copy_owner,
    copy_data_without_quorum,
    is_plausible_revision,
    newest_revision,
    read_revision,
    record_snapshot,
    save_log,
    save_snapshot,
)
from requorum.hosts.recovery.backups.fetch import check_fetched, finish_fetches
from requorum.hosts.recovery.backups.member_copies import check_copy_complete
from requorum.hosts.recovery.fixtures.cluster import Cluster, discard_advice
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.roles import Role, Roles, role
from requorum.plugin.steps.reads import read_ahead


@role
def prepared_early(roles: Roles) -> set[str]:
    """Select the affected hosts, except those without data that are only fenced before the forced start."""
    return set(roles.hosts(Role.AFFECTED)) - set(roles.hosts(Role.PREPARED_LATE))


@role
def late_joiners(roles: Roles) -> set[str]:
    """Select the joiners without data that were only fenced before the forced start."""
    return set(roles.hosts(Role.JOINERS)) & set(roles.hosts(Role.PREPARED_LATE))


def check_configuration_copy(host: Host, cluster: Cluster) -> list[Problem]:
    """Return a problem if the copy of the configuration is damaged, or is another member's.

    It is not compared with the current files, because a resumed recovery has edited them since the copy was made.
    """
    backup = cluster.backup.configuration
    check_owner = read_ahead(lambda: check_copy_owner(host, backup))
    return check_copy_intact(host, backup) or check_owner()


@dataclass(frozen=True)
class DataCopy:
    """What the backup of a host's data contains."""

    missing: list[Problem]
    """A problem for its WAL and for its database, if the member has them and the copy does not."""
    revision: int = 0
    """0 if anything is missing, or if the host has no data."""


def read_data_copy(host: Host, cluster: Cluster) -> DataCopy:
    """Read the backup of the host's data. Raises UnexpectedOutputError if its database is damaged."""
    if not cluster.surveyed_revision(host.etcd):
        return DataCopy(check_copy_complete(cluster, host.etcd))
    read_copied = read_ahead(lambda: read_revision(host, cluster, cluster.backup.database(host.facts)))
    if missing := check_copy_complete(cluster, host.etcd):
        return DataCopy(missing)
    return DataCopy([], read_copied())
