"""Read the member list on a server of k3s or RKE2, for `requorum init`."""

from collections.abc import Sequence
from contextlib import suppress

from requorum.etcd.api.responses import Member
from requorum.etcd.storage.backend import DbMember, read_db
from requorum.etcd.storage.errors import DataError
from requorum.k3s.facts import Server
from requorum.plugin.output.layout import grouped
from requorum.remote import Remote
from requorum.remote.probes import distributions
from requorum.remote.probes.database import read_database


def find_program(remote: Remote) -> str:
    """Return `k3s` or `rke2` if the host is such a server; otherwise an empty string. Raises RemoteError."""
    output = remote.run(distributions.COMMAND).stdout
    return distributions.find_server_program(grouped(line.partition("=")[::2] for line in output.splitlines()))


def list_members(remote: Remote, server: Server) -> Sequence[Member | DbMember]:
    """Return the members that etcd reports, or else those in its database. Raises RemoteError."""
    if server.api.members:
        return server.api.members.members
    with suppress(DataError):
        return read_database(remote, f"{server.member_dir}/snap", read_db()).members
    return ()
